# Runs a write handler below level 12, and the checks that follow it.
# Included by _keyspace.pyx. Uses its parts data, deadlines, old_notes, storable, tracker, values,
# writing.
#
# A handler changes stored lists and dicts directly, so we learn what it has done only when it ends.
# It is not a transaction: if it raises, its changes stay. So the checks run in that case too.
#
#     tracker.old_notes  records which keys the handler touches (_keyspace_old_notes.pxi)
#     tracker.stored     checks the containers that it has stored or fetched (_keyspace_writing.pxi)
#     checker            words errors and warnings, and undoes changes (`OldChecker`)
#
# The dispatch table holds `WriteHandler.call` in place of the handler. `tracker.calls` runs the
# handler's `node.call`s; it is None until one occurs.


@cython.final
cdef class WriteHandler:
    """Wraps a program's write handler.

    Use `call` in place of the handler. Python calls a bound method faster than a `__call__`.
    """

    cdef object name
    cdef object run
    cdef object store
    cdef object checker
    cdef KeyTracker tracker
    cdef Keyspace data
    cdef Deadlines deadlines

    def __init__(self, run, store, checker, /):
        self.run, self.store, self.checker, self.tracker = run, store, checker, store.tracker
        self.data, self.deadlines = store.data, store.deadlines
        self.name = checker.handler

    def call(self, node, words, /):
        """Run the handler. Raises TypeError if it left a value that cannot be stored."""
        cdef KeyTracker tracker = self.tracker
        cdef StoredContainers stored = tracker.stored

        # If another write handler has called this one, the outer checks cover both.
        if tracker.rules().is_in_write_handler:
            return self.run(node, words)

        # An entry removes only so many expired keys, and `is_behind` says that some are left. The
        # handler must not see them. `prepare_for_handler` removes expired hash fields, and the
        # tracker asks `expiring` to remove each expired key just before the handler uses it.
        expiring = None
        if tracker.is_behind:
            self.store.prepare_for_handler()
            expiring = self.store

        stored.words, stored.checker = words, self.checker
        tracker.old_notes.begin()
        tracker.notes.begin(expiring)
        tracker.name_handler(self.name)
        cdef Runner outer = tracker.enter(tracker.rules().in_write)
        try:
            result = self.run(node, words)
            # A `node.call` may have removed a container that the handler still holds, as LPOP does
            # with an emptied list. Later changes to it are lost, so this raises for them.
            if tracker.calls is not None:
                tracker.calls.check_displaced()
        except BaseException as error:
            tracker.leave(outer)
            # If data have changed, `check_error` raises a plain error in place of one that invites
            # a retry, such as TRYAGAIN. `note_kept_changes` reports that the changes stay.
            if self.end(None, error):
                self.checker.check_error(error)
                self.checker.note_kept_changes(error)
            raise
        tracker.leave(outer)

        # A handler may also fail by returning an exception.
        if self.end(result, None) and isinstance(result, BaseException):
            self.checker.check_error(result)
        return result

    cdef inline int end(self, object result, object error) except -1:
        """Check the handler's changes, and reset the notes for the next run.

        Returns whether it is known to have changed data. Raises TypeError for an unstorable value.
        """
        cdef bint has_changed = False
        cdef StoredContainers stored = self.tracker.stored
        # This maps each written key to a bool, and each key that was only fetched to its digest at
        # that time.
        cdef dict touched = self.tracker.old_notes.end()
        self.tracker.notes.end()
        cdef bint has_written = self.tracker.calls is not None and self.tracker.calls.has_written
        stored.has_written_by_call = has_written
        self.tracker.end_handler()

        # Drop our own references first, or the check below would take these lists for shared.
        if self.tracker.held_lists:
            PyDict_Clear(self.tracker.held_lists)
        if self.tracker.notes.dropped_expiries is not None:
            self.check_expiries()
        if stored.expiring_fields is not None:
            stored.check_assigned_fields(self.data)
        if self.tracker.old_notes.replaced_lists is not None:
            self.check_replaced_lists()
        # Remove the keys that got a deadline in the past, and the deadlines of missing keys.
        if self.tracker.notes.unsettled_deadlines is not None:
            keys = self.tracker.notes.unsettled_deadlines
            self.tracker.notes.unsettled_deadlines = None
            self.store.settle_deadlines(keys)

        refusal = None
        try:
            # These hold the keys whose containers were assigned, fetched, or marked for a survey.
            if stored.placed or stored.fetched or stored.unsurveyed:
                # An undo verifies its result against the digests from the time of the fetch. For
                # keys that were written afterwards, those are in `first_digests`.
                stored.touched_keys = touched
                stored.first_digests = self.tracker.old_notes.first_digests
                stored.end(self.data, result, error)
        except TypeError as unstorable:
            refusal = unstorable
            raise
        finally:
            # All handlers of a database share `stored`, so it must be reset even after an error.
            PyDict_Clear(stored.placed)
            PyDict_Clear(stored.fetched)
            PyDict_Clear(stored.lengths)
            if stored.unsurveyed:
                PyDict_Clear(stored.unsurveyed)

            # Replace members of enums by their values first, since we must compare the values as
            # they will stay.
            if stored.with_enums:
                stored.store_enums(self.data)
            has_changed = has_written or has_changed_keys(touched, stored, self.data)
            stored.words = stored.shared_ids = stored.used_keys = stored.touched_keys = None
            if has_changed and refusal is not None:
                self.checker.note_kept_changes(refusal)
        return has_changed

    cdef int check_replaced_lists(self) except -1:
        """Warn if the handler has changed a list after a built-in command had replaced it.

        This also drops those old lists, whose elements would otherwise look shared.
        """
        for key, (held, elements) in self.tracker.old_notes.take_replaced_lists().items():
            if PyDict_GetItemWithError(self.data, key) != <PyObject*> held:
                self.checker.warn_if_changed(held, elements)
        return 0

    cdef int check_expiries(self) except -1:
        """Warn if an assignment has removed a deadline, and the handler has set no new one."""
        for key in self.tracker.notes.dropped_expiries:
            if PyDict_Contains(self.data, key) and not self.deadlines.has(key):
                self.checker.warn_of_dropped_expiry()
                break
        return 0


