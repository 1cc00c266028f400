cimport cython

from pyraft_fast._native._poller cimport SocketTransport


@cython.final
cdef class FrameSender:
    cdef object _on_stuck, _transport, _stuck
    cdef SocketTransport _socket
    cdef long long _given

    cpdef long long queued_bytes(self)
    cpdef long long moved_bytes(self)
    cpdef bint send(self, list parts)
