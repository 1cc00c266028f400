# Decodes runs of strings, listpacks and the nodes of streams. Included by _rdb.pyx.
#
# A listpack is `bytes (4), count (2), elements, 0xFF`. Each element is followed by its own length,
# and its first byte says what it is:
#
#     0xxxxxxx         a number up to 127          110xxxxx +1      a number of 13 bits with a sign
#     10xxxxxx         a string of up to 63 bytes  1110xxxx +1      a string of up to 4,095
#     0xF0 +4          a longer string             0xF1 to 0xF4     a number of 2, 3, 4 or 8 bytes
#
# RESTORE is in the log, so we must go on accepting and refusing exactly the same bytes.

from cpython.long cimport PyLong_AsUnsignedLongLong, PyLong_AsUnsignedLongLongMask
from libc.stdint cimport int64_t
from libc.string cimport memcpy

from pyraft_fast.errors import BadPayload

cdef extern from "entry_bytes.h":
    uint64_t get_le(const unsigned char* at, int width)

cdef enum:
    LISTPACK_HEADER_BYTES = 6
    LISTPACK_END = 0xFF
    COUNT_UNKNOWN = 0xFFFF
    DELETED = 1  # flag of a stream entry
    SHORT_STRING_END = 0x40  # a lower length takes one byte


def read_short_strings(
    bytes data not None, Py_ssize_t at, Py_ssize_t count, bint has_scores, list found not None, /
):
    """Append up to `count` RDB strings to `found`, and return the position after the last.

    With `has_scores`, a binary double follows each string, in `data` and in `found`. It stops at a
    string that has 64 bytes or more, has another encoding or is cut off, and at a score of NaN.
    """
    cdef const unsigned char* start = <const unsigned char*> PyBytes_AS_STRING(data)
    cdef Py_ssize_t size = PyBytes_GET_SIZE(data), end
    cdef uint64_t bits
    cdef double score = 0
    while count > 0 and 0 <= at < size and start[at] < SHORT_STRING_END:
        end = at + 1 + start[at] + 8 * has_scores
        if end > size:
            break
        if has_scores:
            bits = get_le(start + end - 8, 8)
            memcpy(&score, &bits, 8)
            if score != score:
                break
        found.append(word_text(<const char*> start + at + 1, start[at]))
        if has_scores:
            found.append(score)
        at = end
        count -= 1
    return at


@final
@internal
cdef class ListpackCursor:
    """Reads the elements of a listpack in order. The caller must not read more than are `left`."""

    cdef bytes owner
    cdef const unsigned char* data
    cdef Py_ssize_t at, end, left
    cdef bint is_legacy
    # The element that `advance` has passed is either a string or, if `string` is NULL, a number.
    cdef const char* string
    cdef int64_t size_or_number

    def __cinit__(self, bytes data not None, bint is_legacy):
        """Check the whole listpack. Raises BadPayload."""
        self.owner, self.is_legacy = data, is_legacy
        self.data = <const unsigned char*> PyBytes_AS_STRING(data)
        self.at, self.end = LISTPACK_HEADER_BYTES, len(data) - 1
        if (
            self.end < self.at
            or get_le(self.data, 4) != <uint64_t> len(data)
            or self.data[self.end] != LISTPACK_END
        ):
            raise BadPayload("a listpack has the wrong length")

        cdef Py_ssize_t count = 0, stated = get_le(self.data + 4, 2)
        while self.at < self.end:
            self.advance()
            count += 1
        if self.at != self.end or stated not in (count, COUNT_UNKNOWN):
            raise BadPayload("a listpack has the wrong number of elements")
        self.at, self.left = LISTPACK_HEADER_BYTES, count

    cdef inline int advance(self) except -1:
        """Pass one element. If it is cut off, `at` ends up beyond `end`."""
        cdef const unsigned char* head = self.data + self.at
        cdef int first = head[0], width
        cdef int64_t size
        self.string = NULL
        if first < 0x80:
            size, self.size_or_number = 1, first
        elif first < 0xC0:
            size = self.take_string(head, 1, first & 0x3F)
        elif first < 0xE0:
            size, self.size_or_number = 2, with_sign(first << 8 | head[1], 13)
        elif first < 0xF0:
            size = self.take_string(head, 2, (first & 0x0F) << 8 | head[1])
        elif first <= 0xF4:
            width = 4 if first == 0xF0 else 8 if first == 0xF4 else first - 0xEF
            size = 1 + width
            if size <= self.end - self.at and first == 0xF0:
                size = self.take_string(head, size, get_le(head + 1, width))
            elif size <= self.end - self.at:
                self.size_or_number = with_sign(get_le(head + 1, width), 8 * width)
        else:
            raise BadPayload("a listpack has an unknown element")
        self.at += size

        # Some releases of Redis and Valkey leave out the 0 that begins these two length fields.
        if size in (16383, 2097151) and self.at < self.end and self.data[self.at]:
            size -= not self.is_legacy
        self.at += back_length_bytes(size)
        self.left -= 1
        return 0

    cdef inline int64_t take_string(
        self, const unsigned char* head, int head_bytes, int64_t size
    ) noexcept:
        self.string, self.size_or_number = <const char*> head + head_bytes, size
        return head_bytes + size

    cdef object text(self):
        self.advance()
        if self.string == NULL:
            return str(self.size_or_number)
        return word_text(self.string, self.size_or_number)

    cdef object number(self):
        """Raises ValueError for a string that `int` refuses."""
        self.advance()
        if self.string == NULL:
            return self.size_or_number
        return int(word_text(self.string, self.size_or_number))

    cdef inline uint64_t low_bits(self) except? 0:
        """Like `number`, modulo 2 ** 64."""
        self.advance()
        if self.string == NULL:
            return <uint64_t> self.size_or_number
        return PyLong_AsUnsignedLongLongMask(int(word_text(self.string, self.size_or_number)))


