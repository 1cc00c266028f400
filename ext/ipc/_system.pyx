# cython: language_level=3, autotestdict=False
"""System calls: clocks, wakeups, returning memory, and the exit status.

A wakeup is an eventfd. Two signals in a row wake its reader once. Callers import these functions
by name, which lets the simulator replace them.
"""

from cpython.exc cimport PyErr_SetFromErrno
from libc.errno cimport EAGAIN, errno
from libc.stdint cimport uint64_t

cdef extern from *:
    """
    #include <stdlib.h>
    #ifdef __GLIBC__
    #include <malloc.h>
    #endif
    #include <sys/eventfd.h>
    #include <time.h>
    #include <unistd.h>

    static long long clock_ns(clockid_t clock) {
        struct timespec now;
        clock_gettime(clock, &now);  /* cannot fail: these clocks are there */
        return now.tv_sec * 1000000000LL + now.tv_nsec;
    }

    static void give_back(void) {
    #ifdef __GLIBC__
        malloc_trim(0);
    #endif
    }

    static int exit_status, exit_owner;

    /* Python's very last step: nothing of the program is left to run. */
    static void leave(void) {
        if (exit_status && getpid() == exit_owner)
            exit(exit_status);
    }

    static int leave_with(int status) {
        static int registered;
        if (!registered && Py_AtExit(leave) < 0)
            return -1;
        registered = 1;
        exit_status = status;
        exit_owner = getpid();
        return 0;
    }
    """
    ctypedef int clockid_t
    enum:
        CLOCK_REALTIME
        CLOCK_MONOTONIC
        CLOCK_MONOTONIC_COARSE
        CLOCK_BOOTTIME
        EFD_NONBLOCK
        EFD_CLOEXEC
    long long clock_ns(clockid_t clock) noexcept nogil
    int eventfd(unsigned int count, int flags) noexcept nogil
    int eventfd_write(int fd, uint64_t value) noexcept nogil
    int eventfd_read(int fd, uint64_t* value) noexcept nogil
    void give_back() noexcept nogil
    int leave_with(int status) noexcept


def now_ms():
    """The wall clock in milliseconds. The core derives a monotonic cluster time from it."""
    return clock_ns(CLOCK_REALTIME) // 1000000


def steady_ms():
    """A monotonic clock in milliseconds that keeps running while the machine sleeps."""
    return clock_ns(CLOCK_BOOTTIME) // 1000000


def monotonic():
    """A monotonic clock in seconds, for timers."""
    return clock_ns(CLOCK_MONOTONIC) / 1e9


cpdef long long monotonic_ns() noexcept:
    """The monotonic clock in nanoseconds, for durations."""
    return clock_ns(CLOCK_MONOTONIC)


cpdef long long tick_ns() noexcept:
    """The monotonic clock at the last kernel tick: some milliseconds old, at half the cost."""
    return clock_ns(CLOCK_MONOTONIC_COARSE)


def make_wakeup():
    """A new wakeup, which exec closes. Raises OSError."""
    cdef int wakeup = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)
    if wakeup < 0:
        PyErr_SetFromErrno(OSError)
    return wakeup


def wake(int wakeup):
    """Signal `wakeup`, which wakes its reader. Raises OSError."""
    if eventfd_write(wakeup, 1) < 0 and errno != EAGAIN:  # signalled 2**64-2 times, never read
        PyErr_SetFromErrno(OSError)


def clear(int wakeup):
    """Reset `wakeup`, before checking why it was signalled. Raises OSError."""
    cdef uint64_t count
    if eventfd_read(wakeup, &count) < 0 and errno != EAGAIN:  # it was not signalled
        PyErr_SetFromErrno(OSError)


def give_back_memory():
    """Return freed memory to the system. This takes some milliseconds per 100 MB."""
    with nogil:
        give_back()


def exit_with(int status):
    """Make this process exit with `status` when its program ends.

    0 keeps the program's own. Forked children are not affected. Raises RuntimeError if Python's
    table of exit hooks is full.
    """
    if leave_with(status) < 0:
        raise RuntimeError("Python has no room for another function at its exit")
