# The 64-bit digest of a value, by which nodes compare their data.
# Included by _keyspace.pyx. Uses its parts packed, strings, texts, values.
#
# Python's `hash` will not do, since it differs between processes and refuses lists and dicts.
# Digests are recorded, and compared between releases, so no constant or formula here may change.
#
# A digest must be cheap even after an RPUSH to a list of a million elements. So a large container
# counts only by its type, its length and, if it is ordered, both ends. The limits shrink with
# the depth of nesting:
#
#     depth                                        0    1    2    3
#     digested in full up to (LIMITS)            128   16    8    4    elements
#     otherwise, at each end of
#         a list, tuple or Redis set (ENDS)        8    1    1    1
#         a sorted set                             1    1    1    1
#         a dict, hash or Python set               0    0    0    0
#
# Each of our own types has a *form*, which names its layout: FORM_DEQUE is a list, FORM_BLOCKS a
# long list, FORM_SCORES a sorted set, FORM_ITEMS a set or a stream, and FORM_TREE a tree or a hash
# whose fields expire.
#
# A digest that starts at the depth WHOLE has no such limits. Even then, an int of over 16 KiB
# counts only by its ends, and a stream by a summary that differs after every change.
#
# Two numbers are mixed by a folded 64-by-64-bit multiplication, as in wyhash. Ordered elements are
# mixed in order, and those of a dict, a Python set or a small sorted set are summed. A Redis set
# counts as ordered, since its order decides what SPOP takes, and must be the same on all nodes.
#
# We call no method of the program's classes: built-in containers and their subclasses are walked
# through the C API, and an unknown object counts by the name of its type.

cdef extern from *:
    """
    typedef unsigned long long digest_u64;

    static inline digest_u64 digest_fold(digest_u64 a, digest_u64 b)
    {
        unsigned __int128 product = (unsigned __int128)a * b;
        return (digest_u64)product ^ (digest_u64)(product >> 64);
    }

    static inline digest_u64 digest_bytes(const void *data, size_t size, digest_u64 start)
    {
        const char *at = (const char *)data;
        digest_u64 word, state = start;
        for (; size >= 8; size -= 8, at += 8) {
            memcpy(&word, at, 8);
            state = digest_fold(state ^ word, 0xa0761d6478bd642fULL);
        }
        if (size) {
            word = 0;
            memcpy(&word, at, size);
            state = digest_fold(state ^ word, 0xe7037ed1a0b428dbULL);
        }
        return state;
    }
    """
    u64 digest_fold(u64 a, u64 b) nogil
    u64 digest_bytes(const void *data, size_t size, u64 start) nogil

cdef extern from "Python.h":
    const int Py_sq_length, Py_sq_item

ctypedef Py_ssize_t (*GetSize)(object items) except -1
ctypedef object (*GetItem)(object items, Py_ssize_t at)

cdef enum:
    DIGEST_DEPTH = 4  # deeper containers count by type and length
    WHOLE = -100  # negative levels have no limits, and no stored value is nested deeper than 100
    WHOLE_BYTES_MAX = 16384  # of a text; a longer one counts by its length and both ends
    END_BYTES = 8192

# `mixed` XORs its inputs with these, so that an input of 0 does not make the product 0.
cdef u64 KEY_A = 0x8ebc6af09c88c6e3ULL
cdef u64 KEY_B = 0x589965cc75374cc3ULL

cdef Py_ssize_t* LIMITS = [128, 16, 8, 4]
cdef Py_ssize_t* ENDS = [8, 1, 1, 1]

# Type tags, which keep values such as "a" and b"a" from having the same digest.
cdef enum:
    IS_NONE = 1
    IS_BOOL = 2
    IS_INT = 3
    IS_LONG = 4
    IS_FLOAT = 5
    IS_TEXT = 6
    IS_BYTES = 7
    IS_LIST = 8
    IS_TUPLE = 9
    IS_DICT = 10
    IS_SET = 11
    IS_OTHER = 12
    IS_COMMAND = 13

# A long list is a subclass of deque, and the deque itself holds only its tail. These C functions of
# `deque` bypass the subclass's methods, and so see just that tail.
cdef GetSize _deque_size = <GetSize> PyType_GetSlot(<PyTypeObject*> deque, Py_sq_length)
cdef GetItem _deque_get = <GetItem> PyType_GetSlot(<PyTypeObject*> deque, Py_sq_item)
cdef object _set_iter = set.__iter__
cdef object _frozenset_iter = frozenset.__iter__


