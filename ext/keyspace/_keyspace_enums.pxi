# Replaces the members of str and int enums by their values. Included by _keyspace.pyx.
#
# A handler may store `Status.PAID`, but a snapshot holds only "paid". A later handler that reads
# `.name` would then fail only on restarted nodes. So all nodes store "paid" when the handler ends.
#
# Deep in a large container, a member stays until that container's full check. A node that loads a
# snapshot meanwhile gets the value. So digests, checks and commands must treat the two alike.

from enum import Enum


cdef object scalar_of(object member):
    return str.__str__(member) if PyUnicode_Check(member) else int.__int__(member)


cdef bint is_enum(object value) except -1:
    """Whether it is a member of an enum that equals its value, and that value can be stored."""
    if is_scalar(<PyObject*> value) or not (PyUnicode_Check(value) or PyLong_Check(value)):
        return False
    if not isinstance(value, Enum):
        return False
    scalar = scalar_of(value)
    return scalar == value._value_ and category(scalar) == SCALAR


@cython.binding(True)  # otherwise Python reports a different signature
def enum_value(value, /):
    """The stored value of a member of a str or int enum, or None for anything else."""
    return scalar_of(value) if is_enum(value) else None


cdef object plain_key(object key):
    """A dict's key with values in place of members. It is the same object if it has none."""
    if type(key) is not tuple:
        return scalar_of(key) if is_enum(key) else key
    cdef bint has_changed = False
    cdef list parts = []
    for part in <tuple> key:
        plain_part = plain_key(part)
        parts.append(plain_part)
        has_changed |= plain_part is not part
    return tuple(parts) if has_changed else key


cdef int replace_enum_keys(object entries, object names) except -1:
    """Replace the members among `names`, which are keys of a dict, and keep its order."""
    for name in names:
        plain = plain_key(name)
        if plain is name:
            continue

        # Assigning to an equal key would keep the old key object. The last key can be deleted and
        # added again. For any other, we must rebuild the dict to keep its order.
        if name is next(_dict_reversed(entries)):
            pairs = [(name, entries[name])]
            PyDict_DelItem(entries, name)
        else:
            pairs = list(entries.items())
            PyDict_Clear(entries)
        for key, item in pairs:
            PyDict_SetItem(entries, plain_key(key), item)
        break
    return 0


cdef object without_enums(object value, StoredContainers stored):
    """Replace the members in a container, in place unless it is a tuple, and return it.

    This visits what `stored.can_store` has visited, or everything if `stored` is None. Those parts
    must have no cycle.
    """
    # We read the elements from `held`, and write their replacements to `target`.
    target = held = value if isinstance(value, deque) else contents_of(value)
    if stored is None and isinstance(value, deque):  # whose middle is slow to reach
        held = list(value)
    # Like `can_store`, look at every direct entry of a small container, but descend only into the
    # chosen ones.
    chosen = None if stored is None else stored.chosen(held)
    names = (
        subscripts_of(held) if chosen is None or len(held) <= sizes.saved_entries_max else chosen
    )

    for name in names:
        item = held[name] if not PyDict_Check(held) else held.get(name)
        if is_scalar(<PyObject*> item):
            continue
        plain = item
        if is_enum(item):
            plain = scalar_of(item)
        elif category(item) == CONTAINER and (chosen is None or name in chosen):
            plain = without_enums(item, stored)
        if plain is not item:
            if type(target) is tuple:
                target = list(target)
            target[name] = plain

    if PyDict_Check(held):
        replace_enum_keys(held, names)
    return tuple(target) if type(value) is tuple else value


cdef int replace_enums(Keyspace data, object key, StoredContainers stored) except -1:
    """Apply `without_enums` to a key. That is no change for digests and watches."""
    value = data.live(key)
    plain = without_enums(value, stored)
    if plain is not value:
        data.put(key, plain)
    return 0
