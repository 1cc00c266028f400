cdef class DeferredCall:
    cdef readonly bint is_due
    cdef object _loop, _action, _seconds, _handle
    cdef readonly double asked_at
