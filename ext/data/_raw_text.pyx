# cython: language_level=3, auto_pickle=False, autotestdict=False
"""Long values that stay bytes, from a client's socket through the log into the store, and back.

A str takes up to four bytes for each byte of binary data, and converting it is slow. A `RawText`
stands for such a str without building it. Three rules keep that invisible:

1. It equals its str in every encoding, digest, comparison and length. Any node may therefore hold
   either form, and decoding one is always correct.
2. A word is raw only where the spec of a built-in command declares a value (`ValueFilter`).
3. A program gets none: not as a word, not in a reply (`TextReplies`), and not in `node.data`
   (_keyspace_raw.pxi).
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.dict cimport PyDict_Values
from cpython.sequence cimport PySequence_Fast_GET_ITEM, PySequence_Fast_GET_SIZE
from cpython.unicode cimport PyUnicode_DATA, PyUnicode_GET_LENGTH
from libc.string cimport memcmp, memcpy

cdef extern from "Python.h":
    bint PyUnicode_IS_ASCII(object text)
    object PyUnicode_New(Py_ssize_t size, unsigned int highest)
    int PySlice_Unpack(object part, Py_ssize_t*, Py_ssize_t*, Py_ssize_t*) except -1

cdef extern from "word_text.h":
    object word_text(const char* data, Py_ssize_t size)
    bytes escaped_encode(object text)
    bint escaped_round_trips(object text)
    void use_huge_pages(const void* data, size_t size) noexcept

include "_raw_text_measure.pxi"

cdef enum:
    SPELLINGS_MAX = 4096
    TRANSACTION_WRITES_AT = 2  # the word of a logged transaction that lists its commands
    TRANSACTION_WORDS_DEPTH = 2

cdef Py_ssize_t _count = 0


cdef Py_ssize_t* raw_counter() noexcept:
    """The number of raw texts in this process. While it is 0, nobody needs to look for one."""
    return &_count


@cython.final
@cython.no_gc
cdef class RawText:
    """Stands for the str that some bytes decode to. `size` counts bytes, and `len` characters."""

    def __cinit__(self):
        global _count
        _count += 1

    def __dealloc__(self):
        global _count
        _count -= 1

    def __init__(self, bytes data not None, /):
        self.owner = data
        self.data = PyBytes_AS_STRING(data)
        self.size = PyBytes_GET_SIZE(data)

    def __str__(self):
        return word_text(self.data, self.size)

    def __repr__(self):
        return repr(str(self))

    def __format__(self, spec, /):
        return format(str(self), spec)

    def __hash__(self):
        return hash(str(self))

    def __bool__(self):
        return self.size > 0

    def __len__(self):
        self.measure()
        return self.length

    def __sizeof__(self):
        return object.__sizeof__(self) + self.owner.__sizeof__()

    def __eq__(self, other):
        if type(other) is RawText:
            return self.size == (<RawText> other).size and (
                memcmp(self.data, (<RawText> other).data, self.size) == 0
            )
        if isinstance(other, str):
            return self.equals(<str> other)
        return NotImplemented

    cdef bint equals(self, str text) except -1:
        cdef Py_ssize_t length = PyUnicode_GET_LENGTH(text)
        if PyUnicode_IS_ASCII(text):
            return length == self.size and memcmp(self.data, PyUnicode_DATA(text), length) == 0
        return length == len(self) and str(self) == text

    cdef void measure(self) noexcept:
        if not self.width:
            self.length = measure_text(self.data, self.size, &self.width)


cdef RawText raw_text_in(object owner, const char* data, Py_ssize_t size):
    """A raw text that shares the bytes of `owner`."""
    cdef RawText text = RawText.__new__(RawText)
    text.owner = owner
    text.data = data
    text.size = size
    return text


cdef object long_word(const char* data, Py_ssize_t size):
    """A copy of at least RAW_BYTES_MIN bytes: a str if they are ASCII, and otherwise raw."""
    cdef char* copy
    if is_long_ascii(data, size):
        word = PyUnicode_New(size, 127)
        copy = <char*> PyUnicode_DATA(word)
    else:
        owner = PyBytes_FromStringAndSize(NULL, size)
        copy = PyBytes_AS_STRING(owner)
        word = raw_text_in(owner, copy, size)
    use_huge_pages(copy, size)
    memcpy(copy, data, size)
    return word


def make_raw(value, int depth, /):
    """Return `value`, with its long texts raw at this depth. Lists and dicts change in place."""
    return with_raw(value, depth)


cdef object with_raw(object value, int depth):
    cdef Py_ssize_t at
    if depth == 0:
        is_long = type(value) is str and PyUnicode_GET_LENGTH(value) >= RAW_BYTES_MIN
        if is_long and not PyUnicode_IS_ASCII(value) and escaped_round_trips(value):
            return RawText(escaped_encode(value))
    elif type(value) is list:
        for at, item in enumerate(<list> value):
            raw = with_raw(item, depth - 1)
            if raw is not item:
                value[at] = raw
    elif type(value) is dict:
        for key, item in (<dict> value).items():
            raw = with_raw(item, depth - 1)
            if raw is not item:
                value[key] = raw
    return value


cdef bint holds_raw(object value, int depth) except -1:
    cdef Py_ssize_t at
    if type(value) is RawText:
        return True
    if depth == RAW_DEPTH_MAX or not isinstance(value, (list, tuple, dict)):
        return False
    if isinstance(value, dict):
        value = PyDict_Values(value)
    for at in range(PySequence_Fast_GET_SIZE(value)):  # this runs no code of a program's class
        if holds_raw(<object> PySequence_Fast_GET_ITEM(value, at), depth + 1):
            return True
    return False


def has_raw(value, /):
    """Whether a reply, a command or a plain value is or contains a raw text."""
    return _count > 0 and holds_raw(value, 0)


cpdef object decode_raw(object value):
    """Such a value with a str for each raw text. Only the containers around those are copied."""
    if type(value) is RawText:
        return str(value)
    if not (_count > 0 and holds_raw(value, 0)):
        return value
    if isinstance(value, tuple):
        return tuple([decode_raw(item) for item in value])
    copy = type(value)()  # the class of a reply decides its form in RESP3
    if isinstance(value, dict):
        copy.update({key: decode_raw(item) for key, item in value.items()})
    else:
        copy.extend([decode_raw(item) for item in value])
    return copy


@cython.final
cdef class ValueFilter:
    """Decodes the raw words of a command, except for those that its spec declares as values.

    `find(name)` gives the `values` of that spec, or None. A parser applies the filter before anyone
    sees the command. In the log, a transaction with this target and name holds several commands.
    """

    def __init__(self, find, long long transaction_target=0, str transaction_name="", /):
        self.find = find
        self.known = {}
        self.transaction_target = transaction_target
        self.transaction_name = transaction_name

    def forget(self):
        """Call this when a name may have got another meaning."""
        self.known = {}

    cpdef apply(self, list words, Py_ssize_t start=0):
        """Filter the command that begins at word `start`, in place."""
        cdef Py_ssize_t at, first = 0, stop = 0, step = 1
        values = values_of(self, words, start)
        while type(values) is int:
            start += values
            values = values_of(self, words, start)
        if callable(values):
            values = values(words[start:])
        if values is not None:
            PySlice_Unpack(<slice?> values, &first, &stop, &step)
        for at in range(len(words)):
            if type(words[at]) is not RawText:
                continue
            if not first <= at - start < stop or (at - start - first) % step:
                words[at] = str(words[at])

    cdef int raw_depth(self, long long target, object name) except -2:
        """The depth at which the words of a logged command may have raw texts."""
        if target <= 0:
            return 0
        if target == self.transaction_target and name == self.transaction_name:
            return TRANSACTION_WORDS_DEPTH
        return NO_DEPTH

    cdef int apply_logged(self, long long target, list words) except -1:
        if target <= 0:
            self.apply(words)
            return 0
        for write in words[TRANSACTION_WRITES_AT]:
            self.apply(write, 1 if type(write[0]) is int else 0)  # it may begin with its target
        return 0


cdef object values_of(ValueFilter value_filter, list words, Py_ssize_t start):
    cdef dict known = value_filter.known  # another thread may call `forget` during `find`
    if start >= len(words) or type(words[start]) is not str:
        return None
    name = words[start]
    values = known.get(name)
    if values is None:
        values = value_filter.find(name)
        if values is not None and len(known) < SPELLINGS_MAX:
            known[name] = values
    return values


@cython.final
cdef class TextReplies:
    """A built-in command's function as programs get it: its replies have no raw texts."""

    cdef readonly object function
    cdef object run  # calls it, given the function, its arguments and its keywords
    cdef dict __dict__  # for `functools.update_wrapper`
    cdef object __weakref__

    def __init__(self, function, run, /):
        self.function, self.run = function, run

    def __call__(self, *args, **kwargs):
        return decode_raw(self.run(self.function, args, kwargs))

    def __deepcopy__(self, memo, /):
        return self
