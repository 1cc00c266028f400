/* How much of this process's memory is in use, and how to return the rest to the system.
 *
 * CPython keeps small objects in arenas of 1 MB, cut into pools of 16 KB, each with blocks of one
 * size (Objects/obmalloc.c). An arena goes back to the system only when
 * it is completely free, so a process that has deleted a third of its keys at random holds as much
 * as before. We note each new arena and sample its pools to see how many blocks are in use. Arenas
 * created before `arenas_watch` are not counted.
 *
 * Nothing is noted if the pools look different (free-threaded builds, PYTHONMALLOC=malloc). */
#ifndef PYRAFT_FAST_ARENAS_H
#define PYRAFT_FAST_ARENAS_H

#include "private_layouts.h"
#include <pthread.h>
#include <stdint.h>
#include <sys/mman.h>
#include <unistd.h>

#define ARENA_BYTES ((size_t) 1 << 20)
#define POOL_BYTES ((size_t) 1 << 14)
#define POOLS_EACH (ARENA_BYTES / POOL_BYTES)
#define POOL_HEAD_BYTES 48
#define BLOCK_STEP_BYTES 16
#define BLOCK_SIZES 32
#define POOL_UNSIZED 0xffff /* the size index of a pool that CPython has yet to cut into blocks */
#define PAGE_BYTES_MIN 4096
#define PROBE_BLOCKS 1024
#define PROBE_BYTES 400
#define ARENAS_MAX ((size_t) 1 << 20) /* 1 TB; only pages that are used cost anything */

typedef struct {
    uint32_t count; /* blocks in use */
    void *free_block, *next, *previous;
    uint32_t arena, size_index, next_offset, max_offset;
} pool_head;

static uintptr_t arenas[ARENAS_MAX];
static size_t arenas_count;
static size_t arenas_turn;
static int arenas_lock; /* interpreters with locks of their own share these arenas */
static PyObjectArenaAllocator arenas_below;

static void arenas_take(void) {
    while (__atomic_exchange_n(&arenas_lock, 1, __ATOMIC_ACQUIRE)) continue;
}

static void arenas_give(void) {
    __atomic_store_n(&arenas_lock, 0, __ATOMIC_RELEASE);
}

static void *arena_made(void *context, size_t size) {
    void *arena = arenas_below.alloc(arenas_below.ctx, size);
    if (arena != NULL && size == ARENA_BYTES) {
        arenas_take();
        if (arenas_count < ARENAS_MAX) arenas[arenas_count++] = (uintptr_t) arena;
        arenas_give();
    }
    return arena;
}

static void arena_gone(void *context, void *arena, size_t size) {
    size_t at;
    arenas_take();
    for (at = arenas_count; at > 0; at--) {
        if (arenas[at - 1] == (uintptr_t) arena) {
            arenas[at - 1] = arenas[--arenas_count];
            break;
        }
    }
    arenas_give();
    arenas_below.free(arenas_below.ctx, arena, size);
}

static size_t pool_block_bytes(const pool_head *pool) {
    return ((size_t) pool->size_index + 1) * BLOCK_STEP_BYTES;
}

/* Whether the fields of a pool's header agree with each other. */
static int pool_is_sound(const pool_head *pool) {
    size_t block = pool_block_bytes(pool);
    return pool->size_index < BLOCK_SIZES && pool->max_offset == POOL_BYTES - block
        && pool->next_offset <= POOL_BYTES && pool->next_offset > pool->count * block
        && (pool->next_offset - POOL_HEAD_BYTES) % block == 0;
}

/* Allocate some blocks, and test that freeing one changes its pool as expected. A header is only
 * read if it is on the same page as one of our blocks, so this is safe with any allocator. */
static int pools_match(void) {
    char *blocks[PROBE_BLOCKS];
    int at, holds = 0;
    for (at = 0; at < PROBE_BLOCKS; at++) blocks[at] = PyObject_Malloc(PROBE_BYTES);
    for (at = 0; at < PROBE_BLOCKS; at++) {
        uintptr_t offset = (uintptr_t) blocks[at] & (POOL_BYTES - 1);
        const pool_head *pool = (const pool_head *) ((uintptr_t) blocks[at] - offset);
        uint32_t count = blocks[at] && offset < PAGE_BYTES_MIN && pool_is_sound(pool) ? pool->count : 0;
        uintptr_t address = (uintptr_t) blocks[at];
        PyObject_Free(blocks[at]);
        holds |= count > 1 && pool->count == count - 1 && pool_block_bytes(pool) >= PROBE_BYTES
            && address - (uintptr_t) pool->free_block < pool_block_bytes(pool);
    }
    return holds;
}

/* Note arenas from now on. Returns 0 if this interpreter has none that we understand. */
static int arenas_watch(void) {
    PyObjectArenaAllocator ours = {NULL, arena_made, arena_gone};
    if (arenas_below.alloc != NULL) return 1;
    if (!private_layouts_allowed() || may_have_huge_arenas() || !pools_match()) return 0;
    PyObject_GetArenaAllocator(&arenas_below);
    pthread_atfork(NULL, NULL, arenas_give); /* another thread may have held the lock */
    PyObject_SetArenaAllocator(&ours);
    return 1;
}

/* Pool number `at` of all noted arenas; NULL if it was never used, was released or does not exist. */
static pool_head *pool_at(size_t at) {
    uintptr_t arena = arenas[at / POOLS_EACH];
    uintptr_t address = ((arena + POOL_BYTES - 1) & ~(POOL_BYTES - 1)) + at % POOLS_EACH * POOL_BYTES;
    pool_head *pool = (pool_head *) address;
    return address + POOL_BYTES <= arena + ARENA_BYTES && pool_is_sound(pool) ? pool : NULL;
}

/* Estimate the bytes in use in the noted arenas from about `most` pools. */
static size_t arenas_usage(size_t most) {
    size_t sum = 0, total, step, at;
    arenas_take();
    total = arenas_count * POOLS_EACH;
    step = (total / most + 1) | 1; /* odd, so that every position in an arena is sampled */
    for (at = arenas_turn++ % step; at < total; at += step) {
        const pool_head *pool = pool_at(at);
        if (pool != NULL) sum += step * pool->count * pool_block_bytes(pool);
    }
    arenas_give();
    return sum;
}

/* Return the pages of up to `most` empty pools to the system, continuing where the last call stopped.
 * Returns 1 once every pool has been visited. The caller holds the GIL.
 *
 * One surviving object keeps a whole arena alive, and after a large DEL most arenas have one. The
 * first page of a pool has to stay, because its header links the arena's empty pools. The pool's
 * list of free blocks is lost, so we mark it as CPython marks a new pool, and it gets a new list. */
static int arenas_release(size_t most) {
    static size_t at;
    size_t page = (size_t) sysconf(_SC_PAGESIZE), steps = 16 * most;
    int is_done;
    /* Another interpreter may be allocating under a GIL of its own. */
    if (page >= POOL_BYTES || PyInterpreterState_Next(PyInterpreterState_Head()) != NULL) return 1;
    arenas_take();
    for (; at < arenas_count * POOLS_EACH && most > 0 && steps > 0; at++, steps--) {
        pool_head *pool = pool_at(at);
        if (pool == NULL || pool->count > 0) continue;
        pool->size_index = POOL_UNSIZED;
        madvise((char *) pool + page, POOL_BYTES - page, MADV_DONTNEED);
        most--;
    }
    is_done = at >= arenas_count * POOLS_EACH;
    if (is_done) at = 0;
    arenas_give();
    return is_done;
}

#endif
