cimport cython

from pyraft_fast._native._queues cimport Queue
from pyraft_fast._server.dispatch.bound_command cimport BoundCommand

cdef Queue NO_READS
cdef double EVER


cdef class Requester:
    cdef readonly Py_ssize_t waiting
    cdef readonly Queue reads
    cdef readonly Py_ssize_t queued_count
    cdef readonly Py_ssize_t noop_writes
    cdef readonly long long batch_serial
    cdef readonly Py_ssize_t piggybacks
    cdef readonly bint needs_flush
    cdef public double counts_from
    cdef public object read_mode
    cdef public bytearray out
    cdef public bint writing_paused

    cdef _init_requester(self)
    cpdef expect(self, Py_ssize_t count)
    cdef wrote(self, long long serial, Py_ssize_t count)
    cdef piggybacked(self, BoundCommand command)
    cdef count_piggybacks(self, Py_ssize_t count)
    cpdef queue_read(self, group, BoundCommand command, words)
    cpdef bint may_read(self) except -1
    cdef pop_read(self, BoundCommand command)
    cdef add_reply(self, value, source)
    cpdef wake(self, list senders_to_flush)
    cpdef deliver(self, value, source)
    cpdef proceed(self)
    cpdef flush_replies(self)


@cython.locals(requester=Requester, woken=list)
cpdef flush_all(list senders_to_flush)
