cimport cython

from pyraft_fast._native._resp cimport encode_into
from pyraft_fast._server.clients.front cimport Front
from pyraft_fast._server.clients.reply_budget cimport ReplyBudget
from pyraft_fast._server.bounds cimport Bounds
from pyraft_fast._server.dispatch.origin cimport Origin
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._commands.gate cimport Caller

cdef Bounds bounds
cdef Py_ssize_t _word_bytes


cdef class Transaction(Origin):
    cdef public Origin connection
    cdef Front _front
    cdef public long long offset
    cdef public list commands
    cdef Py_ssize_t _priced
    cdef bint _has_data_commands_only
    cdef public bint has_writes
    cdef public BoundCommand read
    cdef public bint is_broken
    cdef Py_ssize_t _text_bytes
    cdef public Py_ssize_t nbytes
    cdef Py_ssize_t _answered
    cdef object _instead
    cdef bint _is_read
    cdef bint _is_pipelined
    cdef bint _is_awaited
    cdef object _watch
    cdef public object slot
    cdef bint _all_have_keys

    cpdef bint accept(self, Origin connection, BoundCommand row, list words) except -1
    @cython.locals(size=Py_ssize_t)
    cdef _add(self, BoundCommand row, list words)
    @cython.locals(row=BoundCommand, writes=bint, is_watched=bint)
    cdef bint _exec(self, BoundCommand command) except -1
    @cython.locals(budget=ReplyBudget)
    cdef bint _may_pipeline(self) except -1
    @cython.locals(caller=Caller, row=BoundCommand, at=Py_ssize_t)
    cdef _admit_again(self)
    @cython.locals(together=BoundCommand)
    cdef BoundCommand _as_one_read(self, BoundCommand command)
    @cython.locals(row=BoundCommand)
    cpdef _run_reads(self, host, _)
    cpdef deliver(self, value, source)
    cdef _keep(self, value)
    @cython.locals(begin=Py_ssize_t, proto=int)
    cpdef encode(self, value)
    cpdef proceed(self)
    cdef _reply(self)
    cdef bint _must_be_one_command(self) except -1
