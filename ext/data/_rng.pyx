# cython: language_level=3, auto_pickle=False, autotestdict=False
"""Random numbers from 256 bits of state, or from the 64 bits that older logs have.

The algorithms are xoshiro256** (Blackman and Vigna, 2018) and SplitMix64 (Steele, Lea and Flood,
2014).

Seeding is cheap, so every command can have its own generator. A seed gives the same numbers on
every Python version and machine. Do not use it for secrets.
"""

cimport cython
from libc.stdint cimport uint64_t

cdef enum:
    WORD_BITS = 64
    WORD_BYTES = 8
    STATE_WORDS = 4

cdef uint64_t GAMMA = 0x9E3779B97F4A7C15u
cdef uint64_t MIX_1 = 0xBF58476D1CE4E5B9u
cdef uint64_t MIX_2 = 0x94D049BB133111EBu
cdef double UNIT = 2.0**-53


cdef inline uint64_t scrambled(uint64_t word) noexcept:
    """The output function of SplitMix64. No two words have the same result."""
    word = (word ^ (word >> 30)) * MIX_1
    word = (word ^ (word >> 27)) * MIX_2
    return word ^ (word >> 31)


cdef inline uint64_t rotated(uint64_t word, int bits) noexcept:
    return (word << bits) | (word >> (WORD_BITS - bits))


@cython.final
cdef class Generator:
    """A sequence of random numbers."""

    cdef uint64_t words[STATE_WORDS]
    cdef readonly bint is_wide  # otherwise the first word is the state of SplitMix64

    def start(self, bytes seed not None, uint64_t stream, /):
        """Begin one of the sequences of a 32-byte seed. With an empty seed, use SplitMix64."""
        cdef const unsigned char* data = seed
        cdef uint64_t word
        cdef int number, at
        if len(seed) not in (0, STATE_WORDS * WORD_BYTES):
            raise ValueError("a seed has 32 bytes")
        self.is_wide = len(seed) > 0
        if not self.is_wide:
            self.words[0] = stream
            return
        for number in range(STATE_WORDS):
            word = 0
            for at in range(WORD_BYTES):
                word = (word << 8) | data[number * WORD_BYTES + at]
            self.words[number] = scrambled(word + (stream * STATE_WORDS + number) * GAMMA)

    def branch(self, uint64_t number, /):
        """Right after `start` with a seed, choose one of 2**64 sequences within that stream."""
        cdef int at
        for at in range(STATE_WORDS):
            self.words[at] = scrambled(self.words[at] + number * GAMMA)

    @property
    def state(self):
        """One word, or a tuple of four. A handler can store either."""
        return tuple(self.words) if self.is_wide else self.words[0]

    @state.setter
    def state(self, state):
        if isinstance(state, int):
            self.words[0] = state
        else:
            self.words = state
        self.is_wide = not isinstance(state, int)

    cdef uint64_t draw(self) noexcept:
        cdef uint64_t* words = self.words
        if not self.is_wide:
            words[0] += GAMMA
            return scrambled(words[0])
        cdef uint64_t result = rotated(words[1] * 5, 7) * 9
        cdef uint64_t shifted = words[1] << 17
        words[2] ^= words[0]
        words[3] ^= words[1]
        words[1] ^= words[2]
        words[0] ^= words[3]
        words[2] ^= shifted
        words[3] = rotated(words[3], 45)
        return result

    def random(self, /):
        """A float in [0, 1) with 53 random bits."""
        return <double> (self.draw() >> 11) * UNIT

    def getrandbits(self, Py_ssize_t k, /):
        """An int of `k` random bits; raises ValueError for a negative `k`."""
        cdef Py_ssize_t left = k
        if k < 0:
            raise ValueError("number of bits must be non-negative")
        if k == 0:
            return 0
        if k <= WORD_BITS:
            return self.draw() >> (WORD_BITS - k)
        value = 0
        while left > 0:
            value = (value << WORD_BITS) | self.draw()
            left -= WORD_BITS
        return value >> -left
