# cython: language_level=3, auto_pickle=False, autotestdict=False
"""How much memory this process uses, and which keys were used recently.

`Uses` is a set-associative table. A key's hash chooses a bucket of eight records, and tags the
key's own. A full bucket drops its least valuable record, and that key then counts as never used.
"""

from pyraft_fast._native._system import give_back_memory

from cpython.dict cimport PyDict_Check, PyDict_Contains, PyDict_Keys, PyDict_Size
from cpython.mem cimport PyMem_Calloc, PyMem_Free
from cpython.object cimport PyObject_Hash
from cpython.ref cimport PyObject
from cpython.unicode cimport PyUnicode_CheckExact
from libc.stdint cimport uint32_t, uint64_t


cdef extern from "arenas.h":
    """
    #ifdef __SANITIZE_ADDRESS__ /* the probe reads where a pool's header would be, on purpose */
    __attribute__((no_sanitize_address)) static __typeof__(pools_match) pools_match;
    __attribute__((no_sanitize_address)) static __typeof__(pool_is_sound) pool_is_sound;
    __attribute__((no_sanitize_address)) static __typeof__(pool_block_bytes) pool_block_bytes;
    #endif
    """
    bint arenas_watch()
    size_t arenas_usage(size_t most)
    bint arenas_release(size_t most)


cdef extern from "heap_usage.h":
    bint heap_watch()
    size_t heap_used_bytes()


cdef extern from "sampled_usage.h":
    size_t sampled_bytes()


cdef extern from "dict_layout.h":
    bint dict_layout_check()
    Py_ssize_t dict_places(PyObject* data)
    PyObject* dict_key_at(PyObject* data, Py_ssize_t place)


cdef enum:
    POOLS_SAMPLED = 2048  # enough for an estimate within about 1 %
    PLACES_FIRST = 1 << 12
    PLACES_MAX = 1 << 24
    WAYS = 8  # records per bucket
    TRIES = 8  # attempts per key to find a position that is not a gap
    COUNT_FIRST = 5  # of a key that was used once, as in Redis
    COUNT_MAX = 255
    COUNT_FACTOR = 10

dict_layout_check()
cdef bint _is_counted = arenas_watch() and heap_watch()
knows_allocators = _is_counted


def allocated_bytes():
    """The memory in use. Only differences between two calls are meaningful."""
    if not _is_counted:
        return sampled_bytes()
    return arenas_usage(POOLS_SAMPLED) + heap_used_bytes()


def release(size_t pools_max, /):
    """Return free memory to the system. Returns False if there is more for another call."""
    if not arenas_release(pools_max):
        return False
    give_back_memory()
    return True


cdef class Rng:
    """Fast random numbers that need not agree between nodes."""

    cdef uint64_t _state

    def __cinit__(self, uint64_t seed):
        self._state = seed * 2 + 1

    cdef uint64_t draw(self) noexcept:
        self._state ^= self._state << 13
        self._state ^= self._state >> 7
        self._state ^= self._state << 17
        return self._state >> 11

    cdef bint falls(self, uint64_t sides) noexcept:
        """True with a probability of 1 / `sides`."""
        return self.draw() % sides == 0


ctypedef struct Record:
    uint32_t tag  # 0 if the record is free
    uint32_t value  # the time of the last use; with `counts`, the low byte is the count


cdef uint32_t tag_of(object key, object database) except 0:
    cdef uint32_t tag = <uint32_t> PyObject_Hash(key)
    tag += <uint32_t> PyObject_Hash(database) * 0x9e3779b1U
    return tag if tag else 1


