cimport cython


@cython.final
cdef class Decoder:
    cdef long long _frame_bytes_max, _start, _end, _wanted
    cdef object _buffer

    @cython.locals(begin=Py_ssize_t)
    cdef _next(self)


@cython.locals(count=cython.longlong)
cdef _decode(long long number, payload)
