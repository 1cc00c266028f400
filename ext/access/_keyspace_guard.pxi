# Keeps a handler inside its user's keys, and inside one hash slot.
# Included by _keyspace.pyx. Uses its part tracker.
#
# A restricted user's handler has a `Scope` (`_commands.acl.scope`), which judges each key.
#
# As in Redis Cluster, each key belongs to a slot, and each slot to one Raft group. A command is
# routed by its declared keys, but its handler could then use any key of `node.data`.
#
# We refuse every key of another slot, even if this group has that slot too. Otherwise the handler
# would work only until one of the slots moves.
#
# A machine's write may use no key at all. The leader runs it ahead of the log, so after `SET a 2`
# in the same pipeline it would still find the old value.

from pyraft_fast._native._routing import slot_of as _slot_of
from pyraft_fast.errors import CrossSlot as _CrossSlot


@cython.final
cdef class KeyGuard:
    """Checks the keys that one thread uses. A node's databases share one guard."""

    cdef readonly bint is_on  # between `begin` and `end`
    cdef bint is_closed  # to a machine's write
    cdef object scope  # or None
    cdef unsigned long thread
    cdef object slot
    cdef object on_change

    def begin(self, slot, on_change, /):
        """Confine this thread to `slot`.

        Unless it is None, `on_change(key)` is called for each key that may be changed. That tells a
        running move of the slot which keys to copy again.
        """
        self.slot = slot
        self.on_change = on_change
        self.thread = PyThread_get_thread_ident()
        self.is_on = True

    def end(self, /):
        """Allow all keys again."""
        self.is_on = False
        self.on_change = None

    cdef inline void close(self, bint is_closed) noexcept:
        """Refuse this thread all keys, or end that."""
        self.is_closed = is_closed
        if is_closed:
            self.thread = PyThread_get_thread_ident()

    cdef inline int check_open(self, object key) except -1:
        if self.is_closed and self.thread == PyThread_get_thread_ident():
            refuse_reading("Redis keys" if key is _nothing else f"the Redis key {shown(key)}")
        return 0

    def check_command(self, name, /):
        """Raise RuntimeError if a machine's write is about to run this command on the keys."""
        if self.is_closed and self.thread == PyThread_get_thread_ident():
            refuse_reading(f"Redis keys with {shown(name)}")

    cpdef swap_scope(self, object scope):
        """Confine this thread to a user's keys, or with None end that. Returns the former scope."""
        former, self.scope = self.scope, scope
        if scope is not None:
            self.thread = PyThread_get_thread_ident()
        return former

    cdef inline bint has_scope(self) noexcept:
        return self.scope is not None and self.thread == PyThread_get_thread_ident()

    cdef inline int permit(self, object key, str access) except -1:
        """Raise NoPerm unless the user has this access to a key. With "", any will do."""
        if self.has_scope():
            self.scope.check(key, access)
        return 0

    def check_access(self, key, str access, /):
        """`permit`, for the name of a machine."""
        self.permit(key, access)

    cdef inline bint switch(self, bint is_on) noexcept:
        """Suspend or resume the checks of the slot. Returns whether they were on.

        Only `node.call` suspends them. It runs a built-in command, whose declared keys are checked
        before it runs.
        """
        cdef bint was_on = self.is_on
        self.is_on = is_on
        return was_on

    cpdef check(self, object key):
        """Raise CrossSlot unless the key is in the slot."""
        if PyUnicode_Check(key):
            key = plain_name(key)
        elif type(key) is not bytes and type(key) is not int:
            # 1.0 and True find the value of 1, but have other slots.
            raise _CrossSlot(f"with several groups, {key!r:.40} cannot be a key; use a str")
        if _slot_of(key) != self.slot:
            raise _CrossSlot(
                f"the handler uses {shown(key)}, which is not in the slot of its keys: give them "
                "all the same hash tag, as in {user:7}:cart and {user:7}:orders"
            )

    cdef inline bint applies(self) noexcept:
        return self.is_on and self.thread == PyThread_get_thread_ident()

    cdef inline int read(self, object key) except -1:
        self.check_open(key)
        self.permit(key, "R")
        if self.applies():
            self.check(key)
        return 0

    cdef inline int probe(self, object key) except -1:
        """Check a key of which the handler learns only whether it exists."""
        self.check_open(key)
        self.permit(key, "")
        if self.applies():
            self.check(key)
        return 0

    cdef inline int change(self, object key) except -1:
        """Check a key that is set or removed, or whose value a command changes in place."""
        self.permit(key, "W")
        if self.applies():
            self.check_changed(key)
        return 0

    cdef inline int lend(self, object key) except -1:
        """Check the slot of a key whose value is handed out, and so may be changed in place."""
        self.check_open(key)
        if self.applies():
            self.check_changed(key)
        return 0

    cdef int check_changed(self, object key) except -1:
        self.check(key)
        if self.on_change is not None:
            self.on_change(plain_name(key))
        return 0

    cdef int walk(self) except -1:
        """Raise NoPerm or CrossSlot if a confined handler is about to use all keys."""
        self.check_open(_nothing)
        if self.has_scope():
            raise self.scope.refusal_of_walk()
        if self.applies():
            raise _CrossSlot(
                "with several groups, a handler cannot walk, count or clear all keys: keep the "
                "names that it needs in a key of its own slot"
            )
        return 0


cdef int refuse_reading(str what) except -1:
    raise RuntimeError(
        f"a machine's write runs ahead of other commands, so it cannot read {what}: keep the "
        "value in a field of the machine, or let the caller pass it as an argument"
    )


cdef inline object plain_name(object key):
    """A key as it is stored: a member of a string enum, for example, becomes its text."""
    return str.__str__(key) if type(key) is not str and PyUnicode_Check(key) else key
