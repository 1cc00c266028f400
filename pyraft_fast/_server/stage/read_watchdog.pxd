cimport cython


cdef class ReadWatchdog:
    cdef object _host, _settings, _executor, _system, _is_replicated, _lock, _reading_thread
    cdef str _command
    cdef long long _serial, _seen_serial
    cdef bint _is_interrupting, _has_thread
    cdef double _seen_at
    cdef dict _warn_at

    cpdef run(self, run, words)
    @cython.locals(was_interrupted=bint)
    cdef _run_armed(self, run, words)
    cdef bint _disarm(self) except -1
