cimport cython

from pyraft_fast._server.reads.reader cimport Reader
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._commands.gate cimport Caller, Gate
from pyraft_fast._server.dispatch.origin cimport Origin


cdef class Call(Origin):
    cdef public object words, future, value
    cdef public Py_ssize_t offset
    cdef public CallQueue calls

    cpdef finish(self, value)


cdef class CallQueue:
    cdef public Reader reader
    cdef public Py_ssize_t count
    cdef public object held
    cdef object _rows
    cdef set _idle
    cdef object _retry_later
    cdef Caller _program
    cdef Caller _thread_caller
    cdef Caller _resuming

    @cython.locals(row=BoundCommand, gate=Gate, is_sent=bint)
    cpdef bint send_direct(self, Call call, double now) except -1
    cpdef submit(self, Call call)
    cpdef bint lets_go(self, Call call, value) except -1
    cdef bint _try(self, Call call) except -1
    cdef _queue(self, Call call, BoundCommand row)
    cdef _write(self, Call call, offset)
