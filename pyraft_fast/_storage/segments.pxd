cimport cython

from pyraft_fast._native._queues cimport Numbers


@cython.final
cdef class Positions:
    cdef public long long first, last
    cdef Numbers _sequences, _offsets

    cpdef put(self, long long index, long long sequence, long long offset)
