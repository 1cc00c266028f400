cimport cython

from pyraft_fast._native._wire cimport Frame, FrameReader


@cython.final
cdef class Caller:
    cdef public str nid, addr
    cdef public long long incarnation
    cdef public double heard_at


cdef class Receiver(FrameReader):
    cdef Caller _caller
    cdef public bint is_open
    cdef object _first, _failed, _on_frame, _on_part

    @cython.locals(frame=Frame, is_part=bint)
    cpdef buffer_updated(self, Py_ssize_t count)
