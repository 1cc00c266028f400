# cython: language_level=3, auto_pickle=False, autotestdict=False, binding=False
"""Access to the keys of large dicts by hash order and by rank. For lists, see the includes.

SCAN and its relatives need an order that all nodes share and that other elements do not affect, so
they go by the CRC-32 of each element's bytes. A `HashOrder` is that order for one dict. It is built
incrementally: a dict keeps insertion order, so new keys always follow the last position read. It
stores a hash and a position, eight bytes per key, instead of the key. So it keeps nothing alive,
and a deleted key shows up as a gap.

When a dict is resized, positions change and the order is rebuilt. Resizes get rarer as they get
more expensive. Even a new table at the old address is detected: recently read keys have moved
(`marks`), or a key's hash differs from the one recorded for its position.
"""

import random as _random
from collections import deque
from itertools import islice

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from cpython.dict cimport PyDict_Contains, PyDict_Next, PyDict_Size
from cpython.mem cimport PyMem_Free, PyMem_Malloc, PyMem_Realloc
from cpython.object cimport PyObject, PyTypeObject
from cpython.unicode cimport PyUnicode_AsEncodedString
from libc.stdint cimport uint32_t, uint64_t
from libc.stdlib cimport qsort
from libc.string cimport memcmp, memset

from pyraft_fast._native._raw_text import RawText

cdef extern from "Python.h":
    PyObject* PyList_GET_ITEM(object items, Py_ssize_t place) nogil
    const unsigned char* PyUnicode_1BYTE_DATA(PyObject* text) nogil
    Py_ssize_t PyUnicode_GET_LENGTH(PyObject* text) nogil
    bint PyUnicode_IS_ASCII(PyObject* text) nogil
    bint PyUnicode_CheckExact(PyObject* text) nogil
    int PyUnicode_KIND(PyObject* text) nogil
    const void* PyUnicode_DATA(PyObject* text) nogil

cdef extern from "dict_layout.h":
    bint dict_layout_check()
    PyObject* dict_skip(PyObject* data, Py_ssize_t* place, Py_ssize_t count)
    const void* dict_table_id(PyObject* data) nogil
    Py_ssize_t dict_places(PyObject* data)
    PyObject* dict_key_at(PyObject* data, Py_ssize_t place)

cdef extern from "crc_table.h":
    ctypedef uint32_t crc_table[8][256]
    void crc_table_fill(crc_table table, uint32_t polynomial)
    uint32_t crc_by_table(
        const crc_table table, uint32_t crc, const unsigned char* data, size_t size
    ) nogil

cdef extern from *:
    void __builtin_prefetch(const void* data) nogil

cdef enum:
    HASH_BITS = 32
    SHELF_FILLED = 256  # target number of elements per shelf
    SHELVES_BITS_MAX = 24
    CAPACITY_MIN = 16
    WASTE_MAX = 8  # rebuild at this multiple of the live keys, or of the planned capacity
    AT_ONCE = 32  # keys that are prefetched together
    DRAW_COST = 64  # places that a pass covers in the time of one random try
    SERIAL_BITS = 20
    EARLY_MAX = 1 << 21  # one hash in 2048 is below it

EARLY_END = EARLY_MAX
cdef bint _dicts_are_known = dict_layout_check()

cdef crc_table _table
crc_table_fill(_table, 0xEDB88320u)  # as zlib's


cdef struct Shelf:  # a bucket for a range of hashes
    uint64_t* items  # hash << 32 | place
    uint32_t count
    uint32_t capacity
    uint32_t sorted  # how many items are sorted and unique


cdef inline uint32_t hash_of_text(PyObject* key) noexcept nogil:
    return crc_by_table(
        _table, 0, PyUnicode_1BYTE_DATA(key), <size_t> PyUnicode_GET_LENGTH(key)
    )


cdef inline bint is_plain(PyObject* key) noexcept nogil:
    """Whether the key can be hashed without running Python code."""
    return PyUnicode_CheckExact(key) and PyUnicode_IS_ASCII(key)


cdef int hash_of(object key, uint32_t* found) except -1:
    """Compute the CRC-32 of any key."""
    if is_plain(<PyObject*> key):
        found[0] = hash_of_text(<PyObject*> key)
        return 0
    text = key if isinstance(key, str) else str(key)
    data = PyUnicode_AsEncodedString(text, "utf-8", "surrogateescape")
    found[0] = crc_by_table(
        _table, 0, <const unsigned char*> PyBytes_AS_STRING(data), <size_t> PyBytes_GET_SIZE(data)
    )
    return 0


include "dict_check.pxi"


