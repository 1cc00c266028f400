# Makes a write handler or a script all or nothing. Included by _keyspace.pyx.
#
# A node has one journal for all its stores. Between `begin` and the end of the run, everything that
# is about to change gets a log (_keyspace_logs.pxi). `undo` takes the logs back, newest first, and
# `commit` drops them.
#
#     who changes it   what                      how the journal hears of it
#     anybody          a key or a deadline       the keyspace and its deadlines call it
#     a command        a container, in place     `save`, when the command fetches it
#     a handler        anything that it holds    `lend`, when it gets a container
#
# Lending a small container lends all that it holds. A large one is tracked instead, and lends its
# parts as the handler reaches them (_keyspace_tracked.pxi). When the handler returns, a review
# checks and digests all that is lent or new (_keyspace_review.pxi).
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
    # The large lists that have a log, by address. Commands test this before `note_splice`.
    cdef readonly dict spliced_lists

    # For a handler
    cdef Keyspace first  # the first whose tracker has notes for the review, or None
    cdef list keyspaces  # any further ones
    cdef list tracked  # alternating containers and their tracked types
    cdef int pauses
    cdef bint has_saved_parts  # a command has saved a container inside another
    cdef list loans  # the logs of the open ones, as a ring; see _keyspace_records.pxi
    cdef Py_ssize_t oldest_loan
    cdef set returned  # the addresses of the records whose logs we have dropped
    cdef dict assigned  # the containers that it has stored under keys, and fetched tuples
    cdef u64 word  # the digest of changes that concern no single key

    # The stores must catch up with these after an undo.
    cdef readonly bint has_moved_keys  # within a dict, so that a scan's index is wrong
    cdef readonly set expiring_hashes  # the keys that may have got field deadlines back

    def __cinit__(self):
        self.commit_calls, self.undo_calls = [], []
        self.keyspaces, self.tracked = [], []
        self.spliced_lists, self.assigned = {}, {}
        self.loans, self.returned = [], set()
        self.expiring_hashes = set()

    cpdef bint begin(self) except -1:
        """Start a run, which `commit` or `undo` must end. Returns False if one is open already."""
        if self.is_open:
            return False
        self.is_open = True
        self.thread = PyThread_get_thread_ident()
        self.has_moved_keys = self.has_saved_parts = False
        if self.expiring_hashes:
            self.expiring_hashes.clear()
        return True

    cdef int begin_handler(self) except -1:
        global handling_journal
        self.begin()
        self.has_handler, self.word = True, 0
        handling_journal = <PyObject*> self
        return 0

    cdef inline bint is_here(self) noexcept:
        return self.is_open and self.thread == PyThread_get_thread_ident()

    cdef void share_lock(self, object data_lock) noexcept:
        self.data_lock = data_lock

    cdef inline int await_end(self) except -1:
        """Keep another thread from seeing changes that may yet be undone."""
        if self.is_open or self.newest is not None:
            if self.data_lock is not None and self.thread != PyThread_get_thread_ident():
                if not self.data_lock.acquire(True, WAIT_SECONDS_MAX):
                    raise RuntimeError(
                        f"a write has held node.data for over {WAIT_SECONDS_MAX} s. If a handler "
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
            while log is not None:
                log.undo()
                log = log.earlier
        finally:
            self.forget()
        for function, arguments in reversed(calls):
            function(*arguments)

    cdef int stop(self) except -1:
        global handling_journal
        cdef Log log = self.newest
        self.is_open = False
        if self.has_handler:
            self.has_handler = False
            self.untrack()
            handling_journal = NULL
            if self.loans:
                self.loans = []
            if self.returned:
                self.returned.clear()
        while log is not None:
            log.stop()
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
        self.failure = None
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
                self.spare.old = {}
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

    cdef int save_at(self, Keyspace data, object key, object value) except -1:
        """Like `save`, for the value at a key."""
        # If the key has had another value, an undo brings that back. This one is then new, or it
        # has come from a key where it was saved.
        if data.log is not None and data.log.old.get(key, value) is not value:
            return 0
        if category(value) == CONTAINER:
            self.note_kind(key, value)
            self.note_raw_texts(data, key)
            self.save(value)
        return 0

    cdef inline int note_raw_texts(self, Keyspace data, object key) except -1:
        """An undo may bring raw texts back. It takes the keys in their log out of `exposed`."""
        if _raw_count[0] and key not in data.exposed:
            self.keys_of(data).note_assignment(key)
        return 0

    cpdef save(self, container):
        """Call this before a command changes a container. It does nothing outside a run."""
        if self.is_open and type(container) is not tuple and log_of(container) is None:
            self.begin_log(container)

    def save_entry(self, entries, key, /):
        """Like `save`, for a container inside a dict."""
        if self.is_open:
            self.has_saved_parts = True
            lend_entry(entries, key, False)
            self.save(entries[key])

    def note_splice(self, items, Py_ssize_t at, Py_ssize_t count, added, bint is_first=True, /):
        """Call this before a command replaces `count` elements of a list, from index `at` on.

        A command may note several splices before it makes them, from the back to the front. It then
        passes False as `is_first` for the further ones.
        """
        cdef ListLog log = self.spliced_lists.get(address_of(items))
        if log is not None:
            if is_first:
                log.limit_memory()
            if count == 1 and log.elements is not None:  # it may be moving to another list
                lend_part(tracking_log(items), at, items[at], False)
            log.note_splice(at, count, added)

    cdef Log begin_log(self, object container):
        cdef int form = form_of(container)
        cdef Log log
        if type(container) is _expiring_kind:
            log = self.begin_hash_log(container)
        elif PyDict_Check(container):
            log = DictLog.__new__(DictLog)
            (<DictLog> log).watch(container)
        elif form == NO_FORM or form == FORM_DEQUE or form == FORM_BLOCKS:
            log = self.begin_list_log(container)
        elif form == FORM_SCORES:
            log = SortedSetLog.__new__(SortedSetLog)
            (<DictLog> log).watch(container.scores)
        elif kind_of(<PyObject*> container) == _set_kind:
            log = SetLog.__new__(SetLog)
            (<SetLog> log).size = len(container.items)
            (<DictLog> log).watch(container.places)
        else:
            log = StreamLog.__new__(StreamLog)
            (<StreamLog> log).is_first = container.begin_undo()
        if not PyDict_Check(container):
            _logs[address_of(container)] = log
        return self.add(log, container)

    cdef Log begin_hash_log(self, object fields):
        cdef HashLog log = HashLog.__new__(HashLog)
        log.deadlines, log.assigned_fields = self.log_deadlines(fields.field_deadlines), set()
        log.watch(fields)
        return log

    cdef Log begin_list_log(self, object items):
        cdef ListLog log = ListLog.__new__(ListLog)
        if len(items) > sizes.lent_whole_max:
            log.splices, log.cost_left = [], 2 * len(items)
            self.spliced_lists[address_of(items)] = log
            return log
        log.whole = list_of(items)
        if self.spliced_lists:  # it may have been longer when a command saved it
            self.spliced_lists.pop(address_of(items), None)
        return log

    # Containers that a handler holds

    cdef int lend(self, object value, int depth) except -1:
        """The handler is about to get a stored value, and may change anything in it."""
        address = address_of(value)
        cdef Log log = <Log> _logs.get(address)
        if (log is not None and log.is_lent) or category(value) != CONTAINER:
            return 0
        if self.lend_record(value, address) is not None:
            return 0
        Py_EnterRecursiveCall(b" while a value is saved")
        try:
            if type(value) is tuple:
                return self.lend_all(value, depth + 1)
            return self.lend_container(value, depth)
        finally:
            Py_LeaveRecursiveCall()

    cdef RecordLog lend_record(self, object value, object address):
        """Lend a value with a single log, or return None if it is no record."""
        if type(value) is not dict and type(value) is not list:
            return None
        # The log of an inner dict would go on recording, and so conflict with this one. A returned
        # record has none, and must be digested as on a node that has kept its log.
        if self.has_saved_parts and address not in self.returned:
            return None
        cdef RecordLog log = record_log(value, address)
        if log is not None:
            _logs[address] = self.add(log, value)
            if self.spliced_lists:  # it may have been longer when a command saved it
                self.spliced_lists.pop(address, None)
        return log

    cdef bint open_loan(self, Log lender, object place, object part) except -1:
        """Lend a part of a large container, which the caller hands to the handler right away.

        Returns False, and does nothing, unless that can be done as a loan.
        """
        address = address_of(part)
        known = _logs.get(address)
        if known is not None:
            return type(known) is RecordLog and (<RecordLog> known).lender is lender
        cdef RecordLog log = self.lend_record(part, address)
        if log is None:
            return False

        log.lender, log.place = lender, place
        if len(self.loans) < sizes.open_loans_max:
            self.loans.append(log)
            self.oldest_loan = 0
        else:
            self.close_loan(<RecordLog> self.loans[self.oldest_loan])
            self.loans[self.oldest_loan] = log
            self.oldest_loan = (self.oldest_loan + 1) % len(self.loans)
        return True

    cdef int close_loan(self, RecordLog log) except -1:
        """Drop its log, or else list its record in the lender's log."""
        cdef Log later = self.newest, lender = log.lender
        log.lender = None
        if not log.is_needless():
            return lend_for_good(lender, log.place, log.target)

        self.returned.add(log.address)
        log.stop()
        if later is log:
            self.newest = log.earlier
        else:
            while later.earlier is not log:
                later = later.earlier
            later.earlier = log.earlier
        log.earlier = None
        return 0

    cdef inline int close_loans(self) except -1:
        while self.loans:
            self.close_loan(<RecordLog> self.loans.pop())
        return 0

    cdef int lend_all(self, object parts, int depth) except -1:
        for part in parts:
            if not is_scalar(<PyObject*> part):
                self.lend(part, depth)
        return 0

    cdef int lend_container(self, object container, int depth) except -1:
        # It gets a new log even if a command has saved it, since the review must find the same
        # changes on a node where that command has worked on a packed value.
        cdef Log log = self.begin_log(container)
        log.is_lent, log.is_large = True, len(container) > sizes.lent_whole_max
        log.depth = depth
        if type(log) is StreamLog:
            (<StreamLog> log).digest = digest_value(container, WHOLE)
        elif type(log) is ListLog and not log.is_large:
            self.lend_all((<ListLog> log).whole, depth + 1)
        elif type(log) is ListLog:
            (<ListLog> log).elements = {}
            self.track(container)
        elif PyDict_Check(container):
            if not log.is_large:
                self.lend_values(<DictLog> log)
            if log.is_large or type(log) is HashLog:
                self.track(container)
        return 0

    cdef int lend_values(self, DictLog log) except -1:
        cdef PyObject* key
        cdef PyObject* value
        cdef Py_ssize_t at = 0
        while PyDict_Next(log.entries, &at, &key, &value):
            if not is_scalar(value) and not is_plain(part := <object> value):
                log.old[<object> key] = part
                self.lend(part, log.depth + 1)
        return 0

    cpdef bint is_lent(self, object container) except -1:
        """Whether the running handler has fetched this container, or stored it under a key."""
        if not self.has_handler:
            return False
        cdef Log log = log_of(container)
        return (log is not None and log.is_lent) or address_of(container) in self.assigned

    cdef int track(self, object container) except -1:
        follow_converters()
        kind = tracked_kind(type(container))
        self.tracked += (container, kind)
        return 0 if self.pauses else set_kind(container, kind)

    cdef int untrack(self) except -1:
        if self.tracked:
            self.set_kinds(False)
            del self.tracked[:]
        return 0

    cdef int set_kinds(self, bint are_tracked) except -1:
        cdef Py_ssize_t at
        for at in range(0, len(self.tracked), 2):
            kind = self.tracked[at + 1]
            set_kind(self.tracked[at], kind if are_tracked else _plain_kinds[kind])
        return 0

    cdef inline int pause(self) except -1:
        """Give all containers their plain types, for our own code. `resume` must follow."""
        self.pauses += 1
        return self.set_kinds(False) if self.pauses == 1 and self.tracked else 0

    cdef inline int resume(self) except -1:
        self.pauses -= 1
        return self.set_kinds(True) if self.pauses == 0 and self.tracked else 0

    # The keys at which the review starts

    cdef inline KeyTracker join(self, Keyspace data):
        if data.tracker.written is None:
            data.tracker.written = {}
            if self.first is None:
                self.first = data
            else:
                self.keyspaces.append(data)
        return data.tracker

    cdef int fetch(self, Keyspace data, object key, object value) except -1:
        """Lend the value at a key."""
        cdef KeyTracker tracker = self.join(data)
        if is_plain(value) or tracker.written.get(key) is value:
            return 0
        if tracker.fetched is None:
            tracker.fetched = {}
        tracker.fetched[key] = value
        if type(value) is tuple:  # it gets no log, by which `is_lent` would know it in a RENAME
            self.assigned[address_of(value)] = value
        self.note_kind(key, value)
        self.note_raw_texts(data, key)
        return self.lend(value, 0)

    cdef int note_stored(self, Keyspace data, object key, object value) except -1:
        """The review must look at a value that is put at a key."""
        self.join(data).written[plain_name(key)] = value
        if not is_plain(value):
            self.assigned[address_of(value)] = value
        return 0

    cdef int note_conversion(self, Keyspace data, object key, object value) except -1:
        """The container at a key is about to be replaced by one of another type, with its parts."""
        cdef PyObject* found = PyDict_GetItemWithError(data, key)
        if found is NULL or is_scalar(found) or not self.is_lent(<object> found):
            return 0
        # The new container has no log, and so cannot lend its parts when the handler reaches them.
        old = <object> found
        cdef Log log = log_of(old)
        if log is not None and log.is_large and type(log) is ListLog:
            lent_slice(old, slice(None))
        elif log is not None and log.is_large and PyDict_Check(old):
            lend_entries(old)
        return self.note_stored(data, key, value)

    def note_move(self, element, source, Keyspace data not None, key, target, /):
        """Call this before a command moves an element from one list to `target`, at this key."""
        if self.is_lent(source):
            self.fetch(data, key, target)
        elif self.has_handler:  # the target may be the handler's, and takes it for a new element
            self.lend(element, 1)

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


def run_built_in(function, tuple arguments, dict keywords, /):
    """Call the function of a built-in command for a program, which may be in a write handler.

    There, the reply is a copy, as that of `node.call` is. The journal does not know its parts.
    """
    if handling_journal is NULL:
        return function(*arguments, **keywords)
    cdef Journal journal = <Journal> handling_journal
    journal.pause()
    try:
        return copied(function(*arguments, **keywords), _copy_other)
    finally:
        journal.resume()


cdef object _copy_other = None


@cython.binding(True)  # otherwise Python reports a different signature
def copy_with(copier, /):
    """Register the function that copies anything but plain containers and scalars."""
    global _copy_other
    _copy_other = copier
