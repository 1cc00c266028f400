/* Lets a wheel that was built on a recent system load on glibc 2.26. Included in every C file.
 *
 * glibc 2.32 and 2.34 moved these functions into libc and gave them new symbol versions, without
 * changing them. We link to the original versions. On an older system they are in libpthread and
 * libdl, which Python has already loaded. glibc 2.28 added fcntl64, which is fcntl here. */
#ifndef PYRAFT_FAST_OLD_GLIBC_H
#define PYRAFT_FAST_OLD_GLIBC_H

#include <Python.h>

#if defined(__GLIBC__) && defined(__x86_64__) && defined(__LP64__)
__asm__(".symver dladdr, dladdr@GLIBC_2.2.5");
__asm__(".symver dlerror, dlerror@GLIBC_2.2.5");
__asm__(".symver dlopen, dlopen@GLIBC_2.2.5");
__asm__(".symver dlsym, dlsym@GLIBC_2.2.5");
__asm__(".symver fcntl64, fcntl@GLIBC_2.2.5");
__asm__(".symver pthread_condattr_setclock, pthread_condattr_setclock@GLIBC_2.3.3");
__asm__(".symver pthread_create, pthread_create@GLIBC_2.2.5");
__asm__(".symver pthread_detach, pthread_detach@GLIBC_2.2.5");
__asm__(".symver pthread_sigmask, pthread_sigmask@GLIBC_2.2.5");
#endif

#endif
