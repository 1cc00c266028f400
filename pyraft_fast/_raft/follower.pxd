cimport cython

from pyraft_fast._native._wire cimport Entry, Message
from pyraft_fast._raft.base cimport compose
from pyraft_fast._raft.log cimport EntryLog
from pyraft_fast._raft.state cimport RaftState

cdef object APPEND_REPLY, HEARTBEAT_REPLY


cpdef follow_leader(RaftState raft, Message message)
@cython.locals(log=EntryLog, previous=cython.longlong, last=cython.longlong, commit=cython.longlong)
cpdef on_append(RaftState raft, Message message)
@cython.locals(log=EntryLog, skip=cython.longlong, entry=Entry)
cdef _merge_entries(RaftState raft, Message message)
@cython.locals(reply=Message)
cdef _accept_append(RaftState raft, str nid, long long incarnation, long long index)
@cython.locals(commit=cython.longlong, reply=Message, borrower_id=cython.longlong)
cpdef on_heartbeat(RaftState raft, Message message)
@cython.locals(index=cython.longlong)
cpdef commit_delegated(RaftState raft)
cpdef on_read_reply(RaftState raft, Message message)