cdef class Uses:
    """When keys were last used or, with `counts`, roughly how often.

    `now` is an increasing, nonzero number. With `counts`, each increment decays all counts by one.
    """

    cdef Record* _places
    cdef Py_ssize_t _size
    cdef Rng _rng
    cdef readonly bint counts
    cdef readonly uint32_t began
    cdef public uint32_t now

    def __cinit__(self, bint counts, uint32_t now, uint64_t seed):
        self._size = PLACES_FIRST
        self._places = <Record*> PyMem_Calloc(self._size, sizeof(Record))
        if self._places == NULL:
            raise MemoryError
        self._rng = Rng(seed)
        self.counts = counts
        self.now = self.began = now

    def __dealloc__(self):
        PyMem_Free(self._places)

    @property
    def places(self):
        """The number of records."""
        return self._size

    def fit(self, Py_ssize_t keys):
        """Grow to five records for every four keys, up to a limit, keeping the recorded uses."""
        cdef Py_ssize_t old_size = self._size, size = self._size, at
        cdef Record* old = self._places
        cdef Record* places
        while size < keys + keys // 4 and size < PLACES_MAX:
            size *= 2
        if size == old_size:
            return
        places = <Record*> PyMem_Calloc(size, sizeof(Record))
        if places == NULL:
            return  # carry on with fewer records
        self._places = places
        self._size = size
        for at in range(old_size):
            if old[at].tag:
                self._claim(old[at].tag).value = old[at].value
        PyMem_Free(old)

    cdef Record* _bucket(self, uint32_t tag) noexcept:
        return self._places + ((<uint64_t> tag * WAYS) & <uint64_t> (self._size - 1))

    cdef Record* _find(self, uint32_t tag) noexcept:
        cdef Record* bucket = self._bucket(tag)
        cdef int way
        for way in range(WAYS):
            if bucket[way].tag == tag:
                return bucket + way
        return NULL

    cdef Record* _claim(self, uint32_t tag) noexcept:
        """Give a new key a free record, or else the least valuable one of its bucket."""
        cdef Record* bucket = self._bucket(tag)
        cdef Record* least = bucket
        cdef int way
        for way in range(WAYS):
            if not bucket[way].tag:
                least = bucket + way
                break
            if self._worth(bucket + way) < self._worth(least):
                least = bucket + way
        least.tag = tag
        least.value = 0
        return least

    cdef void touch(self, uint32_t tag) noexcept:
        cdef Record* record = self._find(tag)
        cdef uint32_t count
        if record == NULL:
            record = self._claim(tag)
        if not self.counts:
            record.value = self.now
            return
        count = self._count(record.value)
        if count < COUNT_FIRST:
            count = COUNT_FIRST
        elif count < COUNT_MAX and self._rng.falls(1 + (count - COUNT_FIRST) * COUNT_FACTOR):
            count += 1
        record.value = self.now << 8 | count

    cdef void drop(self, uint32_t tag) noexcept:
        cdef Record* record = self._find(tag)
        if record != NULL:
            record.tag = 0

    cdef uint32_t _worth(self, Record* record) noexcept:
        return self._count(record.value) if self.counts else record.value

    cdef uint32_t _count(self, uint32_t place) noexcept:
        """A record's count, minus one for each increment of `now` since its last use."""
        cdef uint32_t count = place & COUNT_MAX, passed = (self.now & 0xffffff) - (place >> 8)
        return count - passed if passed < count else 0

    def used(self, key, database=0, /):
        """Record a use of `key`."""
        self.touch(tag_of(key, database))

    def forget(self, key, database=0, /):
        """Drop the record of a key that is gone, so that a new key of that name starts afresh."""
        self.drop(tag_of(key, database))

    def worth(self, key, database=0, /):
        """A score that rises with recency or frequency of use; 0 if unknown."""
        cdef Record* record = self._find(tag_of(key, database))
        return 0 if record == NULL else self._worth(record)


cdef class UsageHandler:
    """Wraps a handler, and records the use of each command's keys."""

    cdef object _function
    cdef object _keys_of
    cdef Uses _uses

    def __cinit__(self, function, Uses uses not None, keys_of):
        """`keys_of(words)` returns a command's keys. None means its first argument."""
        self._function = function
        self._keys_of = keys_of
        self._uses = uses

    def __call__(self, node, words):
        value = self._function(node, words)
        try:
            if self._keys_of is None:
                if len(words) > 1:  # indexes are not checked here
                    self._note(node.store, words[1])
            else:
                for key in self._keys_of(words):
                    self._note(node.store, key)
        except Exception:
            pass  # bookkeeping must never change a command's answer
        return value

    cdef int _note(self, object store, object key) except -1:
        """A miss is no use. Otherwise every page that a crawler asks for would look popular."""
        cdef uint32_t tag = tag_of(key, store.number)
        data = store.data
        if PyDict_Check(data) and PyDict_Contains(data, key):
            self._uses.touch(tag)
        else:
            self._uses.drop(tag)
        return 0


def sample(object data, Py_ssize_t count, Rng rng not None, /):
    """Draw `count` random str keys, with replacement. Returns [] if there are none."""
    cdef list found = [], known
    cdef PyObject* key
    cdef Py_ssize_t places, tries
    if not PyDict_Check(data):
        raise TypeError("not a dict")
    if PyDict_Size(data) == 0:
        return found
    places = dict_places(<PyObject*> data)
    for tries in range(count * TRIES):
        if len(found) == count:
            return found
        key = dict_key_at(<PyObject*> data, rng.draw() % <uint64_t> places)
        if key != NULL and PyUnicode_CheckExact(<object> key):
            found.append(<object> key)
    known = [each for each in PyDict_Keys(data) if type(each) is str]  # there are mostly gaps
    while known and len(found) < count:
        found.append(known[rng.draw() % <uint64_t> len(known)])
    return found
