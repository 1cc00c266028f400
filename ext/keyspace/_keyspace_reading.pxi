# Keeps code that runs on one node from changing the data in place. Included by _keyspace.pyx.
#
# The keyspace can refuse `data["a"] = 1`, but does not see `data["a"].append(1)`. So such code gets
# copies of containers, and an error afterwards if it has changed one. Within a command, a key
# gives the same copy each time, up to a limit on the number of keys.
#
# Copying a large value for each read would be too slow. So a read gets the stored containers of
# such a value, and its changes to those are not undone.
#
# The caller holds the data lock, and calls `end` on the copies even if the code raises.
#
# A change is noticed by comparing digests from before and after. That takes time, so only some runs
# of a read handler are checked. In the others, a change to a copy is silently dropped.

cdef enum:
    CHECK_EVERY = 16  # one in this many runs of a read handler is checked


@cython.final
@cython.internal
cdef class ReadCopies:
    """The copies that the running read handler has got. Only small values are copied."""

    cdef object copier  # copies anything but a plain list, dict or tuple
    cdef dict by_key
    cdef set hidden_keys  # keys that `node.check_ttl` has found expired, or None

    def __cinit__(self):
        self.by_key = {}

    cdef object get(self, object key, object value, ChangeDigest digest):
        cdef Py_ssize_t left = sizes.read_copy_values_max
        if key in self.by_key:
            return self.by_key[key]
        copy = copy_of(list_of(value) if is_short_list(value) else value, &left, self.copier)
        # Beyond this limit, copies are not remembered, and each fetch makes a new one.
        if PyDict_Size(self.by_key) < sizes.digested_keys_max:
            self.by_key[key] = copy
            # `data.items()` may have digested the original already. A copy of another type has
            # another digest, which must not be mistaken for a change.
            if type(copy) is not type(value):
                digest.note_copy(key, copy)
        return copy

    cdef inline object end(self, Keyspace data, ChangeDigest digest):
        """Drop the copies. Returns a key that `digest` has found changed, or `_nothing`."""
        changed = digest.end_read(data, self.by_key) if digest.is_on else _nothing
        self.hidden_keys = None
        if PyDict_Size(self.by_key):
            PyDict_Clear(self.by_key)
        return changed


@cython.final
@cython.internal
cdef class MachineCopies:
    """The copies that a machine's write has got from `node.data`, which it must not change.

    Unlike a read's copies, they are complete, and are compared after every run.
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


class _ReadOnlyList(list):
    """A copy of a stored list, for code that may not change it."""

    __slots__ = ()

    def __reduce__(self):
        return list, (list(self),)

    def append(self, *args, **kwargs):
        refuse("a list")

    clear = extend = insert = pop = remove = reverse = sort = append
    __setitem__ = __delitem__ = __iadd__ = __imul__ = append


@cython.final
cdef class ReadHandler:
    """Wraps a program's read. Only a plain handler has a `name`; a machine's read has None.

    In-place changes are reported in the first run, and then in every 16th.

    Use `call` in place of the handler. Python calls a bound method faster than a `__call__`.
    """

    cdef object run
    cdef KeyTracker tracker
    cdef Keyspace data
    cdef object name
    cdef unsigned long long runs
    cdef bint has_warned  # of a True inside its answer

    def __init__(self, run, KeyTracker tracker not None, Keyspace data, copier, name=None, /):
        self.name = name
        self.run = run
        self.tracker = tracker
        self.data = data
        self.runs = 0
        tracker.read_copies.copier = copier

    def call(self, node, words, /):
        """Run the handler. Raises RuntimeError if it changed anything."""
        cdef KeyTracker tracker = self.tracker
        # Inside another read, or a write that is being digested, we leave the digest and the copies
        # to that outer command, since neither can nest.
        if tracker.digest.is_on or tracker.rules().is_read:
            return self.run(node, words)

        cdef bint is_outermost = tracker.handler is None
        if self.runs % CHECK_EVERY == 0:
            tracker.digest.begin()
        self.runs += 1
        cdef Runner outer = tracker.enter(tracker.rules().in_read)
        if is_outermost:
            tracker.name_handler(self.name)

        try:
            answer = self.run(node, words)
            if is_outermost and self.name is not None and not self.has_warned:
                self.has_warned = warn_of_inner_true(tracker, self.name, answer)
            return answer
        finally:
            tracker.leave(outer)
            if is_outermost:
                tracker.end_handler()
            key = tracker.read_copies.end(self.data, tracker.digest)
            if key is not _nothing:
                raise RuntimeError(
                    f"it reads (flag 'r') and changed {shown(key)}: copy the value first"
                )
