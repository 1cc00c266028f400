# cython: language_level=3, auto_pickle=False, autotestdict=False
# distutils: extra_compile_args = -ffp-contract=off
"""The registers of a HyperLogLog, one byte each: its hash, its estimate, and Redis' two encodings.

The flag above keeps the estimate the same on processors that can fuse operations on floats.

The dense encoding has 6 bits per register, lowest bits first. The sparse one is a series of runs:

    00xxxxxx            x + 1 zeros
    01xxxxxx xxxxxxxx   x + 1 zeros
    1vvvvvxx            x + 1 registers with the value v + 1
"""

from libc.math cimport INFINITY, floor, sqrt
from libc.stdint cimport uint64_t
from libc.string cimport memcmp, memcpy, memset

cdef extern from "platform.h":
    uint64_t htole64(uint64_t bits)

cdef extern from *:
    int __builtin_ctzll(uint64_t bits)

cdef enum:
    PLACE_BITS = 14
    REGISTERS = 1 << PLACE_BITS
    RUN_MAX = 64 - PLACE_BITS + 1
    DENSE_BYTES = REGISTERS * 6 >> 3
    WORDS = REGISTERS >> 3  # of eight registers each
    SPARSE_BYTES_MAX = 3000 - 16  # Redis' default for hll-sparse-max-bytes, less the header
    SPARSE_VALUE_MAX = 32
    SHORT_ZEROS_MAX = 64
    VALUES_MAX = 4  # in one run


cdef unsigned char* checked(bytearray registers) except NULL:
    if len(registers) != REGISTERS:
        raise ValueError(f"expected {<int> REGISTERS} registers, got {len(registers)}")
    return registers


cdef inline uint64_t word_at(const unsigned char* data, size_t size) noexcept:
    """Up to eight bytes as a little-endian number."""
    cdef uint64_t word = 0
    memcpy(&word, data, size)
    return htole64(word)


