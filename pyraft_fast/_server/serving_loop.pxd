cdef class ServingLoop:
    cdef object _loop, _first
    cdef readonly bint is_in_callback
    cdef readonly object time, call_soon, call_soon_threadsafe
