# cython: language_level=3, auto_pickle=False, autotestdict=False, cdivision=True
"""Writes and reads msgpack piece by piece, so that a codec needs no dicts and lists in between.

Only the commonest values are converted here, exactly as msgspec converts them. Every other value,
and every error, is left to the `encode` or `decode` function that the caller supplies.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.long cimport PyLong_AsLongLongAndOverflow
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.unicode cimport PyUnicode_DecodeUTF8
from libc.stdint cimport uint64_t
from libc.string cimport memcmp, memcpy

cdef extern from "Python.h":
    bint PyUnicode_IS_COMPACT_ASCII(object)
    unsigned char *PyUnicode_1BYTE_DATA(object)
    Py_ssize_t PyUnicode_GET_LENGTH(object)
    object PyUnicode_New(Py_ssize_t size, Py_UCS4 largest)

cdef extern from "entry_bytes.h":
    void put_be(unsigned char *at, uint64_t value, int width)
    uint64_t get_be(const unsigned char *at, int width)

cdef extern from "msgpack_bytes.h":
    Py_ssize_t end_of_value(const unsigned char *data, Py_ssize_t at, Py_ssize_t size)
    Py_ssize_t end_of_argument(const unsigned char *data, Py_ssize_t at, Py_ssize_t size)
    bint is_ascii(const unsigned char *data, Py_ssize_t size)
    bint is_decimal_text(const unsigned char *text, Py_ssize_t size)

cdef extern from "timestamps.h":
    int load_datetime() except -1
    bint timestamp_of(object value, uint64_t *timestamp)
    bint has_whole_microseconds(uint64_t timestamp)
    object datetime_of(uint64_t timestamp)

cdef enum:
    FIRST_CAPACITY = 512  # the largest block that Python's own allocator serves

cdef object Decimal
from decimal import Decimal

load_datetime()


cdef int grow(Writer out, Py_ssize_t size) except -1:
    cdef Py_ssize_t capacity = max(out.size + size, 2 * out.capacity, <Py_ssize_t>FIRST_CAPACITY)
    cdef void *data = PyMem_Realloc(out.data, capacity)
    if data == NULL:
        raise MemoryError()
    out.data = <unsigned char *>data
    out.capacity = capacity
    return 0


cdef inline unsigned char *claim(Writer out, Py_ssize_t size) except NULL:
    """Append `size` bytes, which the caller fills in."""
    if size >= out.capacity - out.size:
        grow(out, size)
    out.size += size
    return out.data + out.size - size


cdef inline int put_head(Writer out, int lead, uint64_t number, int width) except -1:
    cdef unsigned char *at = claim(out, 1 + width)
    at[0] = lead
    put_be(at + 1, number, width)
    return 0


cdef int put_count(Writer out, Py_ssize_t count, int short_lead, int lead) except -1:
    if count < 16:
        return put_head(out, short_lead | count, 0, 0)
    if count <= 0xFFFF:
        return put_head(out, lead, count, 2)
    return put_head(out, lead + 1, count, 4)


cdef inline bint put_text(Writer out, text) except -1:
    cdef Py_ssize_t size = PyUnicode_GET_LENGTH(text)
    if size > 0xFFFF or not PyUnicode_IS_COMPACT_ASCII(text):
        return False
    if size < 32:
        put_head(out, 0xA0 | size, 0, 0)
    elif size <= 0xFF:
        put_head(out, 0xD9, size, 1)
    else:
        put_head(out, 0xDA, size, 2)
    memcpy(claim(out, size), PyUnicode_1BYTE_DATA(text), size)
    return True


cdef inline bint put_bytes(Writer out, data) except -1:
    cdef Py_ssize_t size = PyBytes_GET_SIZE(data)
    if size > 0xFFFF:
        return False
    if size <= 0xFF:
        put_head(out, 0xC4, size, 1)
    else:
        put_head(out, 0xC5, size, 2)
    memcpy(claim(out, size), PyBytes_AS_STRING(data), size)
    return True


cdef inline int put_unsigned(Writer out, uint64_t number) except -1:
    if number < 0x80:
        return put_head(out, number, 0, 0)
    if number <= 0xFF:
        return put_head(out, 0xCC, number, 1)
    if number <= 0xFFFF:
        return put_head(out, 0xCD, number, 2)
    if number <= 0xFFFFFFFFULL:
        return put_head(out, 0xCE, number, 4)
    return put_head(out, 0xCF, number, 8)


cdef inline bint put_int(Writer out, value) except -1:
    cdef int overflow = 0
    cdef long long number = PyLong_AsLongLongAndOverflow(value, &overflow)
    if overflow or number < -32:
        return False
    if number < 0:
        put_head(out, number & 0xFF, 0, 0)
    else:
        put_unsigned(out, number)
    return True


cdef inline bint put_common(Writer out, data) except -1:
    """Append a value, or return False if it needs `encode`."""
    cdef uint64_t bits
    cdef double number
    if type(data) is str:
        return put_text(out, data)
    if type(data) is int:
        return put_int(out, data)
    if type(data) is Decimal:
        return put_text(out, str(data))
    if type(data) is bytes:
        return put_bytes(out, data)
    if data is None:
        put_head(out, 0xC0, 0, 0)
    elif type(data) is float:
        number = data
        memcpy(&bits, &number, 8)
        put_head(out, 0xCB, bits, 8)
    elif data is True or data is False:
        put_head(out, (0 if out.is_plain else 0xC2) + (data is True), 0, 0)
    elif not out.is_plain and timestamp_of(data, &bits):
        put_head(out, 0xD7 if bits >> 32 else 0xD6, 0, 0)
        put_head(out, 0xFF, bits, 8 if bits >> 32 else 4)
    else:
        return False
    return True


@cython.final
@cython.no_gc
@cython.freelist(4)
cdef class Writer:
    """Collects the bytes of one value."""

    def __dealloc__(self):
        PyMem_Free(self.data)

    cpdef int put(self, data) except -1:
        """Append a whole value."""
        if put_common(self, data):
            return 0
        return self.put_encoded(self.encode(data))

    cpdef int put_number(self, unsigned long long number) except -1:
        """Like `put`, for a number that is not negative. It needs no Python object."""
        return put_unsigned(self, number)

    cpdef int put_encoded(self, bytes encoded) except -1:
        """Append bytes that are msgpack already."""
        memcpy(claim(self, len(encoded)), PyBytes_AS_STRING(encoded), len(encoded))
        return 0

    cpdef int begin_array(self, Py_ssize_t count) except -1:
        """Announce that `count` values follow."""
        return put_count(self, count, 0x90, 0xDC)

    cpdef int begin_map(self, Py_ssize_t count) except -1:
        """Announce that `count` keys follow, each with its value."""
        return put_count(self, count, 0x80, 0xDE)

    cpdef bytes finish(self):
        """All that was appended."""
        return PyBytes_FromStringAndSize(<char *>self.data, self.size)


cpdef Writer new_writer(encode, bint is_plain):
    """With `is_plain`, booleans become 1 and 0, and times are left to `encode`."""
    cdef Writer out = Writer.__new__(Writer)
    out.encode = encode
    out.is_plain = is_plain
    return out


cdef inline Py_ssize_t take_count(Reader source, int short_lead, int lead) noexcept:
    cdef const unsigned char *at = source.data + source.position
    cdef Py_ssize_t left = source.size - source.position
    if left >= 1 and at[0] & 0xF0 == short_lead:
        source.position += 1
        return at[0] & 0x0F
    if left >= 3 and at[0] == lead:
        source.position += 3
        return get_be(at + 1, 2)
    if left >= 5 and at[0] == lead + 1 and get_be(at + 1, 4) <= <uint64_t>left:
        source.position += 5
        return get_be(at + 1, 4)
    return -1


cdef inline Py_ssize_t end_of_next(Reader source) noexcept:
    """Like `end_of_value`. Most fields are small numbers or short texts, which need no loop."""
    cdef Py_ssize_t end = source.position + 1
    if end > source.size:
        return -1
    cdef int lead = source.data[source.position]
    if lead < 0x80:
        return end
    if lead & 0xE0 == 0xA0:
        end += lead & 0x1F
        return end if end <= source.size else -1
    return end_of_value(source.data, source.position, source.size)


cdef inline ascii_text(const unsigned char *data, Py_ssize_t size):
    if size < 2:  # Python shares these
        return PyUnicode_DecodeUTF8(<char *>data, size, NULL)
    text = PyUnicode_New(size, 127)
    memcpy(PyUnicode_1BYTE_DATA(text), data, size)
    return text


@cython.final
@cython.no_gc
@cython.freelist(4)
cdef class Reader:
    """A position in the bytes of one value. They need not be valid."""

    cpdef take(self):
        """Decode the next value as a whole."""
        cdef const unsigned char *at = self.data + self.position
        cdef Py_ssize_t end = end_of_next(self)
        cdef Py_ssize_t size = end - self.position, head_size
        cdef uint64_t bits
        cdef double number
        if end < 0:
            return refuse(self)
        cdef int lead = at[0]
        self.position = end
        if lead < 0x80:
            return lead
        if lead & 0xE0 == 0xA0 or lead == 0xD9 or lead == 0xDA:
            head_size = 1 if lead < 0xC0 else lead - 0xD7
            if is_ascii(at + head_size, size - head_size):
                return ascii_text(at + head_size, size - head_size)
        elif 0xCC <= lead <= 0xCF:
            return get_be(at + 1, size - 1)
        elif lead == 0xC0:
            return None
        elif lead == 0xC2 or lead == 0xC3:
            return lead == 0xC3
        elif lead == 0xCB:
            bits = get_be(at + 1, 8)
            memcpy(&number, &bits, 8)
            return number
        elif (lead == 0xD6 or lead == 0xD7) and at[1] == 0xFF:
            bits = get_be(at + 2, size - 2)
            if has_whole_microseconds(bits):
                return datetime_of(bits)
        return self.decode(PyBytes_FromStringAndSize(<char *>at, size))

    cpdef bint take_if(self, bytes encoded) noexcept:
        """Move past these bytes if they come next."""
        cdef Py_ssize_t size = PyBytes_GET_SIZE(encoded)
        if size > self.size - self.position:
            return False
        if memcmp(self.data + self.position, PyBytes_AS_STRING(encoded), size):
            return False
        self.position += size
        return True

    cpdef Py_ssize_t begin_array(self) noexcept:
        """Enter an array, and return its length. -1 for any other value."""
        return take_count(self, 0x90, 0xDC)

    cpdef Py_ssize_t begin_map(self) noexcept:
        """The same for a map."""
        return take_count(self, 0x80, 0xDE)

    cpdef int rewind(self, Py_ssize_t position) except -1:
        """Go back to an earlier `position`."""
        if not 0 <= position <= self.position:
            raise ValueError("a reader can only go back")
        self.position = position
        return 0

    cpdef int finish(self) except -1:
        """Raise if any bytes are left."""
        if self.position != self.size:
            refuse(self)
        return 0


cdef refuse(Reader source):
    source.decode(source.encoded)  # raises its own error for invalid bytes
    raise ValueError("the values that were taken are not those in the bytes")


cpdef Reader new_reader(bytes encoded, decode):
    """A reader at the start of these bytes."""
    cdef Reader source = Reader.__new__(Reader)
    source.size = len(encoded)
    source.data = <const unsigned char *>PyBytes_AS_STRING(encoded)
    source.encoded = encoded
    source.decode = decode
    return source


cpdef bytes pick(bytes encoded, tuple keys):
    """A map with only these encoded keys. None unless the value has them all, in that order."""
    cdef Reader source = new_reader(encoded, None)
    cdef Writer out = new_writer(None, False)
    cdef Py_ssize_t left = source.begin_map(), picked = 0, start, end
    cdef bint is_wanted
    if left < 0:
        return None
    out.begin_map(len(keys))
    while picked < len(keys):
        start = source.position
        is_wanted = source.take_if(<bytes?>keys[picked])
        end = source.position if is_wanted else end_of_value(source.data, start, source.size)
        if end >= 0:
            end = end_of_value(source.data, end, source.size)
        if end < 0 or left == 0:
            return None
        if is_wanted:
            memcpy(claim(out, end - start), source.data + start, end - start)
            picked += 1
        source.position = end
        left -= 1
    return out.finish()


cdef take_split(Reader source, int depth, wrap):
    cdef Py_ssize_t start = source.position, count, end
    if depth > 0:
        count = source.begin_array()
        if count >= 0:
            return [take_split(source, depth - 1, wrap) for _ in range(count)]
    else:
        end = end_of_argument(source.data, start, source.size)
        if end >= 0:
            source.position = end
            return wrap(PyBytes_FromStringAndSize(<char *>source.data + start, end - start))
    return source.take()


def split(bytes encoded not None, int depth, decode, wrap, /):
    """Decode a value, but `wrap` the bytes of each container inside `depth` arrays.

    A container is decoded after all unless the log's decoder would give the same value for it.
    """
    cdef Reader source = new_reader(encoded, decode)
    value = take_split(source, depth, wrap)
    source.finish()
    return value


def shared_length(bytes old not None, Py_ssize_t start, bytes new not None, Py_ssize_t at, /):
    """For how many bytes `old[start:]` and `new[at:]` are the same."""
    cdef Py_ssize_t length = 0, longest = min(len(old) - start, len(new) - at)
    if start < 0 or at < 0:
        raise ValueError("a position cannot be negative")
    cdef const char *left = PyBytes_AS_STRING(old) + start
    cdef const char *right = PyBytes_AS_STRING(new) + at
    while length + 64 <= longest and not memcmp(left + length, right + length, 64):
        length += 64
    while length < longest and left[length] == right[length]:
        length += 1
    return length


cpdef bint is_decimal(str text) noexcept:
    """Whether a text is written as `str` writes a Decimal other than NaN."""
    if text is None or not PyUnicode_IS_COMPACT_ASCII(text):
        return False
    return is_decimal_text(PyUnicode_1BYTE_DATA(text), PyUnicode_GET_LENGTH(text))
