/* A stored value as one run of bytes, for keys that have not been used recently.
 *
 * It holds a type code and msgpack bytes, as in a snapshot (_store/codes.py), with 21 bytes
 * of overhead. It has no references, so the garbage collector ignores it. The type belongs to
 * `_entry`. Other code may read `code`, `size` and `data` through a borrowed reference.
 * They are immutable, except for long strings that only the keyspace holds
 * (_keyspace_strings.pxi). */
#ifndef PYRAFT_FAST_PACKED_VALUE_H
#define PYRAFT_FAST_PACKED_VALUE_H

#include <Python.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define PACKED_BYTES_MAX 0x7fffffff

typedef struct {
    PyObject_HEAD
    uint32_t size;
    uint8_t code;
    unsigned char data[];
} packed_value;

static void packed_free(PyObject *value) {
    PyObject_Free(value);
}

static PyObject *packed_sizeof(PyObject *value, PyObject *none) {
    (void) none;
    return PyLong_FromSize_t(offsetof(packed_value, data) + ((packed_value *) value)->size);
}

static PyMethodDef packed_methods[] = {
    {"__sizeof__", packed_sizeof, METH_NOARGS, "Its bytes."},
    {NULL, NULL, 0, NULL},
};

static PyTypeObject packed_type = {
    PyVarObject_HEAD_INIT(NULL, 0)
    .tp_name = "pyraft_fast._native._entry.Packed",
    .tp_doc = "A value of the data as bytes; `packed` makes it, `unpacked` reads it.",
    .tp_basicsize = sizeof(packed_value),
    .tp_flags = Py_TPFLAGS_DEFAULT,
    .tp_dealloc = packed_free,
    .tp_methods = packed_methods,
};

/* The type, ready to be used. */
static inline PyObject *packed_ready(void) {
    if (PyType_Ready(&packed_type) < 0) return NULL;
    Py_INCREF(&packed_type);
    return (PyObject *) &packed_type;
}

/* A value whose data the caller fills in. `type` is the `packed_type` of `_entry`. */
static inline PyObject *packed_blank(PyTypeObject *type, int code, Py_ssize_t size) {
    packed_value *value = PyObject_Malloc(offsetof(packed_value, data) + (size_t) size);
    if (value == NULL) return PyErr_NoMemory();
    PyObject_Init((PyObject *) value, type);
    value->size = (uint32_t) size;
    value->code = (uint8_t) code;
    return (PyObject *) value;
}

static inline PyObject *packed_new(int code, const unsigned char *data, Py_ssize_t size) {
    PyObject *value = packed_blank(&packed_type, code, size);
    if (value != NULL) memcpy(((packed_value *) value)->data, data, (size_t) size);
    return value;
}

#endif
