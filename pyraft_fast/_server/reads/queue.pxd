cimport cython

from pyraft_fast._server.dispatch.rounds cimport ReadGroup, ReadMode, Rounds, read_group

cdef str LEASE
cdef long long NS_PER_MS, TIMED_ONE_IN


cdef class ReadQueue:
    cdef public Rounds linearizable, lease
    cdef public ReadMode strict, leased, local, default
    cdef public object sink, lock, round_times, steady_ns
    cdef public long long clock_ms, fresh_ns
    cdef public list behind
    cdef public bint serving
    cdef readonly object _loop, _time, _sweep_soon
    cdef list _senders_to_flush, _held
    cdef readonly dict _at_once, _asked
    cdef readonly long long _contexts
    cdef bint _turn_scheduled

    @cython.locals(lease=tuple, is_sole_voter=bint)
    cdef bint _is_covered(self, bint needs_sole_voter) except -1
    @cython.locals(now_ns=cython.longlong)
    cdef bint _use_lease(self, long long clock_ms, long long until_ms) except -1
    cdef _advance_clock(self, long long clock_ms)
    cpdef _begin(self, ReadGroup group)
    @cython.locals(is_free=bint)
    cpdef bint take_turn(self) except -1
    cpdef end_turn(self)
    cdef _ask(self, ReadGroup group)
    @cython.locals(group=ReadGroup)
    cpdef came_back(
        self, long long context, unsigned long long index, long long clock_ms,
        unsigned long long applied,
    )
    cpdef entry_applied(self, unsigned long long index, long long time_ms)
    @cython.locals(counted=ReadMode)
    cdef _fulfil(self, ReadGroup group)
