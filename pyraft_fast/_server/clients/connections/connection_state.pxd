cimport cython


@cython.final
cdef class ConnectionState:
    cdef readonly object phase, wait, parked
    cdef readonly bint is_open, is_blocked, is_behind, has_ended
    cdef bint _is_unread, _is_unconfirmed
    cdef readonly Py_ssize_t discard_bytes

    cpdef bint may_dispatch(self) except -1
    cpdef bint wants_input(self, bint is_authenticated, Py_ssize_t unparsed_bytes) except -1
    cpdef retry(self)
    cpdef wait_for(self, reason)
    cpdef block(self, parked=*)
    cpdef park(self, parked)
    cpdef unblock(self)
    cdef _change_wait(self, wait)
