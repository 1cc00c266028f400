cimport cython

from pyraft_fast._server.bounds cimport Bounds
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._server.dispatch.requester cimport Requester
from pyraft_fast._server.writes.propose cimport Proposer

cdef Bounds bounds


cdef class ReplyBudget:
    cdef object _host
    cdef Proposer _proposer
    cdef readonly Py_ssize_t due_bytes, unestimated

    cdef bint admits(self, Requester requester, BoundCommand command, words) except -1
    @cython.locals(times=Py_ssize_t, reply_bytes=Py_ssize_t)
    cdef bint _reserve(self, Requester requester, BoundCommand command, words) except -1
    @cython.locals(command=BoundCommand, words=list, writes=Py_ssize_t, reply_bytes=Py_ssize_t)
    cdef bint admits_all(self, Requester requester, list commands) except -1
    cdef Py_ssize_t _reply_bytes(self, BoundCommand command, words) except? -1
