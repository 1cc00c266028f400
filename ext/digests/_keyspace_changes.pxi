# The digest of what one command has changed.
# Included by _keyspace.pyx. Uses its parts data, deadlines, digest, tracker.
#
# Hashing all data to compare nodes would take too long. Instead, for a sample of the log's entries,
# each node hashes the keys that each command has changed, and `_server.digests` compares the sums.
#
# Equal changes give equal digests in every process. A container that was fetched but not changed
# does not count, because nodes may read keys in different orders with the same effect. Replies do
# not count either: they are not data, and may name the node.


@cython.final
cdef class ChangeDigest:
    """Records the keys that one thread touches between `begin` and `end`. It does not nest.

    The keyspace reports each key that is set or removed, and each container that it hands out.
    A command may change such a container in place, so it is digested before and after.
    """

    cdef bint is_on
    cdef unsigned long thread
    cdef dict written  # has the keys that were set or removed
    cdef dict fetched  # key -> the digest of its container when it was handed out
    cdef bint is_cleared  # all earlier keys were removed
    cdef bint has_overflowed  # there were too many keys, so only the command's name counts
    cdef list log  # alternating names and digests, from `DigestedCommand`

    def __cinit__(self):
        self.written = {}
        self.fetched = {}
        self.log = []

    cpdef begin(self):
        """Start recording what this thread does."""
        self.has_overflowed = self.is_cleared = False
        self.forget_keys()
        self.thread = PyThread_get_thread_ident()
        self.is_on = True

    def end(self, str name, Keyspace data, Deadlines deadlines, /):
        """Stop, and return the digest of `name` and of each changed key, value and deadline."""
        cdef u64 total = 0
        cdef u64 now
        self.is_on = False

        # The keys' digests are added up, so that their order does not matter.
        if not self.has_overflowed:
            for key in self.written:
                total += mixed(safe_digest(key), key_digest(key, data, deadlines))
            for key, before in self.fetched.items():
                now = safe_digest(data.get_unpacked(key))
                if now != <u64>before and key not in self.written:
                    total += mixed(safe_digest(key), key_digest(key, data, deadlines))

        total = mixed(total, mixed(self.has_overflowed, self.is_cleared))
        self.forget_keys()
        return mixed(mixed(IS_COMMAND, safe_digest(name)), total)

    def touched(self, Keyspace data, /):
        """Return the keys changed since `begin`, and those whose containers were only fetched.

        Returns None if there were too many to track, or if all keys were removed.
        """
        if self.has_overflowed or self.is_cleared:
            return None
        changed, others = list(self.written), []
        for key, before in self.fetched.items():
            (others if safe_digest(data.get_unpacked(key)) == <u64>before else changed).append(key)
        return changed, others

    def take(self, /):
        """Return and reset `log`."""
        log, self.log = self.log, []
        return log

    cdef inline bint applies(self) noexcept:
        return self.is_on and self.thread == PyThread_get_thread_ident()

    cdef int note_write(self, object key) except -1:
        if PyDict_Size(self.written) < sizes.digested_keys_max:
            PyDict_SetItem(self.written, key, None)
        else:
            self.has_overflowed = True
        return 0

    cdef int note_fetch(self, object key, object container) except -1:
        if key in self.fetched or key in self.written:
            return 0
        if PyDict_Size(self.fetched) < sizes.digested_keys_max:
            PyDict_SetItem(self.fetched, key, safe_digest(container))
        else:
            self.has_overflowed = True
        return 0

    cdef void note_overflow(self) noexcept:
        self.has_overflowed = True

    cdef void note_clear(self) noexcept:
        self.is_cleared = True
        self.forget_keys()

    cdef void forget_keys(self) noexcept:
        PyDict_Clear(self.written)
        PyDict_Clear(self.fetched)


cdef u64 key_digest(object key, Keyspace data, Deadlines deadlines) except? 0:
    """The digest of a key's current value, or its absence, and its deadline."""
    cdef u64 due = deadlines.digest_of(key)
    cdef PyObject* found = PyDict_GetItemWithError(data, key)
    if found is NULL:
        return mixed(1, due)  # 1 stands for a missing value
    return mixed(stored_digest(<object> found, data.tracker.digests_bytes, 0), due)


@cython.final
cdef class DigestedCommand:
    """Wraps a command while an entry is digested, and adds each run's digest to `digest.log`.

    The server uses it in place of its own `BoundCommand`, so it repeats that one's attributes:
    `failure` turns an exception into a reply, and `stats` counts the calls.
    """

    cdef readonly str name
    cdef readonly object failure
    cdef readonly object stats
    cdef readonly object spec
    cdef readonly bint write
    cdef object run
    cdef ChangeDigest digest
    cdef Keyspace data
    cdef Deadlines deadlines

    def __init__(self, command, KeyTracker tracker not None, Keyspace data, Deadlines deadlines, /):
        self.name = command.name
        self.failure = command.failure
        self.stats = command.stats
        self.spec = command.spec
        self.write = True
        self.run = command.function
        self.digest = tracker.digest
        self.data = data
        self.deadlines = deadlines

    def function(self, node, words, /):
        """Run the handler. Its changes are digested even if it raises."""
        self.digest.begin()
        try:
            return self.run(node, words)
        finally:
            digest = self.digest.end(self.name, self.data, self.deadlines)
            self.digest.log.append(self.name)
            self.digest.log.append(digest)
