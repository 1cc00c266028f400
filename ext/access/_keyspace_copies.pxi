# The copies that a program gets from `node.data` outside a handler.
# Included by _keyspace.pyx. Uses its parts logs, values.
#
# Those of threads and callbacks are read-only, since a change is probably meant for the data.
#
# A small value is copied at once. A large one gets a *lazy* copy, which copies each part when it is
# used, so that `node.data["users"]["ann"]` costs the same for any number of users.
#
# An encoder that is written in C reads a dict's or list's memory, past these methods. It must find
# no stored container there, which a handler may be changing. And it must raise rather than miss
# data. So the memory has an `Unfilled` for each container, or for everything if the value is long.
# A list has one for each element, since msgpack takes its length from the memory.
#
# A read handler gets a long deque as a lazy list too, since `json` refuses deques. That one hands
# out the stored parts, and its first change *fills* it with all of them.

import operator

cdef extern from "Python.h":
    object PyInstanceMethod_New(object function)  # a compiled function does not bind by itself
    int PyDict_Update(object entries, object added) except -1

cdef extern from *:
    """
    static void swap_lists(PyObject *one, PyObject *other) {
        PyListObject *a = (PyListObject *) one, *b = (PyListObject *) other, old = *a;
        a->ob_item = b->ob_item, a->allocated = b->allocated;
        b->ob_item = old.ob_item, b->allocated = old.allocated;
        Py_SET_SIZE(one, Py_SIZE(other));
        Py_SET_SIZE(other, old.ob_base.ob_size);
    }
    """
    void swap_lists(object one, object other) noexcept

cdef enum:
    SPARE_LISTS_MAX = 4


cdef inline bint is_immutable(PyObject* value) noexcept:
    return is_scalar(value) and not is_raw(value)


cdef bint is_flat(object entries) noexcept:
    cdef PyObject* part
    cdef Py_ssize_t at = 0
    while PyDict_Next(entries, &at, NULL, &part):
        if not (is_immutable(part) or type(<object> part) is bool):
            return False
    return True


cdef bint is_small(object value, Py_ssize_t* left) except -1:
    """Whether a container and its parts have at most `left` elements, which this counts down."""
    left[0] -= len(value)
    if left[0] < 0:
        return False
    if PyDict_Check(value) or isinstance(value, (list, tuple, deque)):
        for part in dict.values(value) if PyDict_Check(value) else value:
            if not is_scalar(<PyObject*> part) and is_copied(part) and not is_small(part, left):
                return False
    return True


cdef inline bint is_copied(object value) except -1:
    """Whether a stored value is a container. Below level 12, it may be of any class."""
    if PyDict_Check(value) or isinstance(value, (list, tuple, deque)):
        return True
    return form_of(value) != NO_FORM or type(value) is set


cdef inline object committed(object stored):
    """Return a stored container, once no other thread is changing it in a way it may undo."""
    cdef Log log = log_of(stored)
    if log is not None and log.is_changed:
        log.journal.await_lock()
    return stored


cdef object copy_for_program(object value, bint is_read_only, bint is_whole):
    """A copy of a stored value, or of a part of one. Only a read-only one may be lazy."""
    cdef Py_ssize_t left = sizes.read_copy_values_max
    if is_scalar(<PyObject*> value):
        return str(value) if type(value) is RawText else value
    if is_read_only:
        committed(value)
    if type(value) is dict and PyDict_Size(value) <= left and is_flat(value):  # the usual record
        return ReadOnlyDict(value) if is_read_only else PyDict_Copy(value)
    if not is_copied(value):
        return value

    is_whole = is_whole or is_small(value, &left)
    if PyDict_Check(value):
        if not is_whole:
            return LazyDict(value)
        entries = PyDict_Copy(value)
        copy_entries(entries, is_read_only)
        if is_read_only:
            return ReadOnlyDict(entries)
        is_tree = form_of(value) == FORM_TREE and not has_field_ttls(value)
        return type(value)(entries) if is_tree else entries

    if not isinstance(value, (list, tuple, deque)):  # a set, a sorted set or a stream
        value = value.copy() if is_whole else value
        return LazyValue(value) if is_read_only else value
    if not (is_whole or PyTuple_Check(value)):
        return LazyList(value, True)

    cdef list items = list_of(value)
    cdef Py_ssize_t at
    for at in range(len(items)):
        if not is_immutable(<PyObject*> PyList_GET_ITEM(items, at)):
            items[at] = copy_part(items[at], is_read_only, is_whole)
    if PyTuple_Check(value):
        return tuple(items)
    return ReadOnlyList(items) if is_read_only else items


