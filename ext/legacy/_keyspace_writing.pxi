# Validates what write handlers store below level 12.
# Included by _keyspace.pyx. Uses its parts data, enums, old_notes, packed, sharing, storable,
# survey, values.
#
# A list or dict may be stored in only one place, since a snapshot would duplicate a shared one.
# Assignments are checked as they happen. In-place changes are checked when the handler ends.
#
# A handler that changes one record of a million must not pay for all. So there are three checks:
#
#   1. The quick check, `can_store`, sees all of a new value, but only the likeliest entries of a
#      fetched one. For `PRICE tea 100`, those are the entry "tea" and the newest entry.
#   2. If that has left anything out, a *survey* looks at the rest at once, provided that the value
#      is a *record*: one with at most a few thousand parts (_keyspace_sharing.pxi).
#   3. A larger value gets a *full check* in a later log entry (`_store.full_checks`).
#
# This is the fast path for valid values. `_legacy.store.value_check` explains errors, and
# restores old values.
#
# A key is *placed* if the handler has assigned a container to it. The variable `held` is always a
# container's contents (`contents_of`). It has nothing to do with the short Redis lists that a
# handler gets as a `list`, and *holds* until it returns.
#
# Two sizes limit the quick check of a fetched container. Up to `visited_entries_max` (8) entries,
# it descends into all of them. Up to `saved_entries_max` (64), it still tests the type of each, and
# the backup has them all. Beyond that, it sees only the `chosen` ones.


cdef object _created = object()  # in `placed`: the container is new, and so is its key