cdef int assign_for_old_handler(Keyspace data, object key, object value, Assignment how) except -1:
    """The rest of `Keyspace.assign`."""
    cdef KeyTracker tracker = data.tracker
    # A shortcut for a simple value that needs no check, when only the notes must know.
    if is_stored_as_is(value) and is_latin1(<PyObject*> key) and tracker.is_unobserved():
        if how == BY_SUBSCRIPT:
            data.drop_expiry(key)
        data.put(key, value)
        return tracker.old_notes.note_assignment(key)

    # This validates the value, and returns what to store, such as an enum's plain value.
    value = tracker.stored.put(data, key, value)
    if how != BY_COMMAND:
        tracker.hold(value)

    # As with SET, a handler's assignment removes the key's deadline. But storing a container
    # back, as in `data[key] += [1]`, is a change in place like RPUSH, and keeps it.
    same = data.same_at(key, value)
    # A scalar always counts as a new value. `is_scalar` is false for a bool, so at older levels
    # True over True passes for a container that is stored back, and keeps the deadline.
    if how == BY_SUBSCRIPT and (
        same is _nothing or is_scalar(<PyObject*> same)
        or (type(same) is bool and tracker.stored.checker.replaces_booleans())
    ):
        data.drop_expiry(key)

    data.place(key, value)
    tracker.note_write(key, same)
    # A new value is digested in full, but not a container that was only put back or moved.
    if is_scalar(<PyObject*> value) or (same is _nothing and value is not tracker.stored.taken):
        tracker.note_assignment(key)
    return 0
