cimport cython

cdef Py_ssize_t _PREFIX_BYTES


@cython.final
cdef class Decoder:
    cdef long long _frame_bytes_max, _start, _end, _wanted
    cdef object _buffer

    @cython.locals(begin=Py_ssize_t, length=Py_ssize_t)
    cpdef next_message(self)


cdef _decode(number, payload)
