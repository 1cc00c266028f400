# cython: language_level=3, auto_pickle=False, autotestdict=False, cdivision=True
"""The entries of an index, as bytes that sort as their values do, and a sorted set of them.

    entry = sort keys of the fields | sort key of the item's key | its name | 0 | the name's length

A sort key begins with a byte for its kind, and is never the start of another one. So all entries
whose fields begin with `prefix` lie between `prefix` and `prefix + b"\\xff"`. An entry in which a
field is None has that byte in front, so these entries form a second sequence behind the others.
Those with a NaN have it twice, and form a third.

An entry is read from its end, and its last byte tells two other forms:

    ... | sort key of an int key | NAME_IS_NUMBER
    an entry as above | 0 | the text of a number to add up | HAS_SUMMAND
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.datetime cimport timedelta_days, timedelta_microseconds, timedelta_seconds
from cpython.long cimport PyLong_AsLongLongAndOverflow
from cpython.mem cimport PyMem_RawFree, PyMem_RawRealloc
from cpython.unicode cimport PyUnicode_AsEncodedString, PyUnicode_DecodeUTF8
from libc.math cimport INFINITY, NAN, fabs
from libc.stdint cimport int64_t, uint32_t, uint64_t
from libc.stdlib cimport strtoll
from libc.string cimport memchr, memcmp, memcpy, memmove, memset
from posix.mman cimport MAP_ANON, MAP_FAILED, MAP_PRIVATE, PROT_READ, PROT_WRITE, mmap, munmap

import decimal
from datetime import date, datetime, time, timedelta, timezone
from decimal import Context, Decimal
from enum import Enum
from uuid import UUID

cdef extern from "Python.h":
    bint PyUnicode_IS_COMPACT_ASCII(object)
    unsigned char *PyUnicode_1BYTE_DATA(object)
    int Py_EnterRecursiveCall(const char *where) except *
    void Py_LeaveRecursiveCall()

cdef extern from "entry_bytes.h":
    void put_le(unsigned char *at, uint64_t value, int width)
    uint64_t get_le(const unsigned char *at, int width)
    uint64_t get_be(const unsigned char *at, int width)
    uint64_t swap_bytes "__builtin_bswap64"(uint64_t value)
    int leading_zeros "__builtin_clzll"(uint64_t value)
    int trailing_zeros "__builtin_ctzll"(uint64_t value)
    void prefetch "__builtin_prefetch"(const void *at)

cdef extern from "msgpack_bytes.h":
    Py_ssize_t end_of_value(const unsigned char *data, Py_ssize_t at, Py_ssize_t size)
    bint is_whole_text(const unsigned char *data, Py_ssize_t size)
    bint is_decimal_text(const unsigned char *text, Py_ssize_t size)

cdef enum:
    NONE = 0x08
    NOT_A_NUMBER = 0x0C
    NUMBER = 0x10
    TEXT = 0x20
    BYTES = 0x30
    DATE = 0x40
    DURATION = 0x50
    TIME = 0x60
    NUMBER_BYTES = 10  # in the sort key of a number that a float equals
    TOP = 0xFF
    # These stand in place of a name's length.
    HAS_SUMMAND = 253
    NAME_IS_NUMBER = 254
    LONG_NAME = 255  # the four bytes before it have the length
    SHORT_NAME_MAX = 252

cdef object subtract = Context(prec=decimal.MAX_PREC).subtract
cdef object MICROSECOND = timedelta.resolution
cdef object NAIVE_EPOCH = datetime(1970, 1, 1), EPOCH = NAIVE_EPOCH.replace(tzinfo=timezone.utc)
cdef bytes INVERTED = bytes(range(255, -1, -1))


cdef inline void put_float(unsigned char *key, unsigned char kind, double number) noexcept:
    cdef uint64_t bits
    memcpy(&bits, &number, 8)
    key[0] = kind
    put_le(key + 1, swap_bytes(~bits if bits >> 63 else bits | (<uint64_t>1 << 63)), 8)
    key[9] = 1


cdef inline bint put_small_int(unsigned char *key, unsigned char kind, value) except -1:
    """Write the sort key of an int below 2**53. Returns False for any other value."""
    cdef int overflow = 0
    if type(value) is not int:
        return False
    cdef long long number = PyLong_AsLongLongAndOverflow(value, &overflow)
    if overflow or not -(1LL << 53) < number < 1LL << 53:
        return False
    put_float(key, kind, number)
    return True


cdef bytes number_key(unsigned char kind, value):
    """The nearest float in sortable form, and then whatever that leaves open."""
    cdef unsigned char key[10]
    cdef double near
    if put_small_int(key, kind, value):
        return (<char *>key)[:10]
    try:
        near = float(value) + 0.0  # -0.0 becomes 0.0
    except OverflowError:
        near = INFINITY if value > 0 else -INFINITY
    put_float(key, kind, near)
    if 9007199254740992.0 <= fabs(near) < INFINITY:  # from 2**53 on: 2**60 + 5 is 2**60, and then 5
        whole = int(near)
        rest = subtract(value, whole) if isinstance(value, Decimal) else int(value) - whole
        return (<char *>key)[:9] + number_key(kind, rest)
    if type(value) is float or (type(value) is int and fabs(near) < INFINITY):
        return (<char *>key)[:10]
    exact, rounded = Decimal(value), Decimal.from_float(near)
    if exact == rounded:
        return (<char *>key)[:10]
    key[9] = 0 if exact < rounded else 2  # as for Decimal("0.1"); its digits follow
    digits = bytes([digit + 1 for digit in exact.as_tuple().digits]).rstrip(b"\1")
    rest = (exact.adjusted() + 2**63).to_bytes(8, "big") + digits + b"\0"
    return (<char *>key)[:10] + (rest.translate(INVERTED) if exact < 0 else rest)


cdef inline bytes utf8_of(text):
    return PyUnicode_AsEncodedString(text, NULL, "surrogatepass")  # NULL spares parsing "utf-8"


cdef inline void put_text(char *key, char kind, const char *text, Py_ssize_t size) noexcept:
    key[0] = kind
    memcpy(key + 1, text, size)
    key[size + 1] = 0
    key[size + 2] = 1


cdef bytes bytes_key(unsigned char kind, bytes data):
    if memchr(PyBytes_AS_STRING(data), 0, len(data)):
        data = data.replace(b"\0", b"\0\xff")
    cdef Py_ssize_t size = len(data)
    cdef bytes key = PyBytes_FromStringAndSize(NULL, size + 3)
    put_text(PyBytes_AS_STRING(key), kind, PyBytes_AS_STRING(data), size)
    return key


cdef list each_part(function, parts):
    """Raises RecursionError where tuples are nested so deeply that the C stack could overflow."""
    Py_EnterRecursiveCall(" in a value of an index")
    try:
        return [function(part) for part in parts]
    finally:
        Py_LeaveRecursiveCall()


cpdef comparable(value):
    """Enums are ordered by value. Times without a zone count as UTC, so that all compare."""
    if type(value) is int or type(value) is str:
        return value
    if type(value) is tuple:
        return tuple(each_part(comparable, value))
    if isinstance(value, datetime):
        return value - (NAIVE_EPOCH if value.tzinfo is None else EPOCH)
    if isinstance(value, UUID):
        return value.int
    if isinstance(value, time):
        return value.replace(tzinfo=timezone(value.utcoffset() or timedelta()))
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, bytearray):
        return bytes(value)
    if isinstance(value, tuple):  # a named one
        return tuple(each_part(comparable, value))
    if isinstance(value, Decimal):  # comparing a signaling NaN raises
        return NAN if value.is_nan() else value
    return value if value == value else NAN


cpdef bytes sort_key(value):
    """The sort key of a value or a tuple of them. Raises TypeError for a type without an order."""
    cdef long long seconds
    if type(value) is int:
        return number_key(NUMBER, value)
    if isinstance(value, (int, float)):
        return number_key(NUMBER, value) if value == value else bytes([NOT_A_NUMBER])
    if isinstance(value, str):
        return bytes_key(TEXT, utf8_of(value))
    if isinstance(value, timedelta):
        seconds = timedelta_days(value) * 86400LL + timedelta_seconds(value)
        return number_key(DURATION, <object>seconds * 1000000 + timedelta_microseconds(value))
    if isinstance(value, Decimal):
        return number_key(NUMBER, value)
    if isinstance(value, bytes):
        return bytes_key(BYTES, bytes(value))
    if isinstance(value, date):
        return number_key(DATE, value.toordinal())
    if isinstance(value, time):
        since = timedelta(0, value.second, value.microsecond, 0, value.minute, value.hour)
        return number_key(TIME, (since - (value.utcoffset() or timedelta())) // MICROSECOND)
    if isinstance(value, tuple):
        return b"".join(each_part(sort_key, value))
    if value is None:
        return bytes([NONE])
    raise TypeError(f"a {type(value).__name__} has no place in an index")


cpdef bytes key_order(key):
    """The sort key of a table's key. Raises TypeError or ValueError if it has no order."""
    cdef unsigned char *at
    if type(key) is not tuple:
        return sort_key(comparable(key))
    cdef bytes order = PyBytes_FromStringAndSize(NULL, NUMBER_BYTES * len(<tuple>key))
    at = <unsigned char *>PyBytes_AS_STRING(order)
    for part in <tuple>key:
        if not put_small_int(at, NUMBER, part):
            return sort_key(comparable(key))
        at += NUMBER_BYTES
    return order


