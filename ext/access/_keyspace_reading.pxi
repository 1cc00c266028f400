# Keeps code that runs on one node from changing the data in place.
# Included by _keyspace.pyx. Uses its parts copies, data, journal, storable, tracker, values.
#
# The keyspace can refuse `data["a"] = 1`, but not `data["a"].append(1)`. A read handler may do that
# to prepare its answer. It gets the stored containers behind the journal's barrier, and its changes
# are undone once the answer is copied. All other code gets whole copies (_keyspace_copies.pxi): a
# machine, a read inside a write, and a read that has to run again.
#
# The caller holds the data lock, and calls `end` on the copies even if the code raises.

from decimal import getcontext


@cython.final
@cython.internal
cdef class ReadCopies:
    """The values of the running read. Within one command, a key always gives the same object."""

    cdef dict by_key
    cdef bint is_behind_barrier  # it gets stored containers
    cdef bint has_lazy  # it has got a `LazyList`, which C code may refuse
    cdef bint has_views  # of the keyspace

    def __cinit__(self):
        self.by_key = {}

    cdef object get(self, Keyspace data, object key, object stored, object visible):
        """`visible` is the stored value, or a copy of a hash without its expired fields."""
        given = self.by_key.get(key)
        if given is not None:
            return given
        if not self.is_behind_barrier or category(stored) != CONTAINER:
            given = copy_for_program(visible, False, True)
        else:
            given = data.tracker.journal.hand_over(data, key, stored)
            if visible is not stored:
                given = data.without_due_fields(given)
            elif isinstance(given, deque):  # its elements are behind the barrier
                self.has_lazy |= not is_short_list(given)
                given = list_of(given) if is_short_list(given) else LazyList(given, False)
        self.by_key[key] = given
        return given

    cdef inline void end(self) noexcept:
        self.has_lazy = self.has_views = self.is_behind_barrier = False
        if PyDict_Size(self.by_key):
            PyDict_Clear(self.by_key)


@cython.final
cdef class ReadHandler:
    """Wraps a program's read. Only a plain handler has a `name`; a machine's read has None.

    `copier` is for `copied`, and must share nothing with its argument. `new_calls(decimals)` gives
    a `CallContext`, which keeps a handler's changes to context variables from reaching the writes.

    Use `call` in place of the handler. Python calls a bound method faster than a `__call__`.
    """

    cdef object run
    cdef KeyTracker tracker
    cdef object copier
    cdef object new_calls
    cdef object calls  # or None before the first run
    cdef object name

    def __init__(self, run, KeyTracker tracker not None, copier, new_calls, name, /):
        self.run, self.tracker, self.copier = run, tracker, copier
        self.new_calls, self.name = new_calls, name

    def call(self, node, words, /):
        """Run the handler."""
        cdef KeyTracker tracker = self.tracker
        cdef bint is_journaled = tracker.in_journaled_handler()
        # Inside another read, we leave the copies to that one. Below level 12, so we do inside a
        # write that is being digested.
        if tracker.rules().is_read or (tracker.digest.is_on and not is_journaled):
            return self.run(node, words)

        cdef bint is_outermost = tracker.handler is None
        cdef Runner outer = tracker.enter(tracker.rules().in_read)
        if is_outermost:
            tracker.name_handler(self.name)
        try:
            if self.name is not None and (is_journaled or tracker.runner == READ_HANDLER):
                return self.run_plain(node, words)
            # A machine has a context of its own, and encodes its answer before we see it.
            return self.run(node, words)
        finally:
            tracker.leave(outer)
            if is_outermost:
                tracker.end_handler()
            tracker.read_copies.end()

    cdef object run_plain(self, object node, object words):
        """Run a plain handler. Its answer holds nothing that is stored."""
        cdef Journal journal = self.tracker.journal
        cdef ReadCopies copies = self.tracker.read_copies
        if self.tracker.has_barrier and not journal.is_open and journal.newest is None:
            answer = self.run_behind_barrier(node, words)
            if answer is not _nothing:
                return answer
            copies.end()
        answer = self.new_context().run(self.run, node, words)
        return copied(answer, _copy_other) if copies.has_views else answer

    cdef object run_behind_barrier(self, object node, object words):
        """Returns `_nothing` if the handler has to run again, with copies."""
        cdef Journal journal = self.tracker.journal
        cdef ReadCopies copies = self.tracker.read_copies
        cdef bint is_inside_read = journal.is_reading  # of the wrapper for database 0
        copies.is_behind_barrier = True
        journal.begin_read()
        try:
            try:
                answer = self.new_context().run(self.run, node, words)
            except BaseException as error:
                is_refusal = copies.has_lazy and isinstance(error, (TypeError, ValueError))
                repeats = self.detached(error) is _nothing or journal.needs_copies or is_refusal
                if not repeats or not isinstance(error, Exception):
                    raise
                return _nothing
            finally:
                journal.end_audit()
            return _nothing if journal.needs_copies else self.detached(answer)
        finally:
            journal.end_read(is_inside_read)
            if journal.has_moved_keys:
                self.tracker.store.forget_scans()

    cdef object detached(self, object answer):
        """A copy that an undo leaves as it is, or `_nothing` if that is impossible."""
        if self.tracker.journal.newest is None and not self.tracker.read_copies.has_views:
            return answer
        try:
            return copied(answer, self.copier)
        except Exception:  # as for a generator
            return _nothing

    cdef object new_context(self):
        if self.calls is None or not self.calls.is_unchanged():
            self.calls = self.new_calls(getcontext())
        return self.calls.new()
