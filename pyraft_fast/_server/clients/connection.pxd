cimport cython

from pyraft_fast._native._resp cimport Parser, drain, encode_into
from pyraft_fast._server.replica.bounds cimport Bounds
from pyraft_fast._server.clients.front cimport Front
from pyraft_fast._server.clients.transactions cimport Transaction
from pyraft_fast._server.replica.origin cimport Origin
from pyraft_fast._server.replica.propose cimport Proposer
from pyraft_fast._server.replica.reader cimport Reader
from pyraft_fast._server.replica.rounds cimport ReadGroup
from pyraft_fast._server.replica.row cimport Row
from pyraft_fast._commands.gate cimport Caller

cdef Bounds bounds
cdef object _append, _popleft
cdef Py_ssize_t TAKE_MAX, SMALL_OUTPUT_BYTES


cdef class Connection(Origin):
    cdef object __weakref__
    cdef public Front front
    cdef public object rows
    cdef public Parser parser
    cdef public object transport
    cdef public object socket
    cdef public long long offset
    cdef public dict known
    cdef public int proto
    cdef public int mute
    cdef public bint wants_details
    cdef public list held
    cdef public object late
    cdef public Py_ssize_t late_at
    cdef public Py_ssize_t answered
    cdef public Py_ssize_t unanswered
    cdef public Py_ssize_t unconfirmed
    cdef public Py_ssize_t due_bytes
    cdef public Py_ssize_t unestimated
    cdef public bint blocked
    cdef public object parked
    cdef public object transaction
    cdef public bint has_input
    cdef public bint closing
    cdef public Py_ssize_t discard_bytes
    cdef public bint reading
    cdef public bint is_held
    cdef public bint has_ended
    cdef public Caller caller
    cdef public object seen
    cdef public object born
    cdef public bint is_evictable
    cdef public long long sent_bytes
    cdef public long long read_bytes
    cdef public object read_at
    cdef public object id
    cdef public object peer
    cdef public object name
    cdef public object lib_name
    cdef public object lib_ver
    cdef public object last_command

    cpdef data_received(self, bytes data)
    cpdef handle_input(self, Py_ssize_t size)
    cpdef pump(self)
    @cython.locals(commands=list, taken=Py_ssize_t)
    cdef _dispatch(self)
    @cython.locals(available=Py_ssize_t, commands=list)
    cdef list _pull(self)
    @cython.locals(
        row=Row, words=list, group=ReadGroup, taken=Py_ssize_t, reader=Reader, proposer=Proposer,
        transaction=Transaction
    )
    cpdef Py_ssize_t run(self, list commands) except -1
    @cython.locals(transaction=Transaction)
    cdef _find(self, name)
    cdef ReadGroup _read(self, Row row, list words, ReadGroup group)
    cdef _write(self, Row row, list words)
    cdef bint _may_write(self, Row row, list words) except -1
    @cython.locals(times=Py_ssize_t, reply_bytes=Py_ssize_t)
    cdef bint _has_space_for(self, Row row, list words) except -1
    @cython.locals(row=Row, words=list, writes=Py_ssize_t, reply_bytes=Py_ssize_t)
    cpdef bint reserve_replies(self, list commands) except -1
    cdef Py_ssize_t _reply_bytes(self, Row row, list words) except? -1
    @cython.locals(full=bint, want=bint)
    cdef _update_reading(self)
    cpdef deliver(self, value, source)
    cpdef proceed(self)
    cpdef receive(self, message)
    cdef push(self, bytearray messages)
    cdef _schedule_push(self, Py_ssize_t unread)
    cpdef flush(self)
    @cython.locals(is_small=bint, is_last=bint, size=Py_ssize_t)
    cdef bint _send(self, transport) except -1
    @cython.locals(due=Py_ssize_t)
    cpdef reply(self, value, source=*)
    cdef emit_late(self)
    cpdef emit(self, value, source=*)
    cdef bint _control(self, dict value, source) except -1


cdef class Fanout(Origin):
    cdef public Front front
    cdef public object applier
    cdef public dict listeners

    @cython.locals(listener=Connection)
    cpdef broadcast(self, dict listeners, message)
    @cython.locals(listeners=dict, pushed=bytearray, listener=Connection)
    cpdef flush(self)
    cpdef proceed(self)
