cimport cython

from pyraft_fast._server.bounds cimport Bounds
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._server.dispatch.requester cimport ReadRun, Requester
from pyraft_fast._server.writes.propose cimport Proposer

cdef Bounds bounds
cdef Py_ssize_t SHORT_BYTES
cdef object Packed, RawText

cdef bint _is_short(value) except -1


cdef class ReplyBudget:
    cdef object _host, _get_raw
    cdef Proposer _proposer
    cdef readonly Py_ssize_t due_bytes, unestimated

    cdef bint admits(self, Requester requester, BoundCommand command, words) except -1
    @cython.locals(reply_bytes=Py_ssize_t)
    cdef bint admits_read(self, BoundCommand command, words) except -1
    @cython.locals(run=ReadRun, place=Py_ssize_t, position=Py_ssize_t)
    cdef bint _admits_queued(self, Requester requester, Py_ssize_t more_reads) except -1
    @cython.locals(place=Py_ssize_t)
    cdef Py_ssize_t _read_bytes(self, BoundCommand command, words) except? -1
    @cython.locals(times=Py_ssize_t, reply_bytes=Py_ssize_t)
    cdef bint _reserve(self, Requester requester, BoundCommand command, words) except -1
    @cython.locals(command=BoundCommand, words=list, writes=Py_ssize_t, reply_bytes=Py_ssize_t)
    cdef bint admits_all(self, Requester requester, list commands) except -1
    cdef Py_ssize_t _reply_bytes(self, BoundCommand command, words) except? -1
