/* A thread that writes: one job at a time, without the interpreter.
 *
 * The owner puts a job into `wal_writer` and wakes the thread; the thread carries it out, notes how
 * it went and writes to the eventfd `wakeup`. `mutex` guards `state` and, during a job,
 * `is_quiet`. Every other field belongs to the owner while the state is WRITER_IDLE or WRITER_DONE, and
 * to the thread while it is WRITER_JOB.
 */
#ifndef PYRAFT_FAST_PEN_THREAD_H
#define PYRAFT_FAST_PEN_THREAD_H

#include "wal_direct.h"

#include <signal.h>

enum { WRITER_IDLE, WRITER_JOB, WRITER_DONE, WRITER_ENDED };

typedef struct {
    pthread_mutex_t mutex;
    pthread_cond_t changed;
    pthread_t thread;
    int state;
    int is_stopping;
    int wakeup;
    int fusing; /* 1: this file system syncs a write with RWF_DSYNC; 0: not known; -1: no */
    int fd;          /* the job ... */
    const char *data;
    size_t length;
    off_t offset;
    int is_synced;
    int is_same_file;
    int is_quiet;
    int error; /* ... and its result: 0 or an errno */
    uint64_t took_ns;
    int may_pass; /* synced writes may use direct I/O, because only zeros follow them */
    direct direct;
} wal_writer;

static int writer_fuses(wal_writer *p, int fd) {
    if (p->fusing == 0)
        p->fusing = can_write_synced(fd) ? 1 : -1; /* all files of a log lie in one folder */
    return p->fusing > 0;
}

/* One write, and with `is_synced` what it wrote is durable. */
static ssize_t writer_write_once(wal_writer *p, const char *data, size_t length, off_t offset) {
    ssize_t count;
    if (!p->is_synced)
        return pwrite(p->fd, data, length, offset);
    if (writer_fuses(p, p->fd)) {
        count = write_synced(p->fd, data, length, offset);
        if (count >= 0 || (errno != EOPNOTSUPP && errno != ENOSYS))
            return count;
        p->fusing = -1;
    }
    count = pwrite(p->fd, data, length, offset);
    if (count >= 0 && sync_data(p->fd) != 0)
        return -1;
    return count;
}

/* Prepare a direct write. Returns 0 if that is not possible. */
static int writer_stage(wal_writer *p) {
    return p->may_pass && p->is_synced && writer_fuses(p, p->fd) &&
           direct_stage(&p->direct, p->fd, p->is_same_file, p->data, p->length, p->offset);
}

static int writer_write_all(wal_writer *p) {
    size_t done = 0;
    if (writer_stage(p)) {
        int error = direct_write(&p->direct);
        if (!direct_is_unable(error))
            return error;
        direct_refuse(&p->direct);
    }
    direct_forget(&p->direct);
    while (done < p->length) {
        ssize_t count = writer_write_once(p, p->data + done, p->length - done, p->offset + (off_t)done);
        if (count < 0 && errno == EINTR)
            continue;
        if (count < 0)
            return errno;
        if (count == 0)
            return EIO; /* the file takes no more */
        done += (size_t)count;
    }
    return 0;
}

static uint64_t writer_now_ns(void) { return (uint64_t)clock_ns(TIMER_CLOCK); }

static void *writer_run(void *argument) {
    wal_writer *p = argument;
    const uint64_t one = 1;
    pthread_mutex_lock(&p->mutex);
    for (;;) {
        while (p->state != WRITER_JOB && !p->is_stopping)
            pthread_cond_wait(&p->changed, &p->mutex);
        if (p->state != WRITER_JOB)
            break;
        pthread_mutex_unlock(&p->mutex);
        uint64_t begun = writer_now_ns();
        int error = writer_write_all(p);
        p->took_ns = writer_now_ns() - begun;
        p->error = error;
        pthread_mutex_lock(&p->mutex);
        p->state = WRITER_DONE;
        pthread_cond_broadcast(&p->changed);
        if (p->is_quiet)
            continue;
        pthread_mutex_unlock(&p->mutex);
        while (write(p->wakeup, &one, sizeof one) < 0 && errno == EINTR)
            ;
        pthread_mutex_lock(&p->mutex);
    }
    p->state = WRITER_ENDED;
    pthread_cond_broadcast(&p->changed);
    pthread_mutex_unlock(&p->mutex);
    return NULL;
}