cdef uint64_t hash_of(bytes element) noexcept:
    """MurmurHash64A, with the seed of Redis."""
    cdef const unsigned char* data = element
    cdef size_t size = len(element), at
    cdef uint64_t factor = 0xC6A4A7935BD1E995ULL, part
    cdef uint64_t found = 0xADC83B19ULL ^ (size * factor)
    for at in range(size // 8):
        part = word_at(data + 8 * at, 8) * factor
        found = (found ^ ((part ^ part >> 47) * factor)) * factor
    if size % 8:
        found = (found ^ word_at(data + size - size % 8, size % 8)) * factor
    found = (found ^ found >> 47) * factor
    return found ^ found >> 47


cdef int offer_of(object element, int* run) except -1:
    """Return the register that an element selects, and set `run` to the value that it offers."""
    if type(element) is not bytes:
        raise TypeError("an element must be bytes")
    cdef uint64_t hashed = hash_of(element)
    run[0] = __builtin_ctzll(hashed >> PLACE_BITS | <uint64_t> 1 << (RUN_MAX - 1)) + 1
    return hashed & (REGISTERS - 1)


def add(bytearray registers not None, list elements not None, /):
    """Add elements, and return whether a register has changed."""
    cdef unsigned char* out = checked(registers)
    cdef bint is_new = False
    cdef int place, run
    for element in elements:
        place = offer_of(element, &run)
        if out[place] < run:
            out[place], is_new = run, True
    return is_new


def add_dense(bytes value not None, list elements not None, /):
    """Add elements to a value that ends with the dense encoding.

    Returns a changed copy, or None if no register would change.
    """
    cdef Py_ssize_t header = len(value) - DENSE_BYTES
    if header < 0:
        raise ValueError("the value is too short")
    cdef unsigned char* body = <unsigned char*> value + header
    cdef bytearray changed = None
    cdef int at, shift, both, run
    for element in elements:
        at = 6 * offer_of(element, &run)
        at, shift = at >> 3, at & 7
        both = body[at] | (body[at + 1] << 8 if shift > 2 else 0)
        if both >> shift & 63 >= run:
            continue
        if changed is None:
            changed = bytearray(value)
            body = <unsigned char*> changed + header
        both = both & ~(63 << shift) | run << shift
        body[at] = both & 255
        if shift > 2:
            body[at + 1] = both >> 8
    return changed


def merge_dense(bytearray registers not None, bytes data not None, /):
    """Raise each register to its value in `data`. Returns False if that is malformed."""
    cdef unsigned char* out = checked(registers)
    cdef const unsigned char* source = data
    cdef uint64_t words[WORDS]
    cdef const unsigned char* theirs = <const unsigned char*> words
    cdef uint64_t word
    cdef int at
    if len(data) != DENSE_BYTES:
        return False

    # These are separate loops, so that the compiler can give the last two vector instructions.
    for at in range(WORDS - 1):
        words[at] = word_at(source + 6 * at, 8)
    words[WORDS - 1] = word_at(source + 6 * (WORDS - 1), 6)
    for at in range(WORDS):  # spread six bytes over eight
        word = words[at]
        word = word & 0xFFFFFFULL | (word & 0xFFFFFF000000ULL) << 8
        word = word & 0x00000FFF00000FFFULL | (word & 0x00FFF00000FFF000ULL) << 4
        words[at] = htole64(word & 0x003F003F003F003FULL | (word & 0x0FC00FC00FC00FC0ULL) << 2)
    for at in range(REGISTERS):
        out[at] = max(out[at], theirs[at])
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
    cdef unsigned char out[DENSE_BYTES + 2]  # each word is written whole
    cdef uint64_t word
    cdef int at
    for at in range(WORDS):  # squeeze eight bytes into six
        word = word_at(source + 8 * at, 8)
        word = word & 0x003F003F003F003FULL | (word & 0x3F003F003F003F00ULL) >> 2
        word = word & 0x00000FFF00000FFFULL | (word & 0x0FFF00000FFF0000ULL) >> 4
        word = htole64(word & 0xFFFFFFULL | (word & 0x00FFFFFF00000000ULL) >> 8)
        memcpy(out + 6 * at, &word, 8)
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


def estimate(bytearray registers not None, /):
    """Estimate the number of elements from the registers (Ertl, arXiv:1702.01284)."""
    cdef int counts[64]
    cdef int run
    count_values(checked(registers), counts)
    cdef double size = REGISTERS
    cdef double total = size * tau((size - counts[<int> RUN_MAX]) / size)
    for run in reversed(range(1, RUN_MAX)):
        total = (total + counts[run]) * 0.5
    total += size * sigma(counts[0] / size)
    return int(floor(0.721347520444481703680 * size * size / total + 0.5))


cdef void count_values(const unsigned char* registers, int* counts) noexcept:
    """Count how many registers hold each value from 0 to 63."""
    cdef int lanes[8][64]  # with one table, each increment would wait for the one before
    cdef uint64_t word
    cdef int first, lane, value, zeros = 0
    memset(lanes, 0, sizeof(lanes))
    for first in range(0, REGISTERS, 8):
        word = word_at(registers + first, 8)
        if word == 0:
            zeros += 8
            continue
        for lane in range(0, 8, 2):
            lanes[lane][word & 63] += 1
            lanes[lane + 1][word >> 8 & 63] += 1
            word >>= 16
    for value in range(64):
        counts[value] = 0 if value else zeros
        for lane in range(8):
            counts[value] += lanes[lane][value]


cdef double sigma(double x) noexcept:
    cdef double y = 1.0, z = x, before = -1.0
    if x == 1:
        return INFINITY
    while z != before:
        x *= x
        before = z
        z += x * y
        y += y
    return z


cdef double tau(double x) noexcept:
    cdef double y = 1.0, z = 1 - x, before = -1.0
    if x == 0 or x == 1:
        return 0.0
    while z != before:
        x = sqrt(x)
        before = z
        y *= 0.5
        z -= (1 - x) * (1 - x) * y
    return z / 3
