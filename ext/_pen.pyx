# cython: language_level=3, auto_pickle=False, autotestdict=False
"""The pen: a native thread that writes the log while the interpreter does other work.

A Python thread would need the GIL to start, between its system calls and to report back, and would
contend with the loop each time. The pen's thread receives bytes, writes and syncs them (in one
system call if possible), and rings a doorbell. The caller decides what to write and when to retry.
"""

cimport cython
import os

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from libc.errno cimport errno
from libc.stdint cimport uint64_t
from posix.types cimport off_t

from pyraft_fast.errors import InvariantError

cdef extern from "pen_thread.h" nogil:
    enum:
        PEN_IDLE
        PEN_JOB
        PEN_DONE
        PEN_ENDED
    ctypedef struct pen:
        int error
        uint64_t took_ns
    pen* pen_start(int bell, int may_pass)
    void pen_begin(pen* p, int fd, const char* data, size_t length, off_t offset, int is_synced)
    void pen_do(pen* p, int fd, const char* data, size_t length, off_t offset, int is_synced)
    int pen_state(pen* p)
    void pen_settle(pen* p)
    int pen_wait(pen* p, double seconds, int ended)
    int pen_stop(pen* p, double seconds)
    int pen_can_fuse(int fd)
    int direct_is_possible(int fd)


def passes_cache(int fd, /):
    """Whether a pen with `blank_behind` bypasses the page cache for synced writes to this file."""
    return bool(pen_can_fuse(fd) and direct_is_possible(fd))


@cython.final
cdef class Pen:
    """Performs one write at a time in the background. Only `wait` is thread-safe.

    `bell` is an eventfd that is rung after each write. The caller owns it, and it must outlive the
    pen. `blank_behind` promises that only zeros follow each synced write in the file. That allows
    writing whole blocks with direct I/O, if the system supports it.
    """

    cdef pen* _pen
    cdef bytes _data  # keeps the bytes of the write under way

    def __cinit__(self):
        self._pen = NULL

    def __init__(self, int bell, bint blank_behind=False):
        if self._pen != NULL:
            raise InvariantError("a pen is started once")
        self._pen = pen_start(bell, blank_behind)
        if self._pen == NULL:
            raise OSError(errno, os.strerror(errno))

    # No __dealloc__: a thread that hangs in the disk would write into freed memory. There is one
    # pen in a process.

    def write(self, int fd, bytes data not None, off_t offset, bint synced):
        """Start writing `data` at `offset`, durably if `synced`.

        Only these bytes are synced, not earlier writes to the file. Raises InvariantError if the
        previous write is still running or its result has not been taken.
        """
        if self._alive() != PEN_IDLE:
            raise InvariantError("one write at a time")
        self._data = data
        pen_begin(
            self._pen, fd, PyBytes_AS_STRING(data), <size_t> PyBytes_GET_SIZE(data), offset, synced
        )

    def write_here(self, int fd, bytes data not None, off_t offset, bint synced):
        """Like `write`, but on the calling thread and without ringing the bell."""
        if self._alive() != PEN_IDLE:
            raise InvariantError("one write at a time")
        cdef pen* p = self._pen
        cdef const char* start = PyBytes_AS_STRING(data)
        cdef size_t length = <size_t> PyBytes_GET_SIZE(data)
        self._data = data
        with nogil:
            pen_do(p, fd, start, length, offset, synced)

    def take(self):
        """Collect the finished write, and return its duration in microseconds.

        Raises OSError if it failed, in which case any part of it may be written or durable. Raises
        InvariantError if no write has finished.
        """
        if self._alive() != PEN_DONE:
            raise InvariantError("no write is finished")
        self._data = None
        cdef int error = self._pen.error
        took_us = self._pen.took_ns // 1000
        pen_settle(self._pen)
        if error:
            raise OSError(error, os.strerror(error))
        return took_us

    def wait(self, double seconds):
        """Wait until no write is running. Returns False on a timeout. Any thread."""
        cdef pen* p = self._pen
        cdef int is_over
        self._alive()
        with nogil:
            is_over = pen_wait(p, seconds, 0)
        return bool(is_over)

    def stop(self, double seconds):
        """Stop the thread after the current write. Returns False on a timeout."""
        cdef pen* p = self._pen
        cdef int is_over
        self._alive()
        with nogil:
            is_over = pen_stop(p, seconds)
        return bool(is_over)

    cdef int _alive(self) except -1:
        if self._pen == NULL:
            raise InvariantError("the pen was not started")
        return pen_state(self._pen)