cdef inline u64 mixed(u64 a, u64 b) noexcept:
    return digest_fold(a ^ KEY_A, b ^ KEY_B)


cdef inline Py_ssize_t limit_at(int depth) noexcept:
    return PY_SSIZE_T_MAX if depth < 0 else LIMITS[depth]


cdef u64 digest_span(const char* data, Py_ssize_t size, u64 tag, int depth) noexcept:
    """Digest a run of bytes, skipping the middle of a long one."""
    cdef u64 state = mixed(tag, <u64>size)
    if size <= WHOLE_BYTES_MAX or depth < 0:
        return digest_bytes(data, size, state)
    state = digest_bytes(data, END_BYTES, state)
    return digest_bytes(data + size - END_BYTES, END_BYTES, state)


cdef u64 digest_int(object value) except? 0:
    cdef int overflow = 0
    cdef long long small = PyLong_AsLongLongAndOverflow(value, &overflow)
    if not overflow:
        return mixed(IS_INT, <u64>small)
    # Round up to whole bytes, with one more bit for the sign.
    data = int.to_bytes(value, (int.bit_length(value) + 8) // 8, "little", signed=True)
    return digest_span(PyBytes_AS_STRING(data), len(data), IS_LONG, 0)


cdef u64 digest_type_name(object value) noexcept:
    cdef const char* name = (<PyTypeObject*>Py_TYPE(value)).tp_name
    return digest_span(name, strlen(name), IS_OTHER, 0)


cdef u64 digest_sequence(object items, Py_ssize_t size, int tag, int depth) except? 0:
    """A list or tuple."""
    cdef u64 state = mixed(tag, <u64>size)
    cdef Py_ssize_t at, ends
    if depth >= DIGEST_DEPTH:
        return state
    ends = size if size <= limit_at(depth) else ENDS[depth]
    for at in range(ends):
        state = mixed(state, digest_value(element_at(items, at), depth + 1))
    if ends < size:
        for at in range(size - ends, size):
            state = mixed(state, digest_value(element_at(items, at), depth + 1))
    return state


cdef inline object element_at(object items, Py_ssize_t at):
    """Return a strong reference to an element of a list or tuple, which may change meanwhile.

    Digesting an element may run Python code, and with it a garbage collection and its finalizers.
    """
    if at >= PySequence_Fast_GET_SIZE(items):
        raise RuntimeError("a list changed while it was looked at")
    return <object>PySequence_Fast_GET_ITEM(items, at)


cdef list ends_of(object items, Py_ssize_t count):
    """The first and last `count` elements of a deque or long list with at least twice as many."""
    cdef Py_ssize_t at, tail_size
    cdef list ends
    if not isinstance(items, deque):  # `_deque_size` and `_deque_get` do not check that
        raise TypeError("only a deque can be registered as a list")

    # A long list keeps its first elements in `middle.front`.
    front = items.middle.front if form_of(items) == FORM_BLOCKS else items
    if _deque_size(front) >= count:
        ends = [_deque_get(front, at) for at in range(count)]
    else:
        ends = items.between(0, count)

    tail_size = _deque_size(items)
    if tail_size < count:
        return ends + items.between(len(items) - count, len(items))
    for at in range(tail_size - count, tail_size):
        ends.append(_deque_get(items, at))
    return ends


cdef u64 digest_deque(object items, int depth) except? 0:
    """A deque or long list: only its ends are quick to reach."""
    cdef Py_ssize_t size = len(items)
    cdef u64 state = mixed(FORM_DEQUE, <u64>size)
    if depth >= DIGEST_DEPTH:
        return state
    if size > limit_at(depth):
        items = ends_of(items, ENDS[depth])
    for item in list_of(items):
        state = mixed(state, digest_value(item, depth + 1))
    return state


cdef u64 digest_dict(object items, int tag, int depth) except? 0:
    """A dict, whatever its order."""
    cdef Py_ssize_t size = PyDict_Size(items)
    cdef Py_ssize_t place = 0
    cdef PyObject* key
    cdef PyObject* value
    cdef u64 total = 0
    if depth < DIGEST_DEPTH and size <= limit_at(depth):
        while PyDict_Next(items, &place, &key, &value):
            name, item = <object>key, <object>value  # strong references; see `element_at`
            total += mixed(digest_value(name, depth + 1), digest_value(item, depth + 1))
    return mixed(mixed(tag, <u64>size), total)


cdef u64 digest_deadlines(DeadlineTable table, bint is_date, int depth) except? 0:
    """The deadlines on one clock, which count as a dict of fields and positive times.

    `is_date` selects those on the wall clock, which are stored as negative numbers. The others are
    on the log's clock. The table has a heap of entry numbers for each clock.
    """
    cdef Py_ssize_t size = table.arrays.heaps[is_date].count, place
    cdef size_t number
    cdef u64 total = 0
    if depth < DIGEST_DEPTH and size <= limit_at(depth):
        for place in range(size):
            number = table.arrays.heaps[is_date].items[place]
            field = <object> table.arrays.entries[number].key
            total += mixed(
                digest_value(field, depth + 1),
                digest_value(abs(table.deadline_at(number)), depth + 1),
            )
    return mixed(mixed(IS_DICT, <u64>size), total)


cdef u64 digest_set(object items, Py_ssize_t size, int depth) except? 0:
    """A set, given as an iterator over it."""
    cdef u64 total = 0
    if depth < DIGEST_DEPTH and size <= limit_at(depth):
        for item in items:
            total += mixed(digest_value(item, depth + 1), KEY_A)
    return mixed(mixed(IS_SET, <u64>size), total)


cdef u64 digest_sorted_set(object value, int depth) except? 0:
    """A sorted set; its scores are floats, whatever they were given as."""
    scores = value.scores
    cdef Py_ssize_t size = len(scores)
    cdef u64 total = 0
    if depth < DIGEST_DEPTH and size <= limit_at(depth):
        for member, score in scores.items():
            total += mixed(digest_value(member, depth + 1), float_bits(score))
    elif depth < DIGEST_DEPTH:
        for score, member in (value.entries[0], value.entries[size - 1]):
            total = mixed(total, mixed(digest_value(member, depth + 1), float_bits(score)))
    return mixed(mixed(FORM_SCORES, <u64>size), total)


cdef u64 digest_value(object value, int depth) except? 0:
    """The digest of a value at a `depth`. Unlike `safe_digest`, this may raise."""
    if PyUnicode_Check(value):
        return digest_span(
            <const char*>PyUnicode_DATA(value),
            PyUnicode_GET_LENGTH(value) * PyUnicode_KIND(value),
            # The tag includes the width (1, 2 or 4), since the same bytes mean other text in
            # another.
            IS_TEXT * 8 + PyUnicode_KIND(value),
            depth,
        )
    if value is None:
        return mixed(IS_NONE, 0)
    if value is True or value is False:
        return mixed(IS_BOOL, value is True)
    if PyLong_Check(value):
        return digest_int(value)
    if PyFloat_Check(value):
        return mixed(IS_FLOAT, float_bits(PyFloat_AS_DOUBLE(value)))
    if PyBytes_Check(value):
        return digest_span(PyBytes_AS_STRING(value), PyBytes_GET_SIZE(value), IS_BYTES, depth)
    if type(value) is RawText:
        return raw_digest(<RawText> value, depth)

    cdef int form = form_of(value)
    if form != NO_FORM:
        return digest_registered(value, form, depth)
    if PyDict_Check(value):
        return digest_dict(value, IS_DICT, depth)
    if PyList_Check(value):
        return digest_sequence(value, PySequence_Fast_GET_SIZE(value), IS_LIST, depth)
    if PyTuple_Check(value):
        return digest_sequence(value, PySequence_Fast_GET_SIZE(value), IS_TUPLE, depth)
    if PySet_Check(value):
        return digest_set(_set_iter(value), PySet_GET_SIZE(value), depth)
    if PyFrozenSet_Check(value):
        return digest_set(_frozenset_iter(value), PySet_GET_SIZE(value), depth)

    if is_tagged_scalar(value):
        tag, text = encode_scalar(value)
        return mixed(mixed(IS_OTHER, tag), digest_value(text, depth))
    return digest_type_name(value)


cdef u64 digest_registered(object value, int form, int depth) except? 0:
    """A value of one of our own types, by its form."""
    cdef u64 state
    if form == FORM_DEQUE or form == FORM_BLOCKS:
        return digest_deque(value, depth)
    if form == FORM_SCORES:
        return digest_sorted_set(value, depth)
    if form == FORM_TREE:
        state = digest_dict(value, FORM_TREE, depth)
        deadlines = getattr(value, "field_deadlines", None)
        if deadlines is not None:
            state = mixed(state, digest_deadlines(deadlines, False, depth))
            state = mixed(state, digest_deadlines(deadlines, True, depth))
        return state
    items = value.items
    if not (PyList_Check(items) or PyTuple_Check(items)):
        return digest_type_name(value)
    return digest_sequence(items, PySequence_Fast_GET_SIZE(items), FORM_ITEMS, depth)


cdef u64 safe_digest(object value, int depth=0) noexcept:
    """The digest of anything; what cannot be walked counts by the name of its type."""
    try:
        return digest_value(value, depth)
    except Exception:  # a partly initialized value of one of our types
        return digest_type_name(value)


@cython.binding(True)  # otherwise Python reports a different signature
def digest(value, /):
    """A 64-bit digest that is the same in every process. Never raises or changes the value."""
    return safe_digest(value)


def mix(u64 a, u64 b, /):
    """Fold two words of 64 bits into one; the order matters."""
    return mixed(a, b)


cdef u64 stored_digest(object value, bint as_bytes, int level) except? 0:
    """The digest of a stored value, packed or not. `as_bytes` digests a str by its UTF-8 form.

    That needs no unpacking. Without it, a str counts as it lies in memory, as old digests require.
    `level` is the depth of nesting; if it is negative, no part of a long value is skipped.
    """
    cdef StringView view
    kind = type_of(<PyObject*> value)
    if kind is bytes or (as_bytes and (kind is str or kind is RawText) and not is_ascii(value)):
        try:
            view = StringView(value)
        except UnicodeEncodeError:  # a lone surrogate; such a str is never packed
            return safe_digest(value, level)
        # The tag is that of a one-byte str, so ASCII has the same digest whether packed or not.
        return digest_span(
            view.data, view.size, IS_BYTES if kind is bytes else IS_TEXT * 8 + 1, level
        )
    return safe_digest(unpack(value) if is_packed(<PyObject*> value) else value, level)


cdef u64 raw_digest(RawText text, int level) except? 0:
    """The digest of a raw text's str.

    `level` is the depth of nesting. If it is negative, the whole text counts. Otherwise a long text
    counts only by its length and END_BYTES at each end, and the result is cached.
    """
    if level < 0:
        return digest_value(str(text), level)
    if not text.digest:
        text.measure()  # sets the `length` and the `width` per character that its str would have
        if text.length * text.width <= WHOLE_BYTES_MAX:
            text.digest = digest_value(str(text), level)
        else:
            text.digest = digest_of_ends(text)
    return text.digest


cdef u64 digest_of_ends(RawText text) except? 0:
    """The digest that a long raw text would have as a str, for which only its ends are decoded."""
    cdef Py_ssize_t count = END_BYTES // text.width
    cdef Py_ssize_t size = count
    cdef str head = "", tail = ""

    # A cut through a character leaves up to three wrong ones there.
    # A character may take several bytes, so decode a quarter more until we have enough.
    while min(len(head), len(tail)) < count + 3:
        size = min(size + size // 4, text.size)
        head = word_text(text.data, size)
        tail = word_text(text.data + text.size - size, size)

    # A str is digested as it lies in memory, where its widest character sets the size of all. That
    # one may be in the middle, so we append one as wide, beyond the bytes that are digested.
    widest = "\xff" if text.width == 1 else "\uffff" if text.width == 2 else "\U0010ffff"
    ends = "".join([head[:count], tail[len(tail) - count:], widest])
    # Start from the same type tag and size as `digest_value` does for a str.
    cdef u64 state = mixed(IS_TEXT * 8 + text.width, <u64> (text.length * text.width))
    return digest_bytes(PyUnicode_DATA(ends), 2 * END_BYTES, state)
