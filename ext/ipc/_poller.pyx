# cython: language_level=3, auto_pickle=False, autotestdict=False
"""The consensus process's wait for events, and its sockets.

`Poller.run` takes the place of asyncio's `select`. It handles sockets, wakeups and timers itself,
and returns only when asyncio has something to do. In steady replication that is a few times a
second. `_consensus/event_loop.py` connects the two.
"""

cimport cython
from cpython.buffer cimport PyBUF_WRITABLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from cpython.exc cimport PyErr_CheckSignals, PyErr_SetFromErrno
from libc.errno cimport EAGAIN, EINTR, errno
from libc.math cimport INFINITY
from libc.stdint cimport uint32_t
from libc.string cimport memset
from posix.uio cimport iovec
from posix.unistd cimport close

import os
from collections import deque

cdef extern from "platform.h" nogil:
    const int STEADY_CLOCK, TIMER_CLOCK
    long long clock_ns(int clock)
    enum:
        EPOLLIN
        EPOLLOUT
        EPOLLERR
        EPOLLHUP
        EPOLLET
        EPOLL_CLOEXEC
        EPOLL_CTL_ADD
        EPOLL_CTL_MOD
        EPOLL_CTL_DEL
    ctypedef union epoll_data_t:
        int fd
    struct epoll_event:
        uint32_t events
        epoll_data_t data
    int epoll_create1(int flags)
    int epoll_ctl(int epoll, int op, int fd, epoll_event* event)
    int epoll_wait(int epoll, epoll_event* events, int count, int timeout_ms)

cdef extern from "<sys/socket.h>" nogil:
    enum:
        MSG_NOSIGNAL
    struct msghdr:
        iovec* msg_iov
        size_t msg_iovlen
    ssize_t recv(int fd, void* buffer, size_t size, int flags)
    ssize_t sendmsg(int fd, const msghdr* message, int flags)

cdef enum:
    EVENTS_MAX = 64  # of one wait
    WAIT_MS_MAX = 60_000
    ROUNDS_MAX = 2  # of callbacks that schedule each other, before the sockets get their turn


cdef double now() noexcept:
    return clock_ns(TIMER_CLOCK) / 1e9


cdef class Timer:
    """Calls back once after each `set`. It comes from `Poller.timer`."""

    cpdef set(self, double when):
        """Call back at that time instead, after the events that are ready then."""
        self.when = when

    cpdef cancel(self):
        self.when = INFINITY


cdef class Poller:
    """Calls back when a socket, a wakeup or a timer is ready. Loop thread only.

    `other_fd` becomes readable when asyncio's own descriptors are ready. `on_error` gets the
    exceptions of callbacks. Timers are kept in a plain list, so there should be only a few.
    """

    def __cinit__(self):
        self.epoll = -1

    def __init__(self, int other_fd, on_error):
        self.epoll = epoll_create1(EPOLL_CLOEXEC)
        if self.epoll < 0:
            PyErr_SetFromErrno(OSError)
        self.other_fd = other_fd
        self.on_error = on_error
        self.watchers = []
        self.soon = Queue()
        self.timers = []
        self.watch(other_fd, 0, EPOLLIN, None)

    def __dealloc__(self):
        if self.epoll >= 0:
            close(self.epoll)

    cpdef double time(self) except? -1:
        """The monotonic clock in seconds, as for asyncio's timers."""
        return now()

    cpdef long long steady_ms(self) except? -1:
        """The clock of `System.steady_ms`, without a Python call."""
        return clock_ns(STEADY_CLOCK) // 1000000

    cpdef call_soon(self, callback):
        """Call back after the events that are ready now."""
        self.soon.append(callback)

    def timer(self, callback):
        """A new timer that is not set. It lives as long as the poller."""
        cdef Timer timer = Timer()
        timer.when, timer.callback = INFINITY, callback
        self.timers.append(timer)
        return timer

    def add_wakeup(self, int fd, callback):
        """Call back after each signal of an eventfd. Edge triggering saves resetting it."""
        self.watch(fd, 0, EPOLLIN | EPOLLET, callback)

    def remove_wakeup(self, int fd):
        if 0 <= fd < len(self.watchers) and self.watchers[fd] is not None:
            self.watch(fd, EPOLLIN, 0, None)

    def interrupt(self):
        """Make `run` return after this turn, because asyncio has got something to do."""
        self.is_interrupted = True

    def run(self, double seconds):
        """Handle events for at most `seconds`. Returns whether `other_fd` is readable."""
        cdef epoll_event[EVENTS_MAX] events
        cdef double until = now() + seconds
        cdef int count, at, wait_ms
        cdef bint is_other_ready = False
        self.is_interrupted = False
        while True:
            wait_ms = 0 if self.soon.size else self.wait_ms(until)
            with nogil:
                count = epoll_wait(self.epoll, events, EVENTS_MAX, wait_ms)
            if count < 0:
                if errno != EINTR:
                    PyErr_SetFromErrno(OSError)
                PyErr_CheckSignals()
                continue  # perhaps after SIGSTOP, so read the sockets before any timer runs
            for at in range(count):
                if events[at].data.fd == self.other_fd:
                    is_other_ready = True
                else:
                    self.dispatch(events[at].data.fd, events[at].events)
            moment = now()
            self.run_timers(moment)
            self.run_soon()
            if is_other_ready or self.is_interrupted or moment >= until:
                return is_other_ready

    cdef int watch(self, int fd, uint32_t before, uint32_t mask, watcher) except -1:
        """Change the events to wait for from `before` to `mask`. Either may be 0."""
        cdef int op = EPOLL_CTL_ADD if not before else EPOLL_CTL_MOD if mask else EPOLL_CTL_DEL
        cdef epoll_event event
        memset(&event, 0, sizeof(event))
        event.events, event.data.fd = mask, fd
        if epoll_ctl(self.epoll, op, fd, &event) < 0:
            PyErr_SetFromErrno(OSError)
        self.watchers += [None] * (fd + 1 - len(self.watchers))
        self.watchers[fd] = watcher if mask else None
        return 0

    cdef int wait_ms(self, double until) except -1:
        cdef Timer timer
        for timer in self.timers:
            until = min(until, timer.when)
        return <int> min(max((until - now()) * 1000 + 0.999, 0), WAIT_MS_MAX)

    cdef int dispatch(self, int fd, uint32_t mask) except -1:
        watcher = self.watchers[fd]  # an earlier callback may have removed it
        if type(watcher) is SocketTransport:
            (<SocketTransport> watcher).on_ready(mask)
        elif watcher is not None:
            self.call(watcher)
        return 0

    cdef int run_timers(self, double moment) except -1:
        cdef Timer timer
        for timer in self.timers:
            if timer.when <= moment:
                timer.when = INFINITY
                self.call(timer.callback)
        return 0

    cdef int run_soon(self) except -1:
        cdef Py_ssize_t _round, _call
        for _round in range(ROUNDS_MAX):
            for _call in range(self.soon.size):
                self.call(self.soon.popleft())
        return 0

    cdef int call(self, callback) except -1:
        try:
            callback()
        except Exception as error:
            self.on_error(error)
        return 0


include "_poller_socket.pxi"
