/* Incremental resizing of a large dict.
 *
 * CPython resizes a table in one go, reading every key's hash and touching every new page. On
 * the way to ten million keys that happens at 5.6 million, and takes 1.3 s. We fill the new
 * table's index ahead of time, a few positions per step, while the dict keeps using the old one.
 * The final step only copies the entries, which takes 50 ms for ten million keys. They keep their
 * order, and the gaps of deleted keys are closed. So keys that come and go need no larger table.
 * Until that step, the first word of each new entry holds its position in the old table.
 *
 * The dict's owner must report each removed key, and cancel the growth if the dict may have
 * changed its table. Nothing happens unless `dict_growth_check` has passed. */
#ifndef PYRAFT_FAST_DICT_GROWTH_H
#define PYRAFT_FAST_DICT_GROWTH_H

#include "dict_layout.h"
#include <string.h>

typedef struct {
    void *table;       /* the new table, or NULL */
    const void *from;  /* the old table */
    size_t bytes;      /* of the new table */
    size_t cleared;    /* bytes of its index that are ready */
    Py_ssize_t place;  /* the first entry that is not indexed yet */
} dict_growth;

#if PRIVATE_LAYOUTS

#define GROWTH_GONE -2          /* in an index: a key was removed */
#define GROWTH_INDEX_LOG2 2     /* an index has four bytes a slot from 2 ** 16 slots on */
#define GROWTH_LOG2_MIN 16
#define GROWTH_LOG2_MAX 30
#define GROWTH_CLEARED (1 << 20) /* bytes of the index at a time */
#define GROWTH_ABREAST 16       /* keys whose hashes are fetched together */

#if PY_VERSION_HEX >= 0x030D0000
#define growth_malloc PyMem_Malloc
#define growth_free PyMem_Free
#else
#define growth_malloc PyObject_Malloc
#define growth_free PyObject_Free
#endif

/* Test the layout, including the four-byte slots of the tables that are built here. */
static int dict_growth_check(void) {
    dict_layout_holds = dict_layout_check() && dict_sample_matches((1 << GROWTH_LOG2_MIN) / 3 + 1, 0);
    return dict_layout_holds;
}

/* Swap the contents of two dicts in constant time. Returns 0 if that is not possible. */
static int dict_swap(PyObject *one, PyObject *other) {
    PyDictObject *first = (PyDictObject *) one, *second = (PyDictObject *) other;
    PyDictKeysObject *keys = first->ma_keys;
    Py_ssize_t used = first->ma_used;
    void *values = first->ma_values;
    if (!dict_layout_holds) return 0;
    first->ma_keys = second->ma_keys, second->ma_keys = keys;
    first->ma_used = second->ma_used, second->ma_used = used;
    first->ma_values = second->ma_values, second->ma_values = values;
    return 1;
}

static inline int growth_log2(const dict_table *table) {
#if PY_VERSION_HEX >= 0x030B0000
    return table->log2_size;
#else
    int log2 = 0;
    while ((Py_ssize_t) 1 << log2 < table->size) log2++;
    return log2;
#endif
}

static inline PyObject **growth_entries(const dict_table *table, int log2) {
    return (PyObject **) (table->index + ((size_t) 1 << (log2 + GROWTH_INDEX_LOG2)));
}

/* The hash of the entry that starts at `entry`. */
static inline Py_hash_t growth_hash(PyObject *const *entry, int words) {
    return words == 2 ? ((PyASCIIObject *) entry[0])->hash : (Py_hash_t) entry[0];
}

static void dict_growth_end(dict_growth *growth) {
    if (growth->table) growth_free(growth->table);
    memset(growth, 0, sizeof *growth);
}

static inline Py_ssize_t growth_capacity(int log2) {
    return ((Py_ssize_t) 2 << log2) / 3;
}

/* Whether the dict will soon need another table. Small ones are left to CPython. */
static int dict_growth_is_due(PyObject *dict) {
    const dict_table *table = dict_table_of(dict);
    int log2;
    if (!dict_is_whole(dict)) return 0;
    log2 = growth_log2(table);
    return log2 >= GROWTH_LOG2_MIN && log2 < GROWTH_LOG2_MAX && table->usable < growth_capacity(log2) / 32;
}

/* The size of the next table, of which an eighth is to be free. It is at least half the old size,
 * so it also holds all keys that the old table can still take. */
static int growth_next_log2(PyObject *dict) {
    int log2 = growth_log2(dict_table_of(dict)) - 1;
    while (log2 < GROWTH_LOG2_MIN || PyDict_GET_SIZE(dict) > growth_capacity(log2) / 8 * 7) log2++;
    return log2;
}

static void dict_growth_begin(dict_growth *growth, PyObject *dict) {
    const dict_table *from = dict_table_of(dict);
    int log2 = growth_next_log2(dict), words = dict_entry_words(from);
    size_t size = (size_t) 1 << log2;
    size_t bytes = offsetof(dict_table, index) + (size << GROWTH_INDEX_LOG2)
        + (size_t) growth_capacity(log2) * words * sizeof(void *);
    dict_table *table = growth_malloc(bytes);
    if (!table) return; /* CPython will report it when the dict is full */
    *table = *from;
    table->refcnt = 1;
    table->nentries = 0;
#if PY_VERSION_HEX >= 0x030B0000
    table->log2_size = (uint8_t) log2;
    table->log2_index_bytes = (uint8_t) (log2 + GROWTH_INDEX_LOG2);
    table->version = 0;
#else
    table->size = (Py_ssize_t) size;
#endif
    growth->table = table;
    growth->from = from;
    growth->bytes = bytes;
}

