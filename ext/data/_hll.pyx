# cython: language_level=3, auto_pickle=False, autotestdict=False
"""The registers of a HyperLogLog, one byte each, to and from Redis' two encodings.

The dense encoding has 6 bits per register, lowest bits first. The sparse one is a series of runs:

    00xxxxxx            x + 1 zeros
    01xxxxxx xxxxxxxx   x + 1 zeros
    1vvvvvxx            x + 1 registers with the value v + 1
"""

from libc.stdint cimport uint32_t, uint64_t
from libc.string cimport memcmp, memset

cdef enum:
    REGISTERS = 1 << 14
    DENSE_BYTES = REGISTERS * 6 >> 3
    SPARSE_BYTES_MAX = 3000 - 16  # Redis' default for hll-sparse-max-bytes, less the header
    SPARSE_VALUE_MAX = 32
    SHORT_ZEROS_MAX = 64
    VALUES_MAX = 4  # in one run


cdef unsigned char* checked(bytearray registers) except NULL:
    if len(registers) != REGISTERS:
        raise ValueError(f"expected {<int> REGISTERS} registers, got {len(registers)}")
    return registers


def merge_dense(bytearray registers not None, bytes data not None, /):
    """Raise each register to its value in `data`. Returns False if that is malformed."""
    cdef unsigned char* out = checked(registers)
    cdef const unsigned char* source = data
    cdef uint32_t four
    cdef int first, at
    if len(data) != DENSE_BYTES:
        return False
    for first in range(0, REGISTERS, 4):
        four = source[0] | source[1] << 8 | source[2] << 16
        source += 3
        for at in range(first, first + 4):
            out[at] = max(out[at], four & 63)
            four >>= 6
    return True


def merge_sparse(bytearray registers not None, bytes data not None, /):
    """Like `merge_dense`, for the sparse encoding."""
    cdef unsigned char* out = checked(registers)
    cdef const unsigned char* source = data
    cdef Py_ssize_t read = 0, size = len(data)
    cdef int code, at, count, done = 0
    while read < size and done <= REGISTERS:
        code = source[read]
        if code & 0x80:
            count = (code & 3) + 1
            for at in range(done, min(done + count, REGISTERS)):
                out[at] = max(out[at], (code >> 2 & 31) + 1)
        elif code & 0x40:
            read += 1
            count = ((code & 63) << 8 | source[min(read, size - 1)]) + 1
        else:
            count = code + 1
        done += count
        read += 1
    return done == REGISTERS


def encode_dense(bytearray registers not None, /):
    """The dense encoding of the registers."""
    cdef const unsigned char* source = checked(registers)
    cdef unsigned char out[DENSE_BYTES]
    cdef uint32_t four
    cdef int at
    for at in range(0, DENSE_BYTES, 3):
        four = source[0] | source[1] << 6 | source[2] << 12 | source[3] << 18
        source += 4
        out[at], out[at + 1], out[at + 2] = four & 255, four >> 8 & 255, four >> 16 & 255
    return out[:DENSE_BYTES]


def encode_sparse(bytearray registers not None, /):
    """The sparse encoding of the registers, or None if they have outgrown it."""
    cdef const unsigned char* source = checked(registers)
    cdef unsigned char out[SPARSE_BYTES_MAX + 2]
    cdef uint64_t zeros = 0
    cdef int value, end, limit, more, at = 0, size = 0
    while at < REGISTERS:
        value, end = source[at], at + 1
        limit = min(at + VALUES_MAX, REGISTERS) if value else REGISTERS
        while end + 8 <= limit and memcmp(source + end, &zeros, 8) == 0:
            end += 8
        while end < limit and source[end] == value:
            end += 1
        more, at = end - at - 1, end
        if value:
            out[size] = 0x80 | (value - 1) << 2 | more
        elif more < SHORT_ZEROS_MAX:
            out[size] = more
        else:
            out[size], out[size + 1] = 0x40 | more >> 8, more & 255
            size += 1
        size += 1
        if value > SPARSE_VALUE_MAX or size > SPARSE_BYTES_MAX:
            return None
    return out[:size]


def histogram(bytearray registers not None, /):
    """How many registers hold each value from 0 to 63."""
    cdef const unsigned char* source = checked(registers)
    cdef int counts[64]
    cdef int at
    memset(counts, 0, sizeof(counts))
    for at in range(REGISTERS):
        counts[source[at] & 63] += 1
    return [counts[at] for at in range(64)]
