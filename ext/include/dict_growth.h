/* Incremental resizing of a large dict.
 *
 * CPython resizes a table in one go, reading every key's hash and touching every new page. On
 * the way to ten million keys that happens at 5.6 million, and takes 1.3 s. We fill the new
 * table's index ahead of time, a few positions per step, while the dict keeps using the old one.
 * The final step only copies the entries, which takes 50 ms for ten million keys. They keep their
 * order, and the gaps of deleted keys are closed. So keys that come and go need no larger table.
 * Until that step, each new entry holds its position in the old table, and its key's hash.
 *
 * Between two steps, anybody may change the dict without telling us. Adding and deleting keys
 * leaves the others in their positions, and the final step sees which are gone. But `clear`,
 * `popitem` or a resize would make our index wrong, and a new table may even get the old one's
 * address. So each step writes a unique stamp into the table's last free entry, which CPython never
 * reads. A new table has zeros there, and after `popitem` another entry is the last. If the next
 * step does not find its stamp, we start over.
 *
 * Nothing happens unless `dict_growth_check` has passed. */
#ifndef PYRAFT_FAST_DICT_GROWTH_H
#define PYRAFT_FAST_DICT_GROWTH_H

#include "dict_layout.h"
#include <string.h>

typedef struct {
    void *table;       /* the new table, or NULL */
    uintptr_t stamp;   /* in the old table */
    Py_ssize_t first_gaps; /* in the old table, when the growth began */
    Py_ssize_t last_usable; /* its free entries at the last step */
    size_t bytes;      /* of the new table */
    size_t cleared;    /* bytes of its index that are ready */
    Py_ssize_t place;  /* the first entry that is not indexed yet */
} dict_growth;

#if PRIVATE_LAYOUTS

#define GROWTH_EMPTY -1         /* in an index: no key has had this slot */
#define GROWTH_GONE -2          /* in an index: a key was removed */
#define GROWTH_WIDE_LOG2 16     /* an index has four bytes a slot from 2 ** 16 slots on */
#define GROWTH_LOG2_MIN 4       /* CPython recycles smaller tables */
#define GROWTH_LOG2_MAX 30
#define GROWTH_PACE 64          /* positions that are indexed for each new key */
#define GROWTH_CLEARED 64       /* bytes of the index that are cleared in the time of one position */
#define GROWTH_ABREAST 16       /* keys whose hashes are fetched together */

