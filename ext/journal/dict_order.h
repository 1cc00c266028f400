/* Puts a removed key back into its place in a dict's order, without rebuilding the dict.
 *
 * A removal leaves a gap in the dict's entries, and a mark in its index. While the table stays the
 * same, an undo can use both again. But we are not told of a resize, which closes the gaps. So the
 * place is described by its nearest neighbour too, which holds in any table, and `dict_put_back`
 * verifies everything that it relies on. If it refuses, the caller rebuilds the dict.
 *
 * The search for that neighbour goes both ways at once. Removing n keys in any order then passes
 * over n log n gaps at most, since each search pays for the smaller of the two runs that it joins. */
#ifndef PYRAFT_FAST_DICT_ORDER_H
#define PYRAFT_FAST_DICT_ORDER_H

#include "dict_growth.h"

typedef struct {
    PyObject *key;       /* as the dict has it: True finds the key 1 */
    PyObject *neighbour; /* NULL for the end of the dict on that side */
    Py_ssize_t place;
    int side; /* of the neighbour: -1 for before the key, and 1 for behind it */
} dict_spot;

#if PRIVATE_LAYOUTS

static inline Py_ssize_t order_slot(const dict_table *table, size_t slot) {
    size_t width = dict_slot_bytes(dict_slots(table));
    const void *at = table->index + slot * width;
    return width == 1 ? *(const int8_t *) at : width == 2 ? *(const int16_t *) at : *(const int32_t *) at;
}

static inline int order_is_readable(PyObject *dict) {
    return dict_is_whole(dict) && dict_table_of(dict)->log2_size <= GROWTH_LOG2_MAX;
}

/* Describe the place of a key, with borrowed references. Returns 0 if we cannot, and -1 on error. */
static int dict_locate(PyObject *dict, PyObject *key, dict_spot *spot) {
    if (!order_is_readable(dict)) return 0;
    Py_hash_t hash = PyObject_Hash(key);
    if (hash == -1) return -1;
    const dict_table *table = dict_table_of(dict);
    size_t mask = dict_slots(table) - 1;
    int words = dict_entry_words(table);
    for (size_t rest = (size_t) hash, slot = rest & mask;; rest >>= 5, slot = mask & (slot * 5 + rest + 1)) {
        spot->place = order_slot(table, slot);
        if (spot->place == GROWTH_EMPTY) return 0;
        if (spot->place < 0) continue;
        spot->key = *dict_entry(table, spot->place);
        if (spot->key == key) break;
        if (growth_hash(growth_entries(table) + words * spot->place, words) != hash) continue;
        int is_equal = PyObject_RichCompareBool(spot->key, key, Py_EQ);
        if (is_equal < 0) return -1;
        if (dict_table_of(dict) != table) return 0; /* a program's `__eq__` has changed the dict */
        if (is_equal) break;
    }

    for (Py_ssize_t distance = 1;; distance++) {
        for (spot->side = -1; spot->side <= 1; spot->side += 2) {
            Py_ssize_t place = spot->place + spot->side * distance;
            spot->neighbour = dict_key_at(dict, place);
            if (spot->neighbour || place < 0 || place >= table->nentries) return 1;
        }
    }
}

/* Put a key, which the dict must not have, into the gap that it has left. Returns whether it has. */
static int dict_put_back(PyObject *dict, const dict_spot *spot, Py_hash_t hash, PyObject *value) {
    if (!order_is_readable(dict)) return 0;
    dict_table *table = (dict_table *) dict_table_of(dict);
    int words = dict_entry_words(table);
    if (spot->place >= table->nentries || *dict_entry(table, spot->place)) return 0;
    if (words == 2 && !PyUnicode_CheckExact(spot->key)) return 0;

    Py_ssize_t place = spot->place;
    do place += spot->side;
    while (place >= 0 && place < table->nentries && !*dict_entry(table, place));
    if (dict_key_at(dict, place) != spot->neighbour) return 0;

    /* Taking an empty slot could leave the index without any, and a lookup would then never end. */
    if (!dict_probe_finds(table, hash, GROWTH_GONE)) return 0;
    growth_replace(table, hash, GROWTH_GONE, spot->place);
    PyObject **entry = growth_entries(table) + words * spot->place;
    if (words == 3) entry[0] = (PyObject *) hash;
    entry[words - 2] = Py_NewRef(spot->key);
    entry[words - 1] = Py_NewRef(value);
    ((PyDictObject *) dict)->ma_used++;
    table->version = 0;

    /* The next table may have passed over the gap. Without its stamp, it is started again. */
    if (table->usable > 0) *growth_stamp_of(table) = NULL;
    return 1;
}

#else

static int dict_locate(PyObject *dict, PyObject *key, dict_spot *spot) {
    (void) dict, (void) key, (void) spot;
    return 0;
}
static int dict_put_back(PyObject *dict, const dict_spot *spot, Py_hash_t hash, PyObject *value) {
    (void) dict, (void) spot, (void) hash, (void) value;
    return 0;
}

#endif
#endif