/* A started WAL writer, or NULL with errno. Signals are left to the other threads. */
static wal_writer *writer_start(int wakeup, int may_pass) {
    wal_writer *p = calloc(1, sizeof *p);
    pthread_condattr_t attributes;
    sigset_t all, before;
    int error;
    if (p == NULL)
        return NULL;
    p->wakeup = wakeup;
    p->may_pass = may_pass;
    direct_begin(&p->direct);
    pthread_mutex_init(&p->mutex, NULL);
    pthread_condattr_init(&attributes);
    use_condition_clock(&attributes);
    pthread_cond_init(&p->changed, &attributes);
    pthread_condattr_destroy(&attributes);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    error = pthread_create(&p->thread, NULL, writer_run, p);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (error != 0) {
        free(p);
        errno = error;
        return NULL;
    }
    pthread_detach(p->thread);
    return p;
}

/* Hand over a job; the bytes must stay until it is done. */
static void writer_begin(wal_writer *p, int fd, const char *data, size_t length, off_t offset, int is_synced) {
    pthread_mutex_lock(&p->mutex);
    p->fd = fd;
    p->data = data;
    p->length = length;
    p->offset = offset;
    p->is_synced = is_synced;
    p->state = WRITER_JOB;
    pthread_mutex_unlock(&p->mutex);
    pthread_cond_broadcast(&p->changed); /* after unlocking, or the thread would wake up to wait */
}

/* Whether the job is done. If it is not, it will signal `wakeup`. */
static int writer_listen(wal_writer *p) {
    pthread_mutex_lock(&p->mutex);
    int is_done = p->state == WRITER_DONE;
    p->is_quiet = 0;
    pthread_mutex_unlock(&p->mutex);
    return is_done;
}

/* Run a job on the calling thread, and leave the state WRITER_DONE. */
static void writer_do(wal_writer *p, int fd, const char *data, size_t length, off_t offset, int is_synced) {
    uint64_t begun = writer_now_ns();
    p->fd = fd;
    p->data = data;
    p->length = length;
    p->offset = offset;
    p->is_synced = is_synced;
    p->error = writer_write_all(p);
    p->took_ns = writer_now_ns() - begun;
    pthread_mutex_lock(&p->mutex);
    p->state = WRITER_DONE;
    pthread_mutex_unlock(&p->mutex);
}

/* Close what the writer has opened. No job may be running. */
static void writer_release(wal_writer *p) { direct_release(&p->direct); }

static int writer_state(wal_writer *p) {
    pthread_mutex_lock(&p->mutex);
    int state = p->state;
    pthread_mutex_unlock(&p->mutex);
    return state;
}

/* Whether the job is done. If so, another one may come. */
static int writer_settle(wal_writer *p) {
    pthread_mutex_lock(&p->mutex);
    int is_done = p->state == WRITER_DONE;
    if (is_done)
        p->state = WRITER_IDLE;
    pthread_mutex_unlock(&p->mutex);
    return is_done;
}

/* Wait until no job is running or, with `ended`, the thread has exited. 0 on a timeout. */
static int writer_wait(wal_writer *p, double seconds, int ended) {
    struct timespec until;
    int is_over;
    uint64_t end = (uint64_t)clock_ns(CONDITION_CLOCK) + (seconds > 0 ? (uint64_t)(seconds * 1e9) : 0);
    until.tv_sec = (time_t)(end / 1000000000u);
    until.tv_nsec = (long)(end % 1000000000u);
    pthread_mutex_lock(&p->mutex);
    for (;;) {
        is_over = ended ? p->state == WRITER_ENDED : p->state != WRITER_JOB;
        if (is_over || pthread_cond_timedwait(&p->changed, &p->mutex, &until) == ETIMEDOUT)
            break;
    }
    pthread_mutex_unlock(&p->mutex);
    return is_over;
}

/* Stop the thread after its current job. Returns 0 on a timeout. */
static int writer_stop(wal_writer *p, double seconds) {
    uint64_t begun = writer_now_ns();
    if (!writer_wait(p, seconds, 0))
        return 0;
    seconds -= (double)(writer_now_ns() - begun) / 1e9;
    pthread_mutex_lock(&p->mutex);
    p->is_stopping = 1;
    pthread_cond_broadcast(&p->changed);
    pthread_mutex_unlock(&p->mutex);
    return writer_wait(p, seconds, 1);
}

#endif
