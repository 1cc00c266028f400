cimport cython

from pyraft_fast._native._queues cimport Numbers

cdef long long _OFFSET_BITS


@cython.final
cdef class Positions:
    cdef public long long first, last
    cdef Numbers _cells

    cpdef put(self, long long index, long long sequence, long long offset)
