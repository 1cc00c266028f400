# cython: language_level=3, auto_pickle=False, autotestdict=False
"""The entries of an index, as bytes that sort as their values do, and a sorted set of them.

    entry = sort keys of the fields | sort key of the item's key | its name | 0 | the name's length

A sort key begins with a byte for its kind, and is never the start of another one. So all entries
whose fields begin with `prefix` lie between `prefix` and `prefix + b"\\xff"`. An entry in which a
field is None has that byte in front, so these entries form a second sequence behind the others.
Those with a NaN have it twice, and form a third.
"""

cimport cython
from cpython.bytearray cimport PyByteArray_Resize
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.datetime cimport timedelta_days, timedelta_microseconds, timedelta_seconds
from cpython.long cimport PyLong_AsLongLongAndOverflow
from cpython.unicode cimport PyUnicode_AsEncodedString, PyUnicode_DecodeUTF8
from libc.math cimport INFINITY, NAN, fabs
from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memchr, memcmp, memcpy

import decimal
from datetime import date, datetime, time, timedelta, timezone
from decimal import Context, Decimal
from enum import Enum
from uuid import UUID

cdef extern from "entry_bytes.h":
    void put_le(unsigned char *at, uint64_t value, int width)
    uint64_t swap_bytes "__builtin_bswap64"(uint64_t value)

cdef extern from "msgpack_bytes.h":
    uint64_t get_be(const unsigned char *at, int width)
    Py_ssize_t end_of_value(const unsigned char *data, Py_ssize_t at, Py_ssize_t size)
    bint is_ascii(const unsigned char *data, Py_ssize_t size)

cdef enum:
    SHORT_KEY_BYTES_MAX = 512  # of a sort key that is made straight from stored bytes
    NONE = 0x08
    NOT_A_NUMBER = 0x0C
    NUMBER = 0x10
    TEXT = 0x20
    BYTES = 0x30
    DATE = 0x40
    DURATION = 0x50
    TIME = 0x60
    NUMBER_BYTES = 10  # in the sort key of a number that a float equals
    PAGE_BYTES = 1536  # a page is copied for each change, and searched from its start
    LONG_NAME = 255  # in place of a length; the four bytes before it have the real one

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


cdef extern from "Python.h":
    int Py_EnterRecursiveCall(const char *where) except *
    void Py_LeaveRecursiveCall()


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


cpdef bytes integers_order(str name, Py_ssize_t count):
    """The same for a name such as "[7,12]", with `count` small numbers. Otherwise None."""
    cdef unsigned char key[SHORT_KEY_BYTES_MAX]
    cdef bytes text = utf8_of(name)
    cdef const char *at = PyBytes_AS_STRING(text)
    cdef const char *start
    cdef long long number
    cdef Py_ssize_t part
    if not 0 < count <= SHORT_KEY_BYTES_MAX // NUMBER_BYTES:
        return None
    for part in range(count):
        if at[0] != (c"," if part else c"["):
            return None
        at += 1
        start = at
        number = 0
        while c"0" <= at[0] <= c"9" and at - start < 15:
            number = 10 * number + at[0] - c"0"
            at += 1
        if at == start:
            return None
        put_float(key + part * NUMBER_BYTES, NUMBER, number)
    if at[0] != c"]" or at + 1 != PyBytes_AS_STRING(text) + len(text):
        return None
    return (<char *>key)[: count * NUMBER_BYTES]


cpdef bytes entry_end(bytes key, str name):
    """The part of an item's entries that follows the fields. `key` is the sort key of its key."""
    cdef bytes text = utf8_of(name)
    cdef Py_ssize_t size = len(text)
    cdef uint32_t length = size
    cdef Py_ssize_t tail_size = 2 if size < LONG_NAME else 6
    cdef bytes end = PyBytes_FromStringAndSize(NULL, len(key) + size + tail_size)
    cdef unsigned char *to = <unsigned char *>PyBytes_AS_STRING(end)
    memcpy(to, PyBytes_AS_STRING(key), len(key))
    memcpy(to + len(key), PyBytes_AS_STRING(text), size)
    to += len(key) + size
    to[0] = 0
    if size < LONG_NAME:
        to[1] = size
    else:
        memcpy(to + 1, &length, 4)
        to[5] = LONG_NAME
    return end


