cimport cython

from pyraft_fast._raft.raft cimport Raft


@cython.final
cdef class LeaseNotice:
    cdef Raft _raft
    cdef object _post, _shown
    cdef long long _ticks_left

    cpdef bint is_wanted(self)
    cpdef asked(self, bint by_lease)
    cpdef tick(self, long long count)
    @cython.locals(raft=Raft)
    cpdef show(self)
