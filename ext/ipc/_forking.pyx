# cython: language_level=3, autotestdict=False
"""The system calls behind `pyraft_fast._fork`, which explains them."""

from cpython.exc cimport PyErr_SetFromErrno

cdef extern from *:
    """
    #include <dlfcn.h>
    #include <errno.h>
    #include <poll.h>
    #include <signal.h>
    #include <unistd.h>
    #ifdef __linux__
    #include <sys/prctl.h>
    #include <sys/syscall.h>
    #endif
    #ifdef __GLIBC__
    #include <malloc.h>
    #endif

    static pid_t (*libc_fork)(void); /* `_Fork`, from glibc 2.34 and musl 1.2.3 on */

    static void find_libc_fork(void) {
        *(void **) &libc_fork = dlsym(RTLD_DEFAULT, "_Fork");
    }

    static pid_t fork_without_handlers(int may_use_libc) {
        if (may_use_libc && libc_fork != NULL)
            return libc_fork();
    #if defined(__linux__) && defined(__GLIBC__) && !defined(__s390__) && !defined(__sparc__)
        return (pid_t) syscall(SYS_clone, (long) SIGCHLD, 0L, 0L, 0L, 0L);
    #else
        return fork(); /* other C libraries do not work in a child that they do not know of */
    #endif
    }

    static pid_t fork_interpreter(int may_use_libc) {
        pid_t parent = getpid(), pid;
        PyOS_BeforeFork();
        pid = fork_without_handlers(may_use_libc);
        if (pid != 0) {
            int error = errno;
            PyOS_AfterFork_Parent();
            errno = error;
            return pid;
        }
        /* This comes first, since any later step may hang while it holds the node's ports. */
    #ifdef __linux__
        prctl(PR_SET_PDEATHSIG, SIGKILL);
    #endif
        if (getppid() != parent)
            _exit(1);
        PyGC_Disable();
        PyOS_AfterFork_Child();
        return 0;
    }

    static void pass_own_lock(void) {
        void *volatile block = malloc(64 * 1024); /* too large for a thread's cache */
        free(block);
    }

    static void pass_all_locks(void) {
    #ifdef __GLIBC__
    #pragma GCC diagnostic push
    #pragma GCC diagnostic ignored "-Wdeprecated-declarations"
        mallinfo();
    #pragma GCC diagnostic pop
    #endif
    }

    static int poll_one(int fd, int ms) {
        struct pollfd watched = {fd, POLLIN, 0};
        return poll(&watched, 1, ms);
    }
    """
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
