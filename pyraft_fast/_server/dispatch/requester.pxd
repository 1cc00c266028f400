cimport cython

from pyraft_fast._native._queues cimport Queue
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand

cdef Queue NO_RUNS
cdef double EVER


@cython.final
@cython.freelist(8)
cdef class ReadRun:
    cdef readonly object group
    cdef readonly bint is_for_machines
    cdef readonly list commands, words
    cdef readonly Py_ssize_t done


@cython.locals(run=ReadRun)
cdef ReadRun read_run(group, BoundCommand command, words)


cdef class Requester:
    cdef readonly Py_ssize_t waiting, queued, queued_reads, noop_writes
    cdef readonly Queue runs
    cdef ReadRun _last_run
    cdef readonly long long batch_serial
    cdef readonly Py_ssize_t piggybacks
    cdef readonly bint needs_flush
    cdef public double counts_from
    cdef public object read_mode
    cdef public bytearray out

    cdef _init_requester(self)
    cpdef expect(self, Py_ssize_t count)
    cdef wrote(self, long long serial, Py_ssize_t count)
    cdef piggybacked(self, BoundCommand command)
    cdef count_piggybacks(self, Py_ssize_t count)
    @cython.locals(run=ReadRun)
    cpdef queue_read(self, group, BoundCommand command, words)
    cpdef bint may_read(self) except -1
    cdef pop_read(self, ReadRun run, BoundCommand command)
    @cython.locals(reads=Queue, run=ReadRun, position=Py_ssize_t)
    cpdef Queue withdraw_reads(self)
    cdef add_reply(self, value, source)
    cpdef wake(self, list senders_to_flush)
    cpdef deliver(self, value, source)
    cpdef proceed(self)
    cpdef flush(self)
    cpdef flush_replies(self)


@cython.locals(requester=Requester, woken=list)
cpdef flush_all(list senders_to_flush)
