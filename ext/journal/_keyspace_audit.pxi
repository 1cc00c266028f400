# Lets a test cluster find C code that changes a list past the barrier.
# Included by _keyspace.pyx. Uses its parts homes, tracker, values.
#
# A real node would neither undo nor check such a change. An audit keeps a *shadow* of every list in
# the values that a handler fetches, makes each change that the barrier hears of there too, and
# compares the two at the end. That costs as much as the values are large, so only tests do it.


@cython.final
@cython.internal
cdef class Audit:
    cdef dict shadows  # by address: a list, its shadow, and the key above it
    cdef object failure  # or None

    def __cinit__(self):
        self.shadows = {}

    cdef int add(self, object key, object value) except -1:
        cdef list values = [value]
        while values:
            value = values.pop()
            if type(value) is StoredList:
                self.shadows.setdefault(address_of(value), (value, list(value), key))
            if isinstance(value, (dict, list, tuple, deque)):
                parts = dict.values(value) if PyDict_Check(value) else value
                values += [part for part in parts if not is_scalar(<PyObject*> part)]
        return 0

    cdef int follow(self, object items, Py_ssize_t at, Py_ssize_t count, object added) except -1:
        """A list is about to be changed. Its log must not take a missed element for an old one."""
        if (found := self.shadows.get(address_of(items))) is not None:
            if not self.compare(found, slice(at, at + count)):
                raise self.failure
            found[1][at : at + count] = added
        return 0

    cdef bint compare(self, tuple found, slice part) except -1:
        """Whether a list is like its shadow. If not, it is made so."""
        items, shadow, key = found
        if len(items) == len(shadow) and all(map(_is_same_element, items[part], shadow[part])):
            return True
        PyList_SetSlice(items, 0, len(items), shadow)
        self.failure = RuntimeError(
            f"a library has changed a list in {shown(key)} without calling its methods, so a node "
            "could not undo that. Give the library a copy, and store the result: "
            "`copy = list(items)`, and afterwards `items[:] = copy`"
        )
        return False

    cdef int end(self) except -1:
        """Take back what the barrier has missed, and raise RuntimeError if there was any."""
        for found in self.shadows.values():
            self.compare(found, slice(None))
        failure, self.failure, self.shadows = self.failure, None, {}
        if failure is not None:
            raise failure
        return 0


def _is_same_element(one, shadow, /):
    return one is shadow or (type(shadow) is RawText and shadow == one)