cdef inline int64_t with_sign(uint64_t value, int bits) noexcept:
    """The lowest bits of a value, as a number in two's complement."""
    return <int64_t> (value << 64 - bits) >> 64 - bits


def listpack(bytes data not None, bint is_legacy=False, /):
    """The elements of a listpack, or none if `data` is empty. Raises BadPayload.

    With `is_legacy`, a short length field is not recognized.
    """
    if not data:
        return []
    cdef ListpackCursor parts = ListpackCursor(data, is_legacy)
    return [parts.text() for _ in range(parts.left)]


def decode_stream_node(first_ms, uint64_t first_sequence, bytes data not None, bint is_legacy, /):
    """Convert a listpack to a flat block, dropping deleted entries. Raises BadPayload.

    `_rdb.streams` describes the listpack.
    """
    cdef ListpackCursor parts = ListpackCursor(data, is_legacy)
    cdef list block = []
    try:
        fields = read_node_header(parts)
        while parts.left:
            read_entry(parts, first_ms, first_sequence, fields, block)
    except (ValueError, OverflowError):
        raise BadPayload("entries of a stream are damaged") from None
    return block


cdef list read_node_header(ListpackCursor parts):
    """Return the names of the fields that entries may share."""
    places = range(parts.left)
    if parts.left < 3:
        raise ValueError
    parts.advance()
    parts.advance()
    # A damaged count may be negative or huge, and then selects what it does in Python's slices.
    fields = [parts.text() for _ in places[slice(3, 3 + parts.number())]]
    if parts.left:
        parts.advance()
    return fields


cdef int read_entry(
    ListpackCursor parts, first_ms, uint64_t first_sequence, list fields, list block
) except -1:
    """Append the next entry to a flat block, unless it is deleted.

    Raises ValueError or OverflowError if it is damaged.
    """
    if parts.left < 5:  # three numbers, a value, and the count that ends each entry
        raise ValueError
    cdef uint64_t flags = parts.low_bits()
    ms = first_ms + parts.number()
    cdef uint64_t sequence = first_sequence + parts.low_bits()
    cdef bint has_names = not flags & SAME_FIELDS
    cdef Py_ssize_t pairs = parts.number() if has_names else len(fields)
    if not 0 < pairs <= (parts.left - 1) >> has_names:
        raise ValueError
    PyLong_AsUnsignedLongLong(ms)  # only for its check of the range

    cdef Py_ssize_t start = len(block), pair
    block.append(ms)
    block.append(sequence)
    block.append(2 * pairs)
    for pair in range(pairs):
        block.append(parts.text() if has_names else fields[pair])
        block.append(parts.text())
    parts.advance()
    if flags & DELETED:
        del block[start:]
    return 0
