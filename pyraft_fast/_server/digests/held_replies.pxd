cimport cython


@cython.final
cdef class HeldReplies:
    cdef readonly bint is_active
    cdef object _time, _ask, _show, _due, _asked, _held
    cdef double _released_at, _leaderless_at

    cpdef confirm(self, index)
