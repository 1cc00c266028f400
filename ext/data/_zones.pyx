# cython: language_level=3, auto_pickle=False, autotestdict=False
"""Finds named time zones in a value. msgspec would drop them, but is far quicker without them."""

from cpython.object cimport Py_TPFLAGS_HAVE_GC, PyObject, PyTypeObject, visitproc

from datetime import datetime
from zoneinfo import ZoneInfo

cdef extern from "Python.h":
    PyTypeObject *Py_TYPE(PyObject *)
    int Py_tp_iter
    void *PyType_GetSlot(PyTypeObject *, int)
    int Py_EnterRecursiveCall(const char *) except *
    void Py_LeaveRecursiveCall()


def may_have_zone(value, frozenset records not None, /):
    """False if no datetime in a value has a `ZoneInfo`. `records` are the classes with fields."""
    return visit(<PyObject *>value, <void *>records) != 0


cdef int visit(PyObject *pointer, void *records) except -1:
    cdef PyTypeObject *kind = Py_TYPE(pointer)
    cdef int found
    one = <object>pointer
    if isinstance(one, (str, int, float, bytes)):
        return 0
    if not (isinstance(one, (list, tuple, dict)) or <object>kind in <frozenset>records):
        if type(one) is datetime:
            return isinstance(one.tzinfo, ZoneInfo)
        return PyType_GetSlot(kind, Py_tp_iter) != NULL  # another kind of collection
    if not kind.tp_flags & Py_TPFLAGS_HAVE_GC:
        return 1
    Py_EnterRecursiveCall(" in an answer")
    found = kind.tp_traverse(pointer, <visitproc>visit, records)
    Py_LeaveRecursiveCall()
    return found
