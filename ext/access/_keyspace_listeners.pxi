# Tells three features of Redis which keys a command has touched.
# Included by _keyspace.pyx. Uses its part tracker.
#
# A program's handler may use any key, so its arguments do not tell. The keyspace reports instead.
#
# - A client that is blocked, as in BLPOP, must try again when its key changes. The server passes
#   the awaited keys to `ask` before a log entry, and gets the touched ones from `take_hits` after
#   it.
# - WATCH must notice a change before the next command runs, so `watch` registers callbacks.
# - Client-side caches must be invalidated. The server calls `see` before a command, and gets all
#   the keys that it has touched from `take_seen`.
#
# A container that is handed out counts as touched, since its command may change it in place.


@cython.final
cdef class KeyListeners:
    """The listeners of one database. Register them from the thread that applies the log.

    A read in another thread may be reported too, so a watcher must check that an entry is running.
    `ask` and `watch` keep the caller's dict, so later changes to it count.
    """

    cdef unsigned long thread
    cdef dict asked  # has the keys that clients are blocked on, or is None
    cdef dict hits  # those of them that were touched, in order
    cdef dict watched  # has the keys whose changes are reported to `watcher`, or is None
    cdef object watcher
    cdef dict seen  # has every touched key, or is None
    cdef bint sees_fetched  # whether `seen` also gets the keys of fetched containers
    cdef bint saw_all  # any key may have changed

    def __cinit__(self):
        self.hits = {}

    def ask(self, dict asked, /):
        """Record which of these keys are touched. None stops that."""
        self.asked = asked
        self.thread = PyThread_get_thread_ident()

    def take_hits(self, /):
        """Return and reset the awaited keys that were touched."""
        hits, self.hits = self.hits, {}
        return list(hits)

    cpdef touch(self, key):
        """Record a hit if clients wait for `key`, which need not be a key of the data."""
        if self.asked is not None and key in self.asked:
            PyDict_SetItem(self.hits, key, None)

    def watch(self, dict watched, watcher, /):
        """Report accesses to these keys to `watcher`. None stops that.

        - `touched(key)`: the key is set or removed.
        - `fetched(key, value)`: a mutable value is handed out.
        - `put_back(key, value)`: the key is set to the object it already holds.
        """
        self.watched = watched
        self.watcher = watcher
        self.thread = PyThread_get_thread_ident()

    def see(self, bint changes_in_place, /):
        """Record every key that is set or removed, and with `changes_in_place`, also fetched."""
        self.seen = {}
        self.sees_fetched = changes_in_place
        self.saw_all = False
        self.thread = PyThread_get_thread_ident()

    def take_seen(self, /):
        """Stop recording. Returns the keys in order, or None if any key may have changed."""
        seen, self.seen = self.seen, None
        return None if self.saw_all else list(seen)

    cdef inline bint applies(self) noexcept:
        if self.asked is None and self.watched is None and self.seen is None:
            return False
        return self.thread == PyThread_get_thread_ident()

    cdef inline bint has_waiters(self) noexcept:
        return self.asked is not None and PyDict_Size(self.asked) > 0

    cdef inline bint is_idle(self) noexcept:
        return self.watched is None and self.seen is None and not self.has_waiters()

    cdef inline bint watches(self, object key) except -1:
        return self.watched is not None and key in self.watched

    cdef inline int note_write(self, object key, object same) except -1:
        """Report a write. `same` is the value if the key already had it, or else `_nothing`."""
        if self.watches(key):
            if same is _nothing:
                self.watcher.touched(key)
            else:
                self.watcher.put_back(key, same)
        if self.seen is not None:
            PyDict_SetItem(self.seen, key, None)
        self.touch(key)
        return 0

    cdef inline int note_fetch(self, object key, object container) except -1:
        if self.watches(key):
            self.watcher.fetched(key, container)
        if self.seen is not None and self.sees_fetched:
            PyDict_SetItem(self.seen, key, None)
        self.touch(key)
        return 0

    cdef int note_fetch_of_all(self) except -1:
        """Any container may be handed out. The caller reports those that are watched."""
        self.saw_all = self.saw_all or self.sees_fetched
        return self.wake_all()

    cdef int note_clear(self, object keys) except -1:
        """All these keys are about to go."""
        self.saw_all = True
        self.wake_all()
        watcher = self.watcher  # ending the last watch resets the attribute during this loop
        if watcher is not None:
            for key in list(self.watched):
                is_there = PyDict_Contains(keys, key) if PyDict_Check(keys) else key in keys
                if is_there:
                    watcher.touched(key)
        return 0

    cdef int wake_all(self) except -1:
        """Count every awaited key as touched, so that all blocked clients try again."""
        if self.asked is not None:
            self.hits.update(dict.fromkeys(self.asked))
        return 0


cpdef bint asked(tracker) except -1:
    """Whether any client is blocked on a key."""
    return (<KeyTracker?> tracker).listeners.has_waiters()