cpdef bytes entry_end(bytes key, str name):
    """The part of an item's entries that follows the fields. `key` is the sort key of its key."""
    cdef bytes text = utf8_of(name)
    cdef Py_ssize_t size = len(text)
    cdef uint32_t length = size
    cdef Py_ssize_t tail_size = 2 if size <= SHORT_NAME_MAX else 6
    cdef bytes end = PyBytes_FromStringAndSize(NULL, len(key) + size + tail_size)
    cdef unsigned char *to = <unsigned char *>PyBytes_AS_STRING(end)
    memcpy(to, PyBytes_AS_STRING(key), len(key))
    memcpy(to + len(key), PyBytes_AS_STRING(text), size)
    to += len(key) + size
    to[0] = 0
    if size <= SHORT_NAME_MAX:
        to[1] = size
    else:
        memcpy(to + 1, &length, 4)
        to[5] = LONG_NAME
    return end


cdef inline const unsigned char *summand_start(const unsigned char *last) noexcept:
    while last[-1]:
        last -= 1
    return last


cpdef str name_in(bytes entry):
    """The name of an entry's item."""
    cdef const unsigned char *last = text_of(entry).data + len(entry) - 1
    cdef unsigned char digits[21]
    cdef uint64_t bits
    cdef double number
    if last[0] == HAS_SUMMAND:
        last = summand_start(last) - 2
    if last[0] == NAME_IS_NUMBER:
        bits = swap_bytes(get_le(last - NUMBER_BYTES + 1, 8)) ^ (<uint64_t>1 << 63)
        memcpy(&number, &bits, 8)
        return PyUnicode_DecodeUTF8(<char *>digits, put_digits(digits, <uint64_t>number, 0), NULL)

    cdef uint32_t size = last[0]
    if size == LONG_NAME:
        last -= 4
        memcpy(&size, last, 4)
    return PyUnicode_DecodeUTF8(<char *>last - 1 - size, size, "surrogatepass")


