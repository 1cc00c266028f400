# Verifies that a container is where its home claims.
# Included by _keyspace.pyx. Uses its parts homes, logs, values.
#
# One lookup in a deque or a tuple takes time in proportion to its length. A handler may change all
# their records, so a `Finder` indexes those that it is asked about often.

cdef enum:
    SCANNED_TUPLE_MAX = 16  # elements
    ELEMENTS_PER_LOOKUP = 256  # copying so many takes about as long as one lookup in a deque


@cython.internal
@cython.no_gc
cdef class Finder:
    """The data must not change while it is in use. It holds containers until `forget`."""

    cdef dict known  # by address: a tuple's `depths_in`; a deque's elements, or its lookups so far

    cdef inline void forget(self) noexcept:
        self.known = None

    cdef object place_of(self, object container, Home* home):
        """A container's key or index in its parent, which must exist; or `_nothing`."""
        cdef PyObject* found
        parent = <object> home.parent
        if PyDict_Check(parent) == home.place & 1:  # another container has got that address
            return _nothing
        if not PyDict_Check(parent):
            at = self.index_in(parent, container, home) if is_sequence(parent) else -1
            return _nothing if at < 0 else at
        key = <object> <PyObject*> home.place
        found = PyDict_GetItemWithError(parent, key)
        is_there = found != NULL and self.tuples_around(<object> found, container) >= 0
        return key if is_there else _nothing

    cdef inline int tuples_around(self, object value, object container) except -2:
        """How many tuples lie between a value and this container in it, or -1 if it is absent."""
        if value is container:
            return 0
        return self.search_tuple(value, container) if type(value) is tuple else -1

    cdef int search_tuple(self, tuple value, object container) except -2:
        cdef int count
        if len(value) <= SCANNED_TUPLE_MAX:
            for part in value:
                if (count := self.tuples_around(part, container)) >= 0:
                    return count + 1
            return -1
        if self.known is None:
            self.known = {}
        if address_of(value) not in self.known:
            self.known[address_of(value)] = depths_in(value, 0, {})
        return self.known[address_of(value)].get(address_of(container), -1)

    cdef object indexable(self, object items):
        """A container, or the elements of a deque as a list once that pays."""
        if PyList_Check(items) or PyDict_Check(items):
            return items
        if self.known is None:
            self.known = {}
        found = self.known.get(address_of(items), 0)
        if type(found) is int:
            found = found + 1 if found * ELEMENTS_PER_LOOKUP <= len(items) else list_of(items)
            self.known[address_of(items)] = found
        return items if type(found) is int else found

    cdef Py_ssize_t index_in(self, object items, object container, Home* home) except -2:
        """The index of a container in its list, or -1. Places that this run has filled don't count.

        The search widens around the hint, and corrects all hints that it passes. So one pass over a
        list whose elements have all moved takes no longer than the list is long.
        """
        cdef Home* above = entry_at(<PyObject*> items)
        cdef ListLog log = None if above.log == NULL else <ListLog> above.log
        cdef Py_ssize_t size = len(items), radius = 0, found = -1, at, start, stop
        cdef Py_ssize_t hint = <int> (<uint32_t> (home.place >> 1) - above.shift)
        elements, hint = self.indexable(items), max(0, min(hint, size - 1))
        while found < 0 and radius <= 4 * size:
            start, stop = max(hint - radius, 0), min(hint + radius + 1, size)
            for at, value in enumerate(slice_of(elements, start, stop), start):
                if not is_scalar(<PyObject*> value) and (log is None or not log.is_filled(at)):
                    found = at if self.tuples_around(value, container) >= 0 else found
                    if radius:
                        point_to(value, items, hint_for(items, at), False)
            radius = 4 * radius + 1
        return found

    cdef Py_ssize_t old_index_in(self, ListLog log, object container, Home* home) except -2:
        """The index at which a container has left its list in this run, or -1 if it has not."""
        if log is None or log.removed is None:
            return -1
        log.number_removed()
        cdef size_t at = home.place >> 1
        if at < <size_t> len(log.removed) and self.tuples_around(log.removed[at], container) >= 0:
            return log.old_indexes[at]
        return -1


cdef dict depths_in(tuple value, int depth, dict depths):
    """Add the address of each container in a tuple, with the number of tuples around it."""
    for part in value:
        if type(part) is tuple:
            depths_in(part, depth + 1, depths)
        elif not is_scalar(<PyObject*> part):
            depths.setdefault(address_of(part), depth + 1)
    return depths
