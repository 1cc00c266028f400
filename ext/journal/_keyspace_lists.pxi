# The methods with which stored lists, and hashes whose fields expire, pass the barrier.
# Included by _keyspace.pyx. Uses its parts barrier, homes, logs, review.
#
# `guard` puts each of them beside the class's own method, which still serves every container that
# is not in the table of homes. They leave errors to that method too, so that those read as usual.

from operator import index as as_index

cdef extern from "Python.h":
    bint PyIndex_Check(object value)
    Py_ssize_t PyNumber_AsSsize_t(object value, PyObject* overflow_error) except? -1


cdef object call_plain(object items, str method, tuple arguments):
    mute(items, True)
    try:
        return getattr(items, method)(*arguments)
    finally:
        mute(items, False)


cdef int change_copy(object items, str method, tuple arguments, dict keywords=None) except -1:
    """Make a change that may move every element, by way of a copy."""
    copy = items.copy()
    try:
        getattr(copy, method)(*arguments, **(keywords or {}))
    finally:  # a sort that fails may have moved some elements
        change(items, 0, len(items), copy if type(copy) is list else list(copy))
    return 0


cdef inline Py_ssize_t valid_index(object items, object index) except -2:
    """The index counted from the front, or -1 if the plain method would refuse it."""
    if not PyIndex_Check(index):
        return -1
    cdef Py_ssize_t size = len(items), at = PyNumber_AsSsize_t(index, NULL)
    if at < 0:
        at += size
    return at if 0 <= at < size else -1


cdef object elements_to_add(object items, object added):
    if not PyList_Check(items):
        return items._elements_to_add(added)
    return list(added) if added is items or type(added) is StoredList else added


cdef object take(object items, Py_ssize_t at):
    value = items[at]
    change(items, at, 1, ())
    return value


class ListChanges:
    def __setitem__(self, index, value, /):
        cdef Py_ssize_t at = valid_index(self, index)
        if at >= 0:
            change(self, at, 1, (value,))
        elif type(index) is not slice:
            call_plain(self, "__setitem__", (index, value))
        elif index.step is None or index.step == 1:
            added = list(elements_to_add(self, value))
            start, stop, _ = index.indices(len(self))
            change(self, start, max(0, stop - start), added)
        else:
            change_copy(self, "__setitem__", (index, value))

    def __delitem__(self, index, /):
        cdef Py_ssize_t at = valid_index(self, index)
        if at >= 0:
            change(self, at, 1, ())
        elif type(index) is not slice:
            call_plain(self, "__delitem__", (index,))
        elif index.step is None or index.step == 1:
            self[index] = ()
        else:
            change_copy(self, "__delitem__", (index,))

    def __init__(self, added=(), /):
        self.clear()
        self.extend(added)

    def append(self, value, /):
        change(self, len(self), 0, (value,))

    def extend(self, added, /):
        added = elements_to_add(self, added)
        if type(added) is list or type(added) is tuple:
            change(self, len(self), 0, added)
            return
        for value in added:  # a generator may look at the list
            change(self, len(self), 0, (value,))

    def __iadd__(self, added, /):
        self.extend(added)
        return self

    def insert(self, index, value, /):
        change(self, slice(as_index(index), None).indices(len(self))[0], 0, (value,))

    def pop(self, index=-1, /):
        cdef Py_ssize_t at = valid_index(self, index)
        return take(self, at) if at >= 0 else call_plain(self, "pop", (index,))

    def remove(self, value, /):
        if value in self:
            change(self, self.index(value), 1, ())
        else:
            call_plain(self, "remove", (value,))

    def clear(self, /):
        change(self, 0, len(self), ())

    def sort(self, /, **options):
        change_copy(self, "sort", (), options)

    def reverse(self, /):
        change_copy(self, "reverse", ())

    def __imul__(self, times, /):
        change_copy(self, "__imul__", (times,))
        return self

    # Only a deque has these.

    def appendleft(self, value, /):
        change(self, 0, 0, (value,))

    def extendleft(self, added, /):
        for value in elements_to_add(self, added):
            change(self, 0, 0, (value,))

    def popleft(self, /):
        return take(self, 0) if len(self) else call_plain(self, "popleft", ())

    def pop_tail(self, /):
        return self.pop()

    def rotate(self, steps=1, /):
        for _ in range(steps if 0 < steps < len(self) else 0):
            self.appendleft(self.pop())
        for _ in range(-steps if -len(self) < steps < 0 else 0):
            self.append(self.popleft())
        if abs(steps) >= len(self):
            change_copy(self, "rotate", (steps,))

    # Only a long list has these.

    def push_first(self, value, /):
        change(self, 0, 0, (value,))
        return len(self)

    def push_last(self, value, /):
        change(self, len(self), 0, (value,))
        return len(self)

    def keep(self, start, stop, /):
        del self[stop:], self[:start]


class HashChanges:
    """A watcher misses an assignment of the same object, and nodes differ in which are the same."""

    def __setitem__(self, field, value, /):
        cdef Log log = log_of(self)
        # Storing a container back, as `+=` does, is a change in place.
        is_stored = PyDict_GetItemWithError(self, field) == <PyObject*> value
        is_put_back = is_stored and not is_plain(value)
        PyDict_SetItem(self, field, value)
        if log is not None and log.is_fetched and not (is_put_back or log.journal.commands):
            (<HashLog> log).assigned_fields.add(field)

    def update(self, /, *args, **kwargs):
        for field, value in dict(*args, **kwargs).items():
            self[field] = value

    def __ior__(self, other, /):
        self.update(other)
        return self


def guard(kind, /):
    """Make a class of lists, or of hashes whose fields expire, tell the barrier of its changes."""
    for name, noting in vars(HashChanges if issubclass(kind, dict) else ListChanges).items():
        if callable(noting) and hasattr(kind, name):
            setattr(kind, name, new_guarded_method(getattr(kind, name), noting))
    if not issubclass(kind, dict):  # the watcher hears when a dict is freed
        remove_entries_of(kind)
    return kind


concat_in_place(guard(StoredList))
