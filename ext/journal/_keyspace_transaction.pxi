# Runs a program's write handler as a transaction.
# Included by _keyspace.pyx. Uses its parts data, journal, outcome, review, storable, tracker,
# values.
#
#     begin ──► the handler ──► the review ──► commit ──► settle ──► messages
#                    │ raises        │ refuses
#                    └───────────────┴──► undo
#
# A handler that returns an exception has not failed: its changes stay, and the caller gets that
# error. Levels below `rules.JOURNAL` have `WriteHandler` instead (_keyspace_handler.pxi).


@cython.final
cdef class JournaledHandler:
    """Wraps a program's write handler. One that works in another database has a wrapper for each.

    Use `call` in place of the handler. Python calls a bound method faster than a `__call__`.
    """

    cdef object name
    cdef object run
    cdef object store
    cdef object checker
    cdef KeyTracker tracker
    cdef Outcome outcome
    cdef Keyspace data

    def __init__(self, run, store, checker, /):
        self.run, self.store, self.checker, self.tracker = run, store, checker, store.tracker
        self.outcome, self.data, self.name = store.outcome, store.data, checker.handler

    def call(self, node, words, /):
        """Run the handler. If this raises, nothing has changed."""
        cdef KeyTracker tracker = self.tracker
        cdef Journal journal = tracker.journal
        cdef u64 word = self.outcome.word
        cdef Review review
        if tracker.rules().is_in_write_handler:  # another handler has called this one
            return self.run(node, words)
        if journal.is_open:  # the wrapper for database 0 has begun the run
            return self.run_in_store(node, words)

        if tracker.is_behind:  # an undo need not bring those fields back
            self.store.prepare_for_handler()
        journal.begin_handler()
        try:
            try:
                result = self.run_in_store(node, words)
            finally:
                journal.end_audit()
            review = self.review(result)
        except BaseException:
            self.outcome.word = word
            self.store.undo()
            raise

        journal.stop()
        if journal.has_changes:
            journal.disown_unreviewed()
        journal.forget()
        if review is not None and review.places:
            review.settle()
        journal.announce()
        return result

    cdef object run_in_store(self, object node, object words):
        cdef KeyTracker tracker = self.tracker
        # An entry removes only so many expired keys, and `is_behind` says that some are left. The
        # tracker asks the store to remove each of those just before the handler uses it.
        if tracker.is_behind:
            self.store.prepare_for_handler()
            tracker.notes.begin(self.store)
        else:
            tracker.notes.begin(None)
        tracker.stored.checker = self.checker
        tracker.journal.join(self.data)
        tracker.name_handler(self.name)

        cdef Runner outer = tracker.enter(tracker.rules().in_write)
        try:
            result = self.run(node, words)
            if tracker.calls is not None:
                tracker.calls.check_displaced()
        finally:
            tracker.leave(outer)
            tracker.end_handler()
            tracker.notes.end()
            unsettled, tracker.notes.unsettled_deadlines = tracker.notes.unsettled_deadlines, None
            if tracker.held_lists:
                PyDict_Clear(tracker.held_lists)

        if tracker.notes.dropped_expiries is not None:
            for key in tracker.notes.dropped_expiries:
                if PyDict_Contains(self.data, key) and not self.data.deadlines.has(key):
                    self.checker.refuse_dropped_expiry(key)
        if unsettled is not None:
            self.store.settle_deadlines(unsettled)
        return result

    cdef Review review(self, object result):
        """Check the changes, and add them to the outcome. Returns None if no container was used."""
        cdef Journal journal = self.tracker.journal
        cdef Review review = None
        cdef Keyspace data
        cdef u64 changes = journal.word
        if journal.failure is not None:
            raise journal.failure
        if journal.assigned or journal.keyspaces or journal.first.tracker.fetched is not None:
            review = Review.__new__(Review)
            review.checker = self.checker
        changes += journal.review_keys(journal.first, review)
        for data in journal.keyspaces:
            changes += journal.review_keys(data, review)
        self.outcome.word += changes

        # An error such as TRYAGAIN promises that nothing has happened, so we make that true.
        if isinstance(result, BaseException) and self.checker.promises_no_effect(result):
            raise result
        return review


cdef int assign_for_handler(Keyspace data, object key, object value, Assignment how) except -1:
    """The rest of `Keyspace.assign`. A container's contents are checked when the handler ends."""
    cdef KeyTracker tracker = data.tracker
    cdef PyObject* found = PyDict_GetItemWithError(data, key)
    if found is NULL and not PyUnicode_Check(key):
        tracker.stored.checker.refuse_key(key)

    same = _nothing
    if is_stored_as_is(value) and is_latin1(<PyObject*> key):
        pass
    elif not (is_top_key(key) and category(value) == CONTAINER):
        value = tracker.stored.as_scalar(key, value, category(value))
    elif found == <PyObject*> value and not is_plain(value):
        same = value
    elif how != BY_COMMAND:
        if has_field_ttls(value) and len(value.field_deadlines):
            tracker.stored.checker.refuse_assigned_hash(key)
        tracker.hold(value)
    if is_too_long(key) or (is_plain(value) and is_too_long(value)):
        tracker.stored.checker.refuse_length(key)

    # As with SET, an assignment removes the key's deadline. But storing a container back, as in
    # `data[key] += [1]`, is a change in place like RPUSH, and keeps it.
    if same is _nothing:
        if how == BY_SUBSCRIPT:
            data.drop_expiry(key)
        tracker.journal.note_stored(data, key, value)
    data.place(key, value)
    return 0 if tracker.is_unobserved() else tracker.note_write(key, same)
