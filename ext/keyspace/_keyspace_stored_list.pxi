# The class of the lists that handlers get from the data.
# Included by _keyspace.pyx. Uses none of its other parts.
#
# Python reports the changes of a dict, but not those of a list. So a list that a handler can reach
# is an instance of `StoredList`, whose methods the journal guards (_keyspace_lists.pxi). In all
# else it passes for `list`, and whatever is made from it is a plain one.

cdef extern from "Python.h":
    object PyType_GenericAlloc(PyTypeObject* kind, Py_ssize_t count)
    int PyList_SetSlice(object items, Py_ssize_t start, Py_ssize_t stop, object added) except -1
    int PyList_SetItem(object items, Py_ssize_t at, PyObject* stolen) except -1
    PyTypeObject PyList_Type
    void add_ref "Py_INCREF"(PyObject* value)


class EqualToList(type):
    """Finds `list` in a table by type, of which PyYAML, `copy` and our own code have many."""

    def __eq__(cls, other):
        return other is cls or other is list

    def __ne__(cls, other):
        return not cls == other

    def __hash__(cls):
        return hash(list)


class StoredList(list, metaclass=EqualToList):
    __module__ = "builtins"
    __slots__ = ("_padding",)  # homes.h needs 64 bytes

    def __new__(cls, *arguments):
        return list(*arguments)

    @property
    def __class__(self):
        return list

    def __reduce_ex__(self, protocol, /):
        return list, (), None, iter(self)


StoredList.__name__ = StoredList.__qualname__ = "list"  # errors must read alike for both
cdef PyTypeObject* _stored_list_kind = <PyTypeObject*> StoredList


cdef inline bint is_list(PyTypeObject* kind) noexcept:
    return kind == _stored_list_kind or kind == &PyList_Type


cdef object stored_list(object elements):
    """A `StoredList` with the elements of a list or tuple."""
    items = PyType_GenericAlloc(_stored_list_kind, 0)
    PyList_SetSlice(items, 0, 0, elements)
    return items


cdef inline int set_element(object items, Py_ssize_t at, object value) except -1:
    """Bypass the methods of a list's class."""
    add_ref(<PyObject*> value)
    return PyList_SetItem(items, at, <PyObject*> value)
