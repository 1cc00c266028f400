cimport cython

from pyraft_fast._consensus.log.wal cimport Wal
from pyraft_fast._native._poller cimport Poller
from pyraft_fast._native._queues cimport Numbers, Queue
from pyraft_fast._native._wal_writer cimport WalWriter
from pyraft_fast._native._wire cimport HardState

cdef long long QUICK_US_MAX, QUICK_BYTES_MAX, SLOW_US, SYNC_CLASSES


@cython.final
cdef class WriteJob:
    cdef public HardState state
    cdef public list records
    cdef public object done
    cdef public long long first_index
    cdef public bint may_wait, is_quiet


@cython.locals(job=WriteJob)
cpdef WriteJob write_job(HardState state, list records, long long first_index, done)


@cython.final
cdef class LogWriter:
    cdef public object on_full, on_reported
    cdef object _system, _on_error, _on_warning, _loop, _wakeup, _helper, _next_group_callback
    cdef object _dirty_since, _idle_timer, _upkeep, _full_timer
    cdef Poller _poller
    cdef Wal _wal
    cdef WalWriter _wal_writer
    cdef HardState _state
    cdef Queue _jobs
    cdef Numbers _syncs
    cdef str _fsync
    cdef long long _taken, _keep_from, _kept_from, _groups, _fsyncs, _fsync_us_sum, _fsync_us_max
    cdef bint _is_writing, _is_synced, _is_same_file, _is_quiet, _is_tidy, _is_stopped, _is_finished
    cdef bint _is_busy, _is_lost, _is_sealed, _is_blocked, _syncs_always
    cdef double _usual_us, _written_at, _upkeep_not_before

    cpdef bint is_idle(self)
    cpdef submit(self, job)
    cpdef listen(self)
    cdef _advance(self)
    @cython.locals(group=WriteJob, job=WriteJob)
    cdef WriteJob _gather(self, WriteJob first)
    @cython.locals(wal=Wal, data=bytes, offset=cython.longlong, synced=bint, is_same_file=bint)
    cdef _begin(self, WriteJob group)
    @cython.locals(before=HardState, is_new=bint)
    cdef bint _must_sync(self, HardState state)
    cdef bint _is_landed(self)
    @cython.locals(took_us=cython.longlong)
    cdef _collect_write(self)
    @cython.locals(write=WriteJob)
    cdef _report(self)
    @cython.locals(bits=int)
    cdef _count_sync(self, long long took_us)
    cdef bint _is_sync_due(self)
