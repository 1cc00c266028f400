cimport cython

from pyraft_fast._server.replica.rounds cimport ReadGroup, ReadMode, Rounds


cdef class ReadQueue:
    cdef public Rounds linearizable, lease
    cdef public ReadMode strict, leased, local, default
    cdef public object lock, round_times, steady_ns
    cdef public long long clock_ms, fresh_ns
    cdef public list behind
    cdef public bint serving
    cdef readonly object _loop, _sink, _arm
    cdef list _dirty, _held
    cdef readonly dict _at_once, _fulfilled, _asked
    cdef readonly long long _contexts
    cdef bint _turn_scheduled

    cdef bint _use_lease(self, long long clock_ms, until_ms) except -1
    cdef _ask(self, ReadGroup group)
    @cython.locals(group=ReadGroup)
    cpdef came_back(self, context, unsigned long long index, clock_ms, unsigned long long applied)
    cdef _fulfil(self, ReadGroup group)
