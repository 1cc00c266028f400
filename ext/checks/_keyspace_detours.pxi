# Follows C code that reads a list's or dict's memory. Included by _keyspace.pyx.
#
# A large container relies on its methods, to tell the journal which parts a handler reaches
# (_keyspace_tracked.pxi), or to copy them for a read (_keyspace_copies.pxi). Some C functions go
# past those methods, and would hand out a stored part itself. detours.h leads them here:
#
#     dict.get(users, name), map(list.pop, queues)   call the container's own method
#     operator.concat([], jobs)                      gets a plain list
#     heapq's functions                              work by subscript (_keyspace_heaps.pxi)
#     a converter of pydantic or msgspec             runs once the memory has nothing to hide
#
# Python's other functions use the methods, unless a program names one such as `list.__iter__`.

import sys
from types import MethodDescriptorType

cdef extern from "detours.h":
    PyObject* detoured_kinds
    bint (*may_convert_ours)() noexcept
    int (*before_conversion)(object argument) except -1
    object (*find_override)(object method, object name, object container)
    bint add_detour(object function, Py_ssize_t position, object target) noexcept
    bint add_converter(object function) noexcept
    int add_method_detour(object method) except -1

# Those that we have yet to follow, by module. We import none of them ourselves.
cdef dict _converters = {
    "pydantic_core": (
        "SchemaValidator.validate_python", "SchemaValidator.validate_assignment",
        "SchemaSerializer.to_python", "SchemaSerializer.to_json", "to_json", "to_jsonable_python",
    ),
    "msgspec": ("convert", "to_builtins"),
}


cdef int follow_converters() except -1:
    """Call this when a program gets a large container. We leave other programs alone."""
    for name in _converters:
        if name in sys.modules:
            return follow_converters_of(name)
    return 0


cdef int follow_converters_of(str name) except -1:
    try:
        functions = operator.attrgetter(*_converters[name])(sys.modules[name])
    except (AttributeError, KeyError):  # another thread is importing it, or has been quicker
        return 0
    for function in functions if _converters.pop(name, None) else ():
        add_converter(function)
    return follow_converters()


cdef bint are_ours_in_use() noexcept:
    if handling_journal is not NULL and (<Journal> handling_journal).tracked:
        return True
    return refs_of(<PyObject*> _lazy_mark) > 1


cdef int open_up(object argument) except -1:
    """Lend or copy all parts of our containers in a value, so that C code may take them."""
    cdef list values = [argument]
    cdef dict met = {}  # it holds each container, since a read-only copy is made at each use
    while values:
        value = values.pop()
        if not (PyDict_Check(value) or PyList_Check(value) or PyTuple_Check(value)):
            continue
        if address_of(value) in met or isinstance(value, Keyspace):
            continue
        met[address_of(value)] = value
        if type(value) is LazyDict or type(value) is LazyList:
            value._show()
        elif type(value) in _plain_kinds:
            lend_entries(value) if PyDict_Check(value) else lent_slice(value, slice(None))
        add_containers(values, value)
    return 0


cdef int add_containers(list values, object holder) except -1:
    """Append what may be a container in the memory of a dict, list or tuple."""
    cdef PyObject* part
    cdef Py_ssize_t at = 0
    if PyDict_Check(holder):
        while PyDict_Next(holder, &at, NULL, &part):
            if not is_scalar(part):
                values.append(<object> part)
        return 0
    for at in range(PySequence_Fast_GET_SIZE(holder)):
        part = PySequence_Fast_GET_ITEM(holder, at)
        if not is_scalar(part):
            values.append(<object> part)
    return 0


cdef object override_of(object method, object name, object container):
    """Return the function to call in place of a method of `dict` or `list`, or None."""
    kind = type(container)
    found = getattr(kind, name, method)
    if found is method or not isinstance(container, method.__objclass__):
        return None
    if kind not in _plain_kinds:
        return found
    # A plain type's own method may be the caller, by way of `super()`.
    is_plain_method = found is getattr(_plain_kinds[kind], name)
    return None if is_plain_method or tracking_log(container) is None else found


def _concat(one, items, /):
    return operator.concat(one, items[:])


cdef divert_functions():
    global detoured_kinds, may_convert_ours, before_conversion, find_override
    _detoured_kinds.extend((LazyDict, LazyList, ReadOnlyDict, ReadOnlyList))
    detoured_kinds = <PyObject*> _detoured_kinds
    add_ref(detoured_kinds)  # the detours stay while Python exits
    may_convert_ours, before_conversion, find_override = are_ours_in_use, open_up, override_of
    for plain in (dict, list):
        tracked_kind(plain)
        for method in vars(plain).values():
            if type(method) is MethodDescriptorType:
                add_method_detour(method)

    for function, position, target in (*heap_detours(), (operator.concat, 1, _concat)):
        if not add_detour(function, position, target):
            raise ImportError(f"pyraft-fast cannot follow {function}; use a supported CPython")


divert_functions()
