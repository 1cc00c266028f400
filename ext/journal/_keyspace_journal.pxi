# Makes a write handler or a script all or nothing, and a read harmless.
# Included by _keyspace.pyx. Uses its parts adoption, audit, barrier, data, digest, growing_values,
# guard, homes, logs, review, storable, stored_list, strings, tracker, values.
#
# A node has one journal for all its stores. Between `begin` and the end of the run, everything that
# is about to change gets a log (_keyspace_logs.pxi). `undo` takes the logs back, newest first, and
# `commit` drops them.
#
#     who changes it   what                      how the journal hears of it
#     anybody          a key or a deadline       the keyspace and its deadlines call it
#     a command        a container, in place     `save`, when the command fetches it
#     a handler        anything that it holds    `fetch`, and then the barrier
#
# A fetched value gets a log at once, and a container inside it at its first change
# (_keyspace_barrier.pxi). So a handler pays for what it changes, and nothing for what it reads.
# When a write handler returns, a review checks and digests its changes (_keyspace_review.pxi).
# A read handler works on the stored values too, and is always undone (_keyspace_reading.pxi).
#
# A message cannot be taken back, and so waits in `on_commit`. An index follows the data, and so
# asks with `on_undo` to be told.

cdef extern from *:
    """
    static __thread PyObject *handling_journal = NULL;
    """
    PyObject* handling_journal  # the one whose handler this thread is running, or NULL

cdef enum:
    WAIT_SECONDS_MAX = 10  # of a thread for a run, which may itself be waiting for that thread

cdef object _unassigned = object()  # in `written`: the key has only lost its value or a deadline