/* Index the entries from `growth->place` to `end`. */
static void growth_index(dict_growth *growth, Py_ssize_t end) {
    const dict_table *from = growth->from;
    dict_table *table = growth->table;
    int log2 = growth_log2(table), words = dict_entry_words(from);
    PyObject **entries = growth_entries(from, growth_log2(from));
    PyObject **sources = growth_entries(table, log2);
    size_t mask = ((size_t) 1 << log2) - 1;
    int32_t *index = (int32_t *) table->index;
    Py_ssize_t place = growth->place, next;
    for (; place < end; place = next) {
        next = end - place < GROWTH_ABREAST ? end : place + GROWTH_ABREAST;
        for (Py_ssize_t at = place; words == 2 && at < next; at++)
            __builtin_prefetch(entries[words * at]);
        for (Py_ssize_t at = place; at < next; at++)
            if (entries[words * at + words - 2])
                __builtin_prefetch(index + (growth_hash(entries + words * at, words) & mask));
        for (Py_ssize_t at = place; at < next; at++) {
            if (!entries[words * at + words - 2]) continue;
            size_t rest = (size_t) growth_hash(entries + words * at, words), slot = rest & mask;
            while (index[slot] != -1) {
                rest >>= 5;
                slot = mask & (slot * 5 + rest + 1);
            }
            index[slot] = (int32_t) table->nentries;
            sources[words * table->nentries++] = (PyObject *) at;
        }
    }
    growth->place = end;
}

static void growth_finish(dict_growth *growth, PyObject *dict) {
    dict_table *from = (dict_table *) growth->from, *table = growth->table;
    int log2 = growth_log2(table), words = dict_entry_words(from);
    PyObject **old = growth_entries(from, growth_log2(from)), **entry = growth_entries(table, log2);
    for (Py_ssize_t left = table->nentries; left > 0; left--, entry += words) {
        PyObject **source = old + words * (Py_ssize_t) entry[0];
        entry[0] = source[0];
        entry[1] = source[1];
        entry[words - 1] = source[words - 1];
    }
#if PY_VERSION_HEX < 0x030B0000
    table->lookup = from->lookup; /* it changes with removed keys and non-str keys */
#endif
    table->usable = growth_capacity(log2) - table->nentries;
    ((PyDictObject *) dict)->ma_keys = (PyDictKeysObject *) table;
    growth_free(from); /* the new table has taken over its references */
    memset(growth, 0, sizeof *growth);
}

/* Index `steps` more positions, and switch to the new table once it is complete. */
static void dict_growth_step(dict_growth *growth, PyObject *dict, Py_ssize_t steps) {
    dict_table *table = growth->table;
    size_t index_bytes = (size_t) 1 << (growth_log2(table) + GROWTH_INDEX_LOG2);
    Py_ssize_t end = dict_table_of(dict)->nentries;
    if (growth->cleared < index_bytes) {
        size_t left = index_bytes - growth->cleared, some = left < GROWTH_CLEARED ? left : GROWTH_CLEARED;
        memset(table->index + growth->cleared, 0xff, some);
        growth->cleared += some;
        return;
    }
    if (end - growth->place > steps) end = growth->place + steps;
    growth_index(growth, end);
    if (end == dict_table_of(dict)->nentries) growth_finish(growth, dict);
}

/* A key with this hash was removed from the dict. */
static void dict_growth_removed(dict_growth *growth, Py_hash_t hash) {
    const dict_table *from = growth->from;
    dict_table *table = growth->table;
    int log2 = growth_log2(table), words = dict_entry_words(from);
    PyObject **entries = growth_entries(from, growth_log2(from));
    PyObject **sources = growth_entries(table, log2);
    size_t mask = ((size_t) 1 << log2) - 1, rest = (size_t) hash, slot = rest & mask;
    int32_t *index = (int32_t *) table->index;
    if (!growth->place) return;
    while (index[slot] != -1) {
        if (index[slot] >= 0) {
            Py_ssize_t source = (Py_ssize_t) sources[(Py_ssize_t) words * index[slot]];
            if (!entries[words * source + words - 2]) index[slot] = GROWTH_GONE;
        }
        rest >>= 5;
        slot = mask & (slot * 5 + rest + 1);
    }
}

#else

static int dict_growth_check(void) { return 0; }
static int dict_swap(PyObject *one, PyObject *other) {
    (void) one, (void) other;
    return 0;
}
static void dict_growth_end(dict_growth *growth) { (void) growth; }
static int dict_growth_is_due(PyObject *dict) {
    (void) dict;
    return 0;
}
static void dict_growth_begin(dict_growth *growth, PyObject *dict) { (void) growth, (void) dict; }
static void dict_growth_step(dict_growth *growth, PyObject *dict, Py_ssize_t steps) {
    (void) growth, (void) dict, (void) steps;
}
static void dict_growth_removed(dict_growth *growth, Py_hash_t hash) { (void) growth, (void) hash; }

#endif
#endif
