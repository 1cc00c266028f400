# cython: language_level=3, auto_pickle=False, autotestdict=False
"""Makes instances from their fields, without running any code of their class."""

from cpython.dict cimport PyDict_Next
from cpython.object cimport PyObject, PyObject_GenericSetAttr

cdef object allocate = object.__new__


def new_object(cls, dict fields not None, /):
    """An instance with these attributes, even if it is frozen."""
    cdef PyObject *name
    cdef PyObject *value
    cdef Py_ssize_t position = 0
    made = allocate(cls)
    while PyDict_Next(fields, &position, &name, &value):
        PyObject_GenericSetAttr(made, <object>name, <object>value)
    return made


def new_model(cls, frozenset names not None, dict fields not None, /):
    """A pydantic model that takes over a dict of all its fields, which have these names."""
    made = allocate(cls)
    PyObject_GenericSetAttr(made, "__dict__", fields)
    PyObject_GenericSetAttr(made, "__pydantic_fields_set__", set(names))
    PyObject_GenericSetAttr(made, "__pydantic_extra__", None)
    PyObject_GenericSetAttr(made, "__pydantic_private__", None)
    return made
