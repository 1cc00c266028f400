cimport cython

from pyraft_fast._server.clients.program.calls cimport Call
from pyraft_fast._server.clients.front cimport Front
from pyraft_fast._server.dispatch.requester cimport Requester


cdef class ProcessCall(Call):
    cdef ProcessConnection process
    cdef object number
    cdef bint is_typed

    cpdef answer(self, value)


cdef class ProcessConnection(Requester):
    cdef Front _front
    cdef object _submit, _settle, _admits, _transport, _reader
    cdef dict _calls
    cdef list _replies
    cdef readonly int fd

    cdef _receive(self, bytes data)
    @cython.locals(call=ProcessCall)
    cdef _take(self, list message)
    cpdef reply(self, ProcessCall call, value)
    cdef bytes _encode(self, ProcessCall call, value)
    cpdef proceed(self)
