cimport cython

from pyraft_fast._native._resp cimport begin_array, encode_into, encoded_reply
from pyraft_fast._server.clients.connections.connection cimport Connection
from pyraft_fast._server.clients.front cimport Front
from pyraft_fast._server.clients.connections.reply_budget cimport ReplyBudget
from pyraft_fast._server.bounds cimport Bounds
from pyraft_fast._server.dispatch.requester cimport Requester
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._commands.gate cimport Caller

cdef Bounds bounds
cdef object NOTHING
cdef Py_ssize_t BATCH_COMMANDS_MAX, COMMAND_BYTES_MAX, WORD_BYTES
cdef object QUEUED, WAIT, Wait


cdef class Transaction(Requester):
    cdef public Connection connection
    cdef Front _front
    cdef public long long target
    cdef public list commands
    cdef Py_ssize_t _priced
    cdef bint _has_data_commands_only
    cdef public bint has_writes, has_calls
    cdef bint _has_handler, _has_call_behind_handler
    cdef public BoundCommand read
    cdef public bint is_broken
    cdef Py_ssize_t _text_bytes
    cdef public Py_ssize_t nbytes
    cdef object _override
    cdef bint _is_read
    cdef bint _is_pipelined
    cdef bint _is_awaited
    cdef object _watch
    cdef public object slot
    cdef bint _all_have_keys

    cpdef accept(self, Connection connection, BoundCommand command, list words)
    @cython.locals(size=Py_ssize_t, nbytes=Py_ssize_t)
    cdef _add(self, BoundCommand command, list words)
    @cython.locals(command=BoundCommand, writes=bint, is_watched=bint)
    cdef _exec(self)
    @cython.locals(budget=ReplyBudget)
    cdef bint _may_pipeline(self) except -1
    @cython.locals(caller=Caller, command=BoundCommand, at=Py_ssize_t)
    cdef _admit_again(self, list admitted)
    @cython.locals(command=BoundCommand)
    cdef run_reads(self, host)
    cpdef deliver(self, value, source)
    cdef _keep(self, value, source)
    @cython.locals(begin=Py_ssize_t, proto=int)
    cpdef encode(self, value, command)
    cpdef proceed(self)
    cdef _reply(self)
    cdef bint _must_be_one_command(self) except -1


@cython.final
cdef class ExecWords(list):
    cdef Transaction transaction


@cython.locals(words=ExecWords)
cpdef ExecWords exec_words(Transaction transaction)
cpdef multi(Connection connection, words)
cpdef discard(Connection connection)
cpdef _run_reads(host, ExecWords words)
