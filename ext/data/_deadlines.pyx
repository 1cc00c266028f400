# cython: language_level=3, auto_pickle=False, autotestdict=False
"""The deadlines of a database's keys, by key and in the order in which they pass.

A deadline is in milliseconds. It is negative for a date, and otherwise by the log's clock; see
`_store.store`. Each key has one entry in an array without gaps, and two indexes hold the
numbers of those entries:

- A hash table with chained buckets. It gains or loses one bucket at a time (linear hashing, Litwin
  1980), so it is never rebuilt.
- A binary heap for each clock. An entry knows its place there, so it can be moved or removed.

That is about 40 bytes per key, and every change takes logarithmic time.

Logs rely on the order in which keys expire: the log's clock before dates, then by time, and then by
the key's text, or its `repr` if it is no str. All other orders differ from node to node.

The fields of hashes use the same table (`_deadlines_fields.pxi`). `_deadlines.pxd` declares the
structs and the attributes. While a journal is open, `replaced` collects old deadlines for its undo.
"""

cimport cython
from cpython.dict cimport PyDict_Next, PyDict_SetItem
from cpython.long cimport PyLong_AsLongLongAndOverflow
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.object cimport Py_EQ, PyObject
from cpython.ref cimport Py_INCREF, Py_XDECREF
from libc.stdint cimport INT64_MAX, UINT32_MAX, int64_t, uint32_t
from libc.string cimport memcpy

from pyraft_fast._native._raw_text cimport RawText

cdef extern from "Python.h":
    # These borrow their arguments, so a snapshot's fork writes to no key.
    Py_hash_t PyObject_Hash(PyObject* key) except -1
    bint PyUnicode_CheckExact(PyObject* key)
    int PyUnicode_Compare(PyObject* one, PyObject* other)
    bint PyObject_RichCompareBool(PyObject* one, PyObject* other, int operator) except -1

cdef extern from *:
    void prefetch_line "__builtin_prefetch"(const void* address) noexcept

cdef enum:
    SPARE_ITEMS = 16
    CACHED_ENTRIES_MAX = 4096  # a smaller table stays in the processor's cache
    PREFETCHED_MAX = 16  # keys at a time
    PREFETCHED_LINKS = 2  # few chains are longer

cdef uint32_t NO_ENTRY = UINT32_MAX

include "dict_check.pxi"
include "_deadlines_buckets.pxi"
include "_deadlines_heaps.pxi"


cdef int fit(void** items, size_t* capacity, size_t count, size_t item_bytes) except -1:
    """Give an array room for `count` items, and little more. Linux moves large ones by the page."""
    cdef size_t wanted = count + count // 16 + SPARE_ITEMS
    if count <= capacity[0] <= wanted + count // 16 + SPARE_ITEMS:
        return 0
    cdef void* moved = PyMem_Realloc(items[0], wanted * item_bytes)
    if moved == NULL:
        raise MemoryError
    items[0] = moved
    capacity[0] = wanted
    return 0


cdef inline int make_room(Numbers* numbers) except -1:
    return fit(<void**> &numbers.items, &numbers.capacity, numbers.count + 1, sizeof(uint32_t))


cdef int make_room_for_entry(Arrays* arrays, Numbers* heap) except -1:
    """Allocate all that one more entry needs, and free what is far beyond that."""
    if arrays.count + 1 >= NO_ENTRY:
        raise MemoryError
    fit(<void**> &arrays.entries, &arrays.capacity, arrays.count + 1, sizeof(Entry))
    make_room(&arrays.buckets)
    return make_room(heap)


