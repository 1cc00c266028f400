# Records which keys a program's write handler touches while it runs. Included by _keyspace.pyx.
#
# The tracker adds a note at each access. When the handler ends, `WriteHandler` uses the notes to
# digest its changes, to clean up deadlines, and to warn of likely mistakes. Most runs need few of
# these collections, so each is None until it is used.


@cython.final
@cython.internal
cdef class WriteNotes:
    """The notes of one run. Runs do not nest, and `end` must follow even if the handler raises.

    They make the run's outcome. The tracker leaves out what `node.call` does, which counts by its
    words.
    """

    # Says how each key was touched. It is None if neither an outcome nor an undo needs that.
    #
    #   True     it was assigned a new value or deadline, and is digested in full
    #   False    it was changed in another way, such as by `del`
    #   an int   its container was only fetched, and had this digest, which is compared at the end
    cdef dict touched_keys
    cdef dict first_digests  # the digests that False has overwritten there, for an undo
    cdef dict unsettled_deadlines  # keys that got a deadline in the past, or while missing
    cdef set dropped_expiries  # keys whose deadlines an assignment has removed
    # A log entry removes only so many expired keys. If some were left when the run began, this is
    # the store, which removes each before the handler uses it. Otherwise it is None.
    cdef object expiring

    # Only levels before `rules.HELD_CONTAINERS` need these two.
    cdef set long_lists  # keys whose lists the handler has got as deques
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

    cdef int note_dropped_expiry(self, object key) except -1:
        if self.dropped_expiries is None:
            self.dropped_expiries = set()
        self.dropped_expiries.add(key)
        return 0

    cdef int forget_dropped_expiry(self, object key) except -1:
        if self.dropped_expiries is not None:
            self.dropped_expiries.discard(key)
        return 0
