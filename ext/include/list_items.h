/* A shortcut for `words[1]` in the modules that mypyc compiles. Included in each of their C files.
 *
 * A command's words are a Sequence, because programs may pass a tuple. So mypyc emits the generic
 * PyObject_GetItem, which takes a hundred instructions. Nearly always, the words are a list. */
#ifndef PYRAFT_FAST_LIST_ITEMS_H
#define PYRAFT_FAST_LIST_ITEMS_H

#include <Python.h>

__attribute__((noinline, unused)) static PyObject *item_of(PyObject *items, PyObject *key) {
    if (PyList_CheckExact(items) && PyLong_CheckExact(key)) {
        Py_ssize_t index = PyLong_AsSsize_t(key);
        if ((size_t) index < (size_t) PyList_GET_SIZE(items))
            return Py_NewRef(PyList_GET_ITEM(items, index));
        PyErr_Clear(); /* for an int that is too large, the list raises its own error */
    }
    return PyObject_GetItem(items, key);
}

#define PyObject_GetItem item_of

#endif
