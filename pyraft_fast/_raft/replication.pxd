cimport cython

from pyraft_fast._native._queues cimport Numbers
from pyraft_fast._native._quorum cimport commit_index
from pyraft_fast._native._wire cimport Entry, Message
from pyraft_fast._raft.base cimport compose
from pyraft_fast._raft.log cimport EntryLog
from pyraft_fast._raft.progress cimport Progress
from pyraft_fast._raft.reads cimport Reads
from pyraft_fast._raft.state cimport RaftState

cdef object APPEND, HEARTBEAT
cdef str PROBE, REPLICATE
cdef long long APPEND_ENTRIES_MAX, PROBE_BYTES_MAX, UNKNOWN


@cython.locals(
    log=EntryLog, reads=Reads, commit=cython.longlong, peer=Progress, known=cython.longlong,
    notifies_all=bint, is_awaited=bint,
)
cpdef replicate(RaftState raft)
@cython.locals(needed=cython.longlong, peer=Progress, better=cython.longlong, other=Progress)
cdef _ask_majority(RaftState raft)
@cython.locals(keeps_up=bint, other_keeps_up=bint)
cdef bint _answers_sooner(Progress peer, Progress other)
@cython.locals(log=EntryLog)
cdef _delegate(RaftState raft, Progress peer)
@cython.locals(peer=Progress)
cpdef expect(RaftState raft, long long incarnation, long long index)
@cython.locals(last=cython.longlong)
cdef _fill_window(RaftState raft, Progress peer)
@cython.locals(
    log=EntryLog, begin=cython.longlong, previous=cython.longlong, term=cython.longlong,
    entry=Entry, message=Message, last=cython.longlong, size=cython.longlong,
)
cdef bint _send_append(RaftState raft, Progress peer, long long bytes_max)
@cython.locals(commit=cython.longlong, message=Message)
cpdef send_heartbeat(RaftState raft, Progress peer, bint must_answer)
@cython.locals(peer=Progress)
cpdef tick(RaftState raft)
@cython.locals(log=EntryLog, peer=Progress, is_even=bint)
cpdef long long rest_ticks(RaftState raft)
@cython.locals(peer=Progress, ticks=Numbers)
cdef long long _majority_contact_tick(RaftState raft)
@cython.locals(peer=Progress, index=cython.longlong, is_new=bint)
cpdef on_append_reply(RaftState raft, Message message)
cpdef on_own_disk(RaftState raft)
@cython.locals(index=cython.longlong, peer=Progress, matches=Numbers)
cpdef advance_commit(RaftState raft)
@cython.locals(peer=Progress, is_stalled=bint)
cpdef on_heartbeat_reply(RaftState raft, Message message)
@cython.locals(reads=Reads, asks=list)
cpdef on_read(RaftState raft, Message message)
