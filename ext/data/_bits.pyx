# cython: language_level=3, auto_pickle=False, autotestdict=False, cdivision=True
"""Counts, finds, reads and combines the bits of strings. Bit 0 is the highest of the first byte.

A string is any object with the buffer protocol, such as a `StringView`. Zeros follow its end.
"""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.mem cimport PyMem_Calloc, PyMem_Free
from libc.stdint cimport uint64_t
from libc.string cimport memcpy, memset

cdef extern from *:
    int __builtin_clz(unsigned int bits)

cdef enum:
    FIELD_BYTES_MAX = 9  # an unaligned field of 64 bits spans this many


cdef inline uint64_t word_at(const unsigned char* data) noexcept:
    cdef uint64_t word
    memcpy(&word, data, 8)
    return word


cdef inline int ones_in(uint64_t word) noexcept:
    # Not all processors of one kind have an instruction for this, so the builtin would be a call.
    word -= word >> 1 & 0x5555555555555555ULL
    word = (word & 0x3333333333333333ULL) + (word >> 2 & 0x3333333333333333ULL)
    word = (word + (word >> 4)) & 0x0F0F0F0F0F0F0F0FULL
    return (word * 0x0101010101010101ULL) >> 56


cdef inline void add_three(uint64_t* low, uint64_t* high, uint64_t one, uint64_t other) noexcept:
    """Add two words to `low` bit by bit, and put the carries into `high`."""
    cdef uint64_t odd = low[0] ^ one
    high[0] = (low[0] & one) | (odd & other)
    low[0] = odd ^ other


cdef Py_ssize_t ones_in_bytes(const unsigned char* data, Py_ssize_t size) noexcept:
    """Sums eight words at a time in binary, and counts only the eights (Harley and Seal)."""
    cdef uint64_t ones = 0, twos = 0, fours = 0, eights
    cdef uint64_t carried_twos[2]
    cdef uint64_t carried_fours[2]
    cdef Py_ssize_t count = 0, at = 0
    cdef int half
    while at + 64 <= size:
        for half in range(2):
            add_three(&ones, &carried_twos[0], word_at(data + at), word_at(data + at + 8))
            add_three(&ones, &carried_twos[1], word_at(data + at + 16), word_at(data + at + 24))
            add_three(&twos, &carried_fours[half], carried_twos[0], carried_twos[1])
            at += 32
        add_three(&fours, &eights, carried_fours[0], carried_fours[1])
        count += 8 * ones_in(eights)
    count += 4 * ones_in(fours) + 2 * ones_in(twos) + ones_in(ones)
    for at in range(at, size):
        count += ones_in(data[at])
    return count


cdef inline int bits_within(Py_ssize_t place, Py_ssize_t start, Py_ssize_t stop) noexcept:
    """The mask for those bits of byte `place` that lie from `start` up to `stop`."""
    cdef int mask = 0xFF >> (start & 7) if place == start >> 3 else 0xFF
    return mask & 0xFF00 >> (stop & 7) if place == stop >> 3 else mask


cdef int open_span(object string, Py_buffer* view, Py_ssize_t start, Py_ssize_t stop) except -1:
    PyObject_GetBuffer(string, view, PyBUF_SIMPLE)
    if not 0 <= start < stop <= 8 * view.len:
        PyBuffer_Release(view)
        raise IndexError("the span is empty, or not within the string")
    return 0


def count_bits(string, Py_ssize_t start, Py_ssize_t stop, /):
    """How many bits from `start` up to `stop` are set."""
    cdef Py_buffer view
    open_span(string, &view, start, stop)
    cdef const unsigned char* data = <const unsigned char*> view.buf
    cdef Py_ssize_t first = start >> 3, last = (stop - 1) >> 3
    cdef Py_ssize_t count = ones_in(data[first] & bits_within(first, start, stop))
    if last > first:
        count += ones_in_bytes(data + first + 1, last - first - 1)
        count += ones_in(data[last] & bits_within(last, start, stop))
    PyBuffer_Release(&view)
    return count


def find_bit(string, bint bit, Py_ssize_t start, Py_ssize_t stop, /):
    """The first position from `start` up to `stop` that has this bit, or -1."""
    cdef Py_buffer view
    open_span(string, &view, start, stop)
    cdef const unsigned char* data = <const unsigned char*> view.buf
    cdef uint64_t unwanted = 0 if bit else ~(<uint64_t> 0)
    cdef Py_ssize_t place = start >> 3, last = (stop - 1) >> 3
    cdef unsigned int found
    while True:
        found = (data[place] ^ unwanted) & bits_within(place, start, stop)
        if found or place == last:
            break
        place += 1
        while place + 8 <= last and word_at(data + place) == unwanted:
            place += 8
    PyBuffer_Release(&view)
    return 8 * place + __builtin_clz(found) - 24 if found else -1


