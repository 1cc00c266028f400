# Encodes the elements of large values. DUMP blocks other clients, so this has to be fast.

from cpython.float cimport PyFloat_AS_DOUBLE
from cpython.list cimport PyList_GET_ITEM
from cpython.long cimport PyLong_AsUnsignedLongLongMask
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.tuple cimport PyTuple_GET_ITEM
from cpython.unicode cimport PyUnicode_DATA, PyUnicode_GET_LENGTH
from cython cimport final, internal
from libc.string cimport memcpy

from pyraft_fast._native._raw_text cimport RawText

cdef extern from "Python.h":
    bint PyUnicode_IS_COMPACT_ASCII(object text)

cdef extern from "platform.h":
    uint64_t htole64(uint64_t value)

cdef extern from *:
    void __builtin_prefetch(const void* address)

cdef enum:
    SAME_FIELDS = 2  # flag of a stream entry with the same field names as the first in its node
    FRAMING_BYTES_MAX = 10  # around one element


@final
@internal
cdef class Output:
    """A growing buffer. Call `reserve` before `little` and `big`, which do not check for room."""

    cdef unsigned char* data
    cdef Py_ssize_t size, capacity
    cdef Py_ssize_t elements  # written so far, in a listpack

    def __dealloc__(self):
        PyMem_Free(self.data)

    cdef inline int reserve(self, Py_ssize_t more) except -1:
        cdef void* grown
        if self.size + more > self.capacity:
            grown = PyMem_Realloc(self.data, 2 * (self.size + more))
            if grown == NULL:
                raise MemoryError
            self.data, self.capacity = <unsigned char*> grown, 2 * (self.size + more)
        return 0

    cdef inline void little(self, uint64_t value, int width) noexcept:
        value = htole64(value)
        memcpy(self.data + self.size, &value, width)
        self.size += width

    cdef inline void big(self, uint64_t value, int width) noexcept:
        cdef int place
        for place in range(width - 1, -1, -1):
            self.little(value >> 8 * place, 1)

    cdef inline int text(self, object text, bint in_listpack) except -1:
        cdef bytes encoded
        cdef const void* start
        cdef Py_ssize_t size
        if type(text) is RawText:
            start, size = (<RawText> text).data, (<RawText> text).size
        elif type(text) is not str:
            raise TypeError(f"expected str, got {type(text).__name__}")
        elif PyUnicode_IS_COMPACT_ASCII(text):
            start, size = PyUnicode_DATA(text), PyUnicode_GET_LENGTH(text)
        else:
            encoded = text.encode("utf-8", "surrogateescape")
            start, size = PyBytes_AS_STRING(encoded), PyBytes_GET_SIZE(encoded)
        self.reserve(size + FRAMING_BYTES_MAX)
        if in_listpack:
            self.listpack_string(start, size)
        else:
            self.string(start, size)
        return 0

    cdef void string(self, const void* start, Py_ssize_t size) noexcept:
        if size < 1 << 6:
            self.big(size, 1)
        elif size < 1 << 14:
            self.big(size | 1 << 14, 2)
        else:
            self.big(0x80, 1)
            self.big(size, 4)
        memcpy(self.data + self.size, start, size)
        self.size += size

    cdef inline void listpack_string(self, const void* start, Py_ssize_t size) noexcept:
        cdef Py_ssize_t began = self.size
        cdef int place, more
        if size < 64:
            self.little(0x80 | size, 1)
        elif size < 4096:
            self.big(0xE000 | size, 2)
        else:
            self.little(0xF0, 1)
            self.little(size, 4)
        memcpy(self.data + self.size, start, size)
        self.size += size
        self.elements += 1
        # The element's length follows it, 7 bits per byte, so that Redis can read backwards.
        size = self.size - began
        more = (size > 127) + (size >= 16383) + (size >= 2097151) + (size >= 268435455)
        self.little(size >> 7 * more & 0x7F, 1)
        for place in range(more - 1, -1, -1):
            self.little(size >> 7 * place | 0x80, 1)

    cdef inline int listpack_number(self, uint64_t value, bint is_negative=False) except -1:
        self.reserve(FRAMING_BYTES_MAX)
        self.elements += 1
        if value < 128 and not is_negative:
            self.little(value, 1)
            self.little(1, 1)
        elif value + 4096 < 8192:  # 13 bits with a sign
            self.big(0xC000 | value & 0x1FFF, 2)
            self.little(2, 1)
        else:
            self.little(0xF4, 1)
            self.little(value, 8)
            self.little(9, 1)
        return 0


