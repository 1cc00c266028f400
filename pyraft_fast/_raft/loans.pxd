cimport cython

from pyraft_fast._raft.base cimport BaseState, compose


@cython.final
cdef class Lender:
    cdef public list loans
    cdef public dict requests
    cdef long long _due, _due_next, _recalled_tick

    cpdef on_heartbeat_due(self, BaseState raft)
    cpdef long long limit_commit(self, BaseState raft, long long index)
    cpdef long long limit_time(self, long long clock_ms)


@cython.final
cdef class Borrower:
    cdef public long long _floor, until_ms, clock_ms, horizon_ms
    cdef long long _id, _wanted_until_tick

    cpdef long long request_id(self, BaseState raft)
    cpdef bint is_holding(self, BaseState raft)
    cpdef bint covers_commit(self, BaseState raft)
