cimport cython

from pyraft_fast._native._queues cimport Numbers
from pyraft_fast._native._wire cimport Message
from pyraft_fast._raft.log cimport EntryLog
from pyraft_fast._raft.work cimport ConfigFields, PeerSettings


cdef class BaseState:
    cdef public ConfigFields config
    cdef public object role
    cdef public str nid, leader, transferee
    cdef public long long incarnation, term, ticks, term_start, delegated
    cdef public long long clock_ms, estimate_ms, steady_ms
    cdef public EntryLog log
    cdef public bint is_follower, is_leader, is_removed, is_voter
    cdef public dict known, peer_settings, progress
    cdef public list peers, voting_peers, send_now
    cdef public Numbers tally

    cpdef PeerSettings settings_of(self, str nid)


@cython.locals(message=Message)
cpdef Message compose(BaseState raft, kind, str to, long long to_incarnation)
