cimport cython

from pyraft_fast._raft.base cimport BaseState


@cython.final
cdef class ClusterClock:
    cdef public long long steady_ms
    cdef public bint follows_wall, is_sure
    cdef object _system, _read_steady_ms, _cluster, _path
    cdef BaseState _source
    cdef long long _now_ms, _seen_ms, _noted

    @cython.locals(steady=cython.longlong, now=cython.longlong, seen_ms=cython.longlong)
    cpdef long long now(self)