@cython.no_gc  # keys refer to nothing
cdef class DeadlineTable:
    """`_keyspace.Deadlines` adds the methods of a dict."""

    def __cinit__(self):
        self.oversized = {}  # the exact deadlines that 64 bits cannot hold; they never pass

    def __dealloc__(self):
        cdef size_t number
        for number in range(self.arrays.count):
            Py_XDECREF(self.arrays.entries[number].key)
        PyMem_Free(self.arrays.entries)
        PyMem_Free(self.arrays.buckets.items)
        PyMem_Free(self.arrays.heaps[0].items)
        PyMem_Free(self.arrays.heaps[1].items)

    def __len__(self):
        return self.arrays.count

    def __sizeof__(self):
        cdef Arrays* arrays = &self.arrays
        numbers = arrays.buckets.capacity + arrays.heaps[0].capacity + arrays.heaps[1].capacity
        return sizeof(Arrays) + arrays.capacity * sizeof(Entry) + numbers * sizeof(uint32_t)

    # By key

    cdef Py_ssize_t find(self, PyObject* key) except -2:
        """The number of a key's entry, or -1. Raises TypeError for an unhashable key."""
        return find_entry(&self.arrays, key, hash_of(key))

    cdef int prefetch(self, PyObject** keys, int count) except -1:
        """Bring the entries of some str keys into the cache, with their misses side by side."""
        cdef Arrays* arrays = &self.arrays
        cdef uint32_t* links[PREFETCHED_MAX]
        cdef int at
        if arrays.buckets.count < CACHED_ENTRIES_MAX:
            return 0
        count = min(count, PREFETCHED_MAX)
        for at in range(count):
            links[at] = bucket_of(arrays, hash_of(keys[at]))
            prefetch_line(links[at])
        for _ in range(PREFETCHED_LINKS):
            for at in range(count):
                if links[at][0] != NO_ENTRY:
                    links[at] = &arrays.entries[links[at][0]].next
                    prefetch_line(links[at])
        return 0

    cdef object deadline_at(self, size_t number):
        cdef Entry* entry = &self.arrays.entries[number]
        if time_of(entry) == INT64_MAX:
            return self.oversized.get(<object> entry.key, entry.deadline)
        return entry.deadline

    cdef object lookup(self, PyObject* key):
        """A key's deadline, or None."""
        cdef Py_ssize_t number = find_entry(&self.arrays, key, hash_of(key))
        return None if number < 0 else self.deadline_at(number)

    cdef int put(self, object key, object deadline) except -1:
        cdef Arrays* arrays = &self.arrays
        cdef uint32_t hashed = hash_of(<PyObject*> key)
        cdef int overflow = 0
        cdef int64_t bounded = PyLong_AsLongLongAndOverflow(deadline, &overflow)
        if self.replaced is not None:
            self.replaced.setdefault(key, self.lookup(<PyObject*> key))
        if overflow or bounded < -INT64_MAX:
            bounded = INT64_MAX if overflow > 0 else -INT64_MAX
            self.oversized[key] = deadline
        elif self.oversized:
            self.oversized.pop(key, None)
        cdef Py_ssize_t number = find_entry(arrays, <PyObject*> key, hashed)
        if number >= 0:
            return move_in_heaps(arrays, number, bounded)
        make_room_for_entry(arrays, &arrays.heaps[bounded < 0])
        number = arrays.count
        arrays.count += 1
        Py_INCREF(key)
        arrays.entries[number] = Entry(<PyObject*> key, bounded, hashed, NO_ENTRY, 0)
        add_to_bucket(arrays, number)
        return add_to_heap(arrays, number)

    cdef int remove_at(self, size_t number) except -1:
        """Remove an entry. The last one takes its number."""
        cdef Arrays* arrays = &self.arrays
        cdef Entry* entry = &arrays.entries[number]
        cdef Numbers* heap = heap_of(arrays, entry)
        key = <object> entry.key
        if self.replaced is not None:
            self.replaced.setdefault(key, self.deadline_at(number))
        remove_from_heap(arrays, number)
        remove_from_bucket(arrays, number)
        Py_XDECREF(entry.key)
        arrays.count -= 1
        if number != arrays.count:
            link_to(arrays, arrays.count)[0] = number
            entry[0] = arrays.entries[arrays.count]
            heap_of(arrays, entry).items[entry.place] = number
        if self.oversized:
            self.oversized.pop(key, None)
        return make_room_for_entry(arrays, heap)

    cdef void swap(self, DeadlineTable other) noexcept:
        self.arrays, other.arrays = other.arrays, self.arrays
        self.oversized, other.oversized = other.oversized, self.oversized

    def peek(self, key, /):
        """A key's deadline, or None. No guard checks the key."""
        return self.lookup(<PyObject*> key)

    def items(self, /):
        """A list of all keys with their deadlines. Any thread may ask."""
        cdef list keys = [], deadlines = []
        cdef size_t number = 0
        # A new tuple could start a garbage collection, and let another thread change the table.
        while number < self.arrays.count:
            keys.append(<object> self.arrays.entries[number].key)
            deadlines.append(self.deadline_at(number))
            number += 1
        return list(zip(keys, deadlines))

    def sample(self, Py_ssize_t count, random, /):
        """Draw `count` keys with replacement, and return those that are a str."""
        cdef list found = []
        cdef size_t number
        for _ in range(count):
            number = <size_t> (<double> random() * self.arrays.count)
            if number < self.arrays.count and PyUnicode_CheckExact(self.arrays.entries[number].key):
                found.append(<object> self.arrays.entries[number].key)
        return found

    def discard_some(self, size_t count, /):
        """Free up to `count` entries of a table that is no longer needed. It finds none again."""
        cdef Arrays* arrays = &self.arrays
        arrays.buckets.count = arrays.heaps[0].count = arrays.heaps[1].count = 0
        for _ in range(min(count, arrays.count)):
            arrays.count -= 1
            Py_XDECREF(arrays.entries[arrays.count].key)
        fit(<void**> &arrays.entries, &arrays.capacity, arrays.count, sizeof(Entry))

    # By time

    def has_due(self, int64_t now_ms, int64_t wall_ms, /):
        """Whether a deadline has passed at these times of the two clocks."""
        return first_due(&self.arrays, now_ms, wall_ms) != NULL

    def first_due(self, int64_t now_ms, int64_t wall_ms, /):
        """The expired key to remove next. Raises LookupError if there is none."""
        cdef Entry* entry = first_due(&self.arrays, now_ms, wall_ms)
        if entry == NULL:
            raise LookupError("no key has expired")
        return <object> entry.key

    def first_ms(self, bint is_date, /):
        """The earliest time on one of the clocks, or None."""
        cdef Numbers* heap = &self.arrays.heaps[is_date]
        return time_of(&self.arrays.entries[heap.items[0]]) if heap.count else None

    def due_keys(self, int64_t now_ms, int64_t wall_ms, Py_ssize_t count_max, /):
        """All expired keys, or None if there are more than `count_max`."""
        cdef list keys = []
        gather_due(&self.arrays, &self.arrays.heaps[0], 0, now_ms, keys, count_max)
        gather_due(&self.arrays, &self.arrays.heaps[1], 0, wall_ms, keys, count_max)
        return keys if len(keys) <= count_max else None

    def first_after(self, int64_t now_ms, /):
        """The earliest deadline by the log's clock that has not passed, or else 2**63 - 1."""
        return first_after(&self.arrays, 0, now_ms)


include "_deadlines_fields.pxi"
