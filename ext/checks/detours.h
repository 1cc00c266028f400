/* Diverts C functions that read a list's or dict's memory. _keyspace_detours.pxi says why.
 *
 * We replace the C function behind each function object, since a program may have imported that
 * object under any name. For a plain list or dict, a detour is one comparison. */
#ifndef PYRAFT_FAST_DETOURS_H
#define PYRAFT_FAST_DETOURS_H

#include <Python.h>

#define DETOURS_MAX 20

typedef struct {
    PyMethodDef definition;
    PyCFunction original;
    PyObject *target;
    Py_ssize_t position; /* of the argument that may be one of our lists */
} detour;

static detour detours[DETOURS_MAX];
static int detour_count;
static PyObject *detoured_kinds; /* a list of our subclasses of `list` and `dict` */

/* For converters: whether one of our containers may exist, and what to do with each argument. */
static int (*may_convert_ours)(void);
static int (*before_conversion)(PyObject *argument);

static inline int is_ours(PyObject *value) {
    if (!PyType_HasFeature(Py_TYPE(value), Py_TPFLAGS_HEAPTYPE)) return 0;
    for (Py_ssize_t at = 0; at < PyList_GET_SIZE(detoured_kinds); at++)
        if (PyList_GET_ITEM(detoured_kinds, at) == (PyObject *) Py_TYPE(value)) return 1;
    return 0;
}

static inline int is_our_list(PyObject *value) { return is_ours(value) && PyList_Check(value); }

static int before_conversions(PyObject *const *given, Py_ssize_t count) {
    for (Py_ssize_t at = 0; at < count; at++)
        if (given[at] && before_conversion(given[at]) < 0) return -1;
    return 0;
}

#define AS_FUNCTION(kind, function) ((kind) (void (*)(void)) (function))
#define DETOUR(n)                                                                                  \
    static PyObject *detour_one_##n(PyObject *self, PyObject *items) {                             \
        if (is_our_list(items)) return PyObject_CallOneArg(detours[n].target, items);              \
        return detours[n].original(self, items);                                                   \
    }                                                                                              \
    static PyObject *detour_fast_##n(PyObject *self, PyObject *const *given, Py_ssize_t count) {   \
        if (count > detours[n].position && is_our_list(given[detours[n].position]))                \
            return PyObject_Vectorcall(detours[n].target, given, (size_t) count, NULL);            \
        return AS_FUNCTION(PyCFunctionFast, detours[n].original)(self, given, count);              \
    }                                                                                              \
    static PyObject *convert_tuple_##n(PyObject *self, PyObject *given, PyObject *named) {         \
        PyObject *both[] = {given, named};                                                         \
        if (may_convert_ours() && before_conversions(both, 2) < 0) return NULL;                    \
        return AS_FUNCTION(PyCFunctionWithKeywords, detours[n].original)(self, given, named);      \
    }                                                                                              \
    static PyObject *convert_fast_##n(PyObject *self, PyObject *const *given, Py_ssize_t count,    \
                                      PyObject *names) {                                           \
        Py_ssize_t all = count + (names ? PyTuple_GET_SIZE(names) : 0);                            \
        if (may_convert_ours() && before_conversions(given, all) < 0) return NULL;                 \
        PyCFunction original = detours[n].original;                                                \
        return AS_FUNCTION(PyCFunctionFastWithKeywords, original)(self, given, count, names);      \
    }
#define EACH_DETOUR(X) \
    X(0) X(1) X(2) X(3) X(4) X(5) X(6) X(7) X(8) X(9) \
    X(10) X(11) X(12) X(13) X(14) X(15) X(16) X(17) X(18) X(19)
#define DETOUR_FORMS(n)                                                                            \
    {detour_one_##n, AS_FUNCTION(PyCFunction, detour_fast_##n),                                    \
     AS_FUNCTION(PyCFunction, convert_tuple_##n), AS_FUNCTION(PyCFunction, convert_fast_##n)},

EACH_DETOUR(DETOUR)
static const PyCFunction detour_functions[DETOURS_MAX][4] = {EACH_DETOUR(DETOUR_FORMS)};

/* `flags` has the two calling conventions of the forms from `first_form` on. */
static detour *new_detour(PyObject *function, int first_form, const int *flags) {
    PyMethodDef **definition = NULL;
    if (PyCFunction_CheckExact(function)) definition = &((PyCFunctionObject *) function)->m_ml;
    if (Py_IS_TYPE(function, &PyMethodDescr_Type))
        definition = &((PyMethodDescrObject *) function)->d_method;
    if (!definition || detour_count == DETOURS_MAX) return NULL;
    int found = (*definition)->ml_flags & ~METH_STATIC;
    if (found != flags[0] && found != flags[1]) return NULL;

    detour *added = &detours[detour_count];
    *added = (detour){**definition, (*definition)->ml_meth, NULL, 0};
    added->definition.ml_meth = detour_functions[detour_count++][first_form + (found == flags[1])];
    *definition = &added->definition;
    return added;
}

/* Make `function` call `target` if that argument is one of our lists. Returns whether it could. */
static int add_detour(PyObject *function, Py_ssize_t position, PyObject *target) {
    detour *added = new_detour(function, 0, (int[]){METH_O, METH_FASTCALL});
    if (!added) return 0;
    added->target = Py_NewRef(target);
    added->position = position;
    return 1;
}

/* Make `function` pass its arguments to `before_conversion` first. Returns whether it could. */
static int add_converter(PyObject *function) {
    const int flags[] = {METH_VARARGS | METH_KEYWORDS, METH_FASTCALL | METH_KEYWORDS};
    return new_detour(function, 2, flags) != NULL;
}

/* The methods of `dict` and `list`. The interpreter calls their C functions directly only for an
 * instance of exactly that type, so it is enough to replace the general way of calling them. */

typedef struct {
    PyMethodDef definition;
    vectorcallfunc original;
} method_detour;

/* Returns what to call in place of the method, or None. */
static PyObject *(*find_override)(PyObject *method, PyObject *name, PyObject *container);

static PyObject *call_method(PyObject *method, PyObject *const *given, size_t count,
                             PyObject *names) {
    if (PyVectorcall_NARGS(count) > 0 && is_ours(given[0])) {
        PyObject *override = find_override(method, PyDescr_NAME(method), given[0]);
        if (!override) return NULL;
        if (override != Py_None) {
            PyObject *result = PyObject_Vectorcall(override, given, count, names);
            Py_DECREF(override);
            return result;
        }
        Py_DECREF(override);
    }
    method_detour *known = (method_detour *) ((PyMethodDescrObject *) method)->d_method;
    return known->original(method, given, count, names);
}

/* Make a method ask `find_override` if it is called on one of our containers. */
static int add_method_detour(PyObject *method) {
    PyMethodDescrObject *descriptor = (PyMethodDescrObject *) method;
    method_detour *added = PyMem_RawMalloc(sizeof *added);
    if (!added) return PyErr_NoMemory(), -1;
    *added = (method_detour){*descriptor->d_method, descriptor->vectorcall};
    descriptor->d_method = &added->definition;
    descriptor->vectorcall = call_method;
    return 0;
}

#endif
