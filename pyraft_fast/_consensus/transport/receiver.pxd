cimport cython

from pyraft_fast._native._wire cimport Frame, FrameReader


cdef class Receiver(FrameReader):
    cdef public object caller
    cdef public bint is_open
    cdef object _host, _first, _failed

    @cython.locals(frame=Frame)
    cpdef buffer_updated(self, Py_ssize_t count)
