"""The part of _routing that the gate calls without going through Python."""

cimport cython


@cython.final
cdef class Route:
    cdef bytearray _table
    cdef object _keys_of
    cdef Py_ssize_t _first, _last, _step, _count_at

    cpdef int slot(self, words) except -3
    cpdef bint is_served(self, words) except -1
