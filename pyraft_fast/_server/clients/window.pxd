cimport cython

from pyraft_fast._server.bounds cimport Bounds
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._server.writes.propose cimport Proposer

cdef Bounds bounds
cdef long long PLAIN_WEIGHT_BYTES, PROGRAM_WEIGHT_BYTES


@cython.final
cdef class Window:
    cdef Proposer _proposer
    cdef object _steady_ns
    cdef long long _flight_bytes, _credit_bytes, _answered, _updated_ns

    @cython.locals(weight_bytes=cython.longlong)
    cdef void add(self, BoundCommand command, long long nbytes) noexcept
    cdef bint is_full(self, long long answered, long long waiting) except -1
    @cython.locals(
        count=cython.longlong, left_bytes=cython.longlong, now_ns=cython.longlong,
        decay=double,
    )
    cdef _update(self, long long answered, long long waiting)
