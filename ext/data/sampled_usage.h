/* How much memory Python has allocated, if we cannot look into its pools or ask malloc.
 *
 * Resident memory is no substitute. It does not fall when scattered keys are deleted, so a full
 * cache would evict until it is empty. Python's public hooks show every block under any allocator,
 * but `free` is not told a block's size, and remembering all sizes would take too much memory.
 *
 * So we divide the address space into cells, and remember only the blocks that reach the end of a
 * cell. Such a block counts as one whole cell for each end that it reaches:
 *
 *     cells    |     0     |     1     |     2     |     3     |
 *     blocks    [a] [b]  [ c ] [d]  [         e         ] [f]       c counts once, and e twice
 *
 * Of the blocks that start in a cell, only one can reach its end, so each cell needs one record.
 * The hooks may run without the GIL. They need no lock, since a record belongs to its block. */
#ifndef PYRAFT_FAST_SAMPLED_USAGE_H
#define PYRAFT_FAST_SAMPLED_USAGE_H

#include <Python.h>
#include <stdint.h>
#include <sys/mman.h>

#define CELL_BYTES 4093 /* a prime, because small blocks never cross the end of an aligned pool */
#define CELL_OFFSET_BITS 12
#define CELL_ALIGNMENT 16 /* allocators round sizes up to this */
#define CELLS_PER_TABLE ((size_t) 1 << 20)
#define CELL_TABLES ((size_t) 1 << 17) /* enough for addresses of 48 bits */

/* A record has the block's offset in its cell, and above that the number of ends that it reaches. */
static uint64_t *cell_tables[CELL_TABLES];
static size_t cells_counted;
static int cells_hook_has_run;

/* The record of the cell in which a block starts, or NULL if there is no table for it. */
static inline uint64_t *cell_record(uintptr_t block, int may_create) {
    size_t cell = block / CELL_BYTES, size = CELLS_PER_TABLE * sizeof(uint64_t);
    uint64_t **home = &cell_tables[cell / CELLS_PER_TABLE % CELL_TABLES];
    uint64_t *table = __atomic_load_n(home, __ATOMIC_ACQUIRE);
    if (table == NULL && may_create) {
        uint64_t *made = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANON, -1, 0);
        if (made == MAP_FAILED) return NULL;
        if (__atomic_compare_exchange_n(home, &table, made, 0, __ATOMIC_ACQ_REL, __ATOMIC_ACQUIRE))
            table = made;
        else
            munmap(made, size);
    }
    return table ? table + cell % CELLS_PER_TABLE : NULL;
}

/* Replace a record. A large object passes two hooks, and this way it still counts only once. */
static size_t cell_replace(uint64_t *record, size_t ends, size_t offset) {
    uint64_t value = (uint64_t) ends << CELL_OFFSET_BITS | offset;
    size_t old_ends = __atomic_exchange_n(record, value, __ATOMIC_RELAXED) >> CELL_OFFSET_BITS;
    __atomic_fetch_add(&cells_counted, ends - old_ends, __ATOMIC_RELAXED);
    return old_ends;
}

static void cells_set(uintptr_t block, size_t ends) {
    uint64_t *record = block ? cell_record(block, 1) : NULL;
    __atomic_store_n(&cells_hook_has_run, 1, __ATOMIC_RELAXED);
    if (record != NULL) cell_replace(record, ends, block % CELL_BYTES);
}

/* Count a new block, and return it. */
static inline void *cells_add(void *block, size_t size) {
    size_t rounded = (size + CELL_ALIGNMENT - 1) & ~(size_t) (CELL_ALIGNMENT - 1);
    size_t end = (uintptr_t) block % CELL_BYTES + rounded;
    if (end >= CELL_BYTES) cells_set((uintptr_t) block, end / CELL_BYTES);
    return block;
}

/* Stop counting a block, and return how many ends it reached. This must come before the block is
 * freed, because another thread may get the same address at once. */
static inline size_t cells_remove(void *block) {
    uint64_t *record = cell_record((uintptr_t) block, 0);
    uint64_t value = record ? __atomic_load_n(record, __ATOMIC_RELAXED) : 0;
    int is_its_own = value && value % (1 << CELL_OFFSET_BITS) == (uintptr_t) block % CELL_BYTES;
    return is_its_own ? cell_replace(record, 0, 0) : 0;
}

/* Each domain gets its own functions and keeps its context. Otherwise a thread that allocates while
 * we install the hooks could call an old function with a new context. */
#define CELL_HOOKS(name, domain) \
    static PyMemAllocatorEx name##_below; \
    static void *name##_malloc(void *context, size_t size) { \
        return cells_add(name##_below.malloc(context, size), size); \
    } \
    static void *name##_calloc(void *context, size_t count, size_t size) { \
        return cells_add(name##_below.calloc(context, count, size), count * size); \
    } \
    static void *name##_realloc(void *context, void *block, size_t size) { \
        size_t ends = cells_remove(block); \
        void *moved = name##_below.realloc(context, block, size); \
        if (moved == NULL && ends) cells_set((uintptr_t) block, ends); \
        return cells_add(moved, size); \
    } \
    static void name##_free(void *context, void *block) { \
        cells_remove(block); \
        name##_below.free(context, block); \
    } \
    static void name##_install(void) { \
        PyMemAllocatorEx ours = {NULL, name##_malloc, name##_calloc, name##_realloc, name##_free}; \
        PyMem_GetAllocator(domain, &name##_below); \
        ours.ctx = name##_below.ctx; \
        PyMem_SetAllocator(domain, &ours); \
    }

CELL_HOOKS(cells_raw, PYMEM_DOMAIN_RAW)
CELL_HOOKS(cells_mem, PYMEM_DOMAIN_MEM)
CELL_HOOKS(cells_object, PYMEM_DOMAIN_OBJ)

/* Whether none of our hooks is installed. They may lie below those of others, so we try them. */
static int cells_lack_hooks(void) {
    void *raw, *mem, *object;
    int lacks;
    __atomic_store_n(&cells_hook_has_run, 0, __ATOMIC_RELAXED);
    raw = PyMem_RawMalloc(CELL_BYTES);
    mem = PyMem_Malloc(CELL_BYTES);
    object = PyObject_Malloc(CELL_BYTES);
    lacks = raw && mem && object && !__atomic_load_n(&cells_hook_has_run, __ATOMIC_RELAXED);
    PyMem_RawFree(raw);
    PyMem_Free(mem);
    PyObject_Free(object);
    return lacks;
}

/* Estimate the bytes in the live blocks that were allocated since the first call. Needs the GIL. */
static size_t sampled_bytes(void) {
    /* We check every time, since `tracemalloc.stop` removes all hooks that came after its own. */
    if (cells_lack_hooks()) {
        cells_raw_install();
        cells_mem_install();
        cells_object_install();
    }
    return __atomic_load_n(&cells_counted, __ATOMIC_RELAXED) * CELL_BYTES;
}

#endif
