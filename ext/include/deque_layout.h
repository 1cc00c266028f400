/* Read-only access to a CPython deque, which is a doubly linked list of 64-element blocks.
 *
 * Following the blocks reaches the middle of a long deque quickly, and lets us read elements
 * without writing to their reference counts. CPython 3.15 uses the layout below
 * (Modules/_collectionsmodule.c). `deque_matches`, and `check_deques` in _elements_lists.pxi,
 * test that at import. */
#ifndef PYRAFT_FAST_DEQUE_LAYOUT_H
#define PYRAFT_FAST_DEQUE_LAYOUT_H

#include "private_layouts.h"

#define DEQUE_BLOCK 64

typedef struct deque_block {
    struct deque_block *left;
    PyObject *data[DEQUE_BLOCK];
    struct deque_block *right;
} deque_block;

typedef struct {
    PyObject_VAR_HEAD
    deque_block *left;
    deque_block *right;
    Py_ssize_t left_index;
    Py_ssize_t right_index;
    size_t state; /* changes whenever elements are added or removed */
} deque_object;

typedef struct {
    deque_block *block;
    Py_ssize_t index;
} deque_spot;

/* Test a new, empty deque. No pointer in it is followed before the plain fields look right. */
static inline int deque_matches(PyObject *items) {
    const deque_object *deque = (const deque_object *)items;
    PyObject *done;
    if (!private_layouts_allowed() || Py_TYPE(items)->tp_basicsize < (Py_ssize_t)sizeof *deque) return 0;
    done = PyObject_CallMethod(items, "append", "O", Py_None);
    Py_XDECREF(done);
    PyErr_Clear();
    return Py_SIZE(items) == 1 && deque->state == 1 && deque->left_index == DEQUE_BLOCK / 2
        && deque->right_index == deque->left_index && deque->left != NULL && deque->left == deque->right
        && extra_bytes_of(items) == (Py_ssize_t)sizeof(deque_block)
        && deque->left->data[deque->left_index] == Py_None;
}

/* Find the element at a valid index, starting from the nearer end. */
static inline deque_spot deque_seek(PyObject *items, Py_ssize_t place) {
    const deque_object *deque = (const deque_object *)items;
    Py_ssize_t size = Py_SIZE(items);
    deque_spot spot = {deque->left, deque->left_index + place};

    if (place < size / 2) {
        for (; spot.index >= DEQUE_BLOCK; spot.index -= DEQUE_BLOCK) spot.block = spot.block->right;
        return spot;
    }
    spot.block = deque->right;
    spot.index = deque->right_index - (size - 1 - place);
    for (; spot.index < 0; spot.index += DEQUE_BLOCK) spot.block = spot.block->left;
    return spot;
}

/* Move to the next or previous element, which must exist. */
static inline void deque_step(deque_spot *spot, int backwards) {
    if (backwards) {
        if (spot->index-- == 0) {
            spot->block = spot->block->left;
            spot->index = DEQUE_BLOCK - 1;
        }
    } else if (++spot->index == DEQUE_BLOCK) {
        spot->block = spot->block->right;
        spot->index = 0;
    }
}

#endif
