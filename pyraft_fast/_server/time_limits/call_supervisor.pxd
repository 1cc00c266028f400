cimport cython

from pyraft_fast._native._entry cimport arguments_crc
from pyraft_fast._store.computed cimport CallGuard, Executor
from pyraft_fast._native._system cimport CallMark, alarm_seconds, report_crashes
from pyraft_fast._server.machine_writes.routing cimport BatchedCall, name_of
from pyraft_fast._server.time_limits.watches cimport ReadWatch, WriteWatch

cdef str COMPUTED_STEP
cdef unsigned int READ_LIMIT_MS


cdef class CallSupervisor(CallGuard):
    cdef public object suspects, trials
    cdef object _host, _settings, _link, _system, _reads
    cdef ReadWatch _read_watch
    cdef WriteWatch _write_watch
    cdef CallMark _mark
    cdef unsigned long long _serial
    cdef unsigned int _limit_ms
    cdef Executor _executor
    cdef dict _stuck_reads, _fatal_reads
    cdef double _log_at, _alarm_seconds
    cdef long _pid
    cdef bint _is_forked, _may_need_trials

    cpdef bint has_term_after(self, unsigned long long term) except -1
    cdef begin(self, bint is_resumed, double now)
    cdef _prepare_for_calls(self)
    cdef double end(self) except? -1
    cdef _cancel_fatal_alarm(self)
    @cython.locals(call=BatchedCall)
    cdef run(self, list calls, Py_ssize_t index, failure, is_alone)
    cpdef run_remote_read(self, run, words)
    cpdef run_local_read(self, run, words)
    cdef tuple _id_of(self, str name, words)
    @cython.locals(watch=WriteWatch)
    cdef _run_marked(self, command, checksum, dry_run, words, failure)
