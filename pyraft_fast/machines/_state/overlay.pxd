cimport cython

from pyraft_fast._native._keyspace cimport get_untracked


cdef class Overlay:
    cdef public object store
    cdef public object data
    cdef public object stored_deadlines
    cdef public dict items, deadlines, changed_by, moved, appended
    cdef public bint is_timed
    cdef public long long until_ms, earliest_ms
    cdef list _deadlines_since_scan
    cdef dict _unseen, _gains
    cdef Py_ssize_t _growth
    cdef bint _is_near

    cdef clear(self)
    cdef bint needs_clock(self) except -1
    cpdef begin_batch(self)
    cdef bint _has_near_deadline(self) except -1
    cdef _note_deadline(self, deadline)
    cpdef bint has_expired(self) except -1
    @cython.locals(others=dict)
    cpdef add(self, dict changes, dict deadlines, removed)
    cdef dict _add_removals(self, dict changes, removed)
    cpdef retire(self, dict changes, dict deadlines)
    cdef _release(self, name, call)
    cpdef set subscribe(self, subscriber)
    cpdef bint is_subscribed(self, subscriber, unseen) except -1
    @cython.locals(unseen=set)
    cdef _notify(self, dict changes, dict deadlines)
    cpdef deadline_of(self, str name)
    cpdef find(self, str name)
    cdef bint _is_ahead(self, long long deadline) except -1
    cpdef note_full_scan(self)
    cpdef bint has(self, str name) except -1