cdef object copy_part(object part, bint is_read_only, bint is_whole):
    Py_EnterRecursiveCall(b" while a value is copied")
    try:
        return copy_for_program(part, is_read_only, is_whole)
    finally:
        Py_LeaveRecursiveCall()


cdef int copy_entries(object entries, bint is_read_only) except -1:
    cdef PyObject* key
    cdef PyObject* part
    cdef Py_ssize_t at = 0
    while PyDict_Next(entries, &at, &key, &part):
        if not is_immutable(part):
            PyDict_SetItem(entries, <object> key, copy_part(<object> part, is_read_only, True))
    return 0


def _refuse_change(*args, **kwargs):
    raise RuntimeError(
        "only a handler that writes may change data, or the nodes would differ. From a thread, "
        "task or callback, send a command instead, as in node.request_async('hset', key, field, "
        "value). For a value of your own, take copy.deepcopy(node.data[key])"
    )


_DICT_CHANGES = "clear pop popitem setdefault update __setitem__ __delitem__ __ior__".split()
_LIST_CHANGES = (
    "append clear extend insert pop remove reverse sort __setitem__ __delitem__ __iadd__ __imul__"
).split()
_OTHER_CHANGES = frozenset(
    "add add_all appendleft delete discard extendleft pop_at popleft rotate take take_at trim "
    "__iand__ __isub__ __ixor__".split() + _DICT_CHANGES + _LIST_CHANGES
)
# These use a set or sorted set without changing it, and hand out no part that could be changed.
_OTHER_READS = frozenset(
    "count difference flat has index intersection isdisjoint issubset issuperset members rank "
    "score slice union".split()
)


class ProgramCopy:
    """The base of all copies that are not of a plain type. `_plain()` gives a shallow plain one."""

    __slots__ = ()

    def __reduce_ex__(self, protocol):
        return operator.getitem, ([self._plain()], 0)

    def __copy__(self):
        return self._plain()


cdef inline bint is_program_copy(object value) except -1:
    return issubclass(type(value), ProgramCopy)


class ReadOnlyDict(ProgramCopy, dict):
    __slots__ = ()

    def _plain(self):
        return dict(self)


class ReadOnlyList(ProgramCopy, list):
    __slots__ = ()

    def _plain(self):
        return list(self)


class FilledList(ProgramCopy, list):
    """A read handler's `LazyList` after its first change. Both need the same slots for that."""

    __slots__ = ("_stored", "_is_read_only")

    def _plain(self):
        return list(self)


cdef inline object part_of(object stored, bint is_read_only=True):
    if is_immutable(<PyObject*> stored) or not is_read_only:
        return stored
    return copy_for_program(stored, True, False)


cdef inline object scalar_or_unfilled(object stored):
    return _unfilled if not is_scalar(<PyObject*> stored) and is_copied(stored) else part_of(stored)


class Unfilled:
    """Stands for a large value's parts. An encoder's error shows its name, which is the remedy."""

    __slots__ = ()

    def __repr__(self):
        """An encoder with `default=str` would otherwise write this in place of the parts."""
        raise TypeError(f"cannot encode a {Unfilled.__name__}")


Unfilled.__name__ = "part of a large value from node.data (take copy.deepcopy of that value)"
Unfilled.__qualname__ = Unfilled.__name__
cdef object _unfilled = Unfilled()
# Code that copies this dict must fail too, so its second key has no hash from here on.
cdef dict _unfilled_entries = {"": _unfilled, _unfilled: _unfilled}
Unfilled.__hash__ = None
cdef list _spare_lists = []  # of placeholders; reusing them keeps a long list's copy cheap


