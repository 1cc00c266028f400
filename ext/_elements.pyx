# cython: language_level=3, auto_pickle=False, autotestdict=False, binding=False
"""Elements of large collections by place.

Those of lists are in `_elements_lists.pxi`; this is about dicts, whose keys are to be had in the
order of their hashes, and by rank.

SCAN and its kin walk in an order that every node shares and that no other element moves: by the
CRC-32 of an element's bytes. A `HashOrder` is that order of one dict's keys. It is read from the
dict some places at a time, and knows what came since: a dict keeps its keys in the order in which
they came, so they lie behind the last place that was read. What is noted are hashes and places,
eight bytes a key and no key itself. So it keeps nothing alive, and what has gone is found missing.

In a new table of a dict the places are others, and all is read again. A dict makes itself one after
so many new keys that this is as rare as the work is long. One that lies where the old one was shows
all the same: the last keys that were read are not where they were (`marks`), or a key has another
hash than was noted for its place.
"""

import random as _random
from collections import deque
from itertools import islice

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from cpython.dict cimport PyDict_Check, PyDict_Contains, PyDict_Next, PyDict_Size
from cpython.mem cimport PyMem_Free, PyMem_Malloc, PyMem_Realloc
from cpython.object cimport PyObject, PyTypeObject
from cpython.unicode cimport PyUnicode_AsEncodedString
from libc.stdint cimport uint32_t, uint64_t
from libc.stdlib cimport qsort
from libc.string cimport memcmp, memset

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
    SHELF_FILLED = 256  # elements of a shelf, about
    SHELVES_BITS_MAX = 24
    ROOM_MIN = 16
    WASTE_MAX = 8  # times as many as are there, or as the shelves are made for
    AT_ONCE = 32  # keys that come near together
    DRAW_COST = 64  # places that a pass covers in the time of one random try
    SERIAL_BITS = 20
    EARLY_MAX = 1 << 21  # one hash in 2048 is below it

EARLY_END = EARLY_MAX
cdef bint _dicts_are_known = dict_layout_check()

cdef crc_table _table
crc_table_fill(_table, 0xEDB88320u)  # as zlib's


cdef struct Shelf:  # of a range of hashes
    uint64_t* items  # hash << 32 | place
    uint32_t count
    uint32_t room
    uint32_t sorted  # so many are in order, without doubles


cdef inline uint32_t hash_of_text(PyObject* key) noexcept nogil:
    return crc_by_table(
        _table, 0, PyUnicode_1BYTE_DATA(key), <size_t> PyUnicode_GET_LENGTH(key)
    )


cdef inline bint is_plain(PyObject* key) noexcept nogil:
    """Whether its hash can be had without running any code."""
    return PyUnicode_CheckExact(key) and PyUnicode_IS_ASCII(key)


cdef int hash_of(object key, uint32_t* found) except -1:
    """The place of any key in the order of all nodes."""
    if is_plain(<PyObject*> key):
        found[0] = hash_of_text(<PyObject*> key)
        return 0
    text = key if isinstance(key, str) else str(key)
    data = PyUnicode_AsEncodedString(text, "utf-8", "surrogateescape")
    found[0] = crc_by_table(
        _table, 0, <const unsigned char*> PyBytes_AS_STRING(data), <size_t> PyBytes_GET_SIZE(data)
    )
    return 0


cdef int need_dict(object data) except -1:
    """A parameter that is said to be a dict takes no other kinds of it."""
    if not PyDict_Check(data):
        raise TypeError(f"a dict is needed, not {type(data).__name__}")
    return 0


cdef int put(Shelf* shelf, uint64_t item) except -1:
    cdef uint32_t room = shelf.room
    if shelf.count == room:
        room = max(ROOM_MIN, room + room // 2)
        items = <uint64_t*> PyMem_Realloc(shelf.items, room * sizeof(uint64_t))
        if items == NULL:
            raise MemoryError
        shelf.items, shelf.room = items, room
    shelf.items[shelf.count] = item
    shelf.count += 1
    return 0


cdef int by_value(const void* one, const void* other) noexcept nogil:
    cdef uint64_t a = (<const uint64_t*> one)[0], b = (<const uint64_t*> other)[0]
    return (a > b) - (a < b)


cdef int sort(Shelf* shelf) except -1:
    """Put it in order, each element once: one may be read twice where a reading was broken off."""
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
    """The keys of one dict, which whoever asks brings along, by their hashes."""

    cdef Shelf* shelves
    cdef int bits  # of a hash that tell its shelf
    cdef Py_ssize_t known  # elements on all shelves, those that went since included
    cdef Py_ssize_t end  # places that were read
    cdef const void* table  # which the dict had then
    cdef list marks  # (place, key) of some that were read last
    cdef Shelf lowest  # what has the lowest hashes, in the order of places
    cdef readonly bint complete  # nothing was left unread the last time
    cdef readonly int serial  # 1 to 2**20 - 1: tells one reading from another, here or elsewhere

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
        """Forget all, and make room for as many as there are."""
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
        """Whether what was read is of use: the same keys are at these places."""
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
        """Note what was read last, more and more loosely towards the beginning."""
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
        """Take in what is new, about `most` keys of it; returns whether that is all."""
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
        """Where to go on (0: nowhere) and `count` keys from the hash `start` on, all being read.

        Keys with equal hashes go together. None where it turns out that all is to be read again.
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
                if len(found) >= count and hashed != last:
                    return hashed, found
                key = dict_key_at(<PyObject*> data, <uint32_t> shelf.items[at])
                if key == NULL:
                    continue
                if is_plain(key) and hash_of_text(key) != hashed:
                    self.clear()
                    return None
                found.append(<object> key)
                last = hashed
            at_shelf += 1
        return 0, found

    def early(self, object data, Py_ssize_t skipped, /):
        """How many of the lowest hashes were read by now, and their keys without the first ones.

        Those are hashes below EARLY_END, in the order in which they were read.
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


def keys_at(object data, list ranks not None, /):
    """The keys that come at these ranks in a dict, the first one at 0. IndexError for none.

    Where keys have gone there are gaps, and it takes a pass over all places: a nanosecond each.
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

layouts_hold = _dicts_are_known and _deques_are_known
