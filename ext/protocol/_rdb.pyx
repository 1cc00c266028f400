# cython: language_level=3, auto_pickle=False, autotestdict=False, binding=False
"""The byte-by-byte work of the RDB format: checksums, LZF, listpacks and strings."""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cython cimport final, internal
from libc.stdint cimport uint64_t

cdef extern from "word_text.h":
    object word_text(const char* data, Py_ssize_t size)

cdef enum:
    SAME_FIELDS = 2  # flag of a stream entry with the same field names as the first in its node


cdef inline int back_length_bytes(Py_ssize_t size) noexcept:
    """The size of the length field that follows a listpack's element of `size` bytes."""
    return 1 + (size > 127) + (size >= 16383) + (size >= 2097151) + (size >= 268435455)


include "_rdb_read.pxi"
include "_rdb_write.pxi"

cdef uint64_t POLYNOMIAL = 0x95AC9329AC4BC9B5  # Jones, reflected
cdef uint64_t[8][256] TABLES  # slicing-by-8

cdef enum:
    GROWTH_MAX = 88  # three bytes of LZF expand to at most 264


cdef void fill_tables() noexcept:
    cdef int byte, bit, place
    cdef uint64_t crc
    for byte in range(256):
        crc = byte
        for bit in range(8):
            crc = crc >> 1 ^ (POLYNOMIAL if crc & 1 else 0)
        TABLES[0][byte] = crc
    for byte in range(256):
        for place in range(1, 8):
            crc = TABLES[place - 1][byte]
            TABLES[place][byte] = TABLES[0][crc & 0xFF] ^ crc >> 8


fill_tables()


def crc64(bytes data not None, uint64_t before=0, /):
    """Return Redis' CRC-64 of `data`, continuing from the checksum `before`."""
    cdef const unsigned char* at = <const unsigned char*> PyBytes_AS_STRING(data)
    cdef const unsigned char* end = at + PyBytes_GET_SIZE(data)
    cdef uint64_t crc = before
    cdef int place
    while end - at >= 8:
        for place in range(8):
            crc ^= <uint64_t> at[place] << 8 * place
        crc = (
            TABLES[7][crc & 0xFF] ^ TABLES[6][crc >> 8 & 0xFF]
            ^ TABLES[5][crc >> 16 & 0xFF] ^ TABLES[4][crc >> 24 & 0xFF]
            ^ TABLES[3][crc >> 32 & 0xFF] ^ TABLES[2][crc >> 40 & 0xFF]
            ^ TABLES[1][crc >> 48 & 0xFF] ^ TABLES[0][crc >> 56]
        )
        at += 8
    while at < end:
        crc = TABLES[0][(crc ^ at[0]) & 0xFF] ^ crc >> 8
        at += 1
    return crc


def unpack(bytes data not None, Py_ssize_t size, /):
    """Decompress LZF data into exactly `size` bytes, or raise ValueError.

    An impossible `size` is rejected before any memory is allocated.
    """
    cdef const unsigned char* at = <const unsigned char*> PyBytes_AS_STRING(data)
    cdef const unsigned char* end = at + PyBytes_GET_SIZE(data)
    cdef unsigned char* out
    cdef Py_ssize_t filled = 0, count, back
    if not 0 <= size <= GROWTH_MAX * PyBytes_GET_SIZE(data):
        raise ValueError("a compressed string cannot have that length")

    unpacked = PyBytes_FromStringAndSize(NULL, size)
    out = <unsigned char*> PyBytes_AS_STRING(unpacked)
    while at < end:
        count = at[0]
        at += 1

        # Below 32, the byte announces 1 to 32 literal bytes.
        if count < 32:
            count += 1
            if end - at < count or size - filled < count:
                raise ValueError("a compressed string is damaged")
            while count:
                out[filled] = at[0]
                filled += 1
                at += 1
                count -= 1
            continue

        # Otherwise it repeats earlier output. Its top three bits begin the length, and the other
        # five the distance: 0x20 0x04 copies 3 bytes from 5 bytes back.
        back = (count & 31) << 8
        count >>= 5
        if count == 7 and at < end:
            count += at[0]
            at += 1
        count += 2
        if at == end:
            raise ValueError("a compressed string is damaged")
        back += at[0] + 1
        at += 1

        if back > filled or size - filled < count:
            raise ValueError("a compressed string is damaged")
        while count:  # source and destination may overlap
            out[filled] = out[filled - back]
            filled += 1
            count -= 1

    if filled != size:
        raise ValueError("a compressed string is damaged")
    return unpacked
