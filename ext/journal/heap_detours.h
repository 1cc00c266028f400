/* Leads heapq's functions to ours if the heap is a stored list. _keyspace_heaps.pxi says why.
 *
 * We replace the C function behind each function object, since a program may have imported that
 * object under any name. For any other list, a detour is one comparison. */
#ifndef PYRAFT_FAST_HEAP_DETOURS_H
#define PYRAFT_FAST_HEAP_DETOURS_H

#include <Python.h>

#define DETOURS_MAX 10

static struct {
    PyMethodDef definition;
    PyCFunction original;
    PyObject *target;
} detours[DETOURS_MAX];

static int detour_count;
static PyTypeObject *detoured_kind;

#define AS_FUNCTION(kind, function) ((kind) (void (*)(void)) (function))
#define DETOUR(n)                                                                                \
    static PyObject *detour_one_##n(PyObject *self, PyObject *heap) {                            \
        if (Py_IS_TYPE(heap, detoured_kind)) return PyObject_CallOneArg(detours[n].target, heap); \
        return detours[n].original(self, heap);                                                  \
    }                                                                                            \
    static PyObject *detour_fast_##n(PyObject *self, PyObject *const *given, Py_ssize_t count) { \
        if (count && Py_IS_TYPE(given[0], detoured_kind))                                        \
            return PyObject_Vectorcall(detours[n].target, given, (size_t) count, NULL);          \
        return AS_FUNCTION(PyCFunctionFast, detours[n].original)(self, given, count);            \
    }
#define DETOUR_FORMS(n) {detour_one_##n, AS_FUNCTION(PyCFunction, detour_fast_##n)},
#define EACH_DETOUR(X) X(0) X(1) X(2) X(3) X(4) X(5) X(6) X(7) X(8) X(9)

EACH_DETOUR(DETOUR)
static const PyCFunction detour_functions[DETOURS_MAX][2] = {EACH_DETOUR(DETOUR_FORMS)};

/* Make `function` call `target` if its first argument is of this kind. Returns whether it could. */
static int add_detour(PyObject *function, PyTypeObject *kind, PyObject *target) {
    if (!PyCFunction_CheckExact(function) || detour_count == DETOURS_MAX) return 0;
    PyMethodDef **definition = &((PyCFunctionObject *) function)->m_ml;
    int flags = (*definition)->ml_flags, n = detour_count;
    if (flags != METH_O && flags != METH_FASTCALL) return 0;

    detour_count++;
    detoured_kind = kind;
    detours[n].definition = **definition;
    detours[n].definition.ml_meth = detour_functions[n][flags == METH_FASTCALL];
    detours[n].original = (*definition)->ml_meth;
    detours[n].target = Py_NewRef(target);
    *definition = &detours[n].definition;
    return 1;
}

#endif
