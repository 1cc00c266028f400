# cython: language_level=3, auto_pickle=False, autotestdict=False
"""Notices that a command has changed an indexed field of a value in place.

Nothing tells us about `order.state = "paid"`. So we remember which object each indexed field was,
and compare identities before a query. A value to which the command no longer refers cannot change
until it is fetched again, so it is compared for the last time and forgotten.

A false alarm only costs time, since the entries of that value are then computed again.
"""

cimport cython
from cpython.dict cimport PyDict_Next
from cpython.exc cimport PyErr_Clear
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.object cimport Py_TPFLAGS_HAVE_GC, PyObject, PyTypeObject, visitproc
from cpython.ref cimport Py_XDECREF
from libc.stdint cimport uint64_t

from collections import deque
from decimal import Decimal
from enum import Enum
from types import FunctionType, ModuleType
from uuid import UUID

include "reference_counts.pxi"

cdef extern from "Python.h":
    PyTypeObject *Py_TYPE(PyObject *)
    bint PyDict_Check(PyObject *)
    PyObject *PyObject_GenericGetAttr(PyObject *, PyObject *)
    PyObject **_PyObject_GetDictPtr(PyObject *)
    PyObject *_PyType_Lookup(PyTypeObject *, PyObject *)

cdef extern from *:
    """
    #define is_descriptor(one) (Py_TYPE(one)->tp_descr_get != NULL)
    """
    bint is_descriptor(PyObject *)

cdef enum:
    FIELD  # an attribute is still the same object
    PARTS  # a container or record still consists of the same objects
    OPAQUE  # we cannot look inside, so it may always have changed
    DEPTH_MAX = 64
    OWN_REFERENCES = 2  # one from its parent or the table, and one from us
    YOUNG_QUERIES = 4  # after which a value that is still in use is likely to stay so
    SWEEP_QUERIES = 64  # between the searches for older values that are no longer in use

cdef tuple CONTAINERS = (dict, list, set, tuple, frozenset, deque)
cdef tuple CONSTANTS = (type, Enum, UUID, Decimal, FunctionType, ModuleType)
cdef uint64_t ALL = <uint64_t>-1

cdef struct Probe:  # its pointers are borrowed from `Watched.kept`
    int kind
    uint64_t indexes  # a bit for each index that depends on it
    PyObject *owner
    PyObject *name  # of a field
    PyObject *expected  # the field's value, or a list of the parts

cdef struct Step:  # of a `Plan`
    Probe *probe
    PyObject *watched
    Py_ssize_t position  # of a field in its owner's `__dict__`, or -1
    PyObject *name  # the very object that is its key there

cdef struct Comparison:
    PyObject *parts
    Py_ssize_t at


cdef int each_part(PyObject *owner, visitproc visit, void *state) except -1:
    """Call `visit` for the objects that one refers to, until it returns something else than 0."""
    cdef PyObject *key
    cdef PyObject *item
    cdef Py_ssize_t position = 0
    cdef int result = 0
    if not PyDict_Check(owner):
        return Py_TYPE(owner).tp_traverse(owner, visit, state)
    while not result and PyDict_Next(<object>owner, &position, &key, &item):  # with its keys
        result = visit(key, state) or visit(item, state)
    return result


cdef int list_part(PyObject *part, void *parts) except -1:
    (<list>parts).append(<object>part)
    return 0


cdef int compare_part(PyObject *part, void *state) except -1:
    cdef Comparison *comparison = <Comparison *>state
    cdef Py_ssize_t at = comparison.at
    comparison.at += 1
    return at >= len(<list>comparison.parts) or <PyObject *>(<list>comparison.parts)[at] != part


cdef inline bint differs(Probe *probe) except -1:
    cdef PyObject *found
    cdef Comparison comparison
    if probe.kind == FIELD:
        found = PyObject_GenericGetAttr(probe.owner, probe.name)
        if found == NULL:
            PyErr_Clear()
        Py_XDECREF(found)
        return found != probe.expected
    if probe.kind == OPAQUE:
        return True
    comparison.parts, comparison.at = probe.expected, 0
    if each_part(probe.owner, <visitproc>compare_part, &comparison):
        return True
    return comparison.at != len(<list>probe.expected)


cdef inline PyObject *attributes_of(PyObject *owner) noexcept:
    cdef PyObject **place = _PyObject_GetDictPtr(owner)
    return NULL if place == NULL else place[0]


cdef check_attribute_dicts():
    """We must find an object's dict."""
    sample = type("Sample", (), {})()
    sample.field = 1
    cdef PyObject *found = attributes_of(<PyObject *>sample)
    attributes = vars(sample)
    if found != <PyObject *>attributes:
        raise ImportError("pyraft-fast cannot watch attributes; use a supported CPython")


check_attribute_dicts()


cdef bint is_among_parts(PyObject *attributes, Probe *probe) noexcept:
    """Whether an object's dict is one of its parts. Python may list only the values in it."""
    if probe.kind == PARTS:
        for part in <list>probe.expected:
            if <PyObject *>part == attributes:
                return True
    return False