@cython.final
cdef class Journal:
    """Only the thread that applies the log uses it, with the data lock held. Runs do not nest."""

    cdef readonly bint is_open
    cdef readonly bint has_handler  # the run is a handler's, and not a script's
    cdef unsigned long thread
    cdef object data_lock  # or None while no other thread reads the data
    cdef Log newest
    cdef KeyLog spare  # saves most runs two allocations
    cdef list commit_calls
    cdef list undo_calls
    cdef object failure  # an exception that dooms the run, even if the handler has caught it
    cdef bint has_changes  # of a container
    # The values that await their adoption: the address of each dict or keyspace, and the key.
    cdef list expected
    cdef Audit audit  # None except in a test cluster

    # For a write handler
    cdef Keyspace first  # the first whose tracker has notes for the review, or None
    cdef list keyspaces  # any further ones
    cdef int commands  # how many built-in commands are running inside it
    cdef dict assigned  # the containers that it has stored under keys, and fetched tuples
    cdef u64 word  # the digest of changes that concern no single key

    # For a read handler, which does not count as an open run since it cannot change keys
    cdef readonly bint is_reading
    cdef bint needs_copies  # a command has seen its changes, so it must run again

    # The stores must catch up with these after an undo.
    cdef readonly bint has_moved_keys  # within a dict, so that a scan's index is wrong
    cdef readonly set expiring_hashes  # the keys that may have got field deadlines back

    def __cinit__(self):
        self.commit_calls, self.undo_calls = [], []
        self.keyspaces, self.expected, self.assigned = [], [], {}
        self.expiring_hashes = set()

    cpdef bint begin(self) except -1:
        """Start a run, which `commit` or `undo` must end. Returns False if one is open already."""
        if self.is_open or self.is_reading:
            return False
        self.is_open = True
        self.thread = PyThread_get_thread_ident()
        self.has_moved_keys = False
        if self.expiring_hashes:
            self.expiring_hashes.clear()
        return True

    cdef int begin_handler(self) except -1:
        global handling_journal
        self.begin()
        self.has_handler, self.word = True, 0
        handling_journal = <PyObject*> self
        return 0

    cdef void begin_read(self) noexcept:
        global handling_journal
        self.is_reading = True
        self.has_moved_keys = self.needs_copies = False
        self.thread = PyThread_get_thread_ident()
        handling_journal = <PyObject*> self

    cdef int end_read(self, bint is_inside_read) except -1:
        global handling_journal
        try:
            if self.newest is not None:
                self.undo()
        finally:
            self.is_reading = is_inside_read
            handling_journal = <PyObject*> self if is_inside_read else NULL
        return 0

    def begin_audits(self, /):
        """From now on, fail a handler that changes a list past the barrier."""
        self.audit = Audit()

    cdef inline int end_audit(self) except -1:
        """Call this as soon as a handler has returned or raised."""
        return 0 if self.audit is None else self.audit.end()

    cdef void share_lock(self, object data_lock) noexcept:
        self.data_lock = data_lock

    cdef inline int await_end(self) except -1:
        """Keep another thread from seeing changes of keys that may yet be undone."""
        if self.is_open or (self.newest is not None and not self.is_reading):
            self.await_lock()
        return 0

    cdef int await_lock(self) except -1:
        if self.data_lock is not None and self.thread != PyThread_get_thread_ident():
            if not self.data_lock.acquire(True, WAIT_SECONDS_MAX):
                raise RuntimeError(
                    f"a command has held node.data for over {WAIT_SECONDS_MAX} s. If a handler "
                    "waits for this thread, it must pass the values to it"
                )
            self.data_lock.release()
        return 0

    def on_commit(self, function, /, *arguments):
        """Call a function if the run commits, or at once if there is no run."""
        if self.is_open:
            self.commit_calls.append((function, arguments))
        else:
            function(*arguments)

    def on_undo(self, function, /, *arguments):
        """Call a function if the run is undone, once the data are as before. Newest first."""
        if self.is_open:
            self.undo_calls.append((function, arguments))

    def doom(self, error, /):
        """Make the running handler fail with this error, whatever it does with it."""
        self.failure = error

    # The end of a run

    cpdef commit(self):
        """Keep the changes."""
        self.stop()
        self.forget()
        self.announce()

    def undo(self, /):
        """Take back all changes. `Store.undo` does this, and then attends to the stores."""
        cdef Log log = self.newest
        calls, self.undo_calls = self.undo_calls, []
        self.commit_calls = []
        self.stop()
        try:
            take_back(log)
        finally:
            self.forget()
        if self.expected:
            self.adopt_expected()
        for function, arguments in reversed(calls):
            function(*arguments)

    cdef int stop(self) except -1:
        global handling_journal
        cdef Log log = self.newest
        self.is_open = False
        if self.has_handler:
            self.has_handler = False
            handling_journal = NULL
        while log is not None:
            log.close()
            log = log.earlier
        return 0

    cdef int disown_unreviewed(self) except -1:
        """A changed container that has left the data may hold anything."""
        cdef Log log = self.newest
        while log is not None:
            if log.is_fetched and log.has_changes() and not log.is_reviewed:
                disown(log.target)
            log = log.earlier
        return 0

    cdef int forget(self) except -1:
        """Drop all references to stored values."""
        cdef Keyspace data
        cdef Log log
        while self.newest is not None:  # a long chain must not be freed by recursion
            log = self.newest
            self.newest, log.earlier = log.earlier, None
            if type(log) is KeyLog:
                self.spare = <KeyLog> log
                self.spare.reset()
        self.failure, self.has_changes = None, False
        if self.undo_calls:
            self.undo_calls = []
        if self.first is not None:
            self.first.tracker.fetched = self.first.tracker.written = None
            self.first = None
        if self.keyspaces:
            for data in self.keyspaces:
                data.tracker.fetched = data.tracker.written = None
            del self.keyspaces[:]
        if self.assigned:
            PyDict_Clear(self.assigned)
        return 0

    cdef int announce(self) except -1:
        if self.commit_calls:
            calls, self.commit_calls = self.commit_calls, []
            for function, arguments in calls:
                function(*arguments)
        return 0

    # Keys and deadlines

    cdef inline Log add(self, Log log, object target):
        log.journal, log.target = self, target
        log.earlier, self.newest = self.newest, log
        return log

    cdef KeyLog keys_of(self, Keyspace data):
        if data.log is None:
            if self.spare is None:
                self.spare = KeyLog.__new__(KeyLog)
                self.spare.old, self.spare.is_at_key = {}, True
            data.log, self.spare = <KeyLog> self.add(self.spare, data), None
            data.log.entries = data
        return data.log

    cdef DeadlineLog log_deadlines(self, DeadlineTable table):
        cdef DeadlineLog log = <DeadlineLog> self.add(DeadlineLog.__new__(DeadlineLog), table)
        log.old = table.replaced = {}
        return log

    cdef int note_swap(self, object one, object other) except -1:
        """Two keyspaces or tables are about to swap contents. Later changes need new logs."""
        for side in (one, other):
            if isinstance(side, Keyspace):
                (<Keyspace> side).log = None
            else:
                (<DeadlineTable> side).replaced = None
        (<SwapLog> self.add(SwapLog.__new__(SwapLog), one)).other = other
        return 0

    cdef inline int note_kind(self, object key, object value) except -1:
        if not is_scalar(<PyObject*> value) and type_of(<PyObject*> value) is _expiring_kind:
            self.expiring_hashes.add(key)
        return 0

    # Containers that commands change

    cdef object save_at(self, Keyspace data, object key, object value):
        """Like `save`, for the value at a key. Returns it, or the form that has replaced it."""
        # If the key has had another value, an undo brings that back. This one is then new, or it
        # has come from a key where it was saved.
        if data.log is not None and data.log.old.get(key, value) is not value:
            if category(value) != CONTAINER or home_of(value) == NULL:
                return value
        if category(value) == CONTAINER and not (self.assigned and self.is_assigned(value)):
            self.note_kind(key, value)
            self.note_raw_texts(data, key)
            if type(value) is list:
                value = stored_list(value)
                data.insert(key, value)
            self.save(value)
        return value

    cdef inline int note_raw_texts(self, Keyspace data, object key) except -1:
        """An undo may bring raw texts back. It takes the keys in their log out of `exposed`."""
        if _raw_count[0] and key not in data.exposed:
            self.keys_of(data).note_assignment(key)
        return 0

    cpdef save(self, container):
        """Call this before a command changes the value at a key. It does nothing outside a run."""
        if self.is_open and type(container) is not tuple and log_of(container) is None:
            self.begin_log(container, None)

    def save_entry(self, entries, key, /):
        """Like `save`, for a dict inside another that has been saved."""
        cdef Log above = log_of(entries)
        part = entries[key]
        if not self.is_open or above is None or log_of(part) is not None:
            return
        cdef Home* home = home_of(part)
        if home != NULL and above.is_fetched:  # the barrier will find its way
            return
        if home != NULL:  # it may claim another form of this dict
            set_place(home, entries, <size_t> <PyObject*> key)
        self.begin_log(part, above)

    cdef Log begin_log(self, object container, Log above):
        """`above` is the log of its parent, or None for the value at a key."""
        cdef Log log
        if type(container) is dict or (PyDict_Check(container) and not has_field_ttls(container)):
            log = DictLog.__new__(DictLog)
            (<DictLog> log).entries = container
        elif is_sequence(container):
            log = ListLog.__new__(ListLog)
        elif dict_of(<PyObject*> container) is not None:
            log = self.begin_member_log(container)
        else:
            log = StreamLog.__new__(StreamLog)
            (<StreamLog> log).is_first = container.begin_undo()
            (<StreamLog> log).digest = digest_value(container, WHOLE)
            log.is_changed = self.has_changes = True  # we would not hear of it

        self.add(log, container)
        log.home = enter_container(container)
        log.home.log, log.had_home = <PyObject*> log, log.home.parent != NULL
        if above is None:
            log.is_at_key = True
        else:
            log.is_fetched = above.is_fetched
            log.next_part, above.first_part = above.first_part, <PyObject*> log
        return log

    cdef DictLog begin_member_log(self, object container):
        """For a set, a sorted set, or a hash whose fields expire."""
        cdef DictLog log
        if PyDict_Check(container):
            log = HashLog.__new__(HashLog)
            (<HashLog> log).deadlines = self.log_deadlines(container.field_deadlines)
            (<HashLog> log).assigned_fields = set()
        elif kind_of(<PyObject*> container) == _set_kind:
            log = SetLog.__new__(SetLog)
            (<SetLog> log).size = len(container.items)
        else:
            log = SortedSetLog.__new__(SortedSetLog)
        log.entries, log.old = dict_of(<PyObject*> container), {}
        return log

    cdef inline int expect(self, object entries, object key) except -1:
        """A command, or an undo, is putting a value into a dict whose parts must have homes."""
        self.expected.append((<size_t> <PyObject*> entries, key))
        return 0

    cdef int adopt_expected(self) except -1:
        """Call this before a command or a handler gets a container."""
        cdef Adoption adoption = Adoption.__new__(Adoption)
        cdef Home* home
        cdef size_t address
        while self.expected:
            address, key = self.expected.pop()
            home = entry_at(<PyObject*> address)
            if home != NULL and home.parent != NULL and PyDict_Check(<object> <PyObject*> address):
                adoption.at_key(<object> <PyObject*> address, key)
        return adoption.end()

    # Containers that a handler holds

    cdef object hand_over(self, Keyspace data, object key, object value):
        """Put the value at a key behind the barrier. Returns it, or the form that replaces it."""
        cdef Log log = log_of(value)
        if log is not None and log.is_fetched:
            return value
        if self.expected:
            self.adopt_expected()

        # This retires the logs of earlier commands. The review must find the same changes on a node
        # where those have worked on a packed value.
        cdef Adoption adoption = Adoption.__new__(Adoption)
        key = plain_name(key)
        adoption.at_key(data, key)
        value = <object> PyDict_GetItemWithError(data, key)
        self.begin_fetched(value)
        if self.audit is not None:
            self.audit.add(key, value)
        for container in adoption.unguarded or ():
            log_below(container, home_of(container))
        return value

    cdef int begin_fetched(self, object value) except -1:
        if type(value) is tuple:
            for part in <tuple> value:
                self.begin_fetched(part)
        elif not is_scalar(<PyObject*> value) and home_of(value) != NULL:
            self.begin_log(value, None).is_fetched = True
        return 0

    cdef inline bint is_assigned(self, object container) except -1:
        return address_of(container) in self.assigned

    cpdef bint is_held(self, object container) except -1:
        """Whether the running write handler has fetched this value, or stored it under a key."""
        if not self.has_handler:
            return False
        cdef Log log = log_of(container)
        return (log is not None and log.is_fetched) or self.is_assigned(container)

    def note_read_of(self, Keyspace data not None, keys, /):
        """A read handler's command is about to look at these keys, or at any if that is None."""
        cdef PyObject* found
        if not self.has_changes:
            return
        self.needs_copies |= keys is None
        for key in keys or ():
            found = PyDict_GetItemWithError(data, key)
            if found != NULL and (log := log_of(<object> found)) is not None:
                self.needs_copies |= (<Log> log).has_changes()
            self.needs_copies |= found != NULL and kind_of(found) == &PyTuple_Type

    # The keys at which the review starts

    cdef inline KeyTracker join(self, Keyspace data):
        if data.tracker.written is None:
            data.tracker.written = {}
            if self.first is None:
                self.first = data
            else:
                self.keyspaces.append(data)
        return data.tracker

    cdef object fetch(self, Keyspace data, object key, object value):
        """`hand_over` for a write handler."""
        cdef KeyTracker tracker = self.join(data)
        if is_plain(value) or (self.assigned and self.is_assigned(value)):
            return value
        self.note_kind(key, value)
        self.note_raw_texts(data, key)
        value = self.hand_over(data, key, value)
        if tracker.fetched is None:
            tracker.fetched = {}
        tracker.fetched[key] = value
        if type(value) is tuple:  # it has no log, by which `is_held` would know it in a RENAME
            self.assigned[address_of(value)] = value
        return value

    cdef int note_stored(self, Keyspace data, object key, object value) except -1:
        """The review must look at a value that is put at a key."""
        self.join(data).written[plain_name(key)] = value
        if not is_plain(value):
            self.assigned[address_of(value)] = value
        return 0

    cdef int note_conversion(self, Keyspace data, object key, object value) except -1:
        """The container at a key is about to be replaced by one of another type, with its parts."""
        cdef PyObject* found = PyDict_GetItemWithError(data, key)
        if found is NULL or is_scalar(found) or not self.is_held(<object> found):
            return 0
        return self.note_stored(data, key, value)

    def note_move(self, Keyspace data not None, key, /):
        """Call this for both lists before a command moves an element, which may be the handler's.

        Returns the list, which may have got another form.
        """
        return self.fetch(data, key, data.live(key))

    cdef u64 review_keys(self, Keyspace data, Review review) except? 0:
        cdef KeyTracker tracker = data.tracker
        cdef PyObject* found
        cdef u64 digest, total = 0
        for key, value in tracker.written.items():
            found = PyDict_GetItemWithError(data, key)
            if found is NULL or value is _unassigned:
                digest = found is NULL
            elif is_plain(value):
                digest = digest_value(value, WHOLE)
            elif found == <PyObject*> value:
                digest = review.visit_key(data, key, value, True)
            else:  # a command has replaced or moved it since
                digest = 0
            total += mixed(safe_digest(key), mixed(digest, data.deadlines.digest_of(key)))

        if tracker.fetched is not None:
            for key, value in tracker.fetched.items():
                found = PyDict_GetItemWithError(data, key)
                if found == <PyObject*> value and tracker.written.get(key) is not value:
                    if digest := review.visit_key(data, key, value, False):
                        total += mixed(safe_digest(key), digest)
        return total


