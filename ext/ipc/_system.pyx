# cython: language_level=3, autotestdict=False
"""System calls: clocks, wakeups, sending, returning memory, crashes, and the exit status.

A wakeup is a descriptor. Two signals in a row wake its reader once. Callers import these functions
by name, which lets the simulator replace them.
"""

import os

from cpython.bytearray cimport PyByteArray_AS_STRING
from cpython.buffer cimport PyBUF_WRITABLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.exc cimport PyErr_SetFromErrno
from cpython.object cimport PyObject
from libc.errno cimport EAGAIN, errno
from libc.stdint cimport uint64_t
from posix.time cimport ITIMER_REAL, getitimer, itimerval
from posix.unistd cimport read, write

cdef extern from "platform.h":
    const bint is_linux "IS_LINUX"
    const int steady_clock "STEADY_CLOCK", CLOCK_REALTIME, TICK_CLOCK, TIMER_CLOCK
    long long clock_ns(int clock) noexcept nogil
    int open_wakeup() noexcept nogil

cdef extern from "resp_bytes.h":
    int resp_clear(bytearray out) except -1

cdef extern from "<sys/socket.h>":
    const int MSG_NOSIGNAL
    ssize_t send(int fd, const void* data, size_t size, int flags)

cdef extern from *:
    """
    #include <stdlib.h>
    #ifdef __GLIBC__
    #include <malloc.h>
    #endif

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

    #include <pthread.h>
    #include <signal.h>
    static volatile unsigned char *volatile crash_flag;

    /* The first process of a container takes all others with it, so give them time to look. */
    static void on_crash(int number) {
        struct timespec pause = {0, 250 * 1000 * 1000};
        if (crash_flag) {
            *crash_flag = 1;
            nanosleep(&pause, NULL);
        }
        raise(number);
    }

    static void forget_crash_flag(void) { crash_flag = NULL; }

    static void set_crash_flag(unsigned char *flag) {
        static const int numbers[] = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT};
        static int is_installed;
        crash_flag = flag;
        if (is_installed)
            return;
        is_installed = 1;
        pthread_atfork(NULL, NULL, forget_crash_flag);
        for (size_t at = 0; at < sizeof(numbers) / sizeof(*numbers); at++) {
            struct sigaction action;
            if (sigaction(numbers[at], NULL, &action) == 0 && action.sa_handler == SIG_DFL) {
                action.sa_handler = on_crash;
                action.sa_flags = SA_RESETHAND;
                sigaction(numbers[at], &action, NULL);
            }
        }
    }
    """
    void set_crash_flag(unsigned char* flag) noexcept
    void forget_crash_flag() noexcept
    int PyThreadState_SetAsyncExc(unsigned long thread, PyObject* kind)
    void give_back() noexcept nogil
    int leave_with(int status) noexcept

include "_system_mark.pxi"

IS_LINUX, STEADY_CLOCK = is_linux, steady_clock
os.register_at_fork(after_in_child=lambda: forget_crash_flag())  # our own forks run no C handlers


def now_ms():
    """The wall clock in milliseconds. The core derives a monotonic cluster time from it."""
    return clock_ns(CLOCK_REALTIME) // 1000000


def steady_ms():
    """A monotonic clock in milliseconds that keeps running while the machine sleeps."""
    return clock_ns(steady_clock) // 1000000


def steady_ns():
    """The same clock in nanoseconds."""
    return clock_ns(steady_clock)


def monotonic():
    """A monotonic clock in seconds, for timers."""
    return clock_ns(TIMER_CLOCK) / 1e9


cpdef long long monotonic_ns() noexcept:
    """The monotonic clock in nanoseconds, for durations."""
    return clock_ns(TIMER_CLOCK)


cpdef long long tick_ns() noexcept:
    """The monotonic clock at the last kernel tick: some milliseconds old, at half the cost."""
    return clock_ns(TICK_CLOCK)


def make_wakeup():
    """A new wakeup, which exec closes. Raises OSError."""
    cdef int wakeup = open_wakeup()
    if wakeup < 0:
        PyErr_SetFromErrno(OSError)
    return wakeup


def wake(int wakeup):
    """Signal `wakeup`, which wakes its reader. Raises OSError."""
    cdef uint64_t one = 1
    if write(wakeup, &one, sizeof(one)) < 0 and errno != EAGAIN:  # it is full of signals
        PyErr_SetFromErrno(OSError)


def clear(int wakeup):
    """Reset `wakeup`, before checking why it was signalled. Raises OSError."""
    cdef uint64_t[512] counts  # an eventfd adds them up, and a FIFO keeps each
    if read(wakeup, counts, sizeof(counts)) < 0 and errno != EAGAIN:  # it was not signalled
        PyErr_SetFromErrno(OSError)


cpdef Py_ssize_t send_some(int fd, bytearray out) except -1:
    """Move as much of `out` into a socket as it takes now, and return how much. 0 on any error."""
    cdef Py_ssize_t size = len(out)
    cdef Py_ssize_t sent = max(send(fd, PyByteArray_AS_STRING(out), size, MSG_NOSIGNAL), 0)
    if sent == size:
        resp_clear(out)
    else:
        del out[:sent]
    return sent


cdef int check_layouts() except -1:
    """`resp_clear` sets the fields of a bytearray, so try that before any reply relies on it."""
    sample = bytearray(b"before")
    resp_clear(sample)
    sample += b"after"
    if sample != b"after":
        raise ImportError("this Python lays out a bytearray in an unknown way")
    return 0


check_layouts()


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


cpdef double alarm_seconds() noexcept:
    """The time until the process gets SIGALRM, or 0 if no alarm is set."""
    cdef itimerval timer
    getitimer(ITIMER_REAL, &timer)
    return timer.it_value.tv_sec + timer.it_value.tv_usec / 1e6


cpdef report_crashes(memory):
    """Until this is called with None, a fatal signal sets the first byte of `memory`.

    The process then dies a quarter of a second later. Signals that the program handles are left
    alone. The caller must keep `memory` alive.
    """
    cdef Py_buffer view
    if memory is None:
        set_crash_flag(NULL)
    else:
        PyObject_GetBuffer(memory, &view, PyBUF_WRITABLE)
        set_crash_flag(<unsigned char*> view.buf)
        PyBuffer_Release(&view)


def interrupt(unsigned long thread, kind):
    """Raise an exception of this class in a thread when it next runs Python code."""
    PyThreadState_SetAsyncExc(thread, <PyObject*> kind)
