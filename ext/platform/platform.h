/* Every call of the extensions that only Linux has, and its replacement on other systems.
 *
 * Building with PYRAFT_FAST_POSIX selects the replacements on Linux too, which is how we test them.
 * The lines for macOS follow Apple's manual pages, and have never run. `_runtime/platform.py` is the same
 * layer for Python. Functions fail as system calls do, with -1 and errno. */
#ifndef PYRAFT_FAST_PLATFORM_H
#define PYRAFT_FAST_PLATFORM_H

#include <Python.h> /* first, because it defines _GNU_SOURCE */
#include <fcntl.h>
#include <pthread.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#if defined(__linux__) && !defined(PYRAFT_FAST_POSIX)
#define IS_LINUX 1
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <sys/vfs.h>

#define STEADY_CLOCK CLOCK_BOOTTIME       /* keeps running while the machine sleeps */
#define TICK_CLOCK CLOCK_MONOTONIC_COARSE /* TIMER_CLOCK at the last kernel tick */
#define CONDITION_CLOCK CLOCK_MONOTONIC   /* of timeouts, after `use_condition_clock` */
#define use_condition_clock(attributes) pthread_condattr_setclock(attributes, CONDITION_CLOCK)
#define sync_data fdatasync

/* A descriptor that becomes readable when a uint64_t is written to it, until it is read. */
static inline int open_wakeup(void) { return eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC); }

/* A file for shared memory. Older C libraries lack this call and statx, and musl their headers. */
static inline int open_memory(const char *name) {
    return (int)syscall(SYS_memfd_create, name, 1 /* MFD_CLOEXEC */ | 2 /* MFD_ALLOW_SEALING */);
}
#define seal_size(fd) fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL)
#define may_shrink(fd) (fcntl(fd, F_GET_SEALS) < 0 || !(fcntl(fd, F_GET_SEALS) & F_SEAL_SHRINK))

/* Grow or shrink an anonymous mapping without moving it. */
#define resize_mapping(at, before, size) (mremap(at, before, size, 0) == MAP_FAILED ? -1 : 0)

/* Fill in the fields of a `struct statx` that `mask` names. */
#define describe_file(fd, mask, found) syscall(SYS_statx, fd, "", AT_EMPTY_PATH, mask, found)

static inline int reopen_uncached(int fd) {
    char name[40];
    snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
    return open(name, O_WRONLY | O_DIRECT | O_CLOEXEC);
}

/* Whether the file system of `fd` is known to honour `write_synced`. Others might ignore it. */
static inline int can_write_synced(int fd) {
    static const unsigned long known[] = {
        0xEF53, 0x58465342, 0x9123683E, 0xF2F52010, 0x794C7630, 0x01021994,
    }; /* ext2 to ext4, xfs, btrfs, f2fs, overlayfs (the one below does it), tmpfs */
    struct statfs found;
    if (fstatfs(fd, &found) != 0)
        return 0;
    for (size_t at = 0; at < sizeof known / sizeof *known; at++)
        if (known[at] == ((unsigned long)found.f_type & 0xFFFFFFFFul))
            return 1;
    return 0;
}

/* Write and sync in one call. */
static inline ssize_t write_synced(int fd, const char *data, size_t length, off_t offset) {
    struct iovec part = {(void *)data, length};
#ifdef __GLIBC__
    return pwritev2(fd, &part, 1, offset, 2 /* RWF_DSYNC */);
#else
    return syscall(SYS_pwritev2, fd, &part, 1, (long)offset, (long)(offset >> 32), 2);
#endif
}

#else /* The replacements. The log goes through the page cache, and asyncio does the polling. */
#define IS_LINUX 0
#define UNSUPPORTED (errno = ENOSYS, -1)
#define STEADY_CLOCK CLOCK_MONOTONIC /* on macOS it keeps running during sleep */
#define TICK_CLOCK TIMER_CLOCK
#define CONDITION_CLOCK CLOCK_REALTIME
#define use_condition_clock(attributes) ((void)0)
#ifdef F_FULLFSYNC
/* On macOS, fsync leaves the data in the drive's cache. But it is all that some file systems have,
 * such as network shares. Any other error stands, since a second sync could hide lost data. */
static inline int sync_data(int fd) {
    if (fcntl(fd, F_FULLFSYNC) != -1)
        return 0;
    return errno == ENOTSUP || errno == EINVAL || errno == ENOTTY ? fsync(fd) : -1;
}
#else
#define sync_data fsync
#endif
#define seal_size(fd) 0
#define may_shrink(fd) 0
#define describe_file(fd, mask, found) UNSUPPORTED
#define reopen_uncached(fd) UNSUPPORTED
#define can_write_synced(fd) 0
#define write_synced(fd, data, length, offset) UNSUPPORTED
#define epoll_create1(flags) UNSUPPORTED
#define epoll_ctl(epoll, op, fd, event) UNSUPPORTED
#define epoll_wait(epoll, events, count, timeout_ms) UNSUPPORTED
enum { EPOLLIN, EPOLLOUT, EPOLLERR, EPOLLHUP, EPOLLET, EPOLL_CTL_ADD, EPOLL_CTL_MOD, EPOLL_CTL_DEL };
typedef union { int fd; } epoll_data_t;
struct epoll_event { uint32_t events; epoll_data_t data; };

/* A deleted file or FIFO. Unlike a pipe, a FIFO can be read and written through one descriptor. And
 * shm_open would not do for memory, because macOS rounds its size up. */
static inline int open_temporary(int is_fifo) {
    char path[] = "/tmp/pyraft-fast-XXXXXX/file", *slash = strrchr(path, '/');
    int fd = -1, error;
    *slash = 0;
    if (mkdtemp(path) == NULL)
        return -1;
    *slash = '/';
    if (!is_fifo || mkfifo(path, 0600) == 0)
        fd = open(path, O_RDWR | O_CREAT | O_NONBLOCK | O_CLOEXEC, 0600);
    error = errno;
    unlink(path);
    *slash = 0;
    rmdir(path);
    errno = error;
    return fd;
}
#define open_wakeup() open_temporary(1)
#define open_memory(name) open_temporary(0)

static inline int resize_mapping(void *at, size_t before, size_t size) {
    const size_t rest = (size_t)sysconf(_SC_PAGESIZE) - 1;
    char *end = (char *)at + ((before + rest) & ~rest), *wanted = (char *)at + ((size + rest) & ~rest);
    if (wanted <= end)
        return wanted == end ? 0 : munmap(wanted, (size_t)(end - wanted));
    size = (size_t)(wanted - end);
    void *more = mmap(end, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANON, -1, 0);
    if (more != end && more != MAP_FAILED)
        munmap(more, size);
    return more == end ? 0 : -1;
}
#endif

#ifdef __APPLE__
#include <libkern/OSByteOrder.h>
#define be64toh OSSwapBigToHostInt64
#define htobe64 OSSwapHostToBigInt64
#define htole64 OSSwapHostToLittleInt64
#define TIMER_CLOCK CLOCK_UPTIME_RAW
#else
#include <endian.h>
#define TIMER_CLOCK CLOCK_MONOTONIC /* stops during sleep, like Python's time.monotonic */
#endif

static inline long long clock_ns(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now); /* cannot fail with the clocks above */
    return now.tv_sec * 1000000000LL + now.tv_nsec;
}

#endif
