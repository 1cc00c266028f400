"""The C interface of _poller for other compiled modules."""

cimport cython
from libc.stdint cimport uint32_t

from pyraft_fast._native._queues cimport Queue
from pyraft_fast._native._wire cimport FrameReader


cdef class Timer:
    cdef double when
    cdef object callback

    cpdef set(self, double when)
    cpdef cancel(self)


cdef class Poller:
    cdef int epoll
    cdef int other_fd
    cdef object on_error
    cdef list watchers  # by descriptor: a SocketTransport, a wakeup's callback or None
    cdef Queue soon
    cdef list timers
    cdef bint is_interrupted

    cpdef double time(self) except? -1
    cpdef long long steady_ms(self) except? -1
    cpdef call_soon(self, callback)
    cdef int watch(self, int fd, uint32_t before, uint32_t mask, watcher) except -1
    cdef int wait_ms(self, double until) except -1
    cdef int dispatch(self, int fd, uint32_t mask) except -1
    cdef int run_timers(self, double moment) except -1
    cdef int run_soon(self) except -1
    cdef int call(self, callback) except -1


@cython.final
cdef class SocketTransport:
    cdef Poller poller
    cdef object loop, sock, protocol
    cdef FrameReader reader  # takes the bytes in place of the protocol, if it is set
    cdef int fd
    cdef dict extra
    cdef object unsent  # a deque of bytes
    cdef Py_ssize_t unsent_bytes
    cdef Py_ssize_t offset  # how much of the first one is sent
    cdef uint32_t mask  # the events that the poller watches for
    cdef bint is_reading, closing, is_lost

    cpdef bint send_if_idle(self, list parts) except -1
    cpdef Py_ssize_t get_write_buffer_size(self) noexcept
    cdef int queue(self, list parts) except -1
    cdef int watch(self) except -1
    cdef int on_ready(self, uint32_t mask) except -1
    cdef int receive(self) except -1
    cdef Py_ssize_t send(self, pieces) except -1
    cdef int drop_sent(self, Py_ssize_t count) except -1
    cdef int fail(self, int code) except -1
    cdef int lose(self, error) except -1
