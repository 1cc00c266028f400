cimport cython

from pyraft_fast._native._wire cimport HardState


@cython.final
cdef class ConfigFields:
    cdef public object nid, incarnation, former_promise_ticks, promise_ticks_max, priority, lease_ms
    cdef public long long heartbeat_ticks, election_ticks_min, election_ticks_max, tick_ms
    cdef public long long append_bytes_max, inflight_messages_max, inflight_bytes_max
    cdef public long long uncommitted_bytes_max
    cdef public bint commit_at_once
    cdef public bytes noop_payload


@cython.final
cdef class PeerSettings:
    cdef public long long lease_ms
    cdef public object priority
    cdef public bint commits_alone


@cython.final
cdef class ReadState:
    cdef public long long context, index, clock_ms


@cython.final
cdef class RaftWork:
    cdef public HardState state
    cdef public object entries, snapshot, send_now, send_after_sync, reads, failed_reads
    cdef public object role_change, membership, wants_snapshot
    cdef public long long commit

    cpdef bint needs_disk(self)


@cython.locals(read=ReadState)
cpdef ReadState read_state(long long context, long long index, long long clock_ms)
@cython.locals(work=RaftWork)
cpdef RaftWork no_work(long long commit)