@cython.binding(True)  # otherwise Python reports a different signature
def encode_elements(elements, /):
    """Encode each str as an RDB string and each float as a binary double, back to back."""
    cdef Output out = Output()
    cdef double score
    cdef uint64_t bits = 0
    for element in elements:
        if type(element) is float:
            score = PyFloat_AS_DOUBLE(element)
            memcpy(&bits, &score, 8)
            out.reserve(8)
            out.little(bits, 8)
        else:
            out.text(element if type(element) is str else str(element), False)
    return PyBytes_FromStringAndSize(<char*> out.data, out.size)


cdef inline bint has_same_fields(tuple entry, tuple first) except -1:
    cdef Py_ssize_t at
    if len(entry) != len(first):
        return False
    for at in range(1, len(entry), 2):
        if entry[at] is not first[at] and entry[at] != first[at]:
            return False
    return True


@cython.binding(True)  # otherwise Python reports a different signature
def encode_stream_node(list entries not None, /):
    """Encode a block of stream entries: its first id, then its listpack (see `_rdb.streams`).

    An entry is a tuple (ms << 64 | sequence, field, value, ...). Raises ValueError for an empty
    block or entry.
    """
    cdef Output pack = Output(), out = Output()
    cdef tuple entry, first
    cdef uint64_t first_ms, first_sequence, ms, sequence
    cdef Py_ssize_t at, before, size
    cdef bint is_same

    # The objects are scattered in memory. Fetching them together is faster than one by one.
    for at in range(len(entries)):
        __builtin_prefetch(PyList_GET_ITEM(entries, at))
    if not entries or not all(entries):
        raise ValueError("a stream node needs entries")
    for entry in entries:
        for at in range(len(entry)):
            __builtin_prefetch(PyTuple_GET_ITEM(entry, at))

    first = entries[0]
    first_ms = PyLong_AsUnsignedLongLongMask(first[0] >> 64)
    first_sequence = PyLong_AsUnsignedLongLongMask(first[0])
    pack.reserve(4096)
    pack.size = 6  # the header is filled in last
    pack.listpack_number(len(entries))
    pack.listpack_number(0)
    pack.listpack_number(len(first) // 2)
    for at in range(1, len(first), 2):
        pack.text(first[at], True)
    pack.listpack_number(0)

    for entry in entries:
        before, is_same = pack.elements, has_same_fields(entry, first)
        ms = PyLong_AsUnsignedLongLongMask(entry[0] >> 64)
        sequence = PyLong_AsUnsignedLongLongMask(entry[0])
        pack.listpack_number(SAME_FIELDS if is_same else 0)
        pack.listpack_number(ms - first_ms, ms < first_ms)
        pack.listpack_number(sequence - first_sequence, sequence < first_sequence)
        if is_same:
            for at in range(2, len(entry), 2):
                pack.text(entry[at], True)
        else:
            pack.listpack_number(len(entry) // 2)
            for at in range(1, len(entry)):
                pack.text(entry[at], True)
        pack.listpack_number(pack.elements - before)

    pack.reserve(1)
    pack.little(0xFF, 1)
    size, pack.size = pack.size, 0
    pack.little(size, 4)
    pack.little(min(pack.elements, 0xFFFF), 2)

    out.reserve(17 + FRAMING_BYTES_MAX + size)
    out.big(16, 1)
    out.big(first_ms, 8)
    out.big(first_sequence, 8)
    out.string(pack.data, size)
    return PyBytes_FromStringAndSize(<char*> out.data, out.size)
