cimport cython

from pyraft_fast._native._resp cimport Parser
from pyraft_fast._server.bounds cimport Bounds
from pyraft_fast._server.clients.client_state cimport InputBuffer
from pyraft_fast._server.clients.connection cimport Connection
from pyraft_fast._server.clients.front cimport Front
from pyraft_fast._server.clients.transactions cimport Transaction, exec_words
from pyraft_fast._server.clients.window cimport Window
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._server.dispatch.rounds cimport ReadGroup
from pyraft_fast._server.reads.reader cimport Reader
from pyraft_fast._server.writes.propose cimport Proposer

cdef Bounds bounds
cdef Py_ssize_t TAKE_MAX


cdef class Dispatcher:
    cdef object __weakref__
    cdef readonly Connection connection
    cdef readonly InputBuffer input
    cdef Front _front
    cdef Window _window
    cdef double _throttled_at
    cdef Py_ssize_t _exec_answer

    cpdef data_received(self, bytes data)
    @cython.locals(front=Front, was_last=bint, sends=bint, asks=bint)
    cdef _receive(self, bytes data)
    @cython.locals(client=Connection)
    cpdef handle_input(self, Py_ssize_t size)
    @cython.locals(client=Connection, had_output=bint)
    cpdef pump(self)
    @cython.locals(client=Connection, commands=list, taken=Py_ssize_t, throttled_at=double)
    cdef _dispatch(self)
    @cython.locals(client=Connection, available=Py_ssize_t, commands=list)
    cdef list _pull(self)
    @cython.locals(
        client=Connection, front=Front, command=BoundCommand, group=ReadGroup,
        taken=Py_ssize_t, added_bytes=cython.longlong,
        reader=Reader, proposer=Proposer, transaction=Transaction
    )
    cpdef Py_ssize_t run(self, list commands) except -1
    @cython.locals(client=Connection, transaction=Transaction)
    cdef _find(self, name)
    @cython.locals(client=Connection, front=Front)
    cdef ReadGroup _read(self, BoundCommand command, words, ReadGroup group)
    cdef ReadGroup _end_transaction(self, Transaction transaction, ReadGroup group)
    @cython.locals(client=Connection)
    cdef _write(self, BoundCommand command, words)
    cdef BoundCommand _variant_of(self, BoundCommand command, words)
    cdef _report(self, BoundCommand command, words)
    cdef _run_at_once(self, BoundCommand command, words)
