# cython: language_level=3, auto_pickle=False, autotestdict=False
"""Makes and examines instances without running any code of their class."""

cimport cython
from cpython.dict cimport PyDict_Next
from cpython.list cimport PyList_New, PyList_SET_ITEM
from cpython.object cimport (
    Py_TPFLAGS_HAVE_GC, PyObject, PyObject_GenericGetAttr, PyObject_GenericSetAttr, PyTypeObject,
    visitproc,
)
from cpython.ref cimport Py_INCREF
from cpython.tuple cimport PyTuple_GET_ITEM, PyTuple_GET_SIZE
from libc.string cimport memcmp

include "reference_counts.pxi"

cdef extern from "Python.h":
    PyTypeObject *Py_TYPE(PyObject *)
    object PyType_GenericAlloc(PyTypeObject *, Py_ssize_t)
    int PyObject_GenericSetDict(object, object, void *) except -1
    PyTypeObject PyDict_Type, PyList_Type, PySet_Type, PyTuple_Type

cdef extern from *:
    """
    #define set_slot(slot, owner, value) Py_TYPE(slot)->tp_descr_set(slot, owner, value)
    static int is_text(PyObject *one, PyObject *text) {
        if (!PyUnicode_CheckExact(one) || PyUnicode_KIND(one) != PyUnicode_KIND(text)) return 0;
        Py_ssize_t size = PyUnicode_GET_LENGTH(text);
        return PyUnicode_GET_LENGTH(one) == size
            && !memcmp(PyUnicode_DATA(one), PyUnicode_DATA(text), size * PyUnicode_KIND(text));
    }
    """
    bint is_text(PyObject *, PyObject *)
    int set_slot(object, object, object) except -1

cdef object allocate = object.__new__


cpdef bytes memory_image(value):
    """An object's own memory, without its reference count and type."""
    cdef Py_ssize_t size = Py_TYPE(<PyObject*> value).tp_basicsize - sizeof(PyObject)
    return (<char*> <PyObject*> value + sizeof(PyObject))[:size]


cpdef bint has_memory_image(value, bytes image) except -1:
    """Whether `memory_image` would return `image`."""
    cdef Py_ssize_t size = Py_TYPE(<PyObject*> value).tp_basicsize - sizeof(PyObject)
    cdef const char* memory = <char*> <PyObject*> value + sizeof(PyObject)
    return len(image) == size and memcmp(memory, <const char*> image, size) == 0


cpdef object own_attribute(value, str name):
    """`getattr` without the class's hooks, which make it three times as slow for a model."""
    return PyObject_GenericGetAttr(value, name)


cpdef list values_in_order(dict given, tuple names):
    """The values of a dict whose keys are just `names`, in that order. Otherwise None."""
    cdef PyObject *name
    cdef PyObject *value
    cdef Py_ssize_t position = 0, at = 0
    if len(given) != len(names):
        return None
    cdef list values = PyList_New(len(names))
    while PyDict_Next(given, &position, &name, &value):
        if name != PyTuple_GET_ITEM(names, at) and not is_text(name, PyTuple_GET_ITEM(names, at)):
            return None
        Py_INCREF(<object>value)
        PyList_SET_ITEM(values, at, <object>value)
        at += 1
    return values


def new_object(cls, dict fields not None, /):
    """An instance with these attributes, even if it is frozen."""
    cdef PyObject *name
    cdef PyObject *value
    cdef Py_ssize_t position = 0
    made = allocate(cls)
    while PyDict_Next(fields, &position, &name, &value):
        PyObject_GenericSetAttr(made, <object>name, <object>value)
    return made


def new_object_with(cls, dict fields not None, /):
    """An instance that takes over a dict as its `__dict__`. Its class has no built-in base."""
    made = PyType_GenericAlloc(<PyTypeObject *>cls, 0)
    # `PyObject_GenericSetDict` may leave the instance's inline values in charge.
    PyObject_GenericSetAttr(made, "__dict__", fields)
    return made


@cython.final
cdef class ModelMaker:
    """Makes the instances of a pydantic model, which has fields with these names.

    `slots` names the attributes for the set fields, the extra ones and the private ones.
    """

    cdef type cls
    cdef object names, given, extra, private

    def __init__(self, cls, names, slots):
        self.cls, self.names = <type>cls, frozenset(names)
        self.given, self.extra, self.private = [
            next(vars(base)[name] for base in cls.__mro__[::-1] if name in vars(base))
            for name in slots
        ]
        if not all(hasattr(slot, "__set__") for slot in (self.given, self.extra, self.private)):
            raise TypeError(f"{cls.__name__} lacks the slots of a model")

    def make(self, dict fields not None, /):
        """A model that takes over a dict of all its fields."""
        made = PyType_GenericAlloc(<PyTypeObject *>self.cls, 0)
        PyObject_GenericSetDict(made, fields, NULL)
        set_slot(self.given, made, set(self.names))
        set_slot(self.extra, made, None)
        set_slot(self.private, made, None)
        return made


def is_unshared(list holder not None, tuple records not None, /):
    """Whether nothing but `holder` leads to the containers in it, or to instances of `records`.

    Objects of other classes are taken to be immutable.
    """
    return not Py_TYPE(<PyObject *>holder).tp_traverse(
        <PyObject *>holder, <visitproc>find_shared, <void *>records
    )


cdef int find_shared(PyObject *one, void *records) noexcept:
    cdef PyTypeObject *kind = Py_TYPE(one)
    cdef bint has_parts = kind == &PyDict_Type or kind == &PyList_Type or kind == &PySet_Type
    cdef Py_ssize_t at
    if kind == &PyTuple_Type:
        has_parts = PyTuple_GET_SIZE(<object>one) > 0  # there is only one empty tuple
    elif not has_parts:
        for at in range(PyTuple_GET_SIZE(<object>records)):
            has_parts |= PyTuple_GET_ITEM(<object>records, at) == <PyObject *>kind
    if not has_parts:
        return 0
    if refs_of(one) > 1 or not kind.tp_flags & Py_TPFLAGS_HAVE_GC:
        return 1
    return kind != &PySet_Type and kind.tp_traverse(one, <visitproc>find_shared, records)
