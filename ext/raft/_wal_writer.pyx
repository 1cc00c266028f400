# cython: language_level=3, auto_pickle=False, autotestdict=False
"""The WAL writer: a native thread that writes the log while the interpreter does other work.

A Python thread would need the GIL to start, between its system calls and to report back, and would
contend with the loop each time. The writer's thread receives bytes, writes and syncs them (in one
system call if possible), and signals an eventfd. The caller decides what to write and when to
retry.
"""

cimport cython
import os

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from libc.errno cimport errno
from libc.stdint cimport uint64_t
from posix.types cimport off_t

from pyraft_fast.errors import InvariantError

cdef extern from "wal_thread.h" nogil:
    enum:
        WRITER_IDLE
        WRITER_JOB
        WRITER_DONE
        WRITER_ENDED
    ctypedef struct wal_writer:
        int is_same_file
        int is_quiet
        int error
        uint64_t took_ns
    wal_writer* writer_start(int wakeup, int may_pass)
    void writer_begin(
        wal_writer* p, int fd, const char* data, size_t length, off_t offset, int is_synced
    )
    void writer_do(
        wal_writer* p, int fd, const char* data, size_t length, off_t offset, int is_synced
    )
    int writer_listen(wal_writer* p)
    int writer_state(wal_writer* p)
    void writer_settle(wal_writer* p)
    int writer_wait(wal_writer* p, double seconds, int ended)
    int writer_stop(wal_writer* p, double seconds)
    int can_write_synced(int fd)
    int direct_is_possible(int fd)


def passes_cache(int fd, /):
    """Whether a writer with `blank_behind` bypasses the page cache when it syncs this file."""
    return bool(can_write_synced(fd) and direct_is_possible(fd))


@cython.final
cdef class WalWriter:
    """Performs one write at a time in the background. Only `wait` is thread-safe.

    `wakeup` is an eventfd that is signalled after each write. The caller owns it, and it must
    outlive the WAL writer. `blank_behind` promises that only zeros follow each synced write in the
    file. That allows writing whole blocks with direct I/O, if the system supports it.
    """

    cdef wal_writer* _writer
    cdef bytes _data  # keeps the bytes of the write under way

    def __cinit__(self):
        self._writer = NULL

    def __init__(self, int wakeup, bint blank_behind=False):
        if self._writer != NULL:
            raise InvariantError("a WAL writer is started once")
        self._writer = writer_start(wakeup, blank_behind)
        if self._writer == NULL:
            raise OSError(errno, os.strerror(errno))

    # No __dealloc__: a thread that hangs in the disk would write into freed memory. There is one
    # WAL writer in a process.

    def write(
        self, int fd, bytes data not None, off_t offset, bint synced, bint is_same_file=False,
        bint is_quiet=False,
    ):
        """Start writing `data` at `offset`, durably if `synced`.

        Only these bytes are synced, not earlier writes to the file. `is_same_file` promises that
        `fd` is still the file of the previous write, which saves a system call. With `is_quiet`,
        the wakeup is not signalled unless `listen` is called.

        Raises InvariantError if the previous write is running or its result has not been taken.
        """
        if self._alive() != WRITER_IDLE:
            raise InvariantError("one write at a time")
        self._data = data
        cdef size_t length = <size_t> PyBytes_GET_SIZE(data)
        self._writer.is_same_file, self._writer.is_quiet = is_same_file, is_quiet
        writer_begin(self._writer, fd, PyBytes_AS_STRING(data), length, offset, synced)

    def listen(self):
        """Return whether a quiet write is done. If not, it will signal the wakeup after all."""
        self._alive()
        return bool(writer_listen(self._writer))

    def write_here(
        self, int fd, bytes data not None, off_t offset, bint synced, bint is_same_file=False
    ):
        """Like `write`, but on the calling thread and without a wakeup."""
        if self._alive() != WRITER_IDLE:
            raise InvariantError("one write at a time")
        cdef wal_writer* p = self._writer
        cdef const char* start = PyBytes_AS_STRING(data)
        cdef size_t length = <size_t> PyBytes_GET_SIZE(data)
        self._data = data
        p.is_same_file = is_same_file
        with nogil:
            writer_do(p, fd, start, length, offset, synced)

    def take(self):
        """Collect the finished write, and return its duration in microseconds.

        Raises OSError if it failed, in which case any part of it may be written or durable. Raises
        InvariantError if no write has finished.
        """
        if self._alive() != WRITER_DONE:
            raise InvariantError("no write is finished")
        self._data = None
        cdef int error = self._writer.error
        took_us = self._writer.took_ns // 1000
        writer_settle(self._writer)
        if error:
            raise OSError(error, os.strerror(error))
        return took_us

    def wait(self, double seconds):
        """Wait until no write is running. Returns False on a timeout. Any thread."""
        cdef wal_writer* p = self._writer
        cdef int is_over
        self._alive()
        with nogil:
            is_over = writer_wait(p, seconds, 0)
        return bool(is_over)

    def stop(self, double seconds):
        """Stop the thread after the current write. Returns False on a timeout."""
        cdef wal_writer* p = self._writer
        cdef int is_over
        self._alive()
        with nogil:
            is_over = writer_stop(p, seconds)
        return bool(is_over)

    cdef int _alive(self) except -1:
        if self._writer == NULL:
            raise InvariantError("the WAL writer was not started")
        return writer_state(self._writer)
