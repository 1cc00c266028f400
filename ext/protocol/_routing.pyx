# cython: language_level=3, auto_pickle=False, autotestdict=False, binding=False
"""Hash slots of keys and commands, as Redis Cluster defines them.

A key's slot is the CRC16 (XMODEM) of its hash tag, or else of the whole key, modulo 16384.
"""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_GET_SIZE
from libc.stdint cimport uint16_t
from libc.string cimport memchr

cdef extern from "Python.h":
    const unsigned char* PyUnicode_1BYTE_DATA(object text)
    Py_ssize_t PyUnicode_GET_LENGTH(object text)
    bint PyUnicode_IS_ASCII(object text)

cdef enum:
    SLOTS = 16384
    NONE = -1
    CROSS = -2

NO_SLOT = NONE  # the command has no keys
CROSS_SLOT = CROSS  # its keys are in several slots

cdef uint16_t _crc[256]


cdef void fill_table() noexcept:
    cdef int byte, bit
    cdef uint16_t crc
    for byte in range(256):
        crc = byte << 8
        for bit in range(8):
            crc = (crc << 1) ^ (0x1021 if crc & 0x8000 else 0)
        _crc[byte] = crc


fill_table()


cdef inline int slot_of_bytes(const unsigned char* data, Py_ssize_t size) noexcept:
    cdef const unsigned char* end = data + size
    cdef const unsigned char* opening = <const unsigned char*> memchr(data, c'{', size)
    cdef const unsigned char* closing
    cdef uint16_t crc = 0
    if opening != NULL:
        closing = <const unsigned char*> memchr(opening, c'}', end - opening)
        if closing != NULL and closing > opening + 1:
            data, end = opening + 1, closing
    while data < end:
        crc = (crc << 8) ^ _crc[(crc >> 8) ^ data[0]]
        data += 1
    return crc & (SLOTS - 1)


cdef inline int slot_of_key(object key) except -1:
    if type(key) is str and PyUnicode_IS_ASCII(key):
        return slot_of_bytes(PyUnicode_1BYTE_DATA(key), PyUnicode_GET_LENGTH(key))
    return slot_of_other(key)


cdef int slot_of_other(object key) except -1:
    cdef bytes data = key if type(key) is bytes else str(key).encode("utf-8", "surrogateescape")
    return slot_of_bytes(data, len(data))


cdef inline int slot_of_keys(words, Py_ssize_t at, Py_ssize_t last, Py_ssize_t step) except -3:
    cdef int found = NONE, slot
    while at <= last:
        slot = slot_of_key(words[at])
        at += step
        if found != NONE and slot != found:
            return CROSS
        found = slot
    return found


cdef inline int digit_of(object word) noexcept:
    """The value of a word that is a single digit, or else -1."""
    if type(word) is str and PyUnicode_IS_ASCII(word) and PyUnicode_GET_LENGTH(word) == 1:
        if c'0' <= PyUnicode_1BYTE_DATA(word)[0] <= c'9':
            return PyUnicode_1BYTE_DATA(word)[0] - c'0'
    return -1


@cython.binding(True)  # otherwise Python reports a different signature
def slot_of(key, /):
    """Return the slot of a key."""
    return slot_of_key(key)


def keys_in(keys, bytes chosen not None, /):
    """Return the keys whose slot has a non-zero byte in `chosen`."""
    if len(chosen) != SLOTS:
        raise ValueError("one byte per slot is needed")
    cdef const char* flags = chosen
    return [key for key in keys if flags[slot_of_key(key)]]


@cython.final
cdef class Route:
    """Finds the slot of one command's calls.

    `table` has a zero for each slot that is served without further checks. `keys` is either the
    first position, last position and step of the keys, or a function that returns them. If the
    word at `count_at` says how many keys follow it, as in EVAL, most calls need no function.
    """

    def __cinit__(self, bytearray table not None, keys, Py_ssize_t count_at=0, /):
        self._table = table
        self._count_at = count_at
        if callable(keys):
            self._keys_of, keys = keys, (0, -1, 1)
        self._first, self._last, self._step = keys
        if self._first < 0 or self._step < 1:
            raise ValueError("these are not positions of keys")

    cpdef int slot(self, words) except -3:
        """Return the slot of a call, NO_SLOT or CROSS_SLOT."""
        cdef Py_ssize_t count = len(words), last
        if 0 < self._count_at < count:
            last = self._count_at + digit_of(words[self._count_at])
            if self._count_at <= last < count:
                return slot_of_keys(words, self._count_at + 1, last, 1)
        if self._keys_of is not None:
            words = self._keys_of(words)
            count = len(words)
        last = count + self._last if self._last < 0 else min(self._last, count - 1)
        return slot_of_keys(words, self._first, last, self._step)

    cpdef bint is_served(self, words) except -1:
        """Whether all keys of a call are in one slot that needs no further checks."""
        cdef int slot
        if self._first == self._last and type(words) is list and self._first < len(<list> words):
            slot = slot_of_key((<list> words)[self._first])  # most commands have one key
        else:
            slot = self.slot(words)
        if not 0 <= slot < PyByteArray_GET_SIZE(self._table):
            return False
        return PyByteArray_AS_STRING(self._table)[slot] == 0


@cython.final
cdef class RoutedHandler:
    """`run` is a handler that calls `served` if the route allows it, and `other` if not."""

    cdef Route _route
    cdef object _served
    cdef object _other

    def __cinit__(self, Route route not None, served, other, /):
        self._route = route
        self._served = served
        self._other = other

    def run(self, node, words, /):
        if self._route.is_served(words):
            return self._served(node, words)
        return self._other(node, words)
