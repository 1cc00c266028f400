# Gives homes to all containers in a value.
# Included by _keyspace.pyx. Uses its parts data, enums, homes, logs, review, storable, stored_list,
# values.
#
# A key's value is adopted when a handler first fetches it, and a new value once its handler has
# committed. On the way, each plain list is replaced by a `StoredList`. A container that has a home
# already only gets its new one, so that moving it costs the same at any size.
#
# A new value must also become what a snapshot would restore. So whatever has a second reference is
# copied, and the members of enums are replaced by their values.
#
# Sets, sorted sets and streams have no barrier, and keep their homes only while they have a log.
# The containers around one are therefore adopted again at each fetch.


@cython.final
@cython.internal
@cython.no_gc
cdef class Adoption:
    cdef bint is_new  # the values are new in their places, and not just fetched
    cdef bint has_enums  # they may have something that `scalar_of` replaces
    cdef list unguarded  # the sets, sorted sets and streams that we have met, or None

    cdef int at_key(self, object entries, object key) except -1:
        """Adopt the value in a keyspace, or in a dict that has a home."""
        cdef PyObject* found = PyDict_GetItemWithError(entries, key)
        cdef int depth = 0
        if found == NULL or is_scalar(found):
            return 0
        if isinstance(entries, Keyspace):
            enter_keyspace(<Keyspace> entries)
        else:
            depth = depth_inside(entries)
        value = self.adopt(found, 1, entries, <size_t> <PyObject*> key, depth)
        return 0 if <PyObject*> value == found else replace_entry(entries, key, value)

    cdef int in_range(self, object items, Py_ssize_t start, Py_ssize_t stop, int depth) except -1:
        """Adopt some elements of a list in any form."""
        if PyList_Check(items):
            return self.elements(items, start, stop, 1, items, 0, depth)
        cdef list some = slice_of(items, start, stop)
        if self.elements(some, 0, stop - start, 2, items, start, depth):
            splice(items, start, stop - start, some)
        return 0

    cdef int elements(
        self, object some, Py_ssize_t start, Py_ssize_t stop, Py_ssize_t references, object items,
        Py_ssize_t offset, int depth,
    ) except -1:
        """Adopt `some[start:stop]` for `items`, `offset` further on. Returns 1 if it changes."""
        cdef Py_ssize_t at
        cdef PyObject* part
        cdef bint has_replaced = False
        for at in range(start, stop):
            part = <PyObject*> PyList_GET_ITEM(some, at)
            if not is_scalar(part):
                value = self.adopt(part, references, items, hint_for(items, offset + at), depth)
                if <PyObject*> value != part:
                    has_replaced = True
                    set_element(some, at, value)
        return has_replaced

    cdef int end(self) except -1:
        """Call this unless the unguarded containers get logs."""
        for container in self.unguarded or ():
            disown_upwards(container)
        return 0

    cdef object adopt(
        self, PyObject* part, Py_ssize_t references, object parent, size_t place, int depth,
        int* ordinal=NULL,
    ):
        """Return what to store in place of a value, which is shared if it has more references."""
        cdef bint is_shared = self.is_new and refs_of(part) > references
        cdef Home* home
        value = <object> part
        if kind_of(part) != &PyDict_Type and not is_list(kind_of(part)):
            if is_plain(value):
                return value
            if category(value) != CONTAINER:
                return scalar_of(value) if self.has_enums and is_replaced(value) else value
            if type(value) is tuple:
                return self.adopt_tuple(value, is_shared, parent, place, depth, ordinal)
            if depth and has_field_ttls(value):  # a snapshot has it as a plain dict
                value, is_shared = dict(value), False

        if not is_shared and (log := log_of(value)) is not None:
            (<Log> log).retire()
        if is_shared or (home := home_of(value)) == NULL:
            Py_EnterRecursiveCall(b" while a value is adopted")
            try:
                value = self.adopt_parts(value, is_shared, depth + 1)
            finally:
                Py_LeaveRecursiveCall()
            home = enter_container(value)
            if depth:
                hide_from_collector(value)

        set_place(home, parent, place)
        home.depth, home.ordinal = min(depth, NESTED_MAX), 0
        if ordinal != NULL:
            home.ordinal, ordinal[0] = <uint8_t> ordinal[0], ordinal[0] + 1
        return value

    cdef tuple adopt_tuple(
        self, tuple value, bint is_shared, object parent, size_t place, int depth, int* ordinal
    ):
        cdef int count = 0
        cdef list parts = []
        cdef bint is_same = not is_shared
        cdef Py_ssize_t at
        cdef PyObject* part
        Py_EnterRecursiveCall(b" while a value is adopted")
        try:
            for at in range(len(value)):
                part = PyTuple_GET_ITEM(value, at)
                adopted = self.adopt(
                    part, not is_shared, parent, place, depth + 1, ordinal if ordinal else &count
                )
                is_same = is_same and <PyObject*> adopted == part
                parts.append(adopted)
        finally:
            Py_LeaveRecursiveCall()
        return value if is_same else tuple(parts)

    cdef object adopt_parts(self, object value, bint is_shared, int depth):
        """Return the container or its replacement. The parts of a copy are shared in turn."""
        if PyDict_Check(value):
            value = shallow_copy(value) if is_shared else value
            self.adopt_entries(value, depth)
        elif PyList_Check(value):
            if is_shared:
                value = stored_list(value)
            stored = value if type(value) is StoredList else stored_list(())
            self.elements(value, 0, len(value), 1, stored, 0, depth)
            if stored is not value:
                PyList_SetSlice(stored, 0, 0, value)
            return stored
        elif isinstance(value, deque):
            value = value.copy() if is_shared else value
            is_long = type(value) is _long_kind
            for part in value.unpacked_elements() if is_long else _deque_iter(value):
                if not is_scalar(<PyObject*> part) and not is_plain(part):
                    part = None  # that reference would count as another holder
                    self.in_range(value, 0, len(value), depth)
                    break
        else:
            value = value.copy() if is_shared else value
            if self.has_enums:
                without_enums(value, None)
            self.unguarded = appended(self.unguarded, value)
        return value

    cdef int adopt_entries(self, object entries, int depth) except -1:
        cdef PyObject* key
        cdef PyObject* part
        cdef Py_ssize_t at = 0
        if self.has_enums:
            replace_enum_keys(entries, list(entries))
        while PyDict_Next(entries, &at, &key, &part):
            if not is_scalar(part):
                value = self.adopt(part, 1, entries, <size_t> key, depth)
                if <PyObject*> value != part:
                    replace_entry(entries, <object> key, value)
        return 0


cdef inline int depth_inside(object container) noexcept:
    cdef Home* home = entry_at(<PyObject*> container)
    return 1 if home == NULL else home.depth + 1


cdef object shallow_copy(object entries):
    """Of a dict, a tree or a hash whose fields expire."""
    if type(entries) is dict:
        return PyDict_Copy(entries)
    return entries.of_flat(entries.flat()) if has_field_ttls(entries) else type(entries)(entries)


cdef int replace_entry(object entries, object key, object value) except -1:
    """Give a value another form. That is no change, so no log hears of it."""
    if isinstance(entries, Keyspace):
        return (<Keyspace> entries).insert(key, value)
    mute(entries, True)
    try:
        return PyDict_SetItem(entries, key, value)
    finally:
        mute(entries, False)
