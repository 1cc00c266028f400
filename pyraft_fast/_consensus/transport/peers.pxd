cimport cython

from pyraft_fast._consensus.transport.sender cimport FrameSender


@cython.final
cdef class PeerLinks:
    cdef object _host, _rng
    cdef dict _links, _outlets, _hints

    @cython.locals(outlet=FrameSender)
    cpdef bint send(self, str nid, list parts)
    @cython.locals(outlet=FrameSender)
    cpdef long long queued_bytes(self, str nid)
    @cython.locals(outlet=FrameSender)
    cpdef long long moved_bytes(self, str nid)
