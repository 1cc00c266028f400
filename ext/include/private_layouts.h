/* Whether we may look inside CPython's private structures at all.
 *
 * Two conditions must hold. The interpreter must be one whose layouts we have checked, and each
 * structure must pass a test when the module that uses it is imported. Otherwise the code falls back
 * on the public API, which is slower for large data but gives the same answers. Setting
 * PYRAFT_FAST_PLAIN in the environment forces that fallback. */
#ifndef PYRAFT_FAST_PRIVATE_LAYOUTS_H
#define PYRAFT_FAST_PRIVATE_LAYOUTS_H

#include <Python.h>
#include <stdlib.h>

#if defined(__GNUC__) && !defined(Py_GIL_DISABLED) && PY_VERSION_HEX < 0x03100000
#define PRIVATE_LAYOUTS 1
#else
#define PRIVATE_LAYOUTS 0
#endif

static inline int private_layouts_allowed(void) {
    return PRIVATE_LAYOUTS && getenv("PYRAFT_FAST_PLAIN") == NULL;
}

/* Whether this interpreter has arenas of 2 MB for huge pages, which is a build option.
 * We ask at run time, because a wheel may have been built for an interpreter without that option. */
static inline int may_have_huge_arenas(void) {
    PyObject *sysconfig = PyImport_ImportModule("sysconfig"), *option = NULL;
    int may_have;
    if (sysconfig != NULL)
        option = PyObject_CallMethod(sysconfig, "get_config_var", "s", "PYMALLOC_USE_HUGEPAGES");
    may_have = option == NULL || PyObject_IsTrue(option);
    Py_XDECREF(option);
    Py_XDECREF(sysconfig);
    PyErr_Clear();
    return may_have;
}

/* The bytes that an object says it has allocated beyond its own struct, or -1. */
static inline Py_ssize_t extra_bytes_of(PyObject *object) {
    PyObject *size = PyObject_CallMethod(object, "__sizeof__", NULL);
    Py_ssize_t bytes = size ? PyLong_AsSsize_t(size) - Py_TYPE(object)->tp_basicsize : -1;
    Py_XDECREF(size);
    PyErr_Clear();
    return bytes;
}

#endif
