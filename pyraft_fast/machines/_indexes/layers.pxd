cimport cython

from pyraft_fast._native._index cimport SortedEntries


@cython.locals(found=list, more=list, at=int, mark=bytes)
cpdef list take(entries, bytes first, bytes end, bint reverse, Py_ssize_t limit, int sequences)
cpdef tuple rest_of(bytes first, bytes end, bint reverse, bytes last)


cdef class Layer:
    cdef public object below, unseen
    cdef dict _items
    cdef SortedEntries _hidden, _added

    cpdef bint has_item(self, str name) except -1
    cdef list entries_before(self, str name)
    cpdef list entries_after(self, str name)
    cpdef put(self, str name, list before, list after)
    cpdef drop(self, str name)
    cpdef count(self, bytes first, bytes end)
    cpdef list between(self, bytes first, bytes end, bint reverse, Py_ssize_t limit)
    @cython.locals(found=list, some=list, wanted=Py_ssize_t)
    cdef list _visible(self, bytes first, bytes end, bint reverse, Py_ssize_t limit)
    @cython.locals(step=Py_ssize_t, is_growing=bint)
    cdef tuple _skip_hidden(self, bytes first, bytes end, bint reverse)
    cdef Py_ssize_t _count_through(self, bytes first, bytes end, bint reverse, bytes last) except -1
