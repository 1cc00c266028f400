# cython: language_level=3, auto_pickle=False, autotestdict=False
"""The WAL writer: a native thread that writes the log while the interpreter does other work.

A Python thread would need the GIL to start, between its system calls and to report back, and would
contend with the loop each time. The writer's thread receives bytes, writes and syncs them (in one
system call if possible), and signals an eventfd. The caller decides what to write and when to
retry.
"""

import os

from cpython.bytes cimport PyBytes_AS_STRING
from libc.errno cimport errno
from libc.stdint cimport uint64_t

from pyraft_fast.errors import InvariantError

cdef extern from "wal_thread.h" nogil:
    enum:
        WRITER_IDLE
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
    void writer_release(wal_writer* p)
    int writer_state(wal_writer* p)
    int writer_settle(wal_writer* p)
    int writer_wait(wal_writer* p, double seconds, int ended)
    int writer_stop(wal_writer* p, double seconds)
    int can_write_synced(int fd)
    int direct_is_possible(int fd)


def passes_cache(int fd, /):
    """Whether a writer with `blank_behind` bypasses the page cache when it syncs this file."""
    return bool(can_write_synced(fd) and direct_is_possible(fd))


cdef class WalWriter:
    """Performs one write at a time in the background. Only `wait` is thread-safe.

    `wakeup` is an eventfd that is signalled after each write. The caller owns it, and it must
    outlive the WAL writer. `blank_behind` promises that only zeros follow each synced write in the
    file. That allows writing whole blocks with direct I/O, if the system supports it.
    """

    def __init__(self, int wakeup, bint blank_behind=False):
        if self._thread != NULL:
            raise InvariantError("a WAL writer is started once")
        self._thread = writer_start(wakeup, blank_behind)
        if self._thread == NULL:
            raise OSError(errno, os.strerror(errno))

    # No __dealloc__: a thread that hangs in the disk would write into freed memory. There is one
    # WAL writer in a process.

    cpdef write(
        self, int fd, bytes data, off_t offset, bint synced, bint is_same_file=False,
        bint is_quiet=False,
    ):
        """Start writing `data` at `offset`, durably if `synced`.

        Only these bytes are synced, not earlier writes to the file. `is_same_file` promises that
        `fd` is still the file of the previous write, which saves a system call. With `is_quiet`,
        the wakeup is not signalled unless `listen` is called.

        Raises InvariantError if the previous write is running or its result has not been taken.
        """
        cdef wal_writer* p = idle(self)
        cdef size_t length = <size_t> len(data)
        # The thread reads these bytes without the GIL, so they must stay alive until `take`.
        self._data = data
        p.is_same_file, p.is_quiet = is_same_file, is_quiet
        writer_begin(p, fd, PyBytes_AS_STRING(data), length, offset, synced)

    cpdef bint listen(self) except -1:
        """Return whether a quiet write is done. If not, it will signal the wakeup after all."""
        return writer_listen(started(self))

    cpdef write_here(self, int fd, bytes data, off_t offset, bint synced, bint is_same_file=False):
        """Like `write`, but on the calling thread and without a wakeup."""
        cdef wal_writer* p = idle(self)
        cdef size_t length = <size_t> len(data)
        cdef const char* start = PyBytes_AS_STRING(data)
        self._data = data
        p.is_same_file = is_same_file
        with nogil:
            writer_do(p, fd, start, length, offset, synced)

    cpdef long long take(self) except -1:
        """Collect the finished write, and return its duration in microseconds.

        Raises OSError if it failed, in which case any part of it may be written or durable. Raises
        InvariantError if no write has finished.
        """
        cdef wal_writer* p = started(self)
        if not writer_settle(p):
            raise InvariantError("no write is finished")
        self._data = None
        if p.error:
            raise OSError(p.error, os.strerror(p.error))
        return p.took_ns // 1000

    def release(self):
        """Close the writer's own descriptor of the last file. Call it between writes."""
        writer_release(idle(self))

    def wait(self, double seconds):
        """Wait until no write is running. Returns False on a timeout. Any thread."""
        cdef wal_writer* p = started(self)
        cdef bint is_over
        with nogil:
            is_over = writer_wait(p, seconds, 0)
        return is_over

    def stop(self, double seconds):
        """Stop the thread after the current write. Returns False on a timeout."""
        cdef wal_writer* p = started(self)
        cdef bint is_over
        with nogil:
            is_over = writer_stop(p, seconds)
        return is_over


cdef wal_writer* started(WalWriter writer) except NULL:
    if writer._thread == NULL:
        raise InvariantError("the WAL writer was not started")
    return <wal_writer*> writer._thread


cdef wal_writer* idle(WalWriter writer) except NULL:
    cdef wal_writer* p = started(writer)
    if writer_state(p) != WRITER_IDLE:
        raise InvariantError("one write at a time")
    return p
