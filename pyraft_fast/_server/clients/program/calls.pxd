cimport cython

from pyraft_fast._commands.gate cimport Caller, Gate
from pyraft_fast._server.bounds cimport Bounds
from pyraft_fast._server.clients.window cimport Window
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._server.dispatch.requester cimport Requester
from pyraft_fast._server.reads.reader cimport Reader
from pyraft_fast.protocol._answers cimport RawReply

cdef Bounds bounds


cdef class Call(Requester):
    cdef public object words, future, value
    cdef public Py_ssize_t target
    cdef public CallQueue calls
    cdef bint is_in_window, is_read, is_remote

    cpdef finish(self, value)
    cpdef answer(self, value)


cdef class CallQueue:
    cdef public Reader reader
    cdef public Py_ssize_t count
    cdef public object held, backlog, retry_soon
    cdef object _loop
    cdef Window _window
    cdef long long _backlog_bytes, _writes_waiting, _writes_answered
    cdef double _throttled_at
    cdef object _dispatch_table
    cdef set _idle
    cdef object _retry_later
    cdef Caller _program
    cdef Caller _thread_caller
    cdef Caller _resuming

    @cython.locals(command=BoundCommand, gate=Gate, is_sent=bint)
    cpdef bint send_direct(self, Call call, double now) except -1
    @cython.locals(command=BoundCommand)
    cpdef submit(self, Call call)
    cdef _command_of(self, Call call)
    cdef _admit(self, Call call, BoundCommand command)
    cdef bint _is_throttled(self) except -1
    cdef finished(self, Call call)
    cpdef bint is_holding(self) except -1
    cpdef bint may_finish(self, Call call, value) except -1
    @cython.locals(added_bytes=cython.longlong)
    cdef bint _try(self, Call call, BoundCommand command) except -1
    cdef _queue(self, Call call, BoundCommand command)
    cdef _write(self, Call call, target)