/* Test the layout, including the four-byte slots of the tables that are built here. */
static int dict_growth_check(void) {
    dict_layout_holds = dict_layout_check() && dict_sample_matches((1 << GROWTH_WIDE_LOG2) / 3 + 1, 0);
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

static inline PyObject **growth_entries(const dict_table *table) {
    return (PyObject **) (table->index + dict_index_bytes(table));
}

/* The hash of the entry that starts at `entry`. */
static inline Py_hash_t growth_hash(PyObject *const *entry, int words) {
    return words == 2 ? ((PyASCIIObject *) entry[0])->hash : (Py_hash_t) entry[0];
}

/* The word for the stamp. The table must have a free entry. */
static inline PyObject **growth_stamp_of(const dict_table *table) {
    return growth_entries(table) + dict_entry_words(table) * (table->nentries + table->usable) - 1;
}

static inline void growth_stamp(dict_growth *growth, const dict_table *from) {
    static uintptr_t last_stamp;
    growth->stamp = ++last_stamp;
    growth->last_usable = from->usable;
    *growth_stamp_of(from) = (PyObject *) growth->stamp;
}

/* Probe the index as CPython does, and replace the first slot that holds `old`. */
static inline void growth_replace(dict_table *table, Py_hash_t hash, Py_ssize_t old, Py_ssize_t new) {
    size_t mask = dict_slots(table) - 1, width = dict_slot_bytes(mask + 1);
    for (size_t rest = (size_t) hash, slot = rest & mask;; rest >>= 5, slot = mask & (slot * 5 + rest + 1)) {
        void *at = table->index + slot * width;
        if (width == 4 && *(int32_t *) at == old) *(int32_t *) at = (int32_t) new;
        else if (width == 2 && *(int16_t *) at == old) *(int16_t *) at = (int16_t) new;
        else if (width == 1 && *(int8_t *) at == old) *(int8_t *) at = (int8_t) new;
        else continue;
        return;
    }
}

static void dict_growth_end(dict_growth *growth) {
    if (growth->table) PyMem_Free(growth->table);
    memset(growth, 0, sizeof *growth);
}

static inline Py_ssize_t growth_capacity(int log2) {
    return ((Py_ssize_t) 2 << log2) / 3;
}

/* Whether the dict will soon need another table. Those with few positions are left to CPython. */
static inline int dict_growth_is_due(PyObject *dict, Py_ssize_t positions_min) {
    const dict_table *table = dict_table_of(dict);
    int log2;
    if (!dict_is_whole(dict) || table->nentries < positions_min || table->usable <= 0) return 0;
    log2 = table->log2_size;
    return log2 < GROWTH_LOG2_MAX && table->usable <= growth_capacity(log2) / 32 + 2;
}

/* The size of the next table. It holds all keys that the old table can still take, with a tenth to
 * spare, and is at least half the old size. */
static int growth_next_log2(PyObject *dict) {
    const dict_table *from = dict_table_of(dict);
    Py_ssize_t keys_max = PyDict_GET_SIZE(dict) + from->usable;
    int log2 = from->log2_size - 1;
    while (log2 < GROWTH_LOG2_MIN || keys_max > growth_capacity(log2) / 10 * 9) log2++;
    return log2;
}

static void growth_begin(dict_growth *growth, PyObject *dict) {
    const dict_table *from = dict_table_of(dict);
    int log2 = growth_next_log2(dict), words = dict_entry_words(from);
    size_t size = (size_t) 1 << log2;
    size_t bytes = offsetof(dict_table, index) + size * dict_slot_bytes(size)
        + (size_t) growth_capacity(log2) * words * sizeof(void *);
    /* Zeros, or else a stamp in reused memory could pass for a valid one. Large tables get fresh
     * pages, so this costs them nothing. */
    dict_table *table = PyMem_Calloc(1, bytes);
    if (!table) return; /* CPython will report it when the dict is full */

    *table = *from;
    table->refcnt = 1;
    table->nentries = 0;
    table->log2_size = (uint8_t) log2;
    table->log2_index_bytes = (uint8_t) (log2 + dict_slot_bytes(size) / 2);
    table->version = 0;
    growth->table = table;
    growth->bytes = bytes;
    growth->first_gaps = from->nentries - PyDict_GET_SIZE(dict);
    growth_stamp(growth, from);
}

/* Whether the work so far still applies to the dict. Each key that was deleted meanwhile costs the
 * final step a cache miss, so after a mass deletion it is better to start over. */
static int growth_is_current(const dict_growth *growth, PyObject *dict) {
    const dict_table *from = dict_table_of(dict);
    if (!dict_is_whole(dict) || from->usable <= 0) return 0;
    Py_ssize_t deleted = from->nentries - PyDict_GET_SIZE(dict) - growth->first_gaps;
    return *growth_stamp_of(from) == (PyObject *) growth->stamp && deleted <= from->nentries / 8;
}

/* Index the entries from `growth->place` to `end`. */
static void growth_index(dict_growth *growth, const dict_table *from, Py_ssize_t end) {
    dict_table *table = growth->table;
    int words = dict_entry_words(from);
    PyObject **old = growth_entries(from), **new = growth_entries(table);
    size_t mask = dict_slots(table) - 1, width = dict_slot_bytes(mask + 1);
    Py_ssize_t place = growth->place, next;
    for (; place < end; place = next) {
        next = end - place < GROWTH_ABREAST ? end : place + GROWTH_ABREAST;
        for (Py_ssize_t at = place; words == 2 && at < next; at++)
            __builtin_prefetch(old[words * at]);
        for (Py_ssize_t at = place; at < next; at++)
            if (old[words * at + words - 2])
                __builtin_prefetch(table->index + width * (growth_hash(old + words * at, words) & mask));

        for (Py_ssize_t at = place; at < next; at++) {
            if (!old[words * at + words - 2]) continue;
            Py_hash_t hash = growth_hash(old + words * at, words);
            growth_replace(table, hash, GROWTH_EMPTY, table->nentries);
            new[words * table->nentries] = (PyObject *) at;
            new[words * table->nentries + 1] = (PyObject *) hash;
            table->nentries++;
        }
    }
    growth->place = end;
}

static void growth_finish(dict_growth *growth, PyObject *dict) {
    dict_table *from = (dict_table *) dict_table_of(dict), *table = growth->table;
    int words = dict_entry_words(from);
    PyObject **old = growth_entries(from), **entry = growth_entries(table);
    for (Py_ssize_t place = 0; place < table->nentries; place++, entry += words) {
        PyObject **source = old + words * (Py_ssize_t) entry[0];
        if (!source[words - 2]) growth_replace(table, (Py_hash_t) entry[1], place, GROWTH_GONE);
        entry[0] = source[0];
        entry[1] = source[1];
        entry[words - 1] = source[words - 1];
    }

    table->usable = growth_capacity(table->log2_size) - table->nentries;
    ((PyDictObject *) dict)->ma_keys = (PyDictKeysObject *) table;
    PyMem_Free(from); /* the new table has taken over its references */
    memset(growth, 0, sizeof *growth);
}

/* Begin, continue or give up the growth of a dict, as its state demands. The work is in proportion
 * to the keys that were added since the last call, plus `extra` positions. Returns 1 if the dict has
 * got its new table, which moves its keys and therefore needs `may_switch`. */
static int dict_growth_step(
    dict_growth *growth, PyObject *dict, Py_ssize_t positions_min, Py_ssize_t extra, int may_switch
) {
    if (growth->table && !growth_is_current(growth, dict)) dict_growth_end(growth);
    if (!growth->table && dict_growth_is_due(dict, positions_min)) growth_begin(growth, dict);
    if (!growth->table) return 0;

    const dict_table *from = dict_table_of(dict);
    dict_table *table = growth->table;
    Py_ssize_t budget = extra + GROWTH_PACE * (growth->last_usable - from->usable);
    growth_stamp(growth, from);

    size_t bytes = Py_MIN(dict_index_bytes(table) - growth->cleared, (size_t) budget * GROWTH_CLEARED);
    memset(table->index + growth->cleared, 0xff, bytes);
    growth->cleared += bytes;
    if (growth->cleared < dict_index_bytes(table)) return 0;
    budget -= (Py_ssize_t) bytes / GROWTH_CLEARED;

    growth_index(growth, from, Py_MIN(from->nentries, growth->place + budget));
    if (growth->place < from->nentries || !may_switch) return 0;
    growth_finish(growth, dict);
    return 1;
}

#else

static int dict_growth_check(void) { return 0; }
static int dict_swap(PyObject *one, PyObject *other) {
    (void) one, (void) other;
    return 0;
}
static void dict_growth_end(dict_growth *growth) { (void) growth; }
static inline int dict_growth_is_due(PyObject *dict, Py_ssize_t positions_min) {
    (void) dict, (void) positions_min;
    return 0;
}
static int dict_growth_step(
    dict_growth *growth, PyObject *dict, Py_ssize_t positions_min, Py_ssize_t extra, int may_switch
) {
    (void) growth, (void) dict, (void) positions_min, (void) extra, (void) may_switch;
    return 0;
}

#endif
#endif
