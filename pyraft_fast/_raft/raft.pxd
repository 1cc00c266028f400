cimport cython

from pyraft_fast._native._entry cimport seal
from pyraft_fast._native._wire cimport Message, entry_of, hard_state
from pyraft_fast._raft cimport election, follower, replication
from pyraft_fast._raft.log cimport EntryLog
from pyraft_fast._raft.progress cimport Progress
from pyraft_fast._raft.reads cimport Reads
from pyraft_fast._raft.state cimport RaftState, is_full
from pyraft_fast._raft.work cimport RaftWork, no_work

cdef object REMOVED, SNAPSHOT_STORED


cdef class Raft(RaftState):
    cdef public list table
    cdef object _placement, _soft, _membership_reported

    cpdef tick(self, long long now_ms)
    cpdef long long rest_ticks(self)
    @cython.locals(peer=Progress)
    cpdef bint awaits_replies(self)
    @cython.locals(term=cython.longlong, known=cython.longlong, number=int)
    cpdef step(self, Message message)
    @cython.locals(log=EntryLog, index=cython.longlong, time_ms=cython.longlong)
    cpdef bint propose(
        self, long long kind, payload, long long count, long long incarnation, long long start,
        long long batch, long long now_ms,
    )
    @cython.locals(asks=list)
    cpdef read(self, long long context, bint by_lease=*)
    cpdef persisted(self, long long index, long long term)
    @cython.locals(log=EntryLog, work=RaftWork, reads=Reads)
    cpdef RaftWork take(self)
