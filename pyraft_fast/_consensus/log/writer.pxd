cimport cython

from pyraft_fast._consensus.log.wal cimport Piece, Wal
from pyraft_fast._native._poller cimport Poller

cdef long long QUICK_US_MAX, QUICK_BYTES_MAX, SLOW_US


@cython.final
cdef class WriteJob:
    cdef public object state, records, done
    cdef public long long first_index
    cdef public bint may_wait, is_quiet


@cython.final
cdef class JobGroup:
    cdef public list jobs
    cdef public object state, records
    cdef public bint may_wait, is_quiet


@cython.final
cdef class LogWriter:
    cdef public object on_full, on_reported
    cdef object _system, _monotonic, _on_error, _on_warning, _loop, _wakeup, _wal_writer, _helper
    cdef object _jobs, _vote, _dirty_since, _idle_timer, _upkeep, _full_timer
    cdef Poller _poller
    cdef Wal _wal
    cdef str _fsync
    cdef long long _waiting, _fd, _keep_from, _kept_from, _groups, _fsyncs, _fsync_us_sum
    cdef long long _fsync_us_max
    cdef JobGroup _group
    cdef bint _is_writing, _is_synced, _is_same_file, _is_quiet, _is_tidy, _is_stopped, _is_finished
    cdef bint _is_lost, _is_sealed, _is_blocked
    cdef double _usual_us, _written_at, _upkeep_not_before
    cdef list _syncs

    cpdef submit(self, job)
    cpdef listen(self)
    cdef _advance(self)
    @cython.locals(group=JobGroup, only=WriteJob)
    cdef JobGroup _gather(self)
    @cython.locals(piece=Piece, waits=bint)
    cdef _begin(self, JobGroup group)
    cdef bint _must_sync(self, state)
    cdef bint _is_landed(self, JobGroup group)
    @cython.locals(took_us=cython.longlong)
    cdef _collect_write(self)
    cdef _report(self, JobGroup group)
    cdef _count_sync(self, long long took_us)
    cdef bint _is_sync_due(self)
