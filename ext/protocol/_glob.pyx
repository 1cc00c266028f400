# cython: language_level=3, auto_pickle=False, autotestdict=False, binding=False
"""Redis' glob patterns, with a limit on the total matching time per pattern.

    *  any bytes      ?  one byte      [a-z] [^a]  one byte in, or not in, a set      \\x  x

Only the most recent `*` backtracks, because it can absorb whatever an earlier one would have. A
match therefore takes at most (word length * pattern length) steps. That is still hours if both have
a few MB. So steps beyond a few per byte come out of a budget that all words share.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from cpython.unicode cimport PyUnicode_AsEncodedString

from pyraft_fast.errors import CommandError

cdef extern from "Python.h":
    const unsigned char* PyUnicode_1BYTE_DATA(object text)
    Py_ssize_t PyUnicode_GET_LENGTH(object text)
    bint PyUnicode_IS_ASCII(object text)

cdef enum:
    STEPS_PER_BYTE = 8  # free steps per byte of a word; linear work is harmless


@cython.final
cdef class Glob:
    """The pattern of one command.

    `spare` is the shared budget of extra steps, which take a nanosecond or two each.
    """

    cdef bytes pattern
    cdef readonly long long spare

    def __cinit__(self, bytes pattern not None, long long spare, /):
        self.pattern = pattern
        self.spare = spare

    def fits(self, str word not None, /):
        """Whether the pattern matches the whole word, encoded as UTF-8 with surrogateescape.

        Raises CommandError when the budget is used up.
        """
        if PyUnicode_IS_ASCII(word):
            return search(self, PyUnicode_1BYTE_DATA(word), PyUnicode_GET_LENGTH(word))
        encoded = PyUnicode_AsEncodedString(word, "utf-8", "surrogateescape")
        return search(
            self, <const unsigned char*> PyBytes_AS_STRING(encoded), PyBytes_GET_SIZE(encoded)
        )


cdef bint search(Glob glob, const unsigned char* word, Py_ssize_t size) except -1:
    cdef const unsigned char* pattern = <const unsigned char*> PyBytes_AS_STRING(glob.pattern)
    cdef Py_ssize_t length = PyBytes_GET_SIZE(glob.pattern)
    cdef Py_ssize_t place = 0, at = 0  # in the pattern, in the word
    cdef Py_ssize_t behind = -1, taken = 0  # where to resume after the last star, in both
    cdef long long free = STEPS_PER_BYTE * (<long long> size + 1)
    cdef long long most = free + glob.spare, steps = 0
    cdef bint found = False
    if size == 0:  # in Redis an empty word fits the empty pattern only
        return length == 0

    while not found:
        steps += 1
        if steps > most:
            glob.spare = 0
            raise CommandError(
                "the pattern takes too long to match what is here; use fewer and shorter pieces "
                "between its stars"
            )

        if place < length and pattern[place] == b"*":
            place += 1
            behind, taken = place, at
            found = place == length
        elif at == size:  # a star that takes more leaves even less
            found = place == length
            break
        elif place < length and fits_one(pattern, length, word[at], &place, &steps):
            at += 1
        elif behind >= 0:
            # A mismatch: let the last star take one more byte, and try again from there.
            taken += 1
            place, at = behind, taken
        else:
            break

    if steps > free:
        glob.spare -= steps - free
    return found


cdef bint fits_one(
    const unsigned char* pattern, Py_ssize_t length, unsigned char byte, Py_ssize_t* place,
    long long* steps,
) noexcept:
    """Match one byte against the element at `place`, and on success move `place` past it."""
    cdef unsigned char char = pattern[place[0]]
    if char == b"?":
        place[0] += 1
        return True
    if char == b"[":
        return fits_class(pattern, length, byte, place, steps)
    if char == b"\\" and place[0] + 1 < length:
        if pattern[place[0] + 1] != byte:
            return False
        place[0] += 2
        return True
    if char != byte:
        return False
    place[0] += 1
    return True


cdef bint fits_class(
    const unsigned char* pattern, Py_ssize_t length, unsigned char byte, Py_ssize_t* place,
    long long* steps,
) noexcept:
    """Like `fits_one`, for `[...]`. An unclosed class runs to the end of the pattern."""
    cdef Py_ssize_t at = place[0] + 1
    cdef bint negated = at < length and pattern[at] == b"^"
    cdef bint found = False
    # Redis compares the ends of a range as C's signed characters.
    cdef signed char low, high, char = <signed char> byte

    at += negated
    while at < length and pattern[at] != b"]":
        if pattern[at] == b"\\" and at + 1 < length:
            found = found or pattern[at + 1] == byte
            at += 2
        elif at + 2 < length and pattern[at + 1] == b"-":
            low, high = <signed char> pattern[at], <signed char> pattern[at + 2]
            if low > high:
                low, high = high, low
            found = found or low <= char <= high
            at += 3
        else:
            found = found or pattern[at] == byte
            at += 1

    steps[0] += at - place[0]
    if found == negated:
        return False
    place[0] = at + 1 if at < length else length
    return True
