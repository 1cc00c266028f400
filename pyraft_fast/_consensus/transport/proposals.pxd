cimport cython


@cython.final
cdef class Proposal:
    cdef public long long incarnation, start, batch, count, code, time_ms
    cdef public object payload
