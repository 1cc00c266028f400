/* Diverts the functions of `heapq` when their heap is of our types. _keyspace_heaps.pxi says why.
 *
 * We replace the C function behind each function object, since a program may have imported that
 * object under any name. For a plain list, the detour is one comparison. */
#ifndef PYRAFT_FAST_HEAPQ_DETOURS_H
#define PYRAFT_FAST_HEAPQ_DETOURS_H

#include <Python.h>

#define DETOURS_MAX 10

typedef struct {
    PyMethodDef definition;
    PyCFunction original;
    PyObject *target;
} detour;

static detour detours[DETOURS_MAX];
static int detour_count;
static PyObject *detoured_kinds;

static inline int is_detoured(PyObject *heap) {
    if (PyList_CheckExact(heap)) return 0;
    for (Py_ssize_t at = 0; at < PyTuple_GET_SIZE(detoured_kinds); at++)
        if (PyTuple_GET_ITEM(detoured_kinds, at) == (PyObject *) Py_TYPE(heap)) return 1;
    return 0;
}

#define DETOUR(n)                                                                                  \
    static PyObject *detour_one_##n(PyObject *module, PyObject *heap) {                            \
        if (is_detoured(heap)) return PyObject_CallOneArg(detours[n].target, heap);                \
        return detours[n].original(module, heap);                                                  \
    }                                                                                              \
    static PyObject *detour_fast_##n(PyObject *module, PyObject *const *given, Py_ssize_t count) { \
        if (count > 0 && is_detoured(given[0]))                                                    \
            return PyObject_Vectorcall(detours[n].target, given, (size_t) count, NULL);            \
        return ((PyCFunctionFast) (void (*)(void)) detours[n].original)(module, given, count);     \
    }
#define EACH_DETOUR(X) X(0) X(1) X(2) X(3) X(4) X(5) X(6) X(7) X(8) X(9)
#define DETOUR_PAIR(n) {detour_one_##n, (PyCFunction) (void (*)(void)) detour_fast_##n},

EACH_DETOUR(DETOUR)
static const PyCFunction detour_functions[DETOURS_MAX][2] = {EACH_DETOUR(DETOUR_PAIR)};

/* Make `function` call `target` for a first argument of these kinds. Returns whether it could. */
static int add_detour(PyObject *function, PyObject *kinds, PyObject *target) {
    if (!PyCFunction_CheckExact(function) || detour_count == DETOURS_MAX) return 0;
    PyMethodDef **definition = &((PyCFunctionObject *) function)->m_ml;
    int flags = (*definition)->ml_flags;
    if (flags != METH_O && flags != METH_FASTCALL) return 0;

    detour *added = &detours[detour_count];
    *added = (detour){**definition, (*definition)->ml_meth, Py_NewRef(target)};
    added->definition.ml_meth = detour_functions[detour_count++][flags == METH_FASTCALL];
    Py_XSETREF(detoured_kinds, Py_NewRef(kinds));
    *definition = &added->definition;
    return 1;
}

#endif
