# Encodes the elements of large values. DUMP blocks other clients, so this has to be fast.

from cpython.float cimport PyFloat_AS_DOUBLE
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.unicode cimport PyUnicode_DATA, PyUnicode_GET_LENGTH
from libc.string cimport memcmp, memcpy

from pyraft_fast._native._raw_text cimport RawText
from pyraft_fast._native._streams cimport EntryBlock

cdef extern from "Python.h":
    bint PyUnicode_IS_COMPACT_ASCII(object text)

cdef extern from "platform.h":
    uint64_t htole64(uint64_t value)

cdef extern from "escaped_utf8.h":
    bytes escaped_encode(object text)
    bint escaped_survives(object text)

include "stream_bytes.pxi"

cdef enum:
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

    cdef inline int text(self, object text) except -1:
        """Write a raw text, or anything else as its str."""
        if type(text) is RawText:
            return self.string((<RawText> text).data, (<RawText> text).size)
        if type(text) is not str:
            text = str(text)
        if PyUnicode_IS_COMPACT_ASCII(text):
            return self.string(PyUnicode_DATA(text), PyUnicode_GET_LENGTH(text))
        cdef bytes encoded = escaped_encode(text)
        return self.string(PyBytes_AS_STRING(encoded), PyBytes_GET_SIZE(encoded))

    cdef inline int string(self, const void* start, Py_ssize_t size) except -1:
        self.reserve(size + FRAMING_BYTES_MAX)
        if size < 1 << 6:
            self.big(size, 1)
        elif size < 1 << 14:
            self.big(size | 1 << 14, 2)
        else:
            self.big(0x80, 1)
            self.big(size, 4)
        memcpy(self.data + self.size, start, size)
        self.size += size
        return 0

    cdef inline int listpack_word(self, Word word) except -1:
        cdef Py_ssize_t began = self.size, size = word.size
        cdef int place, more
        self.reserve(size + FRAMING_BYTES_MAX)
        if size < 64:
            self.little(0x80 | size, 1)
        elif size < 4096:
            self.big(0xE000 | size, 2)
        else:
            self.little(0xF0, 1)
            self.little(size, 4)
        memcpy(self.data + self.size, word.data, size)
        self.size += size
        self.elements += 1
        # The element's length follows it, 7 bits per byte, so that Redis can read backwards.
        size = self.size - began
        more = back_length_bytes(size) - 1
        self.little(size >> 7 * more & 0x7F, 1)
        for place in range(more - 1, -1, -1):
            self.little(size >> 7 * place | 0x80, 1)
        return 0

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
            out.text(element)
    return PyBytes_FromStringAndSize(<char*> out.data, out.size)


@cython.binding(True)  # otherwise Python reports a different signature
def encode_texts(elements, /):
    """Encode texts as RDB strings, back to back. Returns None if any element is something else.

    That includes a str that would not come back the same, such as one with a lone surrogate.
    """
    cdef Output out = Output()
    for element in elements:
        is_text = escaped_survives(element) if type(element) is str else type(element) is RawText
        if not is_text:
            return None
        out.text(element)
    return PyBytes_FromStringAndSize(<char*> out.data, out.size)


cdef inline Word next_word(EntryBlock block, Py_ssize_t* at) except *:
    if not is_text_lead(block.data[at[0]]):  # only a program can have added it
        raise TypeError("a stream has a field or a value that is not a str")
    return read_text(block.data, at)


cdef bint has_first_fields(
    EntryBlock block, Py_ssize_t at, Py_ssize_t first_at, uint64_t pairs
) except -1:
    """Whether the entries whose words begin at these two positions have the same field names."""
    cdef Word name, first_name
    for _ in range(pairs):
        name, first_name = next_word(block, &at), next_word(block, &first_at)
        if name.size != first_name.size or memcmp(name.data, first_name.data, name.size):
            return False
        next_word(block, &at)
        next_word(block, &first_at)
    return True


@cython.binding(True)  # otherwise Python reports a different signature
def encode_stream_node(EntryBlock block not None, /):
    """Encode a block of stream entries: its first id, then its listpack (see `_rdb.streams`).

    Raises TypeError unless each entry has pairs of texts.
    """
    cdef Output pack = Output(), out = Output()
    cdef Py_ssize_t at = 0, first_at, before, size
    cdef uint64_t ms, sequence, words
    cdef Word name
    cdef bint is_same
    if block.count == 0:
        raise ValueError("a stream node needs entries")

    cdef uint64_t first_ms = read_number(block.data, &at)
    cdef uint64_t first_sequence = read_number(block.data, &at)
    cdef uint64_t first_words = read_number(block.data, &at)
    first_at = at
    pack.reserve(block.size)
    pack.size = LISTPACK_HEADER_BYTES  # the header is filled in last
    pack.listpack_number(block.count)
    pack.listpack_number(0)
    pack.listpack_number(first_words // 2)
    for _ in range(first_words // 2):
        pack.listpack_word(next_word(block, &at))
        next_word(block, &at)
    pack.listpack_number(0)

    at = 0
    while at < block.size:
        ms = read_number(block.data, &at)
        sequence = read_number(block.data, &at)
        words = read_number(block.data, &at)
        if words % 2:
            raise TypeError("a stream has a field without a value")
        is_same = words == first_words and has_first_fields(block, at, first_at, words // 2)

        before = pack.elements
        pack.listpack_number(SAME_FIELDS if is_same else 0)
        pack.listpack_number(ms - first_ms, ms < first_ms)
        pack.listpack_number(sequence - first_sequence, sequence < first_sequence)
        if not is_same:
            pack.listpack_number(words // 2)
        for _ in range(words // 2):
            name = next_word(block, &at)
            if not is_same:
                pack.listpack_word(name)
            pack.listpack_word(next_word(block, &at))
        pack.listpack_number(pack.elements - before)

    pack.reserve(1)
    pack.little(0xFF, 1)
    size, pack.size = pack.size, 0
    pack.little(size, 4)
    pack.little(min(pack.elements, 0xFFFF), 2)

    out.reserve(17)
    out.big(16, 1)
    out.big(first_ms, 8)
    out.big(first_sequence, 8)
    out.string(pack.data, size)
    return PyBytes_FromStringAndSize(<char*> out.data, out.size)