cdef int copy_field(object string, Py_ssize_t offset, int width, unsigned char* out) except -1:
    """Copy the bytes that hold a field, and return their number."""
    cdef Py_buffer view
    cdef Py_ssize_t first = offset >> 3
    if offset < 0 or not 0 < width <= 64:
        raise ValueError("there is no such field")
    cdef int count = ((offset & 7) + width + 7) >> 3
    PyObject_GetBuffer(string, &view, PyBUF_SIMPLE)
    memset(out, 0, count)
    if first < view.len:
        memcpy(out, <const char*> view.buf + first, min(count, view.len - first))
    PyBuffer_Release(&view)
    return count


def read_field(string, Py_ssize_t offset, int width, /):
    """The unsigned integer in `width` bits from `offset` on."""
    cdef unsigned char data[FIELD_BYTES_MAX]
    cdef uint64_t value = 0
    cdef int at
    copy_field(string, offset, width, data)
    for at in range(offset & 7, (offset & 7) + width):
        value = value << 1 | (data[at >> 3] >> (7 - (at & 7)) & 1)
    return value


def field_patch(string, Py_ssize_t offset, int width, uint64_t value, /):
    """The bytes that hold a field, as they are once it has this value."""
    cdef unsigned char data[FIELD_BYTES_MAX]
    cdef int at, count = copy_field(string, offset, width, data)
    for at in reversed(range(offset & 7, (offset & 7) + width)):
        data[at >> 3] = data[at >> 3] & ~(0x80 >> (at & 7)) | (value & 1) << (7 - (at & 7))
        value >>= 1
    return data[:count]


def combine(str name not None, list strings not None, Py_ssize_t size, /):
    """The first `size` bytes of the AND, OR or XOR of some strings, or of the NOT of one."""
    cdef bytes result = PyBytes_FromStringAndSize(NULL, size)
    cdef unsigned char* out = <unsigned char*> PyBytes_AS_STRING(result)
    cdef bint is_and = name == "AND", is_or = name == "OR"
    cdef Py_ssize_t count, shortest = size
    cdef Py_buffer view
    memset(out, 0xFF if is_and or name == "NOT" else 0, size)
    for string in strings:
        PyObject_GetBuffer(string, &view, PyBUF_SIMPLE)
        count = min(view.len, size)
        shortest = min(shortest, count)
        combine_into(out, <const unsigned char*> view.buf, count, is_and, is_or)
        PyBuffer_Release(&view)
    if is_and:
        memset(out + shortest, 0, size - shortest)
    return result


cdef inline uint64_t combined(uint64_t one, uint64_t other, bint is_and, bint is_or) noexcept:
    return one & other if is_and else one | other if is_or else one ^ other


cdef void combine_into(
    unsigned char* out, const unsigned char* data, Py_ssize_t size, bint is_and, bint is_or
) noexcept:
    cdef Py_ssize_t at
    cdef uint64_t word
    for at in range(0, size - 7, 8):
        word = combined(word_at(out + at), word_at(data + at), is_and, is_or)
        memcpy(out + at, &word, 8)
    for at in range(size & ~7, size):
        out[at] = combined(out[at], data[at], is_and, is_or)


def common_runs(bytes first not None, bytes second not None, /):
    """The longest common subsequence that Redis would choose, as runs from the last to the first.

    A run is its start in each string, and its length.

    In the usual table, each row is a prefix of `first`, and adjacent cells differ by 0 or 1. We
    store a row as bits, of which bit j is 0 if byte j of `second` extends the subsequence. A few
    operations on words give the next row (Hyyrö, "Bit-parallel LCS-length computation revisited").
    """
    cdef const unsigned char* one = first
    cdef const unsigned char* other = second
    cdef Py_ssize_t i = len(first), j = len(second), width = (j >> 6) + 1, run = 0
    cdef list runs = []
    # The rows are followed by a row for each byte value, which marks its places in `second`.
    cdef uint64_t* rows = <uint64_t*> PyMem_Calloc((i + 1 + 256) * width, sizeof(uint64_t))
    if rows == NULL:
        raise MemoryError
    try:
        fill_rows(rows, width, one, i, other, j)
        while i and j:
            if one[i - 1] == other[j - 1]:
                i, j, run = i - 1, j - 1, run + 1
                continue
            if run:
                runs.append((i, j, run))
                run = 0
            # On a tie, Redis steps back in the second string.
            if rows[i * width + ((j - 1) >> 6)] >> ((j - 1) & 63) & 1:
                j -= 1
            else:
                i -= 1
    finally:
        PyMem_Free(rows)
    if run:
        runs.append((i, j, run))
    return runs


cdef void fill_rows(
    uint64_t* row, Py_ssize_t width, const unsigned char* one, Py_ssize_t one_size,
    const unsigned char* other, Py_ssize_t other_size,
) noexcept:
    cdef uint64_t* places = row + (one_size + 1) * width
    cdef uint64_t matched, total, carry
    cdef Py_ssize_t i, j
    for j in range(other_size):
        places[other[j] * width + (j >> 6)] |= <uint64_t> 1 << (j & 63)
    memset(row, 0xFF, width * sizeof(uint64_t))
    for i in range(one_size):
        carry = 0
        for j in range(width):
            matched = row[j] & places[one[i] * width + j]
            total = row[j] + matched + carry
            carry = (matched | (row[j] & ~total)) >> 63
            row[width + j] = total | (row[j] - matched)
        row += width
