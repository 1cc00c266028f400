from cpython.object cimport PyObject
from libc.stdint cimport int64_t, uint32_t

cdef packed struct Entry:
    PyObject* key
    int64_t deadline
    uint32_t hash
    uint32_t next  # in its bucket
    uint32_t place  # in its heap

cdef struct Numbers:  # an array of numbers of entries
    uint32_t* items
    size_t count
    size_t capacity

cdef struct Arrays:
    Entry* entries
    size_t count
    size_t capacity
    Numbers buckets
    size_t mask
    Numbers heaps[2]
    bint has_field_order  # which rule breaks ties; see `rank_of`


cdef class DeadlineTable:
    cdef Arrays arrays
    cdef dict oversized
    cdef dict replaced  # for an undo: the first old deadline of each changed key; or None

    cdef Py_ssize_t find(self, PyObject* key) except -2
    cdef int prefetch(self, PyObject** keys, int count) except -1
    cdef object deadline_at(self, size_t number)
    cdef object lookup(self, PyObject* key)
    cdef int put(self, object key, object deadline) except -1
    cdef int remove_at(self, size_t number) except -1
    cdef void swap(self, DeadlineTable other) noexcept
