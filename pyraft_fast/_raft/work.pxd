cimport cython


@cython.final
cdef class ReadState:
    cdef public long long context, index, clock_ms


@cython.final
cdef class RaftWork:
    cdef public object state, entries, snapshot, send_now, send_after_sync, reads, failed_reads
    cdef public object role_change, membership, wants_snapshot
    cdef public long long commit

    cpdef bint needs_disk(self)