cdef inline bint has_parts(value) noexcept:
    return Py_TYPE(<PyObject *>value).tp_flags & Py_TPFLAGS_HAVE_GC


@cython.final
@cython.internal
@cython.no_gc  # only its `FieldWatch` refers to it, and that is dropped when the command ends
cdef class Watched:
    """One value, and what its indexed fields were."""

    cdef object name, value
    cdef Py_ssize_t age  # in queries
    cdef bint is_dropped
    cdef list kept  # so that no address is reused
    cdef Probe *probes
    cdef Py_ssize_t size
    cdef bint is_too_deep
    cdef bint is_remembered  # the transaction has one more reference to the value

    def __dealloc__(self):
        PyMem_Free(self.probes)

    cdef add(self, int kind, uint64_t indexes, owner, name, expected):
        cdef void *grown
        if self.size % 4 == 0:
            grown = PyMem_Realloc(self.probes, (self.size + 4) * sizeof(Probe))
            if grown == NULL:
                raise MemoryError
            self.probes = <Probe *>grown
        self.kept.append(expected)
        self.probes[self.size] = Probe(
            kind, indexes, <PyObject *>owner, <PyObject *>name, <PyObject *>expected
        )
        self.size += 1

    cdef add_fields(self, value, dict fields, uint64_t indexes, tuple records):
        """Watch some fields of a value, or all of it if `fields` is None."""
        cdef PyObject *found
        if fields is None or not has_parts(value) or isinstance(value, CONTAINERS):
            return self.add_whole(value, indexes, records, None, 0)
        for name, (users, inner) in fields.items():
            found = PyObject_GenericGetAttr(<PyObject *>value, <PyObject *>name)
            if found == NULL:
                PyErr_Clear()
                self.add(OPAQUE, users, value, None, None)
                continue
            field = <object>found
            Py_XDECREF(found)
            self.add(FIELD, users, value, name, field)
            self.add_fields(field, inner, users, records)

    cdef add_whole(self, value, uint64_t indexes, tuple records, set seen, int depth):
        """Watch a value and all objects in it. `seen` has the addresses of those that we watch."""
        cdef list parts
        if type(value) is int or type(value) is str:
            return
        if not has_parts(value):
            if type(value).__hash__ is None or type(value) in records:  # as a bytearray
                self.add(OPAQUE, indexes, value, None, None)
            return
        if isinstance(value, CONSTANTS) or (type(value) is tuple and not value):
            return
        if depth == DEPTH_MAX:
            self.is_too_deep = True
            return self.add(OPAQUE, indexes, value, None, None)
        if seen is None:
            seen = set()
        if id(value) in seen:
            return
        seen.add(id(value))
        parts = []
        attributes_of(<PyObject *>value)  # this makes its dict, which would count as a change later
        each_part(<PyObject *>value, <visitproc>list_part, <void *>parts)
        self.add(PARTS, indexes, value, None, parts)
        for part in parts:
            self.add_whole(part, indexes, records, seen, depth + 1)

    cdef bint has_changed(self, uint64_t indexes) except -1:
        cdef Py_ssize_t at
        for at in range(self.size):
            if self.probes[at].indexes & indexes and differs(&self.probes[at]):
                return True
        return False

    cdef bint is_in_use(self) noexcept:
        """Whether the command can still reach an indexed field without fetching the value."""
        cdef Py_ssize_t at
        cdef PyObject *attributes
        cdef PyObject *value = <PyObject *>self.value
        if refs_of(value) > OWN_REFERENCES + self.is_remembered or self.is_too_deep:
            return True
        for at in range(self.size):
            if self.probes[at].owner != value and refs_of(self.probes[at].owner) > OWN_REFERENCES:
                return True
            attributes = attributes_of(self.probes[at].owner)  # it may have kept `vars(order)`
            if attributes != NULL and refs_of(attributes) > 1:
                if not is_among_parts(attributes, &self.probes[at]):  # or it has its own probe
                    return True
        return False


@cython.final
@cython.internal
cdef class Plan:
    """The probes of many values for one index, side by side, so that they are quick to check.

    A command that holds n values and makes a query for each has n * n of them to compare. Asking
    each `Watched` instead makes such a command six times as slow at n = 1,000.
    """

    cdef Step *steps
    cdef Py_ssize_t size, capacity
    cdef Py_ssize_t values  # how many of the watch's old values it covers

    def __dealloc__(self):
        PyMem_Free(self.steps)

    cdef add(self, Watched watched, uint64_t indexes):
        cdef void *grown
        cdef Probe *probe
        cdef Py_ssize_t at
        if self.size + watched.size > self.capacity:
            grown = PyMem_Realloc(self.steps, 2 * (self.size + watched.size) * sizeof(Step))
            if grown == NULL:
                raise MemoryError
            self.steps, self.capacity = <Step *>grown, 2 * (self.size + watched.size)
        for at in range(watched.size):
            probe = &watched.probes[at]
            if probe.indexes & indexes:
                self.steps[self.size] = Step(probe, <PyObject *>watched, -1, NULL)
                if probe.kind == FIELD:
                    locate(&self.steps[self.size], watched.kept)
                self.size += 1
        self.values += 1

    cdef find_changed(self, list found):
        cdef Step *step
        cdef Py_ssize_t at
        for at in range(self.size):
            step = &self.steps[at]
            if step.position >= 0 and is_in_position(step):
                continue
            if not (<Watched>step.watched).is_dropped and differs(step.probe):
                found.append(<object>step.watched)


