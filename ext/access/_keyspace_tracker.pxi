# Decides what the running code may change, and reports what it touches.
# Included by _keyspace.pyx. Uses its parts changes, data, digest, guard, journal, listeners, notes,
# old_notes, reading, writing.
#
# All nodes must have the same data. So only code that every node runs may change them, and only to
# values that survive a snapshot. One state, the `Runner`, says whose code is running:
#
#   BUILT_IN_CODE ──► WRITE_HANDLER ──► READ_IN_WRITE   a write handler requests a read
#           │               └─────────► BUILT_IN_CODE   it uses `node.call`
#           ├───────► READ_HANDLER ───► CALL_IN_READ    a read uses `node.call`
#           └───────► MACHINE_WRITE
#
# Each arrow is an `enter`, which the caller undoes with `leave` in a `finally` block. The caller
# holds the data lock. The state holds only for the thread that has entered it, since others may
# read the data while a handler releases the GIL.

cdef enum:
    SHOWN_MAX = 128  # characters of a key in an error

cdef enum Runner:
    BUILT_IN_CODE  # our own commands, or no command
    WRITE_HANDLER  # a program's; every node runs it
    READ_HANDLER  # a program's or a machine's; one node runs it
    READ_IN_WRITE  # the same inside a write handler, where every node runs it
    CALL_IN_READ  # our own command, which a read has called
    MACHINE_WRITE  # one node runs it, and its own state is not in this keyspace
    RUNNER_COUNT

cdef struct Rules:
    bint may_change  # set or remove a key or a deadline
    bint is_in_write_handler  # what it leaves in the data is checked
    bint is_read
    Runner in_read  # the state when it runs a read,
    Runner in_write  # a write handler,
    Runner in_call  # or `node.call`

cdef Rules RULES[<int> RUNNER_COUNT]
RULES[<int> BUILT_IN_CODE] = Rules(
    may_change=True, is_in_write_handler=False, is_read=False,
    in_read=READ_HANDLER, in_write=WRITE_HANDLER, in_call=BUILT_IN_CODE,
)
RULES[<int> WRITE_HANDLER] = Rules(
    may_change=True, is_in_write_handler=True, is_read=False,
    in_read=READ_IN_WRITE, in_write=WRITE_HANDLER, in_call=BUILT_IN_CODE,
)
RULES[<int> READ_HANDLER] = Rules(
    may_change=False, is_in_write_handler=False, is_read=True,
    in_read=READ_HANDLER, in_write=READ_IN_WRITE, in_call=CALL_IN_READ,
)
RULES[<int> CALL_IN_READ] = RULES[<int> READ_HANDLER]
RULES[<int> READ_IN_WRITE] = Rules(
    may_change=False, is_in_write_handler=True, is_read=True,
    in_read=READ_IN_WRITE, in_write=READ_IN_WRITE, in_call=CALL_IN_READ,
)
RULES[<int> MACHINE_WRITE] = Rules(
    may_change=False, is_in_write_handler=False, is_read=False,
    in_read=MACHINE_WRITE, in_write=MACHINE_WRITE, in_call=MACHINE_WRITE,
)


