cimport cython

from pyraft_fast._server.dispatch.requester cimport Requester


@cython.final
cdef class ReadGroup:
    cdef public str read_level
    cdef public long long context, asked_ns, clock_ms
    cdef public Py_ssize_t count
    cdef public double deadline
    cdef public list requesters
    cdef public bint confirmed
    cdef public object error

    @cython.locals(requester=Requester)
    cpdef confirm(self, list senders_to_flush)


@cython.locals(group=ReadGroup)
cpdef ReadGroup read_group(str read_level, bint confirmed=*)


cdef class Rounds:
    cdef public ReadGroup open
    cdef public object _begin

    cpdef ReadGroup join(self, Requester requester)
    cpdef ReadGroup take(self)


cdef class ReadMode:
    cdef public object wanted
    cdef public object is_current
    cdef public ReadGroup at_once
    cdef public Rounds rounds

    cpdef ReadGroup join(self, Requester requester)
