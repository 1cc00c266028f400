cimport cython

from pyraft_fast._native._system cimport monotonic_ns, tick_ns


cdef class Times:
    cdef public dict counts
    cdef public long long count
    cdef public long long sum_ns

    @cython.locals(power=cython.int, which=cython.int)
    cpdef add(self, long long took_ns, long long weight)
    cpdef reset(self)


cdef class CommandStats:
    cdef public long long calls
    cdef public long long failed
    cdef public long long intended
    cdef public long long missed
    cdef public long long refused
    cdef public dict errors
    cdef public object latest_error
    cdef public bint is_latest_intended
    cdef public long long rest
    cdef public Times times

    cpdef reset(self)


cdef class Stopwatch:
    cdef public long long slow_ns
    cdef public object on_slow
    cdef public bint is_exact
    cdef public long long since

    cpdef start(self)
    @cython.locals(is_timed=bint)
    cdef long long begin(self, CommandStats stats) noexcept
    @cython.locals(now=cython.longlong)
    cdef stop(self, CommandStats stats, long long began, words, requester)
    @cython.locals(
        took=cython.longlong, is_long=cython.bint, is_one_of_many=cython.bint, is_sample=cython.bint
    )
    cpdef end(self, CommandStats stats, long long began, long long now, words, requester)
