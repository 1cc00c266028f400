cimport cython


@cython.final
cdef class Positions:
    cdef public long long first
    cdef object _cells

    cpdef put(self, long long index, long long sequence, offsets)
