cimport cython

from pyraft_fast._server.replica.origin cimport Origin


cdef class ReadGroup:
    cdef public str level
    cdef public object context
    cdef public Py_ssize_t count
    cdef public object asked_ns
    cdef public object clock_ms
    cdef public double deadline
    cdef public list origins
    cdef public bint confirmed
    cdef public object error

    @cython.locals(origin=Origin)
    cpdef confirm(self, list dirty)


cdef class Rounds:
    cdef public ReadGroup open
    cdef public object _begin

    cpdef ReadGroup join(self, Origin origin)


cdef class ReadMode:
    cdef public object wanted
    cdef public object is_current
    cdef public ReadGroup at_once
    cdef public Rounds rounds

    cpdef ReadGroup join(self, Origin origin)
