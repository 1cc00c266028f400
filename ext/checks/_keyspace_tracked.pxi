# Shows the journal which parts of a large container a handler reaches. Included by _keyspace.pyx.
#
#     node.data["users"]["ann"]["tags"].append("new")
#
# Only Ann's record can change here, so we need not save 100,000 others. To learn that, we give
# "users" a *tracked* type while the handler's own code runs: a subclass whose methods lend each
# part that they hand out. Those of a list also report its changes. The object stays the same, and
# our own code sees only its plain type (`Journal.pause`).
#
# A handler can tell by `type(users) is dict`. C code can bypass these methods by reading the dict's
# memory, and _keyspace_detours.pxi follows the functions that we know to do so. If another
# extension hands out a part that way, a change to that part is neither checked nor undone.
#
# Those detours lead `dict.pop(users, name)` back to these methods, which therefore reach the plain
# ones through `call_plain` or the C API.

from operator import index as as_index

cdef extern from "Python.h":
    void Py_SET_TYPE(object value, PyTypeObject* kind)
    void drop_ref "Py_DECREF"(PyObject* value)

cdef dict _tracked_kinds = {}  # by plain type
cdef dict _plain_kinds = {}  # by tracked type
cdef list _detoured_kinds = []  # the tracked types, and those of copies


cdef object tracked_kind(object plain):
    """The tracked subclass of a type."""
    kind = _tracked_kinds.get(plain)
    if kind is None:
        if issubclass(plain, dict):
            methods = TrackedHash if hasattr(plain, "field_deadlines") else TrackedDict
        else:
            methods = TrackedList if plain is list else TrackedDeque
        # The name appears in errors, and whether a list is a `LongList` differs between nodes.
        name = "RedisList" if methods is TrackedDeque else plain.__name__
        kind = type(name, (methods, plain), {"__slots__": (), "__module__": "builtins"})
        if (kind.__basicsize__, kind.__dictoffset__, kind.__weakrefoffset__) != (
            plain.__basicsize__, plain.__dictoffset__, plain.__weakrefoffset__
        ):
            raise ImportError("pyraft-fast cannot track containers; use a supported CPython")
        _tracked_kinds[plain], _plain_kinds[kind] = kind, plain
        _detoured_kinds.append(kind)
    return kind


cdef inline object plain_kind(object value):
    return _plain_kinds.get(type(value), type(value))


cdef inline int set_kind(object value, object kind) except -1:
    # The garbage collector counts on an instance's reference to its class. Built-in ones have none,
    # but are immortal.
    cdef PyObject* old = <PyObject*> Py_TYPE(value)
    add_ref(<PyObject*> kind)
    Py_SET_TYPE(value, <PyTypeObject*> kind)
    drop_ref(old)
    return 0


cdef inline Log tracking_log(object container):
    """The log of a tracked container, or None in another thread or after the handler has ended."""
    return tracking_log_at(address_of(container))


cdef Log tracking_log_at(object address):
    cdef Log log = <Log> _logs.get(address)
    return log if log is not None and log.is_lent and log.journal.is_here() else None


cdef object call_plain(object container, object function, tuple arguments):
    """Return `function(container, *arguments)`, during which the container has its plain type."""
    kind = type(container)
    if kind not in _plain_kinds or tracking_log(container) is None:
        return function(container, *arguments)
    set_kind(container, _plain_kinds[kind])
    try:
        return function(container, *arguments)
    finally:
        set_kind(container, kind)


class Tracked:
    __slots__ = ()

    def __new__(cls, *args, **kwargs):
        return _plain_kinds[cls](*args, **kwargs)

    @property
    def __class__(self):
        return plain_kind(self)


cdef inline int lend_part(Log log, object place, object part, bint is_handed_out) except -1:
    """Lend the part at a key or index of a tracked container, whose `tracking_log` is `log`.

    `is_handed_out` says that the caller holds the part until the handler has got it.
    """
    if is_scalar(<PyObject*> part) or log is None or not is_unlisted(log, place, part):
        return 0
    # A digest has a key as the handler first spells it, so 1 must be listed before True can be.
    has_one_spelling = type(place) is str or type(log) is ListLog
    if is_handed_out and has_one_spelling and log.journal.open_loan(log, place, part):
        return 0
    return lend_for_good(log, place, part)


cdef inline bint is_unlisted(Log log, object place, object part) except -1:
    """Whether a part can change, and the log does not know it as one that is lent or new."""
    if type(log) is ListLog:
        elements = (<ListLog> log).elements
        return not (is_plain(part) or (elements and address_of(part) in elements))
    return isinstance(log, DictLog) and place not in (<DictLog> log).old and not is_plain(part)