cdef locate(Step *step, list kept):
    """Find a field's position in its owner's `__dict__`, which is quicker than its name."""
    cdef Probe *probe = step.probe
    cdef PyObject *attributes = attributes_of(probe.owner)
    cdef PyObject *declared = _PyType_Lookup(Py_TYPE(probe.owner), probe.name)
    cdef PyObject *name
    cdef PyObject *field
    cdef Py_ssize_t position = 0, following = 0
    if attributes == NULL or (declared != NULL and is_descriptor(declared)):
        return
    while PyDict_Next(<object>attributes, &following, &name, &field):
        if field == probe.expected and type(<object>name) is str:
            if <object>name == <object>probe.name:
                kept.append(<object>name)
                step.position, step.name = position, name
                return
        position = following


cdef inline bint is_in_position(Step *step) noexcept:
    """Whether a field is still the same object, in the same position."""
    cdef PyObject *name
    cdef PyObject *field
    cdef Py_ssize_t position = step.position
    cdef PyObject *attributes = attributes_of(step.probe.owner)
    if attributes == NULL or not PyDict_Next(<object>attributes, &position, &name, &field):
        return False
    return name == step.name and field == step.probe.expected


@cython.final
cdef class FieldWatch:
    """Watches the values of one table during one command.

    `fields` maps the name of each indexed field to a pair: a bit for each index that uses it, and
    such a dict for the fields inside it. None in place of a dict stands for the whole value.
    `records` are the classes of the values' parts.
    """

    cdef dict fields
    cdef tuple records
    cdef dict watched  # by name
    cdef list young, old  # the same, and some that were dropped
    cdef dict plans  # for the old ones, by the bit of their index
    cdef Py_ssize_t queries
    cdef readonly Py_ssize_t comparisons  # of values, so far

    def __init__(self, dict fields, records, /):
        self.fields, self.records = fields, tuple(records)
        self.watched, self.young, self.old, self.plans = {}, [], [], {}

    cdef start(self, name, value, bint is_remembered):
        cdef Watched watched = Watched.__new__(Watched)
        watched.name, watched.value, watched.is_remembered = name, value, is_remembered
        watched.kept = []
        watched.add_fields(value, self.fields, ALL, self.records)
        self.discard(name)
        self.watched[name] = watched
        self.young.append(watched)

    def add(self, str name not None, value, bint is_remembered, /):
        """Watch an item from now on. Returns True if it replaces an object that had changed."""
        cdef Watched known = self.watched.get(name)
        if known is not None and known.value is value:
            return False
        self.start(name, value, is_remembered)
        if len(self.young) > 2 * len(self.watched) + SWEEP_QUERIES:
            self.young = [one for one in self.young if not (<Watched>one).is_dropped]
        return known is not None and known.has_changed(ALL)

    cpdef discard(self, str name):
        """Watch an item no longer."""
        cdef Watched known = self.watched.pop(name, None)
        if known is not None:
            known.is_dropped = True

    def changed(self, uint64_t indexes, /):
        """The names of the items whose fields in these indexes may have changed, and maybe more.

        Each change is reported once, whichever indexes it concerns.
        """
        cdef Watched watched
        cdef list found = [], names = []
        self.queries += 1
        if self.queries % SWEEP_QUERIES == 0:
            self.sweep()
        self.comparisons += len(self.young) + len(self.old)
        if self.old:
            self.plan_for(indexes).find_changed(found)
        if self.young:
            self.check_young(indexes, found)
        for watched in found:
            if not watched.is_dropped:  # it stays, since its new parts may be in use
                names.append(watched.name)
                self.start(watched.name, watched.value, watched.is_remembered)
        return names

    cdef Plan plan_for(self, uint64_t indexes):
        cdef Plan plan = self.plans.get(indexes)
        if plan is None:
            plan = self.plans[indexes] = Plan()
        while plan.values < len(self.old):
            plan.add(self.old[plan.values], indexes)
        return plan

    cdef check_young(self, uint64_t indexes, list found):
        cdef Watched watched
        cdef bint is_in_use
        cdef list young = []
        for watched in self.young:
            if watched.is_dropped:
                continue
            is_in_use = watched.is_in_use()
            watched.age += 1
            if watched.has_changed(indexes if is_in_use else ALL):
                found.append(watched)
            elif not is_in_use:
                self.discard(watched.name)
            else:
                (young if watched.age < YOUNG_QUERIES else self.old).append(watched)
        self.young = young

    cdef sweep(self):
        """Leave the old values that are no longer in use to `check_young`."""
        cdef Watched watched
        cdef list old = []
        for watched in self.old:
            if not watched.is_dropped:
                (old if watched.is_in_use() else self.young).append(watched)
        if len(old) < len(self.old):
            self.plans, self.old = {}, old
