/* Interleaved, read-only lookups in a CPython dict, to prefetch what they touch.
 *
 * A lookup in a large dict has four dependent cache misses: the index slot, the entry, the key
 * and the value. `dict_ahead` does each step for all keys before it starts the next. Its
 * branches are predictable, so the processor can work on one key while it waits for another.
 *
 * Nothing is found unless `dict_layout_check` has passed. */
#ifndef PYRAFT_FAST_DICT_AHEAD_H
#define PYRAFT_FAST_DICT_AHEAD_H

#include "dict_layout.h"

#define AHEAD_MAX 16        /* keys at a time; more would be evicted from L1 before use */
#define AHEAD_PROBES 3      /* slots tried for a key */
#define AHEAD_LINE 64       /* the size of a cache line */
#define AHEAD_KEY 79        /* the last byte read to compare a key of up to 32 characters */
#define AHEAD_TEXT 111      /* the last byte of a text of 64 characters */
#define AHEAD_POOL 16384    /* the allocator's pool size; freeing reads the pool's header */

#if PRIVATE_LAYOUTS

static inline Py_ssize_t ahead_read(const dict_table *table, int log2_width, size_t slot) {
    if (log2_width == 2) return ((const int32_t *) table->index)[slot];
    if (log2_width == 1) return ((const int16_t *) table->index)[slot];
    if (log2_width == 0) return ((const int8_t *) table->index)[slot];
    return (Py_ssize_t) ((const int64_t *) table->index)[slot];
}

static inline Py_hash_t ahead_hash(PyObject *text) {
    return ((PyASCIIObject *) text)->hash;
}

/* Find the values of up to AHEAD_MAX keys, which must be exact str and already hashed. Only
 * hashes are compared and probes are limited, so some keys may be missed; `found` stays NULL for
 * those. Each value is prefetched, since a handler may compare it even if it replaces it. With
 * `replaced`, so is the memory that freeing it will touch. */
static void dict_ahead(PyObject *dict, PyObject **keys, PyObject **found, int count, int replaced) {
    const dict_table *table = dict_table_of(dict);
    PyObject *const *entry[AHEAD_MAX], *const *entries;
    size_t slot[AHEAD_MAX], rest[AHEAD_MAX], mask = ((size_t) 1 << table->log2_size) - 1;
    int lane[AHEAD_MAX]; /* the index in `keys` of each unresolved lookup */
    int log2_width = table->log2_index_bytes - table->log2_size;
    int is_texts = table->kind == 1, words = dict_entry_words(table);
    int position, left, probe, open = count;

    if (!dict_is_whole(dict)) return;
    entries = dict_entry(table, 0);
    for (position = 0; position < count; position++) {
        rest[position] = (size_t) ahead_hash(keys[position]);
        slot[position] = rest[position] & mask;
        lane[position] = position;
        __builtin_prefetch(table->index + (slot[position] << log2_width));
    }
    for (probe = 0; open > 0 && probe < AHEAD_PROBES; probe++) {
        for (position = 0, left = 0; position < open; position++) {
            Py_ssize_t place = ahead_read(table, log2_width, slot[position]);
            if (place == -1) continue; /* no such key */
            entry[left] = place < 0 ? NULL : entries + words * place; /* NULL: one was deleted */
            slot[left] = slot[position];
            rest[left] = rest[position];
            lane[left] = lane[position];
            if (entry[left]) __builtin_prefetch(entry[left]);
            left++;
        }
        open = left;
        for (position = 0; position < open; position++) {
            if (entry[position] && entry[position][0]) {
                const char *key = (const char *) entry[position][0];
                const char *value = (const char *) entry[position][1];
                __builtin_prefetch(key);
                __builtin_prefetch(key + AHEAD_KEY);
                __builtin_prefetch(value);
                __builtin_prefetch(value + AHEAD_LINE);
                __builtin_prefetch(value + AHEAD_TEXT);
                if (replaced)
                    __builtin_prefetch((char *) ((uintptr_t) value & ~(uintptr_t) (AHEAD_POOL - 1)));
            }
        }
        for (position = 0, left = 0; position < open; position++) {
            PyObject *key = entry[position] ? entry[position][0] : NULL, *sought = keys[lane[position]];
            if (key && (key == sought || ahead_hash(sought) == (is_texts
                        ? ahead_hash(key) : (Py_hash_t) entry[position][-1]))) {
                found[lane[position]] = entry[position][1];
                continue;
            }
            rest[left] = rest[position] >> 5;
            slot[left] = mask & (slot[position] * 5 + rest[left] + 1);
            lane[left] = lane[position];
            __builtin_prefetch(table->index + (slot[left] << log2_width));
            left++;
        }
        open = left;
    }
}

#else

static void dict_ahead(PyObject *dict, PyObject **keys, PyObject **found, int count, int replaced) {
    (void) dict, (void) keys, (void) found, (void) count, (void) replaced;
}

#endif
#endif
