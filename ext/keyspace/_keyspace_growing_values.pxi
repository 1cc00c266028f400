# Large hashes, sets and sorted sets grow in steps, as the keys do.
# Included by _keyspace.pyx. Uses its part growing_dict.
#
# Each of these values is a dict, or has one. When its table is full, Python would rebuild it at
# once: 100 ms for a million members, on every node at the same log entry. Instead, each write that
# fetches the value first does a part of that work (dict_growth.h). If the writes stop, a background
# job does the rest, so that two tables never take up memory for long.
#
# The values stay ordinary dicts, which commands and handlers change as they like. A dict gets its
# new table only while nothing but the stored value refers to it. No loop can then be running over
# it, so nobody can tell that it has happened.

cdef enum:
    BACKGROUND_POSITIONS = 65536  # entries per background step, which takes a few milliseconds


@cython.final
cdef class NextTable:
    """The table that is being built for a stored value."""

    cdef dict_growth growth

    def __dealloc__(self):
        dict_growth_end(&self.growth)


cdef inline object dict_of(PyObject* value):
    """Return the dict in which a stored value looks up its fields or members, or None."""
    if PyDict_Check(<object> value):
        return <object> value
    if kind_of(value) == _set_kind:
        members = (<object> value).places
    elif kind_of(value) == _sorted_set_kind:
        members = (<object> value).scores
    else:
        return None
    return members if type(members) is dict else None


cdef inline int grow_value(GrowingDict data, object key, PyObject* value) except -1:
    """Do a step of resizing for a value that a write is about to fetch, if it is nearly full.

    The caller must not own a reference yet, or the dict would seem to be in use.
    """
    members = dict_of(value)
    if members is not None and dict_growth_is_due(members, sizes.growing_positions_min):
        step_towards_next_table(data, key, members, 0)
    return 0


cdef bint step_towards_next_table(GrowingDict data, key, members, Py_ssize_t extra) except -1:
    """Add entries of `members` to its next table, and return whether any are left to add.

    `extra` enlarges the step. If the table is complete and the dict is unused, it is switched in.
    """
    cdef NextTable table = data.next_tables.get(key)
    if table is None:
        table = data.next_tables[key] = NextTable()

    cdef bint is_unused = refs_of(<PyObject*> members) == 2  # its owner's reference, and ours
    dict_growth_step(&table.growth, members, sizes.growing_positions_min, extra, is_unused)
    # No table is being built any more: the dict has got it, or no longer needs it.
    if table.growth.table is NULL:
        del data.next_tables[key]
        return False
    # `place` is how far we have got in the dict's array of entries.
    return table.growth.place < dict_places(members)


cdef bint grow_idle_values(GrowingDict data) except -1:
    """Take a larger step for one value, and free the tables of values that are gone.

    Returns whether another call would get further.
    """
    cdef PyObject* value
    for key in list(data.next_tables):
        value = PyDict_GetItemWithError(data, key)
        members = None if value is NULL else dict_of(value)
        if members is None:
            del data.next_tables[key]
        elif step_towards_next_table(data, key, members, BACKGROUND_POSITIONS):
            return True
        elif key not in data.next_tables:  # it has got its table, which is enough for one step
            return len(data.next_tables) > 0
    return False
