cimport cython

cdef long long TICKS_AT_ONCE_MAX
cdef double ROUNDING


@cython.final
cdef class TickCounter:
    cdef public long long slept
    cdef double _tick_seconds, _counted_to
    cdef bint _was_stalled

    cpdef double sleep(self, long long ticks)
    @cython.locals(elapsed=cython.longlong)
    cpdef long long due(self, double now)
