cimport cython

from pyraft_fast._native._keyspace cimport get_untracked


cdef class Overlay:
    cdef public object store
    cdef public object data
    cdef public object ends
    cdef public dict items
    cdef public dict deadlines
    cdef public set moved
    cdef public list unindexed
    cdef public list indexed
    cdef public bint is_timed
    cdef public long long until_ms
    cdef object _growth

    @cython.locals(is_there=bint)
    cpdef add(self, dict changes, dict deadlines, removed)
    cpdef deadline_of(self, str name)
    cpdef find(self, str name)
    cdef bint _is_ahead(self, long long deadline) except -1
    cpdef bint has(self, str name) except -1
