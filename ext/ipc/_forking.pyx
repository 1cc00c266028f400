# cython: language_level=3, autotestdict=False
"""The system calls behind `pyraft_fast._runtime.fork`, which explains them."""

from cpython.exc cimport PyErr_SetFromErrno

cdef extern from "forking.h":
    void find_libc_fork() noexcept
    int fork_interpreter(bint may_use_libc) noexcept
    void pass_own_lock() noexcept
    void pass_all_locks() noexcept
    int poll_one(int fd, int ms) noexcept nogil

find_libc_fork()


def bare_fork(bint may_use_libc=True, /):
    """Like `os.fork`, without the handlers of `pthread_atfork`. Python's own hooks do run.

    The child's garbage collector is off. On Linux, it is killed when the calling thread ends.
    Without `may_use_libc`, this does what it would do on a system that lacks `_Fork`.
    """
    cdef int pid = fork_interpreter(may_use_libc)
    if pid < 0:
        PyErr_SetFromErrno(OSError)
    return pid


def probe_malloc(bint all_arenas, /):
    """Take and release malloc's lock for this thread, or its locks for all threads."""
    pass_own_lock()
    if all_arenas:
        pass_all_locks()


def wait_readable(int fd, int ms, /):
    """Whether `fd` gets readable in time. Unlike gevent's `select`, it runs no other greenlet."""
    cdef int count
    with nogil:
        count = poll_one(fd, ms)
    return count > 0