cpdef str name_in(bytes entry):
    """The name of an entry's item."""
    cdef const char *end = PyBytes_AS_STRING(entry) + len(entry) - 1
    cdef uint32_t size = <unsigned char>end[0]
    if size == LONG_NAME:
        end -= 4
        memcpy(&size, end, 4)
    return PyUnicode_DecodeUTF8(<char *>end - 1 - size, size, "surrogatepass")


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


cpdef bytes stored_fields_key(bytes stored, tuple names, bytes kinds):
    """The same from a record's msgpack, for the fields with these encoded names and kinds.

    None unless each is a natural number of 32 bits or a short ASCII text, as its kind says.
    """
    cdef unsigned char key[SHORT_KEY_BYTES_MAX]
    cdef const unsigned char *data = <const unsigned char *>PyBytes_AS_STRING(stored)
    cdef Py_ssize_t used = 0, column, start, size
    cdef int lead
    if not stored or (data[0] & 0xF0 != 0x80 and data[0] != 0xDE):
        return None
    for column in range(len(names)):
        start = find_field(data, len(stored), <bytes?>names[column])
        size = -1 if start < 0 else end_of_value(data, start, len(stored)) - start
        if size <= 0 or used + size + NUMBER_BYTES > SHORT_KEY_BYTES_MAX:
            return None
        lead = data[start]
        if kinds[column] == NUMBER and (lead < 0x80 or 0xCC <= lead <= 0xCE):
            put_float(key + used, NUMBER, lead if size == 1 else get_be(data + start + 1, size - 1))
            used += NUMBER_BYTES
            continue
        if kinds[column] != TEXT or not (lead & 0xE0 == 0xA0 or lead == 0xD9):
            return None
        start += 2 if lead == 0xD9 else 1
        size -= 2 if lead == 0xD9 else 1
        if not is_ascii(data + start, size) or memchr(data + start, 0, size):
            return None
        put_text(<char *>key + used, TEXT, <char *>data + start, size)
        used += size + 3
    return (<char *>key)[:used]


cdef Py_ssize_t find_field(const unsigned char *data, Py_ssize_t size, bytes name) noexcept:
    """The position of a field's value in the bytes of a map, or -1."""
    cdef Py_ssize_t at = 3 if data[0] == 0xDE else 1, end
    while 0 <= at < size:
        end = end_of_value(data, at, size)
        if end - at == PyBytes_GET_SIZE(name) and not memcmp(data + at, <char *>name, end - at):
            return end
        at = -1 if end < 0 else end_of_value(data, end, size)
    return -1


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


cdef inline uint32_t size_at(const char *at) noexcept:
    cdef uint32_t size
    memcpy(&size, at, 4)
    return size


cdef inline int compare(const char *at, bytes entry) noexcept:
    """Compare the entry at a place in a page with another."""
    cdef Py_ssize_t size = size_at(at), other = PyBytes_GET_SIZE(entry)
    cdef int order = memcmp(at + 4, PyBytes_AS_STRING(entry), min(size, other))
    return order or (size > other) - (size < other)


cdef inline bint is_with_none(bytes entry) noexcept:
    return <unsigned char>PyBytes_AS_STRING(entry)[0] == 0xFF


cdef append(bytearray page, bytes entry):
    cdef uint32_t length = len(entry)
    cdef Py_ssize_t size = len(page)
    PyByteArray_Resize(page, size + 4 + length)
    memcpy(<char *>page + size, &length, 4)
    memcpy(<char *>page + size + 4, <char *>entry, length)


cdef struct Place:  # of the first entry that is not below a given one; it may be a page's end
    Py_ssize_t page, offset, number
    bint is_equal


