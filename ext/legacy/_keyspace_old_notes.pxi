# Records the keys that a handler touches below level 12.
# Included by _keyspace.pyx. Uses its parts data, digest, packed, strings, writing.
#
# The tracker adds a note at each access. The notes tell whether a handler that has failed has
# changed data, and whether an undo has restored them. They leave out what `node.call` does.


@cython.final
@cython.internal
cdef class OldNotes:
    """The notes of one run. Runs do not nest, and `end` must follow even if the handler raises."""

    # Says how each key was touched. It is None outside a run.
    #
    #   True     it was assigned a new value or deadline
    #   False    it was changed in another way, such as by `del`
    #   an int   its container was only fetched, and had this digest, which is compared at the end
    cdef dict touched_keys
    cdef dict first_digests  # the digests that False has overwritten there, for an undo

    # Only levels before `rules.HELD_CONTAINERS` need these two.
    cdef set long_lists  # keys whose lists the handler has got as deques
    cdef dict replaced_lists  # key -> a list that a command has replaced, and its copy; or None

    cdef inline int begin(self) except -1:
        self.touched_keys = {}
        self.long_lists = self.first_digests = None
        return 0

    cdef inline dict end(self):
        """Returns `touched_keys`."""
        cdef dict touched_keys = self.touched_keys
        self.touched_keys = None
        return touched_keys

    cdef inline int note_assignment(self, object key) except -1:
        if self.touched_keys is not None:
            self.touched_keys[key] = True
        return 0

    cdef inline int note_change(self, object key) except -1:
        if self.touched_keys is None:
            return 0
        before = self.touched_keys.get(key)
        if type(before) is int:
            if self.first_digests is None:
                self.first_digests = {}
            self.first_digests[key] = before
        if before is not True:
            self.touched_keys[key] = False
        return 0

    cdef inline int note_fetch(self, object key, object value, StoredContainers stored) except -1:
        if self.touched_keys is not None and key not in self.touched_keys:
            self.touched_keys[key] = in_place_digest(value, stored)
        return 0

    cdef int note_clear(self) except -1:
        if self.touched_keys is not None:
            self.touched_keys = {_nothing: False}  # stands for all keys
        return 0

    cdef int note_long_list(self, object key) except -1:
        if self.long_lists is None:
            self.long_lists = set()
        self.long_lists.add(key)
        return 0

    cdef inline bint had_long_list(self, object key) except -1:
        return self.long_lists is not None and key in self.long_lists

    cdef int note_replaced(self, object key, PyObject* old) except -1:
        """Remember a list that a built-in command is replacing with a deque.

        The handler may still hold the list. Further changes to it are lost, so we warn of them.
        """
        if old is NULL or kind_of(old) != &PyList_Type:
            return 0
        held = <list> old
        if self.replaced_lists is None:
            self.replaced_lists = {}
        self.replaced_lists[key] = held, held.copy()
        return 0

    cdef dict take_replaced_lists(self):
        replaced_lists, self.replaced_lists = self.replaced_lists, None
        return replaced_lists


cdef bint has_changed_keys(dict touched, StoredContainers stored, Keyspace data) except -1:
    """Whether a handler is known to have changed data. `OldNotes` explains `touched`."""
    cdef PyObject* found
    for key, before in touched.items():
        found = PyDict_GetItemWithError(data, key)
        # A container that was only fetched counts if its digest has changed since.
        if type(before) is bool or found is NULL:
            return True
        if in_place_digest(<object> found, stored) != <u64> before:
            return True
    return False


cdef u64 in_place_digest(object value, StoredContainers stored) except? 0:
    """The digest of a value that may be large and have changed in one spot."""
    kind = type_of(<PyObject*> value)
    if kind is str or kind is bytes:
        return stored_digest(value, True, 0)
    if is_packed(<PyObject*> value):
        value = unpack(value)
    return safe_digest(value) + named_entries(value, stored, 0, DIGEST_DEPTH)


cdef u64 named_entries(object value, StoredContainers stored, int depth, int depth_left) except? 0:
    """The digest of the entries that the command's words name, in dicts too large to digest.

    `PRICE tea 100` most likely changes `data["prices"]["tea"]`, so that entry counts.

    `depth` is the depth of nesting, on which the size limit of an ordinary digest depends. It
    restarts at 0 for a named entry, which gets its own digest. `depth_left` ends the recursion.
    """
    cdef u64 total = 0
    cdef u64 inner
    cdef Py_ssize_t at = 0
    cdef PyObject* key
    cdef PyObject* entry
    if not depth_left or not PyDict_Check(value):
        return 0

    if PyDict_Size(value) > limit_at(depth):
        for name in stored.named(value):
            item = value[name]
            total += mixed(
                safe_digest(name),
                safe_digest(item) + named_entries(item, stored, 0, depth_left - 1),
            )
        return total

    # This dict is small enough for the ordinary digest, but it may contain large ones.
    while PyDict_Next(value, &at, &key, &entry):
        if not PyDict_Check(<object> entry):
            continue
        name, item = <object> key, <object> entry  # strong references; see `element_at`
        inner = named_entries(item, stored, depth + 1, depth_left - 1)
        if inner:
            total += mixed(safe_digest(name), inner)
    return total
