/* Whether we may look inside CPython's private structures at all.
 *
 * Two conditions must hold. The interpreter must be one whose source we have read, and each
 * structure must pass a test when the module that uses it is imported. Otherwise the code falls back
 * on the public API, which is slower for large data but gives the same answers. Setting
 * PYRAFT_FAST_PLAIN in the environment forces that fallback. */
#ifndef PYRAFT_FAST_PRIVATE_LAYOUTS_H
#define PYRAFT_FAST_PRIVATE_LAYOUTS_H

#include <Python.h>
#include <stdlib.h>

#if defined(__GNUC__) && !defined(Py_GIL_DISABLED) \
    && PY_VERSION_HEX >= 0x030A0000 && PY_VERSION_HEX < 0x030F0000
#define PRIVATE_LAYOUTS 1
#else
#define PRIVATE_LAYOUTS 0
#endif

static inline int private_layouts_allowed(void) {
    return PRIVATE_LAYOUTS && getenv("PYRAFT_FAST_PLAIN") == NULL;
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
