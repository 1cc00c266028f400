/* Preloaded by instructions.py. After `stop_clock`, no timer of this process comes due. */
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static struct timespec stopped_at;

void stop_clock(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    /* Threads give the kernel deadlines by this clock. If those had passed, they would spin. */
    now.tv_sec += 3600;
    stopped_at = now;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    if (stopped_at.tv_sec == 0 || (clock != CLOCK_MONOTONIC && clock != CLOCK_MONOTONIC_COARSE))
        return syscall(SYS_clock_gettime, clock, now);
    *now = stopped_at;
    return 0;
}