cdef int lend_for_good(Log log, object place, object part) except -1:
    """Lend a part, and list it in its container's log, so that the review visits it."""
    cdef Py_ssize_t at, size
    if type(log) is not ListLog:
        PyDict_SetDefault((<DictLog> log).old, place, part)
    elif address_of(part) not in (<ListLog> log).elements:
        at, size = place, len(log.target)
        (<ListLog> log).element_at(part, at + size if at < 0 else at, size).count = 1
    return log.journal.lend(part, log.depth + 1)


# Dicts

cdef int lend_entry(object entries, object key, bint is_handed_out) except -1:
    cdef PyObject* found = PyDict_GetItemWithError(entries, key)
    if found is NULL or is_scalar(found):
        return 0
    return lend_part(tracking_log(entries), key, <object> found, is_handed_out)


cdef int lend_entries(object entries) except -1:
    for key in list(dict.keys(entries)):
        lend_entry(entries, key, False)
    return 0


@cython.final
@cython.internal
cdef class EntryIterator:
    """Over the items or the values of a tracked dict."""

    cdef object address
    cdef object items
    cdef bint gives_items

    def __cinit__(self, entries, order, bint gives_items, /):
        self.address, self.gives_items = address_of(entries), gives_items
        self.items = order(call_plain(entries, dict.items, ()))

    def __iter__(self):
        return self

    def __next__(self):
        cdef tuple item = next(self.items)
        value = item[1]
        if not is_scalar(<PyObject*> value):
            lend_part(tracking_log_at(self.address), item[0], value, True)
        return item if self.gives_items else value


class TrackedItems(ItemsView):
    """The items view of a tracked dict."""

    __slots__ = ()

    def __iter__(self):
        return EntryIterator(self._mapping, iter, True)

    def __reversed__(self):
        return EntryIterator(self._mapping, reversed, True)

    def __repr__(self):
        return repr(call_plain(self._mapping, dict.items, ()))


class TrackedValues(ValuesView):
    """The values view of a tracked dict."""

    __slots__ = ()

    def __iter__(self):
        return EntryIterator(self._mapping, iter, False)

    def __reversed__(self):
        return EntryIterator(self._mapping, reversed, False)

    def __repr__(self):
        return repr(call_plain(self._mapping, dict.values, ()))


class TrackedDict(Tracked):
    __slots__ = ()

    def __getitem__(self, key, /):
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        if found is NULL:
            raise KeyError(key)
        value = <object> found
        if not is_scalar(<PyObject*> value):
            lend_part(tracking_log(self), key, value, True)
        return value

    def get(self, key, default=None, /):
        lend_entry(self, key, True)
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        return default if found is NULL else <object> found

    def setdefault(self, key, default=None, /):
        lend_entry(self, key, True)
        return <object> PyDict_SetDefault(self, key, default)

    def pop(self, key, /, *default):
        lend_entry(self, key, False)
        return call_plain(self, plain_kind(self).pop, (key, *default))

    def popitem(self, /):
        if PyDict_Size(self):
            lend_entry(self, next(_dict_reversed(self)), False)
        return call_plain(self, plain_kind(self).popitem, ())

    def __iter__(self):
        """Overriding this makes `dict(entries)` and `{**entries}` use `__getitem__`."""
        return dict.__iter__(self)

    def items(self, /):
        return TrackedItems(self)

    def values(self, /):
        return TrackedValues(self)

    def copy(self, /):
        lend_entries(self)
        return call_plain(self, dict.copy, ())

    def __reduce_ex__(self, protocol, /):
        kind = dict if has_field_ttls(self) else plain_kind(self)
        return kind, (), None, None, iter(self.items())


class TrackedHash(TrackedDict):
    """Of a hash whose fields may expire, at any size. It notes the fields that are assigned."""

    __slots__ = ()

    def __setitem__(self, field, value, /):
        cdef HashLog log = <HashLog> tracking_log(self)
        # Storing a container back, as `+=` does, is a change in place.
        is_stored = PyDict_GetItemWithError(self, field) == <PyObject*> value
        is_put_back = is_stored and not is_plain(value)
        dict.__setitem__(self, field, value)
        if log is not None and not is_put_back:
            log.assigned_fields.add(field)

    def update(self, /, *args, **kwargs):
        for field, value in dict(*args, **kwargs).items():
            self[field] = value

    def __ior__(self, other, /):
        self.update(other)
        return self


# Lists

cdef list lent_slice(object items, object part):
    cdef list found = call_plain(items, plain_kind(items).__getitem__, (part,))
    cdef Log log = tracking_log(items)
    for at, value in zip(range(len(items))[part], found):
        lend_part(log, at, value, False)
    return found


def _lending_elements(items, values, Py_ssize_t at, Py_ssize_t step):
    address = address_of(items)
    for value in values:
        if not is_scalar(<PyObject*> value):
            lend_part(tracking_log_at(address), at, value, True)
        at += step
        yield value


