cimport cython

from pyraft_fast._server.bounds cimport Bounds
from pyraft_fast._server.dispatch.requester cimport Requester

cdef Bounds bounds


@cython.final
cdef class OutputStage:
    cdef object _loop
    cdef list _clients
    cdef bint _is_end_due
    cdef readonly bint is_empty

    cpdef add(self, Requester client)
    @cython.locals(clients=list, client=Requester)
    cpdef send(self)
    cpdef take_turn(self)
    cpdef end_turn(self)