@cython.final
cdef class KeyTracker:
    """Guards the `Keyspace` and the `Deadlines` of one database.

    `Keyspace` lists the calls that they make. Unlike `note_write`, `note_clear` and `note_exchange`
    come before their change.
    """

    cdef Runner runner
    cdef unsigned long thread  # the runner's
    cdef Runner before_machine  # the state that `end_machine_write` goes back to

    # While a node runs, only its serving thread may change the data, and only in a command.
    cdef unsigned long owner  # that thread, or 0
    cdef object is_in_programs  # returns whether that thread is in a program's task or callback
    # True while that thread applies an entry or a snapshot. `is_in_programs` is then skipped.
    cdef public bint is_applying

    # The plain handler that is running.
    cdef readonly object handler  # its name, or None
    cdef readonly u64 handler_calls  # counts runs, to tell one long call from many short ones
    cdef object calls  # runs its `node.call`s, or None before the first
    cdef dict held_lists  # the lists that it has fetched or assigned in any database, by id

    # The keys at which the journal's review of that handler starts, or None.
    cdef dict fetched  # key -> the container that it has got there
    cdef dict written  # key -> the value that it has stored there, or `_unassigned`

    # The parts, each of which has a file of its own.
    cdef readonly KeyGuard guard  # keeps a handler to its slot and its user's keys
    cdef readonly Journal journal  # all stores of a node share one
    cdef WriteNotes notes  # what a write handler has done to deadlines
    cdef ReadCopies read_copies
    cdef readonly ChangeDigest digest  # for comparing nodes
    cdef readonly KeyListeners listeners  # blocked clients, watches and caches

    # These two do the journal's job below level 12. Later, `stored` is only a `ValueCheck`.
    cdef readonly StoredContainers stored
    cdef OldNotes old_notes

    # The store sets these.
    cdef public bint is_behind  # more keys have expired than the last entry removed
    cdef public bint digests_bytes  # a str counts by its UTF-8 form, which needs no unpacking
    cdef public bint has_plain_lists  # programs see lists as `list`; see `Keyspace.for_program`
    cdef public bint has_barrier  # handlers get containers behind the journal's barrier
    cdef public bint is_closed_to_machines  # a machine's write cannot read keys
    cdef public object store  # says which keys have expired; None unless programs see this one

    def __cinit__(self, Journal journal=None, /):
        self.journal = Journal() if journal is None else journal
        self.runner = BUILT_IN_CODE
        self.held_lists = {}
        self.guard = KeyGuard()
        self.stored = StoredContainers()
        self.old_notes = OldNotes()
        self.notes = WriteNotes()
        self.read_copies = ReadCopies()
        self.digest = ChangeDigest()
        self.listeners = KeyListeners()

    def share_guard(self, KeyTracker other not None, /):
        """Use the guard of another database, and its record of held lists."""
        self.guard = other.guard
        self.held_lists = other.held_lists

    def reserve(self, is_in_programs, data_lock=None, /):
        """Let only this thread change the data, and only while `is_in_programs()` is false.

        None lifts that restriction. Other threads wait for `data_lock` while a run may be undone.

        The server calls this from the serving thread when the node starts. The program's own tasks
        and callbacks may run in that thread too, but on one node only, so they must not write.
        """
        self.owner = 0 if is_in_programs is None else PyThread_get_thread_ident()
        self.is_in_programs = is_in_programs
        self.journal.share_lock(data_lock)

    # The state

    cdef inline Runner enter(self, Runner runner) noexcept:
        """Note whose code this thread runs from now on. Returns the state to pass to `leave`."""
        cdef Runner outer = self.runner
        self.runner = runner
        self.thread = PyThread_get_thread_ident()
        return outer

    cdef inline void leave(self, Runner outer) noexcept:
        self.runner = outer

    cdef inline const Rules* rules(self) noexcept:
        return &RULES[<int> self.runner]

    cdef inline Runner runner_here(self) noexcept:
        """The state for the calling thread."""
        if self.runner == BUILT_IN_CODE or self.thread != PyThread_get_thread_ident():
            return BUILT_IN_CODE
        return self.runner

    cdef inline bint in_write_handler(self) noexcept:
        return RULES[<int> self.runner_here()].is_in_write_handler

    cdef inline bint in_journaled_handler(self) noexcept:
        return self.journal.has_handler and self.in_write_handler()

    cdef inline bint in_journaled_read(self) noexcept:
        """Whether a journaled handler has requested the running read, which then gets copies."""
        return self.runner_here() == READ_IN_WRITE and self.journal.has_handler

    cpdef bint in_machine_write(self) noexcept:
        """Whether this thread runs a machine's write."""
        return self.runner_here() == MACHINE_WRITE

    def begin_machine_write(self, /):
        """Keep this thread from changing keys, and if the level says so, from reading them."""
        cdef Runner outer = self.enter(MACHINE_WRITE)
        if outer != MACHINE_WRITE:
            self.before_machine = outer
        self.guard.close(self.is_closed_to_machines)

    def end_machine_write(self, /):
        """It is safe to call this again if it was interrupted."""
        if self.runner == MACHINE_WRITE:
            self.leave(self.before_machine)
        self.guard.close(False)

    # Plain handlers

    cdef inline void name_handler(self, object name) noexcept:
        self.handler = name
        self.handler_calls += 1

    cdef inline void end_handler(self) noexcept:
        self.handler = None
        self.calls = None

    cpdef bint runs_handler(self):
        """Whether this thread is inside a plain handler."""
        if self.handler is None or self.runner == MACHINE_WRITE:
            return False
        return self.thread == PyThread_get_thread_ident()

    def call(self, make_run, node, words, /):
        """Run a handler's `node.call`, or return NotImplemented outside a handler.

        At its first call, `make_run(node, may_write)` gives the object that performs them all.
        """
        if not self.runs_handler():
            return NotImplemented
        if self.calls is None:
            self.calls = make_run(node, self.rules().is_in_write_handler)
        cdef Runner outer = self.enter(self.rules().in_call)
        # A built-in command declares its keys, and `_commands.gate` checks them beforehand.
        cdef bint was_on = self.guard.switch(False)
        scope = self.guard.swap_scope(None)
        self.journal.commands += 1
        try:
            return self.calls.perform(words)
        finally:
            self.journal.commands -= 1
            self.guard.swap_scope(scope)
            self.guard.switch(was_on)
            self.leave(outer)

    def has_handed_out(self, key, /):
        """Whether the running handler has fetched or assigned the container at this key."""
        if not self.journal.has_handler:
            return key in self.stored.fetched or key in self.stored.placed
        if self.fetched is not None and key in self.fetched:
            return True
        return self.written is not None and self.journal.is_held(self.written.get(key))

    cdef void exchange_notes(self, KeyTracker other) noexcept:
        self.fetched, other.fetched = other.fetched, self.fetched
        self.written, other.written = other.written, self.written

    cdef inline bint tracks_holds(self) noexcept:
        """Whether a write handler is running, at a level at which `hold` records its lists."""
        return self.stored.tracks_holds and self.in_write_handler()

    cdef inline int hold(self, object value) except -1:
        """Assume that the write handler keeps this list in a variable until it returns.

        Until then, no command may replace it with a deque, or the handler's further changes would
        be lost. Our reference also keeps it from being packed.

        Reference counts could tell when the handler lets go. But they differ between nodes, and all
        nodes must choose alike, because a list and a deque have different digests.
        """
        if not self.stored.tracks_holds or type(value) is dict:
            return 0
        if isinstance(value, (list, deque)):
            self.held_lists[<size_t> <void*> value] = value
        return 0

    cpdef bint holds(self, object items) except -1:
        """Whether the running handler may hold this list, which a command must then not replace."""
        return PyDict_Size(self.held_lists) > 0 and <size_t> <void*> items in self.held_lists

    def confirm_no_expiry(self, key, /):
        """Cancel the warning that an assignment has removed this key's deadline.

        The handler has called `clear_ttl`, so it means the key not to expire.
        """
        self.notes.forget_dropped_expiry(key)

    # Before a key is used. A write handler must not see one that has expired.

    cdef inline int use_key(self, object key) except -1:
        self.guard.read(key)
        return self.expire(key)

    cdef int use_all_keys(self) except -1:
        self.guard.walk()
        self.journal.await_end()
        return self.expire(_nothing)

    def expire_key(self, key, /):
        """Call this before a handler reads or changes the deadline of a key."""
        self.expire(key)

    def review_deadline(self, key, /):
        """Have the store look at this key's deadline when the running write handler returns.

        The store then removes the key if it has expired, or the deadline if the key is missing.
        """
        if self.in_write_handler():
            self.notes.note_unsettled_deadline(key)

    def drop_expired(self, store, key, /):
        """Make an expired key vanish for `node.check_ttl`. Outside a write, it is hidden."""
        if self.runner_here() == WRITE_HANDLER:
            scope = self.guard.swap_scope(None)  # a key expires even if the user may only read it
            try:
                store.drop_due(key)
            finally:
                self.guard.swap_scope(scope)

    def expire_all(self, /):
        """Call this before a handler walks all deadlines. The guard may refuse that."""
        self.use_all_keys()

    cdef inline int expire(self, object key) except -1:
        # `notes.expiring` is the store if it had a backlog of expired keys when the handler began.
        if self.is_behind and self.notes.expiring is not None and self.in_write_handler():
            self.remove_expired(key)
        return 0

    cdef int remove_expired(self, object key) except -1:
        """Remove a key if it has expired, or with `_nothing` all that have.

        We get here only if the store has a backlog of expired keys. Without one, a key to which
        this handler has given a past deadline stays until the handler returns. A backlog must not
        change what the handler sees, so such keys are spared here too.
        """
        spared = self.notes.unsettled_deadlines or ()
        cdef Runner outer = self.enter(BUILT_IN_CODE)  # that is no change by the handler
        scope = self.guard.swap_scope(None)
        try:
            if key is _nothing:
                self.notes.expiring.catch_up(spared)
            elif key not in spared:
                self.notes.expiring.remove_if_due(key)
        finally:
            self.guard.swap_scope(scope)
            self.leave(outer)
        return 0

    # Code outside a write gets copies, and does not see expired keys.

    cdef inline bint may_be_outside(self) noexcept:
        """A quick test before `is_outside`, which most of our own code fails."""
        if self.runner != BUILT_IN_CODE and self.runner != WRITE_HANDLER:
            return True
        return self.owner != 0 and (not self.is_applying or self.is_other_thread())

    cpdef bint is_outside(self) except -1:
        """Whether the caller is a program's read, machine, thread or callback."""
        cdef Runner runner = self.runner_here()
        if self.store is None:
            return False
        if runner != BUILT_IN_CODE:
            return runner == READ_HANDLER or runner == MACHINE_WRITE
        if self.is_other_thread():
            return True
        return self.owner != 0 and not self.is_applying and self.is_in_programs()

    cdef inline bint runs_command(self) noexcept:
        """Whether the caller is certainly one of our own commands."""
        if self.runner != BUILT_IN_CODE:
            return False
        return self.owner == 0 or (self.is_applying and not self.is_other_thread())

    cdef bint runs_program(self) except -1:
        """Whether it is certainly the program's code."""
        cdef Runner runner = self.runner_here()
        return self.is_outside() if runner == BUILT_IN_CODE else runner != CALL_IN_READ

    # Before a change

    cdef inline bint is_other_thread(self) noexcept:
        """Whether the data belong to another thread than the caller's."""
        return self.owner != 0 and self.owner != PyThread_get_thread_ident()

    cdef inline bint may_change(self) noexcept:
        return RULES[<int> self.runner_here()].may_change and not self.is_other_thread()

    cdef inline int check_change(self, object what) except -1:
        """Raise RuntimeError, NoPerm or CrossSlot unless the caller may set or remove this key."""
        if not self.may_change():
            self.refuse(what)
        cdef bint is_command = self.is_applying or self.in_write_handler()
        if not is_command and self.owner != 0 and self.is_in_programs():
            self.refuse(what)
        return self.guard.change(what)

    cpdef check_update(self, object key):
        """Raise RuntimeError unless a built-in command may change the value at `key` in place.

        Unlike `check_change`, this also passes in READ_IN_WRITE, which every node runs.
        """
        if not (self.may_change() or self.in_write_handler()):
            self.refuse(key)

    def check_write(self, what, /):
        """Raise RuntimeError unless the caller may run the machine's write with this name."""
        if not (self.may_change() or self.in_machine_write()):
            refuse(what)

    cdef int refuse(self, object what) except -1:
        return refuse_machine(what) if self.runner == MACHINE_WRITE else refuse(what)

    # Reports

    @property
    def is_digesting(self):
        """Whether `digest` is between its `begin` and its `end`."""
        return self.digest.is_on

    cdef inline bint is_recording(self) noexcept:
        """Whether any part needs to hear what this thread touches."""
        return self.in_write_handler() or self.digest.applies() or self.listeners.applies()

    cdef inline bint is_unobserved(self) noexcept:
        """Whether changes need not be reported to the digest or to any listener."""
        return not self.digest.is_on and self.listeners.is_idle()

    cdef inline bint needs_value(self, object key) except -1:
        """Whether any part must look at the unpacked value of a fetched key."""
        return self.runner != BUILT_IN_CODE or self.digest.is_on or self.listeners.watches(key)

    cdef int note_write(self, object key, object same=_nothing) except -1:
        """A key is set or removed. `same` is its old value, if that is set again."""
        self.listeners.note_write(key, same)
        if self.rules().is_in_write_handler:
            self.old_notes.note_change(key)
            # A container that is put back is reported only while somebody observes the keys. That
            # differs between nodes and in a replay, so it must not count in the outcome.
            if self.written is not None and same is _nothing:
                self.written.setdefault(key, _unassigned)
        if self.digest.is_on:
            self.digest.note_write(key)
        return 0

    cdef inline int note_assignment(self, object key) except -1:
        """Follows `note_write` if the key has got a new value or deadline."""
        if self.rules().is_in_write_handler:
            self.old_notes.note_assignment(key)
        return 0

    cdef int note_fetch(self, object key, object value, bint is_digested=True) except -1:
        """A value is handed out, and may be changed in place.

        Scalars are ignored. `is_digested` is false for built-in commands at old levels,
        whose digests leave out changes in place.
        """
        if (
            PyUnicode_Check(value) or value is None or PyLong_Check(value)
            or PyFloat_Check(value) or PyBytes_Check(value)
            or (type(value) is not dict and is_tagged_scalar(value))
        ):
            return 0
        if self.rules().is_in_write_handler and not self.journal.has_handler:
            self.stored.fetch(key, value)
            self.old_notes.note_fetch(key, value, self.stored)
        self.listeners.note_fetch(key, value)
        if self.digest.is_on and is_digested:
            self.digest.note_fetch(key, value)
        return 0

    cdef int note_fetch_of_all(self, Keyspace data) except -1:
        """Report that `values()` or `items()` may hand out any container."""
        if self.tracks_holds():  # each value is reported when the loop reaches it
            return 0

        # Other loops, such as a handler's below level 10, do not report their values one by one. So
        # we report them in advance: first the watched keys, and then all, unless there are too
        # many.
        self.listeners.note_fetch_of_all()
        if self.listeners.watched is not None:
            for key in list(self.listeners.watched):
                if PyDict_Contains(data, key):
                    self.note_fetch(key, data.live(key))

        if not (self.digest.is_on or self.rules().is_in_write_handler):
            return 0
        # Digesting so many values would take too long, so only the command's name is digested.
        if PyDict_Size(data) > sizes.walked_keys_max:
            self.digest.note_overflow()
            return 0
        for key in dict.keys(data):
            self.note_fetch(key, data.live(key))
        return 0

    cdef int note_clear(self, object keys) except -1:
        """All keys are about to go, or to be replaced. That supersedes the earlier changes."""
        self.listeners.note_clear(keys)
        self.digest.note_clear()
        if self.rules().is_in_write_handler:
            self.old_notes.note_clear()
            self.journal.word = mixed(self.journal.word, IS_NONE)
        return 0

    cdef int note_exchange(self, object mine, object others) except -1:
        """Our keys are about to be swapped for others. This one checks `is_recording` itself."""
        if self.is_recording():
            self.note_clear(mine)
            self.note_clear(others)
        return 0


cdef int refuse(object what) except -1:
    raise RuntimeError(
        f"only a handler that writes (flag 'we') may change data, or the nodes would differ: "
        f"{shown(what)}. Give the handler that flag; from a thread, task or callback, "
        "send a command instead, as in node.request_async('set', key, value)"
    )


MACHINE_ADVICE = (
    "keep the value in a field of the machine, or let the caller send that command itself"
)


cdef int refuse_machine(object what) except -1:
    raise RuntimeError(
        f"a machine's write runs on one node, so it cannot change {shown(what)} in node.data: "
        f"{MACHINE_ADVICE}"
    )


cdef str shown(object key):
    return f"{str(key)[:SHOWN_MAX]!r}"
