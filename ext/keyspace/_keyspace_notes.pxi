# Collects what a program's write handler touches, for `WriteHandler`. Included by _keyspace.pyx.


@cython.final
@cython.internal
cdef class WriteNotes:
    """The notes of one run. Runs do not nest, and `end` must follow even if the handler raises.

    They make the run's *outcome*: a digest of its changes, which is compared between nodes and in
    a replay. The tracker leaves out what `node.call` does, which counts by its words.
    """

    # For the run's outcome, or None if that is not recorded. A key has True if it was assigned a
    # new value, False after any other change, or else the digest of the container that was fetched.
    cdef dict touched_keys
    cdef dict first_digests  # those digests that a later change has replaced there, or None
    cdef dict unsettled_deadlines  # has the keys of `review_deadline`, in order, or is None
    cdef set dropped_expiries  # the keys whose deadlines its assignments have removed, or None
    cdef object expiring  # the store, if expired keys were left in it when the run began
    # Only levels before `rules.HELD_CONTAINERS` need these two.
    cdef set long_lists  # the keys whose lists it has got as deques, or None
    cdef dict replaced_lists  # key -> a list that a command has replaced, and its copy; or None

    cdef inline int begin(self, bint has_outcome, object expiring) except -1:
        self.touched_keys = {} if has_outcome else None
        self.dropped_expiries = self.long_lists = self.first_digests = None
        self.expiring = expiring
        return 0

    cdef inline dict end(self):
        """Returns `touched_keys`. `dropped_expiries` stays until the next run."""
        cdef dict touched_keys = self.touched_keys
        self.touched_keys = self.expiring = None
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

    cdef int note_unsettled_deadline(self, object key) except -1:
        if self.unsettled_deadlines is None:
            self.unsettled_deadlines = {}
        self.unsettled_deadlines[key] = None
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
        """A command's function stores a deque in place of a list, which the handler may hold."""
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

    cdef int note_dropped_expiry(self, object key) except -1:
        if self.dropped_expiries is None:
            self.dropped_expiries = set()
        self.dropped_expiries.add(key)
        return 0

    cdef int forget_dropped_expiry(self, object key) except -1:
        if self.dropped_expiries is not None:
            self.dropped_expiries.discard(key)
        return 0
