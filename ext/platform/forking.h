/* A fork that skips the handlers of C libraries, as far as the system allows. See `_runtime/fork.py`. */
#include <Python.h> /* first, because it defines _GNU_SOURCE */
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
#if defined(__linux__) && !defined(PYRAFT_FAST_POSIX)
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