cdef int take_back(Log log) except -1:
    """Undo a chain of logs. An exception, such as KeyboardInterrupt, must not cut that short."""
    cdef Home* home
    interruption = None
    while log is not None:
        home = entry_of(log.target) if log.is_changed else NULL
        try:
            if home != NULL:
                home.is_muted = True
            log.undo()
        except BaseException as error:
            interruption = error
        if home != NULL:
            home.is_muted = False
            if not log.had_home:  # its old parts have none
                disown_upwards(log.target)
        log = log.earlier
    if interruption is not None:
        raise interruption
    return 0


def run_built_in(function, tuple arguments, dict keywords, /):
    """Call the function of a built-in command for a program, which may be in a handler.

    There, the reply is a copy, as that of `node.call` is. Its parts may not be behind the barrier.
    """
    if handling_journal is NULL:
        return function(*arguments, **keywords)
    cdef Journal journal = <Journal> handling_journal
    journal.needs_copies |= journal.has_changes
    journal.commands += 1
    try:
        return copied(function(*arguments, **keywords), _copy_other)
    finally:
        journal.commands -= 1


cdef object _copy_other = None


@cython.binding(True)  # otherwise Python reports a different signature
def copy_with(copier, /):
    """Register the function that copies anything but plain containers and scalars."""
    global _copy_other
    _copy_other = copier
