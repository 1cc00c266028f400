# Keeps code that runs on one node from changing the data in place. Included by _keyspace.pyx.
#
# The keyspace can refuse `data["a"] = 1`, but does not see `data["a"].append(1)`. So such code gets
# copies of containers (_keyspace_copies.pxi). Within a command, a key always gives one copy.
#
# The caller holds the data lock, and calls `end` on the copies even if the code raises.

from decimal import getcontext


@cython.final
@cython.internal
cdef class ReadCopies:
    """The copies that the running read has got."""

    cdef dict by_key
    cdef bint are_whole  # none may be lazy
    cdef bint has_lazy  # the read has got a lazy copy, or a view of the keyspace

    def __cinit__(self):
        self.by_key = {}

    cdef object get(self, object key, object value):
        cdef Py_ssize_t left = sizes.read_copy_values_max
        copy = self.by_key.get(key)
        if copy is None:
            is_whole = self.are_whole or not is_copied(value) or is_small(value, &left)
            self.has_lazy = self.has_lazy or not is_whole
            copy = self.by_key[key] = copy_for_program(value, False, is_whole)
        return copy

    cdef inline void end(self) noexcept:
        self.has_lazy = False
        if PyDict_Size(self.by_key):
            PyDict_Clear(self.by_key)


@cython.final
@cython.internal
cdef class MachineCopies:
    """The copies that a machine's write has got from `node.data`, which it must not change.

    They are whole, and are compared after every run.
    """

    cdef object copier
    cdef dict by_key  # key -> its copy, and the digest of that

    def __cinit__(self):
        self.by_key = {}

    cdef inline void begin(self, object copier) noexcept:
        self.copier = copier

    cdef object get(self, object key, object value, bint has_plain_lists):
        if key not in self.by_key:
            copy = self.copier(value)
            if has_plain_lists and isinstance(copy, deque):
                copy = list(copy)
            self.by_key[key] = copy, safe_digest(copy)
        return self.by_key[key][0]

    cdef inline int end(self) except -1:
        """Drop the copies. Raises RuntimeError if one has been changed."""
        if self.by_key:
            copies, self.by_key = self.by_key, {}
            for key, (copy, before) in copies.items():
                if safe_digest(copy) != <u64>before:
                    refuse_machine(key)
        return 0


@cython.final
cdef class ReadHandler:
    """Wraps a program's read. Only a plain handler has a `name`; a machine's read has None.

    `copier` is for `copied`. `new_calls(decimals)` gives a `CallContext`, which keeps a handler's
    changes to the decimal context and to other context variables from reaching the writes.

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
        if is_journaled:
            tracker.journal.pause()

        try:
            if self.name is not None and (is_journaled or tracker.runner == READ_HANDLER):
                return self.run_plain(node, words)
            # A machine has a context of its own, and encodes its answer before we see it.
            tracker.read_copies.are_whole = True
            return self.run(node, words)
        finally:
            if is_journaled:
                tracker.journal.resume()
            tracker.leave(outer)
            if is_outermost:
                tracker.end_handler()
            tracker.read_copies.end()

    cdef object run_plain(self, object node, object words):
        """Run a plain handler. Its answer holds no lazy copy."""
        cdef ReadCopies copies = self.tracker.read_copies
        copies.are_whole = False
        try:
            answer = self.new_context().run(self.run, node, words)
        except TypeError:
            if not copies.has_lazy:
                raise
            # Code that is written in C may have refused a lazy copy.
            copies.end()
            copies.are_whole = True
            answer = self.new_context().run(self.run, node, words)
        return copied(answer, self.copier) if copies.has_lazy else answer

    cdef object new_context(self):
        if self.calls is None or not self.calls.is_unchanged():
            self.calls = self.new_calls(getcontext())
        return self.calls.new()
