cimport cython

from pyraft_fast._server.clients.program.calls cimport Call
from pyraft_fast._server.clients.front cimport Front
from pyraft_fast._server.dispatch.requester cimport Requester


cdef class WorkerCall(Call):
    cdef WorkerConnection worker
    cdef object number
    cdef bint is_typed

    cpdef answer(self, value)


cdef class WorkerConnection(Requester):
    cdef Front _front
    cdef object _submit, _settle, _admits, _transport, _reader
    cdef dict _calls
    cdef list _replies
    cdef readonly int fd

    cdef _receive(self, bytes data)
    @cython.locals(call=WorkerCall)
    cdef _take(self, list message)
    cpdef reply(self, WorkerCall call, value)
    cdef bytes _encode(self, WorkerCall call, value)
    cpdef proceed(self)
