cimport cython

from pyraft_fast._server.dispatch.bound_command cimport BoundCommand
from pyraft_fast._server.dispatch.requester cimport Requester
from pyraft_fast._server.machine_writes.routing cimport CallTally


@cython.final
cdef class PiggybackedRead:
    cdef readonly Requester requester
    cdef readonly BoundCommand command
    cdef readonly object words


@cython.locals(read=PiggybackedRead)
cpdef PiggybackedRead piggybacked_read(Requester requester, BoundCommand command, words)


cdef class OpenBatch(CallTally):
    cdef public object commands
    cdef public list ops
    cdef public Py_ssize_t nbytes
    cdef public double born
    cdef public bint has_overtaken

    cdef reset(self)


@cython.final
cdef class SentBatch:
    cdef readonly long long schema_checksum
    cdef readonly bint needs_leader, has_calls
    cdef public unsigned long long number
    cdef public Py_ssize_t count
    cdef public Py_ssize_t nbytes
    cdef public list ops
    cdef public double deadline
    cdef list parts
    cdef public bytes traces

    cdef add(self, Py_ssize_t count, bytes payload, list ops)
    cpdef bytes payload(self)


@cython.locals(sent=SentBatch)
cpdef SentBatch sent_batch(
    unsigned long long number, double deadline, Py_ssize_t count, bytes payload, list ops,
    CallTally calls
)