@cython.final
cdef class SortedEntries:
    """A sorted set. A page is a bytes object, in which each entry follows its length."""

    cdef list pages, counts
    cdef list deferred  # for each page, the entries that `merge` has yet to sort in
    cdef readonly Py_ssize_t size
    cdef Py_ssize_t none_count  # of entries with a None, which most indexes lack
    cdef Py_ssize_t last_page  # that was found; the lines of one order lie side by side

    def __init__(self):
        self.pages, self.counts = [b""], [0]  # only a sole page is ever empty

    cdef Py_ssize_t page_of(self, bytes entry) noexcept:
        cdef Py_ssize_t low = 0, high = len(self.pages), middle = self.last_page
        if 0 < middle < high and compare(PyBytes_AS_STRING(self.pages[middle]), entry) <= 0:
            if middle + 1 == high or compare(PyBytes_AS_STRING(self.pages[middle + 1]), entry) > 0:
                return middle
        while high - low > 1:
            middle = (low + high) // 2
            if compare(PyBytes_AS_STRING(self.pages[middle]), entry) > 0:
                high = middle
            else:
                low = middle
        self.last_page = low
        return low

    cdef Place find(self, bytes entry) noexcept:
        cdef Place place = Place(self.page_of(entry), 0, 0, False)
        cdef int order
        cdef bytes page = self.pages[place.page]
        cdef const char *start = PyBytes_AS_STRING(page)
        while place.offset < PyBytes_GET_SIZE(page):
            order = compare(start + place.offset, entry)
            if order >= 0:
                place.is_equal = order == 0
                break
            place.offset += 4 + size_at(start + place.offset)
            place.number += 1
        return place

    def __contains__(self, bytes entry not None):
        return self.find(entry).is_equal

    def defer(self):
        """Only collect the entries that are added, which must be new, until `merge` is done."""
        self.deferred = [bytearray() for _ in self.pages]

    def merge(self):
        """Sort the deferred entries of one page in. Returns whether more are left."""
        cdef Py_ssize_t number = len(self.deferred) - 1, at = 0
        cdef bytes data = self.pages[number] + self.deferred.pop(), entry
        cdef list entries = [], pages = [bytearray()], counts = [0]
        while at < len(data):
            entries.append(data[at + 4 : at + 4 + size_at(<char *>data + at)])
            at += 4 + size_at(<char *>data + at)
        entries.sort()
        at = 0
        for entry in entries:
            if counts[at] and len(pages[at]) + 4 + len(entry) > PAGE_BYTES:
                pages.append(bytearray())
                counts.append(0)
                at += 1
            append(pages[at], entry)
            counts[at] += 1
        self.size += len(entries) - self.counts[number]
        self.pages[number : number + 1] = map(bytes, pages)
        self.counts[number : number + 1] = counts
        return number > 0

    cpdef add(self, bytes entry):
        """Add an entry, unless it is there."""
        if self.deferred:
            self.none_count += is_with_none(entry)
            return append(self.deferred[self.page_of(entry)], entry)
        cdef Place place = self.find(entry)
        if place.is_equal:
            return
        cdef bytes old = self.pages[place.page]
        cdef uint32_t length = len(entry)
        cdef Py_ssize_t size = len(old) + 4 + length, cut = 0, kept = 0
        cdef Py_ssize_t count = self.counts[place.page] + 1
        cdef bytes page = PyBytes_FromStringAndSize(NULL, size)
        cdef char *to = PyBytes_AS_STRING(page)
        cdef const char *source = PyBytes_AS_STRING(old)
        memcpy(to, source, place.offset)
        memcpy(to + place.offset, &length, 4)
        memcpy(to + place.offset + 4, PyBytes_AS_STRING(entry), length)
        memcpy(to + place.offset + 4 + length, source + place.offset, len(old) - place.offset)
        if size > PAGE_BYTES and count > 1:
            # Entries that come in order, such as times, leave full pages behind.
            while kept < count - 1 and (cut < size // 2 or place.number == count - 1):
                cut, kept = cut + 4 + size_at(to + cut), kept + 1
            self.pages[place.page : place.page + 1] = page[:cut], page[cut:]
            self.counts[place.page : place.page + 1] = kept, count - kept
        else:
            self.pages[place.page], self.counts[place.page] = page, count
        self.size += 1
        self.none_count += is_with_none(entry)

    cpdef discard(self, bytes entry):
        """Remove an entry, if it is there."""
        if entry is None:
            raise TypeError("an entry is bytes, not None")
        cdef Place place = self.find(entry)
        if not place.is_equal:
            return
        cdef bytes old = self.pages[place.page]
        cdef Py_ssize_t rest = place.offset + 4 + len(entry)
        cdef bytes page = PyBytes_FromStringAndSize(NULL, len(old) - 4 - len(entry))
        cdef char *to = PyBytes_AS_STRING(page)
        memcpy(to, PyBytes_AS_STRING(old), place.offset)
        memcpy(to + place.offset, PyBytes_AS_STRING(old) + rest, len(old) - rest)
        if page or len(self.pages) == 1:
            self.pages[place.page] = page
            self.counts[place.page] -= 1
        else:
            del self.pages[place.page], self.counts[place.page]
        self.size -= 1
        self.none_count -= is_with_none(entry)

    def replace(self, list columns, tuple list_path, before, after, bytes end not None, /):
        """Follow an item from one value to another; see `prefixes`. `...` stands for no value."""
        gone, added = prefixes(columns, list_path, before), prefixes(columns, list_path, after)
        if gone != added:
            for prefix in gone:
                self.discard(<bytes>prefix + end)
            for prefix in added:
                self.add(<bytes>prefix + end)

    def count(self, bytes first not None, bytes end not None, /):
        """How many entries lie from `first` up to, but not including, `end`."""
        if is_with_none(first) and not self.none_count:
            return 0
        cdef Place low = self.find(first), high = self.find(end)
        if low.page > high.page:
            return 0
        return max(0, self.count_pages(low.page, high.page) + high.number - low.number)

    cdef Py_ssize_t count_pages(self, Py_ssize_t first, Py_ssize_t end) except -1:
        cdef Py_ssize_t count = 0, number
        if 2 * (end - first) > len(self.pages):  # the others are fewer
            return self.size - self.count_pages(0, first) - self.count_pages(end, len(self.pages))
        for number in range(first, end):
            count += <Py_ssize_t>self.counts[number]
        return count

    def nth(self, bytes first not None, bytes end not None, bint reverse, Py_ssize_t skipped, /):
        """The entry of that range that follows `skipped` others, or None."""
        cdef Place place = self.find(end if reverse else first)
        cdef Py_ssize_t page = place.page, at = 0
        cdef Py_ssize_t number = place.number - 1 - skipped if reverse else place.number + skipped
        while number < 0 and page > 0:
            page -= 1
            number += <Py_ssize_t>self.counts[page]
        while page < len(self.pages) and number >= <Py_ssize_t>self.counts[page]:
            number -= <Py_ssize_t>self.counts[page]
            page += 1
        if number < 0 or page == len(self.pages):
            return None
        cdef const char *start = PyBytes_AS_STRING(self.pages[page])
        for _ in range(number):
            at += 4 + size_at(start + at)
        cdef bytes entry = start[at + 4 : at + 4 + size_at(start + at)]
        return entry if first <= entry < end else None

    def between(self, bytes first not None, bytes end not None, bint reverse, Py_ssize_t limit, /):
        """Up to `limit` of those entries, from the lowest on or from the highest."""
        if is_with_none(first) and not self.none_count:
            return []
        cdef Place low = self.find(first), high = self.find(end)
        cdef Py_ssize_t number = high.page if reverse else low.page, at, stop, skipped, known
        cdef const char *start
        cdef list found = []
        while low.page <= number <= high.page and len(found) < limit:
            page = self.pages[number]
            start, known = PyBytes_AS_STRING(page), len(found)
            at = low.offset if number == low.page else 0
            skipped = low.number if number == low.page else 0
            stop = high.number if number == high.page else self.counts[number]
            if reverse:
                while stop - skipped > limit - known:
                    at, skipped = at + 4 + size_at(start + at), skipped + 1
            for _ in range(min(stop - skipped, limit - known)):
                found.append(start[at + 4 : at + 4 + size_at(start + at)])
                at += 4 + size_at(start + at)
            if reverse:
                reverse_from(found, known)
            number += -1 if reverse else 1
        return found


cdef reverse_from(list items, Py_ssize_t low):
    cdef Py_ssize_t high = len(items) - 1
    while low < high:
        items[low], items[high] = items[high], items[low]
        low, high = low + 1, high - 1
