cimport cython

from pyraft_fast._raft.base cimport BaseState
from pyraft_fast._raft.leases cimport LeaderLease
from pyraft_fast._raft.loans cimport Borrower, Lender
from pyraft_fast._raft.log cimport EntryLog
from pyraft_fast._raft.reads cimport Reads

cdef long long UNCOMMITTED_ENTRIES_MAX


cdef class RaftState(BaseState):
    cdef public object rng, disks
    cdef public str vote
    cdef public LeaderLease lease
    cdef public long long election_elapsed, election_timeout, heartbeat_elapsed, transfer_elapsed
    cdef public long long term_skip
    cdef public dict votes, ready, fitness
    cdef public bint is_term_durable, has_waiters, sends_commit, _is_full
    cdef public Lender lender
    cdef public Borrower borrower
    cdef public Reads reads
    cdef public list send_after_sync, wants_snapshot
    cdef object _snapshot
    cdef bint _is_saved, _is_reported

    @cython.locals(log=EntryLog)
    cpdef commit_to(self, long long index)


@cython.locals(is_long=bint)
cpdef bint is_full(EntryLog log, long long bytes_max)
