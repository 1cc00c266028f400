cimport cython

from pyraft_fast._native._queues cimport Numbers
from pyraft_fast._native._quorum cimport commit_index
from pyraft_fast._raft.base cimport BaseState
from pyraft_fast._raft.progress cimport Progress


@cython.final
cdef class LeaderLease:
    cdef public long long contact_tick, vote_hold, given_up, ticked_ms
    cdef long long _lease_ms, _term, _given_up, _valid_after_ms

    @cython.locals(peer=Progress, ends=Numbers)
    cpdef long long until_ms(self, BaseState raft)
    cdef long long _promise_end_ms(self, Progress peer)
    @cython.locals(peer=Progress, seen=Numbers)
    cpdef long long clock_ms(self, BaseState raft)
    cpdef promise(self, long long term, long long given_up)