cdef int put(Shelf* shelf, uint64_t item) except -1:
    cdef uint32_t capacity = shelf.capacity
    if shelf.count == capacity:
        capacity = max(CAPACITY_MIN, capacity + capacity // 2)
        items = <uint64_t*> PyMem_Realloc(shelf.items, capacity * sizeof(uint64_t))
        if items == NULL:
            raise MemoryError
        shelf.items, shelf.capacity = items, capacity
    shelf.items[shelf.count] = item
    shelf.count += 1
    return 0


cdef int by_value(const void* one, const void* other) noexcept nogil:
    cdef uint64_t a = (<const uint64_t*> one)[0], b = (<const uint64_t*> other)[0]
    return (a > b) - (a < b)


cdef int sort(Shelf* shelf) except -1:
    """Sort a shelf and remove duplicates, which an interrupted read can leave."""
    cdef uint32_t at, count = 0
    if shelf.sorted == shelf.count:
        return 0
    qsort(shelf.items, shelf.count, sizeof(uint64_t), by_value)
    for at in range(shelf.count):
        if at == 0 or shelf.items[at] != shelf.items[at - 1]:
            shelf.items[count] = shelf.items[at]
            count += 1
    shelf.count = shelf.sorted = count
    return 0


cdef uint32_t first_from(const Shelf* shelf, uint64_t least) noexcept nogil:
    cdef uint32_t low = 0, high = shelf.count, middle
    while low < high:
        middle = (low + high) >> 1
        if shelf.items[middle] < least:
            low = middle + 1
        else:
            high = middle
    return low


@cython.final
@cython.no_gc  # the marks are keys, and refer to nothing here
cdef class HashOrder:
    """The keys of one dict in hash order. The caller passes the dict to every method."""

    cdef Shelf* shelves
    cdef int bits  # the top bits of a hash that select its shelf
    cdef Py_ssize_t known  # items on all shelves, including deleted keys
    cdef Py_ssize_t end  # places that were read
    cdef const void* table  # the dict's table at that time
    cdef list marks  # (place, key) of some that were read last
    cdef Shelf lowest  # the items with the lowest hashes, in dict order
    cdef readonly bint complete  # nothing was left unread the last time
    cdef readonly int serial  # 1 to 2**20 - 1; identifies this build, on any node

    def __cinit__(self):
        self.marks = []
        self.shelves = NULL
        self.bits = 0
        memset(&self.lowest, 0, sizeof(Shelf))

    def __dealloc__(self):
        self.clear()

    cdef void clear(self) noexcept:
        cdef Py_ssize_t at
        if self.shelves != NULL:
            for at in range(1 << self.bits):
                PyMem_Free(self.shelves[at].items)
            PyMem_Free(self.shelves)
            self.shelves = NULL
        PyMem_Free(self.lowest.items)
        memset(&self.lowest, 0, sizeof(Shelf))
        self.known = self.end = 0

    cdef int begin(self, object data) except -1:
        """Start over, with shelves sized for `data`."""
        cdef Py_ssize_t size
        self.clear()
        self.marks = []
        self.bits = 0
        while self.bits < SHELVES_BITS_MAX and PyDict_Size(data) >> self.bits > SHELF_FILLED:
            self.bits += 1
        size = <Py_ssize_t> sizeof(Shelf) << self.bits
        self.shelves = <Shelf*> PyMem_Malloc(size)
        if self.shelves == NULL:
            raise MemoryError
        memset(self.shelves, 0, size)
        self.serial = _random.getrandbits(SERIAL_BITS) or 1
        return 0

    cdef bint holds(self, object data) except -1:
        """Whether the order is still usable, because keys have kept their positions."""
        cdef Py_ssize_t worth = min(PyDict_Size(data), <Py_ssize_t> SHELF_FILLED << self.bits)
        cdef PyObject* found
        if self.shelves == NULL or self.known > WASTE_MAX * worth:
            return False
        if dict_table_id(<PyObject*> data) != self.table:
            return False
        if dict_places(<PyObject*> data) < self.end:
            return False
        for place, key in self.marks:  # a new table may lie where the old one was
            found = dict_key_at(<PyObject*> data, place)
            if found != <PyObject*> key and found != NULL:
                return False
        return True

    cdef int mark(self, object data) except -1:
        """Remember sample keys at exponentially growing distances from the end."""
        cdef Py_ssize_t back = 1
        cdef PyObject* key
        self.marks = []
        while back <= self.end:
            key = dict_key_at(<PyObject*> data, self.end - back)
            if key != NULL:
                self.marks.append((self.end - back, <object> key))
            back *= 2
        return 0

    cdef int take(self, uint32_t hashed, Py_ssize_t place) except -1:
        cdef uint64_t item = <uint64_t> hashed << HASH_BITS | <uint32_t> place
        if hashed < EARLY_MAX:
            put(&self.lowest, item)
        put(&self.shelves[<uint64_t> hashed >> (HASH_BITS - self.bits)], item)
        self.known += 1
        return 0

    def read(self, object data, Py_ssize_t most, /):
        """Index about `most` new keys, and return whether that was all of them."""
        cdef PyObject* keys[AT_ONCE]
        cdef Py_ssize_t places[AT_ONCE]
        cdef Py_ssize_t place
        cdef uint32_t hashed
        cdef int count, at
        need_dict(data)
        if not self.holds(data):
            self.begin(data)
        self.table = dict_table_id(<PyObject*> data)
        place = self.end
        while most > 0:
            count = 0
            while count < AT_ONCE and PyDict_Next(data, &place, &keys[count], NULL):
                __builtin_prefetch(keys[count])
                __builtin_prefetch(<char*> keys[count] + 63)
                places[count] = place - 1
                count += 1
            if not count:
                break
            for at in range(count):
                place = places[at] + 1
                if is_plain(keys[at]):
                    self.take(hash_of_text(keys[at]), places[at])
                else:
                    hash_of(<object> keys[at], &hashed)
                    self.take(hashed, places[at])
                    break  # code may have run, and the other keys be gone
            most -= count
        if place != self.end:
            self.end = place
            self.mark(data)
        self.complete = not PyDict_Next(data, &place, NULL, NULL)
        return self.complete

    def page(self, object data, uint32_t start, Py_ssize_t count, /):
        """Return the next cursor (0 at the end) and `count` keys from hash `start` on.

        The order must be complete. Keys with equal hashes stay together. Returns None if the order
        has to be rebuilt.
        """
        cdef uint64_t at_shelf = <uint64_t> start >> (HASH_BITS - self.bits)
        cdef list found = []
        cdef uint32_t hashed, last = 0
        cdef uint32_t at
        cdef PyObject* key
        cdef Shelf* shelf
        need_dict(data)
        if self.shelves == NULL:
            return None
        while at_shelf < <uint64_t> 1 << self.bits:
            shelf = &self.shelves[at_shelf]
            sort(shelf)
            for at in range(first_from(shelf, <uint64_t> start << HASH_BITS), shelf.count):
                hashed = shelf.items[at] >> HASH_BITS
                key = dict_key_at(<PyObject*> data, <uint32_t> shelf.items[at])
                if key == NULL:
                    continue
                if len(found) >= count and hashed != last:  # so no cursor depends on a deleted key
                    return hashed, found
                if is_plain(key) and hash_of_text(key) != hashed:
                    self.clear()
                    return None
                found.append(<object> key)
                last = hashed
            at_shelf += 1
        return 0, found

    def early(self, object data, Py_ssize_t skipped, /):
        """How many keys with a hash below EARLY_END were read, and those after `skipped`.

        They come in the order in which they were read.
        """
        cdef list found = []
        cdef PyObject* key
        cdef uint32_t at
        need_dict(data)
        for at in range(min(skipped, self.lowest.count), self.lowest.count):
            key = dict_key_at(<PyObject*> data, <uint32_t> self.lowest.items[at])
            if key != NULL:
                found.append(<object> key)
        return self.lowest.count, found


def text_chars(data, /):
    """The total length of the strings among a dict's keys and values."""
    cdef Py_ssize_t chars = 0
    for key, value in data.items():
        if isinstance(key, str):
            chars += len(key)
        if isinstance(value, (str, bytes)) or type(value) is RawText:
            chars += len(value)
    return chars


def keys_at(object data, list ranks not None, /):
    """The keys at these zero-based ranks in a dict. Raises IndexError.

    If deletions have left gaps, this takes a pass over all positions, at a nanosecond each.
    """
    cdef list found = [None] * len(ranks)
    cdef Py_ssize_t size, place = 0, rank = -1, wanted
    cdef PyObject* key = NULL
    need_dict(data)
    size = PyDict_Size(data)
    for wanted in ranks:
        if not 0 <= wanted < size:
            raise IndexError("no such rank")
    if dict_places(<PyObject*> data) == size:
        for position, wanted in enumerate(ranks):
            found[position] = <object> dict_key_at(<PyObject*> data, wanted)
        return found
    for wanted, position in sorted(zip(ranks, range(len(ranks)))):
        if rank < wanted:
            key, rank = dict_skip(<PyObject*> data, &place, wanted - rank), wanted
        found[position] = <object> key
    return found


def draw_keys(object data, Py_ssize_t count, bint repeats, random, /):
    """Draw `count` random keys by trying places until one is not a gap.

    The result depends on where the gaps are, which differs from node to node. Returns None if
    `keys_at` would be faster.
    """
    cdef dict seen = {}
    cdef list found = []
    cdef PyObject* key
    cdef Py_ssize_t places, place
    need_dict(data)
    if not _dicts_are_known or count > PyDict_Size(data) // DRAW_COST:
        return None
    places = dict_places(<PyObject*> data)
    while len(found) < count <= PyDict_Size(data):
        place = <Py_ssize_t> (<double> random() * places)
        key = dict_key_at(<PyObject*> data, place)
        if key != NULL and (repeats or place not in seen):
            found.append(<object> key)
            seen[place] = None
    return found


include "_elements_due.pxi"
include "_elements_lists.pxi"
include "_elements_long.pxi"
include "_elements_iterators.pxi"

layouts_hold = _dicts_are_known and _deques_are_known
