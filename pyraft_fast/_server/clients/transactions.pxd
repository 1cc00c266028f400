cimport cython

from pyraft_fast._native._resp cimport encode_into
from pyraft_fast._server.clients.front cimport Front
from pyraft_fast._server.clients.reply_budget cimport ReplyBudget
from pyraft_fast._server.replica.bounds cimport Bounds
from pyraft_fast._server.replica.origin cimport Origin
from pyraft_fast._server.replica.row cimport Row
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
    cdef public Row read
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

    cpdef bint accept(self, Origin connection, Row row, list words) except -1
    @cython.locals(size=Py_ssize_t)
    cdef _add(self, Row row, list words)
    @cython.locals(row=Row, writes=bint, is_watched=bint)
    cdef bint _exec(self, Row command) except -1
    @cython.locals(budget=ReplyBudget)
    cdef bint _may_pipeline(self) except -1
    @cython.locals(caller=Caller, row=Row, at=Py_ssize_t)
    cdef _admit_again(self)
    @cython.locals(together=Row)
    cdef Row _as_one_read(self, Row command)
    @cython.locals(row=Row)
    cpdef _run_reads(self, host, _)
    cpdef deliver(self, value, source)
    cdef _keep(self, value)
    @cython.locals(begin=Py_ssize_t, proto=int)
    cpdef encode(self, value)
    cpdef proceed(self)
    cdef _reply(self)
