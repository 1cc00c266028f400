/* How much of malloc's heap is in use. It holds Python's objects of more than 512 bytes.
 *
 * To answer that, glibc visits every free chunk, which takes 0.1 s per million. So we count what
 * Python takes from malloc ourselves, through its hooks for allocators. Only if another hook is
 * there already, as with `-X dev` or tracemalloc, do we ask glibc. */
#ifndef PYRAFT_FAST_HEAP_USAGE_H
#define PYRAFT_FAST_HEAP_USAGE_H

#include "arenas.h"
#ifdef __GLIBC__
#include <dlfcn.h>
#include <malloc.h>

/* What `mallinfo2` returns, which glibc has since 2.33; the older `mallinfo` counts up to 4 GB. */
typedef struct {
    size_t first[4], mapped_bytes, others[2], used_bytes, free_bytes, last;
} heap_info;
#endif

static PyMemAllocatorEx heap_below;
static size_t heap_counted_bytes;

/* Ask malloc for the bytes in use, which may be slow. Returns 0 if it cannot tell. */
static size_t heap_usage(void) {
#ifdef __GLIBC__
    heap_info (*read_info)(void);
    *(void **) &read_info = dlsym(RTLD_DEFAULT, "mallinfo2");
    if (read_info != NULL) {
        heap_info info = read_info();
        return info.used_bytes + info.mapped_bytes;
    }
#endif
    return 0;
}

static size_t heap_used_bytes(void) {
    if (heap_below.malloc == NULL) return heap_usage();
    return __atomic_load_n(&heap_counted_bytes, __ATOMIC_RELAXED);
}

static size_t heap_block_bytes(void *block) {
#ifdef __GLIBC__
    if (block != NULL) return malloc_usable_size(block) + sizeof(size_t); /* with its header */
#endif
    return 0;
}

/* The hooks run without the GIL. */
static void *heap_count(void *block, size_t old_bytes) {
    if (block != NULL)
        __atomic_fetch_add(&heap_counted_bytes, heap_block_bytes(block) - old_bytes, __ATOMIC_RELAXED);
    return block;
}

static void *heap_malloc(void *context, size_t size) {
    return heap_count(heap_below.malloc(context, size), 0);
}

static void *heap_calloc(void *context, size_t count, size_t size) {
    return heap_count(heap_below.calloc(context, count, size), 0);
}

static void *heap_realloc(void *context, void *block, size_t size) {
    size_t old_bytes = heap_block_bytes(block);
    return heap_count(heap_below.realloc(context, block, size), old_bytes);
}

static void heap_free(void *context, void *block) {
    __atomic_fetch_sub(&heap_counted_bytes, heap_block_bytes(block), __ATOMIC_RELAXED);
    heap_below.free(context, block);
}

/* Whether `heap_usage` sees Python's allocations. With another malloc preloaded it may not. */
static int heap_is_counted(void) {
    size_t size = 64 * ARENA_BYTES, before = heap_usage();
    void *block = PyMem_RawMalloc(size); /* never touched, so it takes no memory */
    int is_counted = heap_usage() >= before + size / 2;
    PyMem_RawFree(block);
    return is_counted;
}

/* Whether a function is part of the interpreter. */
static int heap_is_pythons(void *function) {
#ifdef __GLIBC__
    Dl_info found, python;
    return dladdr(function, &found) && dladdr((void *) PyMem_RawMalloc, &python)
        && found.dli_fbase == python.dli_fbase;
#else
    return 0;
#endif
}

/* Start counting, if that is possible. Returns whether `heap_used_bytes` has an answer. */
static int heap_watch(void) {
    PyMemAllocatorEx current, ours = {NULL, heap_malloc, heap_calloc, heap_realloc, heap_free};
    if (!heap_is_counted()) return 0;
    PyMem_GetAllocator(PYMEM_DOMAIN_RAW, &current);
    /* Python's own hooks have a context. Without one, its blocks are exactly those of malloc. */
    if (current.ctx == NULL && heap_is_pythons((void *) current.malloc)) {
        heap_counted_bytes = heap_usage();
        heap_below = current;
        PyMem_SetAllocator(PYMEM_DOMAIN_RAW, &ours);
    }
    return 1;
}

#endif
