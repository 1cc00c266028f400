cimport cython


@cython.final
cdef class Proposal:
    cdef public long long incarnation, start, batch, count, code, time_ms
    cdef public object payload, traces


@cython.locals(made=Proposal)
cpdef Proposal new_proposal(
    long long incarnation, long long start, long long batch, long long count, payload
)
