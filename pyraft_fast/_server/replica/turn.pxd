cimport cython

from pyraft_fast._server.replica.apply cimport Applier
from pyraft_fast._server.replica.origin cimport settle_all


cdef class Turn:
    cdef readonly list dirty
    cdef readonly object drain_soon, settle_soon
    cdef public object consensus
    cdef public bint is_loading, has_failed, is_role_pending, has_waiters
    cdef Applier _applier
    cdef object _monotonic, _taken, _store, _lock, _guard, _track, _stall, _deadline
    cdef object _stage, _expiry, _saving, _changes, _channels, _outcomes, _rows
    cdef object _roles, _availability, _loader, _versions, _apply_failed

    cpdef bint is_sound(self) except -1
    cpdef bint is_whole(self) except -1
    cdef bint _may_apply(self) except -1
    cdef _next_deadline_ms(self, index)
    @cython.locals(until=double, deferred=dict)
    cdef _apply_slice(self)
    cdef bint _drain_some(self, consensus) except -1
    cdef _apply(self, record)
    @cython.locals(has_waiters=bint)
    cpdef settle(self)
