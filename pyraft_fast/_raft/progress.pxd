cimport cython

from pyraft_fast._native._queues cimport Numbers


@cython.final
cdef class Progress:
    cdef public str nid, state
    cdef public long long incarnation, match, next, stalled_at, contact_tick, answered_tick
    cdef public long long asked_round, read_round, answered_ms, lease_ms, clock_ms, round_trip_ms
    cdef public long long commit_sent, awaits, delegated, next_loan_tick, round_end, round_tick
    cdef public long long inflight, inflight_bytes
    cdef public bint is_voter, is_paused, must_check, has_waiters, lacks_loan, is_answering
    cdef Numbers _inflight

    cpdef measure(self, long long took_ms)
    cpdef sent(self, long long last, long long size)
    cpdef accepted(self, long long index)