@cython.final
cdef class StoredContainers(ValueCheck):
    """Checks the containers that one run of a write handler has stored or fetched.

    The keyspace calls `put`, `fetch` and `take` while the handler runs, and `WriteHandler` calls
    `end` afterwards. `faulty` lasts from one run to the next.
    """

    cdef dict placed  # assigned key -> whether its container is new, and must be visited whole
    cdef dict fetched  # key -> the old contents of its container; see `back_up`
    cdef dict lengths  # key -> the old length of that container
    cdef dict expiring_fields  # key -> some old entries of a fetched hash whose fields expire
    cdef object taken  # the last container that was popped
    cdef dict with_enums  # key with members of enums -> whether all of its value was visited
    cdef dict unsurveyed  # has the keys whose containers were visited only in part, or not at all
    cdef list used_keys  # the placed and fetched keys, for `warn_if_stored_twice`
    cdef readonly set faulty  # keys whose unstorable values have been reported; see `is_faulty`

    # `WriteHandler` sets these from the run's `OldNotes` and calls, for `_legacy.store.undo`.
    cdef dict touched_keys  # key -> its digest when fetched, or a bool once it was written
    cdef dict first_digests  # the digests that False has replaced there
    cdef bint has_written_by_call  # whether the handler has run a write with `node.call`

    # The store sets these by its level; see `_store.rules`.
    cdef public bint keeps_values  # KEPT_VALUES: unstorable values are never just deleted
    cdef public bint tracks_holds  # HELD_CONTAINERS: checks follow values that commands move

    def __cinit__(self):
        self.placed, self.fetched, self.lengths = {}, {}, {}
        self.with_enums = {}
        self.unsurveyed = {}
        self.faulty = set()

    cdef object put(self, Keyspace data, object key, object value):
        """Return what to store for an assignment of `value`, or raise TypeError."""
        cdef PyObject* old
        if not PyUnicode_Check(key) and is_top_key(key):
            self.checker.warn_of_key_type(key)
        cdef int kind = SCALAR if is_latin1(<PyObject*> value) else category(value)
        if kind == CONTAINER and is_top_key(key):
            old = PyDict_GetItemWithError(data, key)
            if old == <PyObject*> value:
                self.fetch(key, value)
                return value
            if has_field_ttls(value):
                value = self.without_field_ttls(key, value)

            # In `data[new] = data.pop(old)`, the container only moves, and need not be walked now.
            is_new = value is not self.taken
            if self.surveys:  # older levels go on counting from the last value
                self.reset_revisits()
            if not is_new or self.can_store(value, 0, True):
                is_created = is_new and old is NULL and key not in self.fetched
                self.placed[key] = _created if is_created else is_new
                if self.faulty and is_new:
                    self.faulty.discard(key)
                return value
        return self.as_scalar(key, value, kind)

    cdef object without_field_ttls(self, object key, object fields):
        """Return a hash without its fields' deadlines, for a handler that assigns it to a key.

        A hash that the handler has just popped is changed in place, since it may go on using it.
        """
        cdef bint is_in_place = self.tracks_holds and fields is self.taken
        if not is_in_place or len(fields.field_deadlines):
            self.checker.warn_of_assigned_hash(key)
        if is_in_place:
            fields.persist(fields)  # removes the deadlines of all its fields
            return fields
        return dict(fields)

    cdef int take(self, object key, object value) except -1:
        """Record a popped value, which may be stored again under another key."""
        self.fetch(key, value)
        self.taken = None if is_tagged_scalar(value) else value
        return 0

    cdef int fetch(self, object key, object value) except -1:
        """Back up the contents of a mutable value that is being handed out."""
        if is_scalar(<PyObject*> value) or key in self.fetched or key in self.placed:
            return 0
        if category(value) == CONTAINER:  # older releases may have stored other values
            self.is_faulty(key, value)  # forgets a mended key, so that a new fault is reported
            self.fetched[key] = None if is_large_deque(value) else self.back_up(contents_of(value))
            if Py_TYPE(value) == &PyDict_Type or Py_TYPE(value) == &PyList_Type:
                self.lengths[key] = len(value)
            elif has_field_ttls(value):
                self.remember_fields(key, value)
        return 0

    cdef int remember_fields(self, object key, object fields) except -1:
        """Keep what `check_assigned_fields` needs."""
        if self.expiring_fields is None:
            self.expiring_fields = {}
        names = fields if len(fields) <= sizes.saved_entries_max else self.chosen(fields)
        self.expiring_fields[key] = {name: fields[name] for name in names}
        return 0

    def forget_fields(self, key, names, /):
        """A command has named these fields, and may rightly keep a deadline, as HINCRBY does."""
        if self.expiring_fields is not None and key in self.expiring_fields:
            for name in names:
                if type(name) is str:
                    self.expiring_fields[key].pop(name, None)

    cdef int check_assigned_fields(self, Keyspace data) except -1:
        """Warn if an assignment has kept a field's deadline, which HSET would have removed."""
        hashes, self.expiring_fields = self.expiring_fields, None
        for key, old_entries in hashes.items():
            if PyDict_Contains(data, key) and has_field_ttls(fields := data.live(key)):
                for name, old in old_entries.items():
                    if fields.get(name) is not old and fields.deadline(name) is not None:
                        self.checker.warn_of_kept_field_expiry(key)
        return 0

    cdef inline bint is_faulty(self, object key, object value) except -1:
        """Whether a key still has the unstorable value that was reported. If not, forget the key.

        Later writes to such a key are not to blame, and succeed. All nodes agree on that although
        `faulty` is in no snapshot, because none can be written until the value is gone.
        """
        if not self.faulty or key not in self.faulty:
            return False
        if is_packed(<PyObject*> value) or storable_with_enums(value):
            self.faulty.remove(key)
            return False
        return True

    cdef bint has_grown(self, Keyspace data, object key, Py_ssize_t size) except -1:
        """Whether a fetched dict or list has grown by an eighth from `size`, as after `update`.

        `chosen` would miss most new entries, so it is then checked whole. That takes time in
        proportion to what the handler has added.
        """
        cdef PyObject* found = PyDict_GetItemWithError(data, key)
        if found == NULL or (kind_of(found) != &PyDict_Type and kind_of(found) != &PyList_Type):
            return False
        # One new entry never counts as growth, since `chosen` includes the newest.
        cdef Py_ssize_t length_max = max(sizes.visited_entries_max, size + 1 + size // 8)
        return len(<object> found) > length_max and self.checker.checks_growth()

    cdef object back_up(self, object held):
        """Copy what an undo may need of a container. Returns None for a large list.

        Only the `chosen` entries are copied deeply. A large dict's backup has no others, and is
        wrapped in a tuple to mark it as partial.
        """
        cdef Py_ssize_t left = sizes.saved_entries_max
        cdef bint is_small = len(held) <= sizes.saved_entries_max
        if PyDict_Check(held):
            copy = PyDict_Copy(held) if is_small else {}
        elif is_small:
            copy = list(held)
        else:
            return None
        if not is_small or has_container(held):
            other = self.checker.copy
            for name in self.chosen(held):
                copy[name] = copy_of(held[name], &left, other)
        return copy if is_small else (copy,)

    cdef int end(self, Keyspace data, object result, object error) except -1:
        """Check the stored and fetched containers after the handler has returned or raised.

        If one cannot be stored, the checker undoes what it can, and this raises TypeError.

        The steps are: `classify` runs the quick check on each key, the checker gets those that
        fail, and `check_the_rest` copies shared parts and runs the surveys. `result` and `error`
        are what the handler has returned or raised; their references must not count as sharing.
        """
        cdef list wrong = None, shared = None
        cdef int found
        self.taken = None
        for key, size in self.lengths.items():
            if self.has_grown(data, key, size):
                self.placed[key] = True

        for key, is_new in self.placed.items():
            found = self.classify(data, key, True, is_new)
            if found == UNSTORABLE:
                wrong = appended(wrong, key)
            elif found == CONTAINER:
                shared = appended(shared, key)
        for key in self.fetched:
            found = SCALAR if key in self.placed else self.classify(data, key, False, False)
            if found == UNSTORABLE:
                wrong = appended(wrong, key)
            elif found == CONTAINER:
                shared = appended(shared, key)

        try:
            if wrong is not None:
                self.checker.refuse(wrong, self.fetched)
        except TypeError:
            if not self.surveys:  # older levels stop here
                raise
            # The write fails, but its other changes stay, and still need their checks.
            for key in wrong:
                self.check_at_end(key)
            self.check_the_rest(data, shared, result, error)
            raise
        return self.check_the_rest(data, shared, result, error)

    cdef int check_the_rest(self, Keyspace data, list shared, result, error) except -1:
        """Copy the shared parts at these keys, and survey what has not been visited."""
        cdef PyObject* value
        if shared is None and not self.unsurveyed:
            return 0
        self.used_keys = [*self.placed, *self.fetched]

        # Backups and the variables in a traceback would distort the counts of references.
        PyDict_Clear(self.fetched)
        if error is not None:
            self.checker.release_frames(error)

        for key in shared or ():
            ignored_ids = self.temporary_ids(result)
            value = PyDict_GetItemWithError(data, key)
            # Copy the whole value if it is a tuple, which cannot be changed, or if it was assigned
            # and has a reference besides the keyspace's one. Otherwise copy only its shared parts:
            # among all entries of a new value, or the chosen ones of an old value.
            if kind_of(value) == &PyTuple_Type or (
                key in self.placed and is_held_elsewhere(value, 1, ignored_ids)
            ):
                whole = data[key]
                copy = copy_shared(data, whole, self.checker.copy)
                if has_field_ttls(whole):
                    copy = self.checker.with_deadlines_of(whole, copy)
                data[key] = copy
            else:
                self.separate_at(data, key, None if self.placed.get(key) else self, result)

        refusal = ""
        for key in self.unsurveyed:
            reason = self.survey_record(data, key, result)
            refusal = refusal or reason
        if refusal:
            raise TypeError(refusal)
        return 0

    cdef int separate_at(self, Keyspace data, key, StoredContainers chooser, result) except -1:
        """Copy the shared parts of a value, and warn if a larger one would have kept them.

        That is so unless all of the value is new, or only the command's result or words hold them.
        """
        copied_ids = separate(data, key, chooser, self.temporary_ids(result), self.checker.copy)
        if not copied_ids or self.placed.get(key) or self.checker.has_warned_of_sharing:
            return 0
        cdef Py_ssize_t values_left = sizes.record_values_max
        temporary_ids = set()
        meets_part_again((result, *self.words), temporary_ids, 0, &values_left)
        if values_left >= 0 and not temporary_ids.issuperset(copied_ids):
            self.checker.warn_of_sharing(key)
        return 0

    cdef int warn_if_stored_twice(self, Keyspace data) except -1:
        """Warn if the handler has put one list or dict into two places. Call it before any copy.

        In a small value, our immediate copy hides that mistake. Once the value is large, the copy
        waits for the full check, and a change in between reaches both places.
        """
        cdef Py_ssize_t values_left
        cdef PyObject* value
        keys, self.used_keys = self.used_keys, None
        if keys is None or self.checker.has_warned_of_sharing:
            return 0
        met_ids = set()
        for key in dict.fromkeys(keys):
            value = PyDict_GetItemWithError(data, key)
            values_left = sizes.record_values_max
            if value is not NULL and meets_part_again(<object> value, met_ids, 0, &values_left):
                self.checker.warn_of_sharing(key)
                break
        return 0

    cdef list temporary_ids(self, object result):
        """The ids of the command's result and words, whose references do not count as sharing."""
        return [<size_t> <void*> result, *map(id, self.words)]

    cdef str survey_record(self, Keyspace data, object key, object result):
        """Survey a container, unless it is so large that it is left to a full check.

        Returns the write's error message, or "" if there is none.
        """
        cdef PyObject* value = PyDict_GetItemWithError(data, key)
        if value == NULL or category(<object> value) != CONTAINER:  # a packed value needs no check
            return ""

        cdef Survey found = survey(<object> value, sizes.record_values_max, sizes.record_length_max)
        reason = ""
        if found.has_unstorable and found.values_left >= 0:
            reason = self.checker.report_unstorable(key, <object> value)
        # Older levels have just deleted the part that they reported. If it is still there, it may
        # be a cycle, which `separate` must not meet.
        cdef bint is_left_unstorable = found.has_unstorable and (self.keeps_values or not reason)
        if found.values_left < 0 or is_left_unstorable:
            return reason

        if found.has_shared:
            self.separate_at(data, key, None, result)
        if found.has_enums:
            self.with_enums[key] = True
        return reason

    cdef int check_at_end(self, object key) except -1:
        """Have this key surveyed when the handler ends."""
        if self.surveys:
            self.unsurveyed[key] = None
        return 0

    def follow_key(self, old, StoredContainers target not None, new, /):
        """Move a key's pending checks along with its value, as after RENAME.

        `target` belongs to the database of the key `new`, and may be this object.
        """
        if old in self.faulty:
            target.faulty.add(new)
        if self.tracks_holds and target is self and (old in self.fetched or old in self.placed):
            self.placed[new] = bool(self.placed.get(old))

        if target is self and (old in self.fetched or old in self.placed or old in self.unsurveyed):
            self.check_at_end(new)

    def follow_element(self, source, target, /):
        """A command has moved an element to another list, which now needs the source's checks."""
        if not self.tracks_holds:
            return
        if source in self.fetched or source in self.placed:
            # The target counts as fetched, without a backup.
            self.fetched.setdefault(target, None)

    def has_created(self, key, /):
        """Whether the handler has put a new container at a key that did not exist."""
        return self.placed.get(key) is _created

    cpdef bint is_as_fetched(self, object key, object value) except -1:
        """Whether a value has the digest that the key's container had when it was fetched."""
        # A bool in place of the digest means that the key was written, and no digest was kept.
        before = (self.first_digests or {}).get(key, self.touched_keys.get(key))
        return type(before) is int and <u64> before == in_place_digest(value, self)

    cpdef bint digests_all_of(self, object container) except -1:
        """Whether a container is small enough for its digest to show every change."""
        cdef ValueCheck probe = ValueCheck()
        probe.words = self.words
        probe.takes_enums = probe.takes_scalars = probe.surveys = True
        return probe.can_store(container, 0, False) and not probe.is_partial

    def may_have_changed_others(self, Keyspace data not None, keys, /):
        """Whether the handler may have changed any key but these.

        A key is surely unchanged only if it was merely fetched, still has the same digest, and is
        small enough for that digest to show every change.
        """
        for key in self.touched_keys.keys() - set(keys):
            if type(self.touched_keys[key]) is not int or not PyDict_Contains(data, key):
                return True
            if key in self.fetched:
                value = data.get_unpacked(key)
                if not (self.is_as_fetched(key, value) and self.digests_all_of(value)):
                    return True
        return self.has_written_by_call

    def forget_change(self, key, /):
        """A change has been undone, so the error need not say that changes were kept."""
        if self.has_created(key) or self.touched_keys.get(key) is False:
            self.touched_keys.pop(key, None)

    cdef void exchange(self, StoredContainers other) noexcept:
        self.faulty, other.faulty = other.faulty, self.faulty

    cdef int classify(self, Keyspace data, object key, bint is_placed, bint is_new) except -1:
        """Check the value at `key`, and schedule a survey if that has not seen all of it.

        Returns UNSTORABLE if it is, CONTAINER if a part is shared and must be copied, and SCALAR if
        there is nothing to do.

        `is_placed` says that the handler has assigned the container, so that the container itself
        may be shared. With `is_new`, all of its entries are visited.
        """
        cdef PyObject* found = PyDict_GetItemWithError(data, key)
        if found == NULL or is_scalar(found) or is_packed(found):
            return SCALAR
        # A bool gets this far. Older levels fail on it below, and their logs must replay alike.
        if self.keeps_values and category(<object> found) != CONTAINER:
            return SCALAR

        self.reset_revisits()
        self.is_shared = is_placed and refs_of(found) > 1
        self.is_partial = self.has_enums = False
        if not self.can_store(<object> found, 0, is_new):
            return UNSTORABLE

        if self.is_partial and not is_new:
            self.check_at_end(key)
        if self.has_enums:
            self.with_enums[key] = is_new
        return CONTAINER if self.is_shared else SCALAR

    cdef int store_enums(self, Keyspace data) except -1:
        """Replace the members of enums that `end` has found by their values.

        This must follow `end`, which copies shared parts, or it could change the program's objects.
        """
        while self.with_enums:
            key, is_whole = self.with_enums.popitem()
            replace_enums(data, key, None if is_whole else self)
        return 0
