from pyraft_fast._store.computed cimport CallGuard, Executor
from pyraft_fast._native._system cimport CallMark
from pyraft_fast._server.time_limits.watches cimport ReadWatch, WriteWatch

cdef object packb, crc32
cdef unsigned int READ_LIMIT_MS


cdef class CallSupervisor(CallGuard):
    cdef public object suspects, trials, term
    cdef object _host, _settings, _link, _system, _reads, _run_call
    cdef ReadWatch _read_watch
    cdef WriteWatch _write_watch
    cdef CallMark _mark
    cdef unsigned long long _serial
    cdef unsigned int _limit_ms
    cdef Executor _executor
    cdef dict _names, _stuck_reads, _fatal_reads
    cdef double _log_at, _alarm_seconds
    cdef long _pid
    cdef bint _is_forked

    cpdef bint has_term_after(self, unsigned long long term) except -1
    cpdef run(self, calls, Py_ssize_t index, failure, is_alone)
    cpdef run_remote_read(self, run, words)
    cpdef run_local_read(self, run, words)
    cpdef name_of(self, spelling)
    cdef tuple _id_of(self, words)
    cdef _run_marked(self, command, checksum, run, words, failure)
