/* Read-only access to the entries of a CPython dict, which are in insertion order, with gaps.
 *
 * An entry keeps its position until the dict is resized. `PyDict_Next` gives the same positions,
 * but it scans every gap and cannot say how many positions there are. CPython 3.15 uses
 * the layout below (Objects/dictobject.c, pycore_dict.h). Each module calls `dict_layout_check`
 * at import. Unless that passes, these functions fall back to `PyDict_Next`. */
#ifndef PYRAFT_FAST_DICT_LAYOUT_H
#define PYRAFT_FAST_DICT_LAYOUT_H

#include "private_layouts.h"
#include <stddef.h>
#include <stdint.h>

static int dict_layout_holds;

#if PRIVATE_LAYOUTS

typedef struct {
    Py_ssize_t refcnt;
    uint8_t log2_size;
    uint8_t log2_index_bytes;
    uint8_t kind; /* 0: entries of hash, key, value; 1: all keys are str, entries of key, value */
    uint32_t version;
    Py_ssize_t usable;
    Py_ssize_t nentries;
    char index[]; /* integers as wide as needed; the entries follow */
} dict_table;

static inline const dict_table *dict_table_of(PyObject *dict) {
    return (const dict_table *) ((PyDictObject *) dict)->ma_keys;
}

/* Whether we can read this dict's table. Instance dicts may keep their values elsewhere. */
static inline int dict_is_whole(PyObject *dict) {
    return dict_layout_holds && ((PyDictObject *) dict)->ma_values == NULL;
}

static inline int dict_entry_words(const dict_table *table) {
    return table->kind == 1 ? 2 : 3;
}

static inline size_t dict_slots(const dict_table *table) {
    return (size_t) 1 << (table->log2_size & 63);
}

static inline size_t dict_slot_bytes(size_t slots) {
    return slots <= 0xff ? 1 : slots <= 0xffff ? 2 : slots <= 0xffffffff ? 4 : 8;
}

static inline size_t dict_index_bytes(const dict_table *table) {
    return (size_t) 1 << (table->log2_index_bytes & 63);
}

/* The key at a place; its value follows. */
static inline PyObject *const *dict_entry(const dict_table *table, Py_ssize_t place) {
    int words = dict_entry_words(table);
    return (PyObject *const *) (table->index + dict_index_bytes(table)) + words * place + words - 2;
}

/* Whether probing the index for `hash` reaches `wanted` before an empty slot. */
static inline int dict_probe_finds(const dict_table *table, Py_hash_t hash, Py_ssize_t wanted) {
    size_t slots = dict_slots(table), width = dict_slot_bytes(slots);
    size_t rest = (size_t) hash, slot = rest & (slots - 1);
    for (size_t tries = 0; tries < slots + 64; tries++) {
        const void *at = table->index + slot * width;
        Py_ssize_t found = width == 1 ? *(const int8_t *) at
                         : width == 2 ? *(const int16_t *) at : *(const int32_t *) at;
        if (found == wanted || found == -1) return found == wanted;
        rest >>= 5;
        slot = (slots - 1) & (slot * 5 + rest + 1);
    }
    return 0;
}

/* Compare a dict without gaps with what the public API says about it, and remove its last key.
 * The sizes are checked first, so that a wrong guess never reads outside the table. */