cdef check_layouts():
    cdef list one = [1], other = [2, 3]
    swap_lists(one, other)
    one.append(4)
    if one != [2, 3, 4] or other != [1]:
        raise ImportError("pyraft-fast cannot swap the memory of lists; use a supported CPython")


check_layouts()


cdef int add_placeholders(object items, Py_ssize_t count) except -1:
    """Put so many `Unfilled` into the memory of an empty list."""
    cdef list spare = []
    cdef Py_ssize_t at
    for at in range(len(_spare_lists)):
        if abs(len(_spare_lists[at]) - count) < count // 2:
            spare = _spare_lists.pop(at)
            break
    del spare[count:]
    spare += [_unfilled] * (count - len(spare))
    swap_lists(items, spare)
    return 0


cdef int empty_memory(object items) except -1:
    """Empty the memory of a lazy list, and keep its placeholders for another."""
    cdef list spare = []
    swap_lists(items, spare)
    if len(spare) > sizes.plain_list_max and spare[0] is spare[len(spare) - 1] is _unfilled:
        hide_from_collector(spare)
        _spare_lists.append(spare)
        del _spare_lists[:-SPARE_LISTS_MAX]
    return 0


class LazyDict(ProgramCopy, dict):
    __slots__ = ("_stored",)

    def __init__(self, stored):
        self._stored = stored
        if PyDict_Size(stored) > sizes.shallow_copy_entries_max:
            PyDict_Update(self, _unfilled_entries)
            return
        self._stored = PyDict_Copy(stored)  # a write may change the original at any time
        for key, part in (<dict> self._stored).items():
            PyDict_SetItem(self, key, scalar_or_unfilled(part))

    def _entries(self):
        """The stored entries, for a loop. Writes go on while a thread is in one."""
        return PyDict_Copy(committed(self._stored))

    def _plain(self):
        return dict(self.items())

    def __getitem__(self, key):
        return part_of(committed(self._stored)[key])

    def get(self, key, default=None, /):
        part = committed(self._stored).get(key, _nothing)
        return default if part is _nothing else part_of(part)

    def __contains__(self, key):
        return key in committed(self._stored)

    def __len__(self):
        return len(committed(self._stored))

    def __iter__(self):
        return iter(self._entries())

    def __reversed__(self):
        return reversed(self._entries())

    def keys(self):
        return LazyKeys(self)

    def values(self):
        return LazyValues(self)

    def items(self):
        return LazyItems(self)

    def copy(self):
        return self._plain()


class LazyKeys(ProgramCopy, KeysView):
    __slots__ = ()

    def _plain(self):
        return dict.fromkeys(self).keys()

    def __iter__(self):
        return iter(self._mapping)

    def __reversed__(self):
        return reversed(self._mapping)


class LazyItems(ProgramCopy, ItemsView):
    __slots__ = ()

    def _plain(self):
        return self._mapping._plain().items()

    def __iter__(self):
        return ((key, part_of(part)) for key, part in self._mapping._entries().items())

    def __reversed__(self):
        return ((key, part_of(part)) for key, part in reversed(self._mapping._entries().items()))


class LazyValues(ProgramCopy, ValuesView):
    __slots__ = ()

    def _plain(self):
        return self._mapping._plain().values()

    def __iter__(self):
        return (part_of(part) for part in self._mapping._entries().values())

    def __reversed__(self):
        return (part_of(part) for part in reversed(self._mapping._entries().values()))


