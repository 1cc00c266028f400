cimport cython

from pyraft_fast._native._ring cimport Ring
from pyraft_fast._raft.raft cimport Raft
from pyraft_fast._raft.reads cimport PublishedLease

cdef PublishedLease NO_LEASE
cdef long long HORIZON_UNIT, SOLE_VOTER


@cython.final
cdef class LeaseNotice:
    cdef Raft _raft
    cdef Ring _ring
    cdef PublishedLease _shown
    cdef long long _ticks_left

    cpdef bint is_wanted(self)
    cpdef asked(self, bint by_lease)
    cpdef tick(self, long long count)
    @cython.locals(raft=Raft, lease=PublishedLease)
    cpdef show(self)


@cython.locals(span_ms=cython.longlong, fits=bint)
cdef long long _expiry_word(PublishedLease lease)