static inline int dict_matches(PyObject *dict) {
    const dict_table *table = dict_table_of(dict);
    size_t slots = dict_slots(table), capacity = slots * 2 / 3, words = (size_t) dict_entry_words(table);
    size_t bytes = offsetof(dict_table, index) + dict_index_bytes(table) + capacity * words * sizeof(void *);
    Py_ssize_t next = 0, count = PyDict_Size(dict);
    PyObject *key = NULL, *value;
    Py_hash_t hash = 0;
    int is_removed;
    if (table->refcnt != 1 || table->nentries != count || (size_t) (table->usable + count) != capacity
        || dict_index_bytes(table) != slots * dict_slot_bytes(slots)
        || extra_bytes_of(dict) != (Py_ssize_t) bytes)
        return 0;
    for (Py_ssize_t place = 0; PyDict_Next(dict, &next, &key, &value); place++) {
        PyObject *const *entry = dict_entry(table, place);
        hash = PyObject_Hash(key);
        if (next != place + 1 || entry[0] != key || entry[1] != value
            || hash != (words == 2 ? ((PyASCIIObject *) key)->hash : (Py_hash_t) entry[-1])
            || !dict_probe_finds(table, hash, place))
            return 0;
    }
    Py_INCREF(key);
    is_removed = PyDict_DelItem(dict, key) == 0;
    Py_DECREF(key);
    return is_removed && dict_table_of(dict) == table && table->nentries == count
        && *dict_entry(table, count - 1) == NULL && dict_probe_finds(table, hash, -2);
}

/* Build a dict with `count` keys, either str or int, and test it. */
static inline int dict_sample_matches(long count, int has_texts) {
    PyObject *dict = PyDict_New();
    int holds = dict != NULL;
    for (long at = 0; holds && at < count; at++) {
        PyObject *key = has_texts ? PyUnicode_FromFormat("key %ld", at) : PyLong_FromLong(at * at);
        holds = key != NULL && PyDict_SetItem(dict, key, Py_None) == 0;
        Py_XDECREF(key);
    }
    holds = holds && dict_matches(dict);
    Py_XDECREF(dict);
    PyErr_Clear();
    return holds;
}

#endif

/* Test the layout with both kinds of entries and slots of one and two bytes, and note the result. */
static inline int dict_layout_check(void) {
#if PRIVATE_LAYOUTS
    dict_layout_holds = private_layouts_allowed() && dict_sample_matches(5, 1)
        && dict_sample_matches(150, 1) && dict_sample_matches(150, 0);
#endif
    return dict_layout_holds;
}

/* An identifier of the dict's current table. */
static inline const void *dict_table_id(PyObject *dict) {
    return ((PyDictObject *) dict)->ma_keys;
}

/* How many places there are, gaps included. The public API cannot see gaps after the last key. */
static inline Py_ssize_t dict_places(PyObject *dict) {
    Py_ssize_t places = PyDict_Size(dict), step = 1;
    int has_overshot = 0;
#if PRIVATE_LAYOUTS
    if (dict_is_whole(dict)) return dict_table_of(dict)->nentries;
#endif
    /* Every page of a scan asks this, so we find the last key by exponential search. */
    while (step > 0) {
        Py_ssize_t next = places + step - 1;
        if (PyDict_Next(dict, &next, NULL, NULL)) places = next;
        else has_overshot = 1;
        step = has_overshot ? step / 2 : step * 2;
    }
    return places;
}

/* The key at a place, borrowed; NULL for a gap and where there is no such place. */
static inline PyObject *dict_key_at(PyObject *dict, Py_ssize_t place) {
    Py_ssize_t next = place;
    PyObject *key = NULL;
#if PRIVATE_LAYOUTS
    if (dict_is_whole(dict)) {
        const dict_table *table = dict_table_of(dict);
        return (size_t) place < (size_t) table->nentries ? *dict_entry(table, place) : NULL;
    }
#endif
    return PyDict_Next(dict, &next, &key, NULL) && next == place + 1 ? key : NULL;
}

/* Move `place` past the next `count` keys, which must exist, and return the last one, borrowed. */
static inline PyObject *dict_skip(PyObject *dict, Py_ssize_t *place, Py_ssize_t count) {
    PyObject *key = NULL;
#if PRIVATE_LAYOUTS
    if (dict_is_whole(dict)) {
        PyObject *const *keys = dict_entry(dict_table_of(dict), 0);
        Py_ssize_t at = *place, words = dict_entry_words(dict_table_of(dict));
        for (; count > 0; count -= key != NULL) key = keys[words * at++];
        *place = at;
    }
#endif
    while (count-- > 0) PyDict_Next(dict, place, &key, NULL);
    return key;
}

#endif
