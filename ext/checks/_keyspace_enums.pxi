# Replaces the members of str and int enums by their values.
# Included by _keyspace.pyx. Uses its parts data, storable, values.
#
# A handler may store `Status.PAID`, but a snapshot holds only "paid". A later handler that reads
# `.name` would then fail only on restarted nodes. So all nodes store "paid" when the handler ends.
# The same goes for a time zone that a snapshot holds only as an offset.
#
# Below level 12, a member deep in a large container stays until that container's full check. A node
# that loads a snapshot meanwhile gets the value. So digests and commands must treat the two alike.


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


cdef object without_enums(object value, ValueCheck stored):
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
        if is_replaced(item):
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


cdef int replace_enums(Keyspace data, object key, ValueCheck stored) except -1:
    """Apply `without_enums` to a key. That is no change for digests and watches."""
    value = data.live(key)
    plain = without_enums(value, stored)
    if plain is not value:
        data.put(key, plain)
    return 0


def stored_form(record, /):
    """Replace the members of enums, and the time zones of libraries, in a storable record."""
    return without_enums(record, None)
