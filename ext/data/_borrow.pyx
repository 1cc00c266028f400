# cython: language_level=3, auto_pickle=False, autotestdict=False
"""A loop over a machine's dict, which forgets the values that were neither changed nor kept.

Encoding a value again would cost more than decoding it. So it is listed as the objects that it
consists of, and after each container comes its reference count. `order.lines.append(line)` changes
the objects, and `found.append(order.lines)` a count. The list refers to every object, so no address
is reused meanwhile.

A value is forgotten only if each of its objects is known to be immutable, or is a container or
record whose parts we can list. With any other object in it, it is kept and encoded again.
"""

cimport cython
from cpython.dict cimport PyDict_GetItem, PyDict_Next
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.object cimport Py_TPFLAGS_HAVE_GC, PyObject, PyTypeObject, visitproc
from cpython.ref cimport Py_XDECREF, Py_XINCREF

from collections import Counter, defaultdict, deque
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from uuid import UUID

include "reference_counts.pxi"

cdef extern from "Python.h":
    PyTypeObject *Py_TYPE(PyObject *)
    bint PyType_IsSubtype(PyTypeObject *, PyTypeObject *)
    Py_ssize_t PyTuple_GET_SIZE(PyObject *)
    PyObject *PyTuple_GET_ITEM(PyObject *, Py_ssize_t)
    PyTypeObject PyBool_Type, PyDict_Type, PyFloat_Type, PyLong_Type, PySet_Type, PyUnicode_Type

cdef enum:
    RECENT = 4  # the loop's variables may still refer to the latest values
    DEPTH_MAX = 64  # a deeper value is kept, since it may contain itself

cdef struct Listing:  # a value's name, and then its objects
    PyObject **objects
    Py_ssize_t size, capacity
    Py_ssize_t at  # the next object to compare; 0 while they are listed
    int depth
    bint marks_ends  # NULL follows a container's parts, so that no element passes for its count
    PyObject *classes  # a tuple of those that have parts, with pydantic's models first
    Py_ssize_t models  # how many of those there are
    PyObject *leaves  # a tuple of the immutable classes

cdef tuple CONTAINERS = (list, set, tuple, frozenset, deque)
cdef object COUNTER = Counter, DEFAULT_DICT = defaultdict
cdef tuple LEAVES = (type, Enum, date, Decimal, UUID, bytes, time, timedelta)
cdef tuple EMPTY = ()  # all values share it, so its count means nothing


@cython.final
cdef class Loop:
    """The values of these names in a table, or with `key_of`, pairs of key and value.

    `records` are the classes of the values' parts, or None if the values must all be kept.
    `leaves` are the immutable classes that their type has besides the standard ones.
    """

    cdef object table, names, fetch, key_of, resizes
    cdef tuple classes, leaves
    cdef dict held, changes
    cdef set assigned
    cdef list read_set
    cdef Listing recent[RECENT]
    cdef Py_ssize_t count

    def __init__(self, table, names, key_of, records, leaves):
        self.table, self.names, self.key_of = table, iter(names), key_of
        models = [one for one in records or () if hasattr(one, "model_construct")]
        self.classes = None if records is None else (*models, *CONTAINERS, *records)
        self.leaves = (*LEAVES, *leaves)
        marks_ends = table.transaction.rules.marks_container_ends(table)
        for at in range(RECENT):
            self.recent[at].marks_ends = marks_ends
            self.recent[at].classes, self.recent[at].models = <PyObject *>self.classes, len(models)
            self.recent[at].leaves = <PyObject *>self.leaves
        self.fetch, self.resizes = table.fetch, table.resizes
        self.read_set = table.transaction.read_set
        self.held, self.changes, self.assigned = table.held, table.changes, table.assigned_names

    def __dealloc__(self):
        for at in range(RECENT):
            clear(&self.recent[at])
            PyMem_Free(self.recent[at].objects)

    def __iter__(self):
        return self

    def __next__(self):
        cdef Listing *listing = &self.recent[self.count % RECENT]
        cdef Py_ssize_t known
        name = next(self.names, None)
        if self.table.resizes != self.resizes:
            self.table.note_full_scan()  # raises if the command has ended
            while name is not None and not self.table.has(name):
                name = next(self.names, None)
        if name is None:
            for at in range(RECENT):
                self.give_back(&self.recent[at])
            raise StopIteration
        self.count += 1
        self.give_back(listing)
        known = len(self.held)
        value = self.fetch(name)
        if self.read_set:  # the command depends on all items anyway
            self.read_set.pop()
        if self.classes is not None and len(self.held) > known and name not in self.changes:
            value = None  # its count must be as it will be when the loop has moved on
            value = self.watch(name, listing)
        return value if self.key_of is None else (self.key_of(name), value)

    cdef watch(self, name, Listing *listing):
        cdef PyObject *value = PyDict_GetItem(self.held, name)
        if value == NULL:
            return self.fetch(name)
        listing.at = listing.depth = 0
        note(listing, <PyObject *>name)
        if visit(value, listing):
            clear(listing)
        return <object>value

    cdef give_back(self, Listing *listing):
        cdef PyObject *value
        if listing.size:
            name, listing.at = <object>listing.objects[0], 1
            value = NULL if name in self.assigned else PyDict_GetItem(self.held, name)
            if value != NULL and not visit(value, listing):
                del self.held[name]
            clear(listing)


