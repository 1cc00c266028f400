# The expiry times of a keyspace's keys.
# Included by _keyspace.pyx. Uses its parts digest, guard, tracker, values.
#
# `DeadlineTable` (_deadlines.pyx) stores them in the order of expiry. They are replicated data just
# like values, so this subclass passes each access through the keyspace's tracker. A read cannot set
# a deadline, for example, and a new deadline breaks a WATCH.


@cython.final
cdef class Deadlines(DeadlineTable):
    """Maps keys to deadlines. Its tracker guards and records changes like those of values."""

    cdef KeyTracker tracker

    def __cinit__(self, KeyTracker tracker not None, /):
        self.tracker = tracker

    cdef inline bint has(self, object key) except -1:
        return self.arrays.count > 0 and self.find(<PyObject*> key) >= 0

    cdef inline u64 digest_of(self, object key) except? 0:
        """The digest of a key's deadline, or a constant if it has none."""
        deadline = self.lookup(<PyObject*> key) if self.arrays.count else None
        return 2 if deadline is None else safe_digest(deadline)

    cdef inline int note_change(self) except -1:
        if self.tracker.journal.is_open and self.replaced is None:
            self.tracker.journal.log_deadlines(self)
        return 0

    def __contains__(self, key, /):
        self.tracker.guard.read(key)
        self.tracker.journal.await_end()
        return self.has(key)

    def __getitem__(self, key, /):
        deadline = self.get(key)
        if deadline is None:
            raise KeyError(key)
        return deadline

    def get(self, key, default=None, /):
        """As `dict.get`."""
        self.tracker.guard.read(key)
        self.tracker.journal.await_end()
        deadline = self.lookup(<PyObject*> key)
        return default if deadline is None else deadline

    def keys(self, /):
        """A list of the keys, in an order that differs from node to node."""
        self.tracker.guard.walk()
        self.tracker.journal.await_end()
        return [key for key, _ in self.items()]

    def __iter__(self):
        return iter(self.keys())

    def __setitem__(self, key, deadline, /):
        cdef KeyTracker tracker = self.tracker
        tracker.check_change(key)
        # A snapshot must be able to hold both the key and the deadline that a handler passes.
        if tracker.in_write_handler() and not (is_top_key(key) and category(deadline) == SCALAR):
            tracker.stored.checker.settle(key, deadline)  # raises TypeError
        self.note_change()
        self.put(plain_name(key), deadline)
        if tracker.is_recording():
            tracker.note_write(key)
            tracker.note_assignment(key)

    def __delitem__(self, key, /):
        if not self.discard(key):
            self.tracker.check_change(key)
            raise KeyError(key)

    cpdef bint discard(self, object key) except -1:
        """Remove a key's deadline, and return whether it had one."""
        self.tracker.guard.probe(key)
        cdef Py_ssize_t number = self.find(<PyObject*> key) if self.arrays.count else -1
        if number < 0:
            return False
        self.tracker.check_change(key)
        self.note_change()
        self.remove_at(number)
        if self.tracker.is_recording():
            self.tracker.note_write(key)
        return True

    def postpone(self, gap_ms, after_ms, /):
        """Add `gap_ms` to the deadlines that lie after `after_ms`."""
        cdef long long gap, after
        cdef size_t number
        if not self.can_postpone_in_place(gap_ms, after_ms):
            for key, deadline in self.items():
                if deadline > after_ms:
                    self[key] = deadline + gap_ms
            return
        # The deadlines keep their order, so the heap stays as it is.
        self.tracker.check_change(<object> self.arrays.entries[0].key)
        gap, after = gap_ms, after_ms
        for number in range(self.arrays.count):
            if self.arrays.entries[number].deadline > after:
                self.arrays.entries[number].deadline += gap

    cdef bint can_postpone_in_place(self, gap_ms, after_ms) except -1:
        """Whether nobody must hear of each key, and all results are times that 64 bits hold."""
        cdef long long latest = 0
        cdef size_t number
        if self.tracker.is_recording() or self.tracker.journal.is_open or self.oversized:
            return False
        for number in range(self.arrays.count):
            latest = max(latest, self.arrays.entries[number].deadline)
        return 0 <= after_ms < latest and 0 <= gap_ms < LLONG_MAX - latest

    def take_all(self, /):
        """Remove all deadlines. Returns them as a table, which the caller may free in steps."""
        cdef Deadlines taken = Deadlines(KeyTracker())
        self.exchange(taken)
        return taken

    def exchange(self, Deadlines other not None, /):
        """Swap contents. This checks no permission, since swapping the values has done that."""
        self.tracker.note_exchange(self, other)
        other.tracker.note_exchange(other, self)
        if self.tracker.journal.is_open:
            self.tracker.journal.note_swap(self, other)
        self.swap(other)