cpdef follow(value, tuple path):
    """The attribute or key at the end of a path, or None. `...` stands for a failed property."""
    for name in path:
        if value is ...:
            break
        value = (<dict>value).get(name) if type(value) is dict else getattr(value, name, None)
    return value


cpdef bytes fields_key(list columns, item, element):
    """The sort keys of an item's fields, or None if a property has failed.

    A column is `(path, is_in_element, comparable, kinds)`. `comparable` converts values whose
    class is not among `kinds`.
    """
    cdef bytes key = b""
    cdef tuple column
    cdef bint has_none = False, has_nan = False
    for column in columns:
        value = follow(element if column[1] else item, column[0])
        if value is None:
            has_none = True
        elif type(value) not in <frozenset>column[3]:
            value = None if value is ... else column[2](value)
            if value is None:
                return None
            has_nan |= type(value) is float and value != value
        key += sort_key(value)
    if has_nan:
        return b"\xff\xff" + key
    return b"\xff" + key if has_none else key


cpdef list prefixes(list columns, tuple list_path, item):
    """The sort keys of an item's fields: one, or one for each element of the list at a path."""
    if item is ...:
        return []
    if list_path is None:
        key = fields_key(columns, item, None)
        return [] if key is None else [key]
    elements = follow(item, list_path)
    if elements is None or elements is ...:
        return []
    return [*filter(None, {fields_key(columns, item, element) for element in elements})]


