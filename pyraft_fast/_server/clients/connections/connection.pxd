cimport cython

from pyraft_fast._commands.gate cimport Caller
from pyraft_fast._native._queues cimport Numbers, Queue
from pyraft_fast._native._resp cimport drain, encode_into
from pyraft_fast._native._system cimport send_some
from pyraft_fast._server.bounds cimport Bounds
from pyraft_fast._server.clients.client_state cimport ClientInfo, InputBuffer
from pyraft_fast._server.clients.connections.connection_state cimport ConnectionState
from pyraft_fast._server.clients.front cimport Front
from pyraft_fast._server.clients.connections.reply_budget cimport ReplyBudget
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._server.dispatch.requester cimport Requester
from pyraft_fast._server.reads.reader cimport Reader
from pyraft_fast._server.writes.propose cimport Proposer
from pyraft_fast.protocol._answers cimport PackedAnswer, RawReply

cdef Bounds bounds
cdef Py_ssize_t SMALL_OUTPUT_BYTES
cdef int FREE, READ, WRITE, PUSHED, KIND_BITS
cdef object GATE, NOTHING

cdef bint _is_plain(value) noexcept
cdef int _kind_of(value, source) except -1
@cython.locals(command=BoundCommand)
cdef int _kind_of_source(source) except -1


cdef class Connection(Requester):
    cdef object __weakref__
    cdef public Front front
    cdef readonly object permissions, watching
    cdef public long long id
    cdef readonly ClientInfo info
    cdef readonly ConnectionState state
    cdef readonly InputBuffer input
    cdef readonly ReplyBudget budget
    cdef public Caller caller
    cdef public object dispatch_table
    cdef public long long target
    cdef public dict known
    cdef public object transaction
    cdef public object last_command
    cdef public int proto
    cdef public int mute
    cdef public bint wants_details, is_packed
    cdef readonly Queue late
    cdef Numbers _late_dues
    cdef public Py_ssize_t late_at
    cdef public Py_ssize_t answered
    cdef public Py_ssize_t unconfirmed
    cdef Numbers _marks
    cdef bint _is_free
    cdef public object transport
    cdef public object socket
    cdef readonly bint is_reading
    cdef object _dispatch
    cdef int _fd
    cdef bint _may_be_queued

    cdef count_input(self, Py_ssize_t size)
    cdef run_reads(self)
    @cython.locals(wants_input=bint)
    cdef _update_reading(self)
    cdef begin_transaction(self, transaction)
    cpdef leave_mode(self, mode)
    @cython.locals(is_special=bint, begin=Py_ssize_t, kind=int)
    cpdef deliver(self, value, source)
    @cython.locals(end=Py_ssize_t)
    cdef int _mark(self, Py_ssize_t begin, int kind) except -1
    cdef int _clear_marks(self) except -1
    cpdef proceed(self)
    cpdef receive(self, message)
    cdef push(self, bytearray messages)
    cdef _schedule_push(self, Py_ssize_t unread)
    cdef flush_soon(self)
    @cython.locals(state=ConnectionState)
    cpdef flush(self)
    cdef flush_with_next_answer(self)
    @cython.locals(sent=Py_ssize_t)
    cdef bint _send_at_once(self, transport) except -1
    @cython.locals(is_small=bint, is_last=bint, size=Py_ssize_t, front=Front, state=ConnectionState)
    cdef bint _send(self, transport) except -1
    @cython.locals(due=Py_ssize_t)
    cpdef reply(self, value, source=*)
    @cython.locals(count=Py_ssize_t, _=Py_ssize_t)
    cdef emit_late(self)
    @cython.locals(begin=Py_ssize_t)
    cdef _emit(self, value, source, int kind)
    cdef _encode(self, value, source)
    cdef bint _is_outage(self, value) except -1
    cdef bint _control(self, dict value, source) except -1
    cdef _end_hold(self, Py_ssize_t held_bytes, output)
    cpdef block(self, parked=*)
    @cython.locals(is_lost=bint, is_cancelled=bint)
    cpdef unblock(self, value, source)


cpdef kept_answer(value)


cdef class FirstAttempt(Requester):
    cdef readonly object cmd, otherwise
    cdef Connection _connection
    cdef BoundCommand _command
    cdef object _born, _value, _call
    cdef bint _is_move, _has_value, _is_done

    cpdef deliver(self, value, source)
    @cython.locals(connection=Connection, is_sendable=bint)
    cpdef proceed(self)


@cython.locals(attempt=FirstAttempt)
cpdef FirstAttempt first_attempt(Connection connection, BoundCommand command, words, bint is_move)


cdef class Fanout(Requester):
    cdef public Front front
    cdef public object applier
    cdef public dict listeners

    @cython.locals(listener=Connection)
    cpdef broadcast(self, dict listeners, message)
    @cython.locals(listeners=dict, pushed=bytearray, listener=Connection)
    cpdef flush(self)
    cpdef proceed(self)