cdef int change(object items, Py_ssize_t at, Py_ssize_t count, object added) except -1:
    """Every change of a tracked list is made here. `added` is a list or tuple."""
    cdef ListLog log = <ListLog> tracking_log(items)
    kind = type(items)
    set_kind(items, plain_kind(items))
    try:
        if log is not None:
            log.limit_memory()
            log.note_splice(at, count, added)
        return splice(items, at, count, added)
    finally:
        if log_of(items) is not None:  # another thread may get here after the run has ended
            set_kind(items, kind)


cdef int change_copy(object items, str method, tuple arguments, dict keywords=None) except -1:
    """Make a change that may move every element, by way of a plain copy."""
    copy = lent_slice(items, slice(None))
    if not isinstance(items, list):
        copy = plain_kind(items)(copy)
    try:
        getattr(copy, method)(*arguments, **(keywords or {}))
    finally:  # a sort that fails may have moved some elements
        change(items, 0, len(items), list(copy))
    return 0


cdef Py_ssize_t place_in(object items, object index, str complaint) except -1:
    at = as_index(index)
    if not -len(items) <= at < len(items):
        raise IndexError(complaint)
    return at + len(items) if at < 0 else at


cdef object elements_to_add(object items, object added):
    if not isinstance(items, list):
        return items._elements_to_add(added)
    return list(added) if added is items else added


class TrackedList(Tracked):
    __slots__ = ()

    # Reads

    def __getitem__(self, index, /):
        if type(index) is slice:
            return lent_slice(self, index)
        if PyList_Check(self) and type(index) is int and 0 <= index < len(self):
            value = <object> PyList_GET_ITEM(self, index)
        else:
            value = call_plain(self, plain_kind(self).__getitem__, (index,))
        if not is_scalar(<PyObject*> value):
            lend_part(tracking_log(self), as_index(index), value, True)
        return value

    def __iter__(self):
        return _lending_elements(self, plain_kind(self).__iter__(self), 0, 1)

    def __reversed__(self):
        values = call_plain(self, plain_kind(self).__reversed__, ())
        return _lending_elements(self, values, len(self) - 1, -1)

    def copy(self, /):
        lent_slice(self, slice(None))
        return call_plain(self, plain_kind(self).copy, ())

    __copy__ = copy

    def __add__(self, other, /):
        return self.copy() + other

    def __radd__(self, other, /):
        """This must not make the sum of a plain list, or `other += self` would replace `other`."""
        lent_slice(self, slice(None))
        return NotImplemented if isinstance(self, list) else plain_kind(self).__radd__(self, other)

    def __mul__(self, times, /):
        return self.copy() * times

    __rmul__ = __mul__

    def __reduce_ex__(self, protocol, /):
        return plain_kind(self), (), None, iter(self)

    # Changes

    def __setitem__(self, index, value, /):
        if type(index) is not slice:
            change(self, place_in(self, index, "list assignment index out of range"), 1, (value,))
        elif index.step is None:
            added = list(elements_to_add(self, value))
            start, stop, _ = index.indices(len(self))
            change(self, start, max(0, stop - start), added)
        else:
            change_copy(self, "__setitem__", (index, value))

    def __delitem__(self, index, /):
        if type(index) is not slice:
            change(self, place_in(self, index, "list assignment index out of range"), 1, ())
        elif index.step is None:
            self[index] = ()
        else:
            change_copy(self, "__delitem__", (index,))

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
        at = place_in(self, index, "pop index out of range" if self else "pop from empty list")
        value = self[at]
        change(self, at, 1, ())
        return value

    def remove(self, value, /):
        if value not in self:
            raise ValueError("list.remove(x): x not in list")
        change(self, self.index(value), 1, ())

    def clear(self, /):
        change(self, 0, len(self), ())

    def sort(self, /, **options):
        change_copy(self, "sort", (), options)

    def reverse(self, /):
        change_copy(self, "reverse", ())

    def __imul__(self, times, /):
        change_copy(self, "__imul__", (times,))
        return self


class TrackedDeque(TrackedList):
    __slots__ = ()

    def between(self, start, stop, /):
        return lent_slice(self, slice(start, stop))

    def appendleft(self, value, /):
        change(self, 0, 0, (value,))

    def extendleft(self, added, /):
        for value in elements_to_add(self, added):
            change(self, 0, 0, (value,))

    def popleft(self, /):
        return self.pop(0)

    def rotate(self, steps=1, /):
        for _ in range(steps if 0 < steps < len(self) else 0):
            self.appendleft(self.pop())
        for _ in range(-steps if -len(self) < steps < 0 else 0):
            self.append(self.pop(0))
        if abs(steps) >= len(self):
            change_copy(self, "rotate", (steps,))
