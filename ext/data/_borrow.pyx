# cython: language_level=3, auto_pickle=False, autotestdict=False
"""Finds the decoded values that a loop has neither changed nor kept, without encoding them again.

A value is listed as the objects that it consists of, and after each container comes its reference
count. `order.lines.append(line)` changes the objects, and `found.append(order.lines)` a count. The
list refers to every object, so no address is reused meanwhile.
"""

cimport cython
from cpython.dict cimport PyDict_GetItem, PyDict_Next
from cpython.list cimport PyList_GET_ITEM, PyList_GET_SIZE
from cpython.object cimport (
    Py_TPFLAGS_HAVE_GC, Py_TPFLAGS_HEAPTYPE, PyObject, PyTypeObject, visitproc,
)

from collections import deque

cdef extern from "Python.h":
    Py_ssize_t Py_REFCNT(PyObject *)
    PyTypeObject *Py_TYPE(PyObject *)
    bint PyDict_Check(PyObject *)
    bint PyByteArray_Check(PyObject *)

cdef enum:
    DEPTH_MAX = 64  # a deeper value is kept, since it may contain itself

cdef frozenset CONTAINERS = frozenset({list, tuple, set, frozenset, deque})
cdef tuple EMPTY = ()  # all values share it, so its count means nothing


@cython.final
cdef class Borrowed:
    """Values that are in `held` while a loop is near them. `records` are their classes."""

    cdef dict held
    cdef list names
    cdef frozenset records
    cdef list objects
    cdef list starts  # in `objects`, by value; -1 for one that cannot be watched
    cdef Py_ssize_t at  # the next object to compare; -1 while they are listed
    cdef int depth

    def __init__(self, dict held not None, list names not None, frozenset records not None):
        cdef PyObject *value
        cdef Py_ssize_t start
        self.held, self.names, self.records = held, names, records
        self.objects, self.starts, self.at = [], [], -1
        for name in names:
            value, start = PyDict_GetItem(held, name), len(self.objects)
            self.starts.append(-1 if value == NULL or visit(value, <void *>self) else start)

    def give_back(self, set assigned not None, /):
        """Remove the values from `held` that are as they were, unless they are `assigned`."""
        cdef PyObject *value
        for name, start in zip(self.names, self.starts):
            value, self.at = PyDict_GetItem(self.held, name), start
            if self.at >= 0 and value != NULL and name not in assigned:
                if not visit(value, <void *>self):
                    del self.held[name]
        self.names = []

    cdef inline int note(self, PyObject *one) except -1:
        """List an object, or return whether another one was listed here."""
        if self.at < 0:
            self.objects.append(<object>one)
            return 0
        self.at += 1
        return (
            self.at > PyList_GET_SIZE(self.objects)
            or PyList_GET_ITEM(self.objects, self.at - 1) != one
        )


cdef int visit(PyObject *one, void *owner) except -1:
    """Go through a value, and return 1 at the first difference or unknown part."""
    cdef Borrowed self = <Borrowed>owner
    cdef PyTypeObject *kind = Py_TYPE(one)
    cdef PyObject *key
    cdef PyObject *item
    cdef Py_ssize_t position = 0
    cdef int differs = 0
    if self.note(one):
        return 1
    if not kind.tp_flags & (Py_TPFLAGS_HAVE_GC | Py_TPFLAGS_HEAPTYPE):  # as strings and numbers
        return PyByteArray_Check(one)
    if not (PyDict_Check(one) or <object>kind in self.records or <object>kind in CONTAINERS):
        return 0
    if one == <PyObject *>EMPTY:
        return 0
    if self.depth == DEPTH_MAX or not kind.tp_flags & Py_TPFLAGS_HAVE_GC:
        return 1
    self.depth += 1
    if PyDict_Check(one):  # its `tp_traverse` leaves out the keys
        while not differs and PyDict_Next(<object>one, &position, &key, &item):
            differs = self.note(key) or visit(item, owner)
    else:
        differs = kind.tp_traverse(one, <visitproc>visit, owner)
    self.depth -= 1
    if differs:
        return differs
    # Python shares small integers, so equal counts are the same object.
    count = <object>Py_REFCNT(one)
    return self.note(<PyObject *>count)
