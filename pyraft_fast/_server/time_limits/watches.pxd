cimport cython

cdef object get_ident


cdef class Watch:
    cdef public object command
    cdef readonly object thread, lock
    cdef readonly bint is_interrupting
    cdef long long _serial, _seen_serial
    cdef double _seen_at

    cpdef bint disarm(self) except -1


cdef class HandlerWatch(Watch):
    cdef object _tracker


@cython.final
cdef class ReadWatch(Watch):
    cdef object _settings, _executor, _is_replicated

    cpdef run(self, run, words)
    @cython.locals(was_interrupted=bint)
    cdef _run_armed(self, run, words)


@cython.final
cdef class WriteWatch(Watch):
    cdef readonly str hung
    cdef object _leases, _link, _acquire, _release, _monotonic, _on_slow
    cdef double _began, _reported_until
    cdef bint _is_in_pipeline

    cpdef begin(self, bint is_in_pipeline, bint is_resumed, double now)
    cdef call_began(self, command)
    cdef call_ended(self)
    @cython.locals(now=double, is_slow=bint)
    cpdef double end(self) except? -1
    @cython.locals(waited=double)
    cpdef bint report_delay(self, double now) except -1
