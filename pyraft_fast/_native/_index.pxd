"""The C interface of _index for other compiled modules."""

cimport cython
from libc.stdint cimport uint32_t


cdef struct Node:
    unsigned char *page
    uint32_t size, length  # of the page, in bytes and in entries
    Py_ssize_t count  # of the entries in all leaves from here down
    Node *children  # one more than `length`, or NULL in a leaf
    void *terms  # the sum of those entries, or NULL if it is not known


@cython.final
@cython.no_gc
cdef class SortedEntries:
    cdef Node root
    cdef object unsorted
    cdef Py_ssize_t marked[3]  # the entries in each sequence

    cpdef Py_ssize_t size(self) noexcept
    cpdef int sequences(self) noexcept
    cpdef int add(self, bytes entry) except -1
    cpdef int discard(self, bytes entry) except -1
    cpdef Py_ssize_t count(self, bytes first, bytes end) except -1
    cpdef list between(self, bytes first, bytes end, bint reverse, Py_ssize_t limit)


@cython.final
cdef class Cutter:
    cdef tuple names, known
    cdef bytes forms
    cdef bint has_summand

    cpdef bytes entry(self, stored, bytes end)


cpdef bytes sort_key(value)
cpdef str name_in(bytes entry)
cpdef bytes key_order(key)
cpdef bytes entry_end(bytes key, str name)
cpdef bytes integer_end(str name)
cpdef bytes integers_order(str name, Py_ssize_t count)
cpdef bytes uuid_order(str name)