include "_index_pages.pxi"
include "_index_tree.pxi"
include "_index_sorting.pxi"
include "_index_sums.pxi"
include "_index_cutting.pxi"


cdef inline int sequence_of(Text entry) noexcept:
    if entry.size == 0 or entry.data[0] != TOP:
        return 0
    return 2 if entry.size > 1 and entry.data[1] == TOP else 1


cdef inline Text checked(bytes entry) except *:
    if entry is None:
        raise TypeError("an entry is bytes, not None")
    return text_of(entry)


@cython.final
@cython.no_gc
cdef class SortedEntries:
    """A sorted set of entries. A range goes from `first` up to, but does not include, `end`."""

    def __dealloc__(self):
        free_node(&self.root)

    def __contains__(self, bytes entry not None):
        return has_entry(&self.root, text_of(entry))

    cpdef Py_ssize_t size(self) noexcept:
        """How many entries it has."""
        return self.root.count

    cpdef int sequences(self) noexcept:
        """How many sequences a search must cover. Most indexes have neither None nor NaN."""
        return 3 if self.marked[2] else 2 if self.marked[1] else 1

    def defer(self):
        """Only collect the added entries, which must be distinct, until `merge` is done."""
        if self.root.count:
            raise ValueError("only an empty set can defer its entries")
        self.unsorted = Unsorted()

    def merge(self, Py_ssize_t work, /):
        """Sort about so many of the deferred entries. Returns whether more are left."""
        if not (<Unsorted?>self.unsorted).move_some(&self.root, work):
            self.unsorted = None
        return self.unsorted is not None

    cpdef int add(self, bytes entry) except -1:
        """Add an entry, unless it is there."""
        cdef Text text = checked(entry)
        if self.unsorted is not None:
            (<Unsorted>self.unsorted).add(text)
        elif not insert(&self.root, text):
            return 0
        self.marked[sequence_of(text)] += 1
        return 0

    cpdef int discard(self, bytes entry) except -1:
        """Remove an entry, if it is there."""
        cdef Text text = checked(entry)
        if remove(&self.root, text):
            self.marked[sequence_of(text)] -= 1
        return 0

    cpdef Py_ssize_t count(self, bytes first, bytes end) except -1:
        """How many entries lie in a range."""
        cdef Ranks ranks = ranks_of(&self.root, checked(first), checked(end))
        return ranks.high - ranks.low

    cpdef list between(self, bytes first, bytes end, bint reverse, Py_ssize_t limit):
        """Up to `limit` entries of a range, from the lowest on or from the highest."""
        cdef Ranks ranks = ranks_of(&self.root, checked(first), checked(end))
        cdef Py_ssize_t count = min(ranks.high - ranks.low, limit)
        cdef list found = []
        if count > 0 and reverse:
            collect(&self.root, ranks.high - count, ranks.high, found)
            found.reverse()
        elif count > 0:
            collect(&self.root, ranks.low, ranks.low + count, found)
        return found

    def nth(self, bytes first, bytes end, bint reverse, Py_ssize_t skipped, /):
        """The entry of a range that follows `skipped` others, or None."""
        cdef Ranks ranks = ranks_of(&self.root, checked(first), checked(end))
        cdef list found = []
        if not 0 <= skipped < ranks.high - ranks.low:
            return None
        cdef Py_ssize_t rank = ranks.high - 1 - skipped if reverse else ranks.low + skipped
        collect(&self.root, rank, rank + 1, found)
        return found[0]

    def add_up(self, bytes first, bytes end, Total total not None, int sign, /):
        """Add the summands of a range to `total`. If `sign` is -1, subtract them."""
        cdef Ranks ranks = ranks_of(&self.root, checked(first), checked(end))
        if ranks.low < ranks.high:
            add_parts(&total.terms, &self.root, ranks.low, ranks.high, sign)