cdef void clear(Listing *listing) noexcept:
    while listing.size:
        listing.size -= 1
        Py_XDECREF(listing.objects[listing.size])


cdef inline int note(Listing *listing, PyObject *one) except -1:
    """List an object, or return whether another one was listed here."""
    cdef void *grown
    if listing.at:
        listing.at += 1
        return listing.at > listing.size or listing.objects[listing.at - 1] != one
    if listing.size == listing.capacity:
        grown = PyMem_Realloc(listing.objects, (2 * listing.size + 64) * sizeof(PyObject *))
        if grown == NULL:
            raise MemoryError
        listing.objects, listing.capacity = <PyObject **>grown, 2 * listing.size + 64
    Py_XINCREF(one)
    listing.objects[listing.size] = one
    listing.size += 1
    return 0


cdef int visit(PyObject *one, void *state) except -1:
    """Go through a value, and return 1 at the first difference or unknown part."""
    cdef Listing *listing = <Listing *>state
    cdef PyTypeObject *kind = Py_TYPE(one)
    cdef Py_ssize_t at
    if note(listing, one):
        return 1
    if kind in (&PyUnicode_Type, &PyLong_Type, &PyFloat_Type, &PyBool_Type):
        return 0
    if one == <PyObject *>None or one == <PyObject *>EMPTY:
        return 0
    if kind in (&PyDict_Type, <PyTypeObject *>COUNTER, <PyTypeObject *>DEFAULT_DICT):
        return visit_parts(one, listing, NULL)
    for at in range(PyTuple_GET_SIZE(listing.classes)):
        if PyTuple_GET_ITEM(listing.classes, at) == <PyObject *>kind:
            if at < listing.models:
                return visit_parts(one, listing, <visitproc>visit_in_model)
            return visit_parts(one, listing, <visitproc>visit)
    for at in range(PyTuple_GET_SIZE(listing.leaves)):
        if PyType_IsSubtype(kind, <PyTypeObject *>PyTuple_GET_ITEM(listing.leaves, at)):
            return 0
    return 1


cdef int visit_in_model(PyObject *one, void *state) except -1:
    """A model's only set is `model_fields_set`, which is not stored."""
    return 0 if Py_TYPE(one) == &PySet_Type else visit(one, state)


cdef int visit_parts(PyObject *one, Listing *listing, visitproc each) except -1:
    cdef PyTypeObject *kind = Py_TYPE(one)
    cdef PyObject *key
    cdef PyObject *item
    cdef Py_ssize_t position = 0
    cdef int differs = 0
    if listing.depth == DEPTH_MAX or not kind.tp_flags & Py_TPFLAGS_HAVE_GC:
        return 1
    listing.depth += 1
    if each == NULL:  # a dict, whose `tp_traverse` leaves out the keys
        while not differs and PyDict_Next(<object>one, &position, &key, &item):
            differs = note(listing, key) or visit(item, listing)
    else:
        differs = kind.tp_traverse(one, each, listing)
    listing.depth -= 1
    if differs:
        return differs
    if listing.marks_ends and note(listing, NULL):
        return 1
    # Python shares small integers, so equal counts are the same object.
    count = <object>refs_of(one)
    return note(listing, <PyObject *>count)
