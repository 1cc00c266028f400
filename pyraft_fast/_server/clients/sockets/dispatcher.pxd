cimport cython

from pyraft_fast._native._resp cimport Parser
from pyraft_fast._server.bounds cimport Bounds
from pyraft_fast._server.clients.client_state cimport InputBuffer
from pyraft_fast._server.clients.connections.connection cimport (
    Connection, FirstAttempt, first_attempt
)
from pyraft_fast._server.clients.connections.connection_state cimport ConnectionState
from pyraft_fast._server.clients.front cimport Front
from pyraft_fast._server.clients.features.transactions cimport Transaction, exec_words
from pyraft_fast._server.clients.window cimport Window
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._server.dispatch.rounds cimport ReadGroup
from pyraft_fast._server.reads.reader cimport Reader

cdef Bounds bounds
cdef object GATE, NOTHING


@cython.final
cdef class Dispatcher:
    cdef object __weakref__
    cdef readonly Connection connection
    cdef readonly InputBuffer input
    cdef ConnectionState _state
    cdef Front _front
    cdef Window _window
    cdef double _throttled_at
    cdef Py_ssize_t _unanswered_bytes, _exec_answer, _handler_answer
    cdef Py_ssize_t _read_answer, _earlier_read_answer
    cdef long long _read_serial
    cdef object _waits, _starting
    cdef dict _waiters, _awaited
    cdef list _fills
    cdef bint _is_pumping
    cdef ReadGroup _group

    cpdef data_received(self, bytes data)
    @cython.locals(client=Connection)
    cpdef input_arrived(self, Py_ssize_t size)
    @cython.locals(client=Connection, had_output=bint)
    cpdef pump(self)
    @cython.locals(client=Connection, front=Front, state=ConnectionState, taken=Py_ssize_t)
    cdef _dispatch(self)
    @cython.locals(client=Connection, state=ConnectionState, words=list, taken=Py_ssize_t)
    cdef Py_ssize_t _take_commands(self) except -1
    @cython.locals(client=Connection, front=Front, parser=Parser)
    cdef _check_drained(self, Py_ssize_t taken)
    @cython.locals(
        client=Connection, front=Front, command=BoundCommand, added_bytes=cython.longlong
    )
    cdef _offer(self, words)
    @cython.locals(client=Connection, inner=BoundCommand)
    cdef _start_in_order(self, BoundCommand command, words)
    @cython.locals(client=Connection)
    cdef _note_read(self)
    @cython.locals(client=Connection, is_same_batch=bint, read_answer=Py_ssize_t)
    cdef bint _is_time_ahead(self) except -1
    cdef bint _may_fill(self, BoundCommand command, words) except -1
    @cython.locals(client=Connection, reader=Reader)
    cdef _start(self, BoundCommand command, words)
    @cython.locals(whole=BoundCommand)
    cdef bint _finds_element(self, BoundCommand command, words) except -1
    @cython.locals(client=Connection, attempt=FirstAttempt)
    cdef _pop(self, BoundCommand command, words)
    @cython.locals(client=Connection)
    cdef _add_to_transaction(self, Transaction transaction, BoundCommand command, words)
    cdef _run_reads(self)
    @cython.locals(client=Connection)
    cdef BoundCommand _variant_of(self, BoundCommand command, words)
    @cython.locals(client=Connection, transaction=Transaction)
    cdef _find(self, name)
    @cython.locals(client=Connection, front=Front)
    cdef _read(self, BoundCommand command, words)
    @cython.locals(client=Connection)
    cdef _write(self, BoundCommand command, words)