class LazyList(ProgramCopy, list):
    __slots__ = ("_stored", "_is_read_only")

    def __init__(self, stored, bint is_read_only):
        self._stored, self._is_read_only = stored, is_read_only
        if len(stored) > sizes.plain_list_max:
            add_placeholders(self, len(stored))
            return
        self._stored = list_of(stored)  # a write may change the original at any time
        PyList_SetSlice(self, 0, 0, [scalar_or_unfilled(part) for part in self._stored])

    def __del__(self):
        empty_memory(self)

    def _elements(self):
        """The stored elements, for a loop. Writes go on while a thread is in one."""
        return list_of(committed(self._stored)) if self._is_read_only else self._stored

    def _plain(self):
        cdef bint is_read_only = self._is_read_only
        return [part_of(part, is_read_only) for part in self._elements()]

    def _fill(self):
        items = self._plain()
        empty_memory(self)
        swap_lists(self, items)
        self._stored = None
        self.__class__ = FilledList

    def __getitem__(self, index):
        cdef bint is_read_only = self._is_read_only
        found = committed(self._stored)[index]
        if type(index) is slice:
            return [part_of(part, is_read_only) for part in found]
        return part_of(found, is_read_only)

    def __len__(self):
        return len(committed(self._stored))

    def __iter__(self):
        return _lazy_elements(self, iter(self._elements()), 0, 1)

    def __reversed__(self):
        elements = self._elements()
        return _lazy_elements(self, reversed(elements), len(elements) - 1, -1)

    def __contains__(self, value):
        return value in self._elements()

    def count(self, value, /):
        return self._elements().count(value)

    def index(self, *arguments):
        return self._elements().index(*arguments)

    def copy(self):
        return self._plain()


def _lazy_elements(items, stored, Py_ssize_t at, Py_ssize_t step):
    """Yield the elements of a `LazyList`, which the loop's body may fill and change."""
    cdef bint is_read_only = items._is_read_only
    lazy = LazyList
    for part in stored:
        if type(items) is not lazy:
            break
        yield part_of(part, is_read_only)
        at += step
    while type(items) is not lazy and 0 <= at < len(items):
        yield items[at]
        at += step


class LazyValue(ProgramCopy):
    """Stands for a set, a sorted set or a stream."""

    __slots__ = ("_value",)
    __hash__ = None

    def __init__(self, value):
        self._value = value

    @property
    def __class__(self):
        return type(self._value)

    def _plain(self):
        return committed(self._value).copy()

    def __getattr__(self, name):
        found = getattr(committed(self._value), name)
        if name in _OTHER_READS:
            return found
        return _refuse_change if name in _OTHER_CHANGES else getattr(self._plain(), name)

    def __contains__(self, member):
        return member in committed(self._value)

    def __len__(self):
        return len(committed(self._value))

    def __iter__(self):
        return iter(self._plain())


def _filling(name):
    """A method that changes a lazy list."""

    def change(self, *args, **kwargs):
        if self._is_read_only:
            _refuse_change()
        if type(self) is LazyList:
            self._fill()
        return getattr(self, name)(*args, **kwargs)

    return PyInstanceMethod_New(change)


def _on_plain(function, bint is_reflected=False):
    """An operator that a lazy copy leaves to a plain one."""

    def operate(self, *others):
        plain = [one._plain() if is_program_copy(one) else one for one in (self, *others)]
        return function(*(reversed(plain) if is_reflected else plain))

    return PyInstanceMethod_New(operate)


cdef add_methods():
    for name in _DICT_CHANGES:
        setattr(ReadOnlyDict, name, _refuse_change)
        setattr(LazyDict, name, _refuse_change)
    for name in _LIST_CHANGES:
        setattr(ReadOnlyList, name, _refuse_change)
        setattr(LazyList, name, _filling(name))
    for name in _OTHER_CHANGES:
        if name.startswith("__"):
            setattr(LazyValue, name, _refuse_change)

    for kind, operators in (
        (LazyDict, ["or"]), (LazyList, ["add", "mul"]),
        (LazyValue, ["or", "and", "sub", "xor"]),
    ):
        kind.__repr__ = _on_plain(repr)
        for name in ("eq", "ne", "lt", "le", "gt", "ge", *operators):
            setattr(kind, f"__{name}__", _on_plain(getattr(operator, f"__{name}__")))
        for name in operators:
            setattr(kind, f"__r{name}__", _on_plain(getattr(operator, f"__{name}__"), True))


add_methods()
