# cython: language_level=3, auto_pickle=False, autotestdict=False, always_allow_keywords=True
"""The keyspace that tracks what handlers touch, and 64-bit digests of their changes.

A `Keyspace` is the dict that handlers see. Its `KeyTracker` has three modes:

- `is_digesting`: record the keys that are set or removed, and a digest of each fetched container,
  which the handler may change in place. `KeyTracker.end` folds the handler's name and every changed
  key, value and deadline into one word.
- `is_read_only`, for read handlers: refuse to set or remove anything.
- `copier`, for machines' writes: the same, and containers are handed out as copies.
- `checks_values`, for a program's write handlers: refuse values that a snapshot cannot restore.

While a thread has reserved the keyspace, no other thread may set or remove anything, and neither
may a task or callback that a program has left on that thread's event loop.

A container that was fetched but not changed does not count, because nodes may read keys in
different orders with the same effect. Replies do not count either: they are not data, and may name
the node. This module only defines when two results are equal; others act on a difference.

Equal changes give equal digests in every process. Tracking is bounded, never raises and never
changes data. To all other code a `Keyspace` is a dict, and packed values are invisible
(`_keyspace_packed.pxi`).
"""

from collections import deque
from collections.abc import ItemsView, KeysView, ValuesView

from pyraft_fast._native import _entry
from pyraft_fast._native._ranks import Ranks

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_Check, PyBytes_GET_SIZE
from cpython.dict cimport (
    PyDict_Check,
    PyDict_Clear,
    PyDict_Contains,
    PyDict_Copy,
    PyDict_DelItem,
    PyDict_GetItemWithError,
    PyDict_Next,
    PyDict_SetItem,
    PyDict_Size,
)
from cpython.float cimport PyFloat_AS_DOUBLE, PyFloat_Check
from cpython.list cimport PyList_Check, PyList_GET_ITEM
from cpython.long cimport PyLong_AsLongLongAndOverflow, PyLong_Check
from cpython.object cimport Py_TYPE, PyObject, PyTypeObject, visitproc
from cpython.sequence cimport PySequence_Fast_GET_ITEM, PySequence_Fast_GET_SIZE
from cpython.set cimport PyFrozenSet_Check, PySet_Check, PySet_GET_SIZE
from cpython.tuple cimport PyTuple_Check
from cpython.unicode cimport (
    PyUnicode_Check,
    PyUnicode_DATA,
    PyUnicode_GET_LENGTH,
    PyUnicode_KIND,
)
from libc.string cimport memcpy, memmove, memset, strlen

from pyraft_fast._native._deadlines cimport DeadlineTable
from pyraft_fast._native._raw_text cimport (
    NO_DEPTH,
    RAW_BYTES_MIN,
    RawText,
    decode_raw,
    long_word,
    raw_counter,
    raw_text_in,
)

cdef extern from "pythread.h":
    unsigned long PyThread_get_thread_ident() nogil

ctypedef unsigned long long u64

include "_keyspace_digest.pxi"

cdef enum:
    KEYS_MAX = 1024  # tracked per command; beyond this, only the command's name counts
    SCAN_MAX = 4096  # keys scanned when a handler asks for all values
    CHECK_EVERY = 16  # one in this many runs of a read handler is checked
    PLAIN_LIST_MAX = 10_000  # elements; copying more for each command would be too slow
    READ_COPY_MAX = 256  # elements of a value, nested ones included, that a read gets as a copy
    SHOWN_MAX = 128  # characters of a key in an error
    COOLED_AT_ONCE = 2  # collections considered for packing per newly unpacked one

cdef enum Expiry:  # what a handler has said about the deadline of a key that it sets
    UNSTATED
    STATED

cdef object _nothing = object()

include "_growing.pxi"

cdef class Keyspace(GrowingDict)

include "_keyspace_slots.pxi"
include "_keyspace_storable.pxi"
include "_keyspace_deadlines.pxi"
include "_keyspace_packed.pxi"
include "_keyspace_strings.pxi"
include "_keyspace_views.pxi"
include "_keyspace_raw.pxi"
include "_keyspace_outcome.pxi"
include "_keyspace_sharing.pxi"
include "_keyspace_answers.pxi"
include "_keyspace_writing.pxi"
include "_keyspace_enums.pxi"
include "_keyspace_full_check.pxi"
include "_keyspace_freeing.pxi"


@cython.final
cdef class KeyTracker:
    """Tracks the keys that one command touches, between `begin` and `end`.

    Only the handler's thread counts. Other threads may read the data while it releases the GIL.
    """

    cdef readonly bint is_digesting
    cdef public bint is_behind  # more keys have expired than the last entry removed
    cdef object expiring  # the store, while a handler's use of a key must first expire that key
    cdef public bint digests_bytes  # a str counts by its UTF-8 form, which needs no unpacking
    cdef public bint has_plain_lists  # programs see lists as `list`; see `Keyspace.handed`
    cdef unsigned long owner  # the only thread that may change the data, or 0
    cdef object is_in_programs  # tells whether that thread runs a callback of the program
    cdef public bint is_applying  # an entry or a snapshot, which saves the call of `is_in_programs`
    cdef bint checks_values  # a program's write handler is running, so `stored` checks them
    cdef readonly StoredContainers stored
    cdef readonly SlotGuard guard
    cdef readonly object handler  # the name of the plain handler that is running, or None
    cdef readonly u64 handler_calls  # tells one long call from many short ones
    cdef public object on_inner_true  # gets the name of a handler whose answer holds a True
    cdef object calls  # runs its `node.call`s, or None before the first
    cdef set dropped_expiries  # the keys whose deadlines its assignments have removed, or None
    # While such a handler's outcome is checked, the keys that it touches: True if it has assigned a
    # new value, False after any other change, or else the digest of the container that it fetched.
    cdef dict touched_keys
    cdef bint is_read_only
    cdef readonly object copier  # None, except between `seal` and `unseal`
    cdef dict copies  # by key: the copy that was handed out, and its digest
    cdef object read_copier  # copies what is no plain container, while a read runs
    cdef dict read_copies  # by key: the copy that the running read has got
    cdef unsigned long thread
    cdef bint has_overflowed
    cdef bint cleared
    cdef dict written
    cdef dict fetched
    cdef list log  # alternating names and digests of tracked handlers
    cdef dict asked  # keys that clients are blocked on, or None
    cdef dict hits  # those of them that were touched, in order
    cdef dict watched  # keys whose changes are reported to `watcher`, or None
    cdef object watcher
    cdef dict seen  # every touched key, or None unless `see` was called
    cdef bint sees_fetched
    cdef bint saw_all

    def __cinit__(self):
        self.log = []
        self.stored = StoredContainers()
        self.guard = SlotGuard()
        self.written = {}
        self.fetched = {}
        self.hits = {}
        self.copies = {}
        self.read_copies = {}

    def share_guard(self, KeyTracker other not None, /):
        """Use the guard of another database."""
        self.guard = other.guard

    def reserve(self, is_in_programs, /):
        """Let only this thread change the data, or with None, all threads again."""
        self.owner = 0 if is_in_programs is None else PyThread_get_thread_ident()
        self.is_in_programs = is_in_programs

    def ask(self, dict asked, /):
        """Track which of these keys this thread touches. None stops the tracking.

        Fetching a container counts, since the handler may change it in place.
        """
        self.asked = asked
        self.thread = PyThread_get_thread_ident()

    def take_hits(self, /):
        """Return and reset the awaited keys that were touched."""
        hits, self.hits = self.hits, {}
        return list(hits)

    cpdef bint asks(self):
        """Whether any client is blocked on a key."""
        return self.asked is not None and PyDict_Size(self.asked) > 0

    def touch(self, key, /):
        """Signal a change to something that is not a key but that callers can wait for."""
        if self.asked is not None and key in self.asked:
            PyDict_SetItem(self.hits, key, None)

    def see(self, bint changes_in_place, /):
        """Start recording every key that this thread sets or removes.

        With `changes_in_place`, also record the containers that it fetches.
        """
        self.seen, self.sees_fetched, self.saw_all = {}, changes_in_place, False
        self.thread = PyThread_get_thread_ident()

    def take_seen(self, /):
        """Stop recording. Returns the keys in order, or None if any key may have changed."""
        seen, self.seen = self.seen, None
        return None if self.saw_all else list(seen)

    def watch(self, dict watched, watcher, /):
        """Report accesses to these keys to `watcher`.

        - `touched(key)`: the key is set or removed.
        - `fetched(key, value)`: a mutable value is handed out.
        - `put_back(key, value)`: the key is set to the object it already holds.
        """
        self.watched, self.watcher = watched, watcher
        self.thread = PyThread_get_thread_ident()

    def begin(self, /):
        """Start tracking a command."""
        self.has_overflowed = self.cleared = False
        PyDict_Clear(self.written)
        PyDict_Clear(self.fetched)
        self.thread = PyThread_get_thread_ident()
        self.is_digesting = True

    def end(self, str name, Keyspace data, Deadlines deadlines, /):
        """The digest of a command: its name and what it changed since `begin`."""
        cdef u64 total = 0
        cdef u64 now
        self.is_digesting = False
        if not self.has_overflowed:
            for key in self.written:
                total += mixed(checked(key), state(key, data, deadlines))
            for key, before in self.fetched.items():
                now = checked(data.get_unpacked(key))
                if now != <u64>before and key not in self.written:
                    total += mixed(checked(key), state(key, data, deadlines))
        total = mixed(total, mixed(self.has_overflowed, self.cleared))
        PyDict_Clear(self.written)
        PyDict_Clear(self.fetched)
        return mixed(mixed(IS_COMMAND, checked(name)), total)

    def touched(self, Keyspace data, /):
        """The keys changed since `begin`, and those whose containers were only fetched.

        Returns None if there were too many to track.
        """
        if self.has_overflowed or self.cleared:
            return None
        changed, others = list(self.written), []
        for key, before in self.fetched.items():
            (others if checked(data.get_unpacked(key)) == <u64>before else changed).append(key)
        return changed, others

    def take(self, /):
        """Return and reset [name, digest, name, digest, ...] of the `DigestedRow` handlers."""
        log, self.log = self.log, []
        return log

    def seal(self, copier, /):
        """Keep this thread from changing anything, since what it runs now runs on no other node."""
        self.copier, self.thread = copier, PyThread_get_thread_ident()

    def unseal(self, /):
        """End `seal`. Raises RuntimeError if a copy has been changed in place."""
        self.copier = None
        if self.copies:
            copies, self.copies = self.copies, {}
            for key, (copy, before) in copies.items():
                if checked(copy) != <u64>before:
                    refuse_machine(key)

    cpdef bint runs_handler(self):
        """Whether this thread is inside a plain handler."""
        return (
            self.handler is not None and self.copier is None
            and self.thread == PyThread_get_thread_ident()
        )

    def call(self, make_run, node, words, /):
        """Run a handler's `node.call`, or return NotImplemented outside a handler.

        At its first call, `make_run(node, may_write)` gives the object that performs them all.
        """
        cdef bint checks_values = self.checks_values
        cdef dict touched_keys = self.touched_keys
        cdef bint is_guarded = self.guard.is_on
        if not self.runs_handler():
            return NotImplemented
        if self.calls is None:
            self.calls = make_run(node, checks_values)
        self.checks_values, self.touched_keys = False, None
        self.guard.is_on = False  # the gate checks the command, and a move repeats it
        try:
            return self.calls.perform(words)
        finally:
            self.checks_values, self.touched_keys = checks_values, touched_keys
            self.guard.is_on = is_guarded

    cdef inline int use_key(self, object key) except -1:
        """A key is about to be read or changed."""
        self.guard.read(key)
        if self.expiring is not None:
            self.expire(key)
        return 0

    cdef int use_all_keys(self) except -1:
        self.guard.walk()
        return self.expire(_nothing)

    def expire_key(self, key, /):
        """Call this before a handler reads or changes the deadline of a key."""
        self.expire(key)

    def expire_all(self, /):
        """The same for all keys. Raises CrossSlot in a group."""
        self.use_all_keys()

    cdef int expire(self, object key) except -1:
        """Remove a key, or all keys, if they have expired. That is no change by the handler."""
        if self.expiring is None or not (self.keeping() and self.is_behind):
            return 0
        cdef dict touched_keys = self.touched_keys
        cdef bint is_read_only = self.is_read_only  # all nodes run a read inside a write
        self.checks_values, self.touched_keys, self.is_read_only = False, None, False
        try:
            if key is _nothing:
                self.expiring.catch_up()
            else:
                self.expiring.remove_if_due(key)
        finally:
            self.checks_values, self.touched_keys = True, touched_keys
            self.is_read_only = is_read_only
        return 0

    def has_lent(self, key, /):
        """Whether the running handler has fetched or assigned the container at this key."""
        return key in self.stored.fetched or key in self.stored.placed

    def confirm_no_expiry(self, key, /):
        """The running handler has said that this key is not to expire, so it needs no warning."""
        if self.dropped_expiries is not None:
            self.dropped_expiries.discard(key)

    def check_write(self, what, /):
        """Raise RuntimeError if a read is running, or another thread owns the data."""
        if self.refusing() and not self.is_sealed():
            refuse(what)

    cpdef check_update(self, object key):
        """Raise RuntimeError unless a built-in handler may change the value at `key` in place."""
        if self.refusing() and not self.keeping():  # all nodes run a read inside a write
            self.refuse(key)

    cdef object copy_of(self, object key, object value):
        if key not in self.copies:
            copy = self.copier(value)
            if self.has_plain_lists and isinstance(copy, deque):
                copy = list(copy)
            self.copies[key] = copy, checked(copy)
        return self.copies[key][0]

    cdef object read_copy(self, object key, object value):
        """A read runs on one node, so what it does to a small value must not reach the data."""
        cdef Py_ssize_t left = READ_COPY_MAX
        if key in self.read_copies:
            return self.read_copies[key]
        copy = copy_of(value, &left, self.read_copier)
        if PyDict_Size(self.read_copies) < KEYS_MAX:
            self.read_copies[key] = copy
            # `items()` has digested the original, and a copy lacks the deadlines of its fields.
            if type(copy) is not type(value) and key in self.fetched:
                self.fetched[key] = checked(copy)
        return copy

    cdef inline bint is_sealed(self) noexcept:
        return self.copier is not None and self.thread == PyThread_get_thread_ident()

    cdef int refuse(self, object what) except -1:
        return refuse(what) if self.copier is None else refuse_machine(what)

    cdef int lock(self, bint tracks) except -1:
        """Start refusing changes. With `tracks`, also track fetched containers."""
        if tracks:
            self.begin()
        self.thread = PyThread_get_thread_ident()
        self.is_read_only = True
        return 0

    cdef inline bint noting(self) noexcept:
        """Whether to track what this thread does."""
        return (
            self.is_digesting or self.checks_values or self.asked is not None
            or self.watched is not None or self.seen is not None
        ) and self.thread == PyThread_get_thread_ident()

    cdef inline bint keeping(self) noexcept:
        """Whether this thread runs a program's handler that writes."""
        return self.checks_values and self.thread == PyThread_get_thread_ident()

    cdef inline bint is_alone(self) noexcept:
        """Whether no digest, watch or blocked client needs to know what is touched."""
        return (
            not self.is_digesting and self.watched is None and self.seen is None and not self.asks()
        )

    cdef inline bint needs_value(self, object key) except -1:
        """Whether a digest, check or watch must look at the unpacked value of a fetched key."""
        return (
            self.is_digesting or self.checks_values or self.is_read_only or self.copier is not None
            or (self.watched is not None and key in self.watched)
        )

    cdef inline bint refusing(self) noexcept:
        """Whether this thread may change nothing."""
        return (
            self.is_read_only and self.thread == PyThread_get_thread_ident()
        ) or self.is_sealed() or self.is_stranger()

    cdef inline int check_change(self, object what) except -1:
        if self.refusing() or (
            self.owner != 0 and not (self.is_applying or self.keeping()) and self.is_in_programs()
        ):
            self.refuse(what)
        return self.guard.change(what)

    cdef inline bint is_stranger(self) noexcept:
        return self.owner != 0 and self.owner != PyThread_get_thread_ident()

    cdef object unlock(self, Keyspace data):
        """Stop refusing changes. Returns a key that was changed in place, or `_nothing`."""
        cdef u64 now
        cdef bint was_digesting = self.is_digesting
        changed = _nothing
        self.is_digesting = self.is_read_only = False
        if was_digesting:
            for key, before in self.fetched.items():
                now = checked(self.read_copies.get(key, data.get_unpacked(key)))
                if now != <u64>before:
                    changed = key
            PyDict_Clear(self.fetched)
        if PyDict_Size(self.read_copies):
            PyDict_Clear(self.read_copies)
        return changed

    cdef int hit(self, object key) except -1:
        """Record a touched key for blocked clients. Returns whether digests are off."""
        if self.asked is not None and key in self.asked:
            PyDict_SetItem(self.hits, key, None)
        return not self.is_digesting

    cdef void clear(self) noexcept:
        """Record that all keys are gone, which supersedes the tracked changes."""
        self.cleared = self.saw_all = True
        if self.touched_keys is not None:
            self.touched_keys = {_nothing: False}
        PyDict_Clear(self.written)
        PyDict_Clear(self.fetched)

    cdef int clearing(self, object keys) except -1:
        """All keys are about to go. Every waiting client looks again."""
        if self.asked is not None:
            self.hits.update(dict.fromkeys(self.asked))
        watcher = self.watcher  # it may end its watch meanwhile
        if watcher is not None:
            for key in list(self.watched):
                if PyDict_Contains(keys, key) if PyDict_Check(keys) else key in keys:
                    watcher.touched(key)
        return 0

    cdef int exchange(self, object mine, object others) except -1:
        """Record that all keys are about to be replaced."""
        if self.noting():
            self.clearing(mine)
            self.clearing(others)
            self.clear()
        return 0

    cdef int write(self, object key, object same=_nothing) except -1:
        """Record that a key is set or removed. `same` is its old value, if that is set again."""
        if self.watched is not None and key in self.watched:
            if same is _nothing:
                self.watcher.touched(key)
            else:
                self.watcher.put_back(key, same)
        if self.seen is not None:
            PyDict_SetItem(self.seen, key, None)
        if self.touched_keys is not None and self.touched_keys.get(key) is not True:
            self.touched_keys[key] = False
        if self.hit(key):
            return 0
        if PyDict_Size(self.written) < KEYS_MAX:
            PyDict_SetItem(self.written, key, None)
        else:
            self.has_overflowed = True
        return 0

    cdef int fetch(self, object key, object value) except -1:
        if (
            PyUnicode_Check(value) or value is None or PyLong_Check(value)
            or PyFloat_Check(value) or PyBytes_Check(value)
        ):
            return 0  # cannot be changed in place
        if self.checks_values:
            self.stored.fetch(key, value)
            if self.touched_keys is not None and key not in self.touched_keys:
                self.touched_keys[key] = in_place_digest(value, self.stored)
        if self.watched is not None and key in self.watched:
            self.watcher.fetched(key, value)
        if self.seen is not None and self.sees_fetched:
            PyDict_SetItem(self.seen, key, None)
        if self.hit(key):
            return 0
        if key in self.fetched or key in self.written:
            return 0
        if PyDict_Size(self.fetched) < KEYS_MAX:
            PyDict_SetItem(self.fetched, key, checked(value))
        else:
            self.has_overflowed = True
        return 0

    cdef int fetch_all(self, Keyspace data) except -1:
        if self.asked is not None:
            self.hits.update(dict.fromkeys(self.asked))  # wake every blocked client
        self.saw_all = self.saw_all or self.sees_fetched
        if self.watched is not None:
            for key in list(self.watched):
                if PyDict_Contains(data, key):
                    self.fetch(key, data.live(key))
        if not (self.is_digesting or self.checks_values):
            return 0
        if PyDict_Size(data) > SCAN_MAX:
            self.has_overflowed = True
            return 0
        for key in dict.keys(data):
            self.fetch(key, data.live(key))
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


class _ReadOnlyList(list):
    """A copy of a stored list, for code that may not change it."""

    __slots__ = ()

    def __reduce__(self):
        return list, (list(self),)

    def append(self, *args, **kwargs):
        refuse("a list")

    clear = extend = insert = pop = remove = reverse = sort = append
    __setitem__ = __delitem__ = __iadd__ = __imul__ = append


cdef str shown(object key):
    return f"{str(key)[:SHOWN_MAX]!r}"


cdef u64 state(object key, Keyspace data, Deadlines deadlines) except? 0:
    """The digest of a key's current value, or its absence, and its deadline."""
    cdef u64 due = deadlines.digest_of(key)
    cdef PyObject* found = PyDict_GetItemWithError(data, key)
    if found is NULL:
        return mixed(1, due)
    return mixed(stored_digest(<object> found, data.tracker.digests_bytes, 0), due)


cdef class Keyspace(GrowingDict):
    """A dict that reports touched keys to its `KeyTracker`.

    After `pack`, it stores wide strings and rarely used collections in packed form, and unpacks
    them on access. The packed form is visible only through explicit calls such as
    `dict.get(keyspace, key)`.
    """

    cdef KeyTracker tracker
    cdef Deadlines deadlines  # deadlines of its keys, if it has some
    cdef readonly Py_ssize_t warm_max  # how many collections stay unpacked; -1 disables packing
    cdef object warm  # their keys, oldest first
    cdef Py_ssize_t scanned  # the work of views; see SCANNED_MAX
    cdef public bint keeps_raw  # its containers may hold raw texts; see _keyspace_raw.pxi
    cdef set exposed  # the keys of large containers that hold none, and get none
    cdef Py_ssize_t exposed_bytes  # of the hashes' and lists' raw texts that programs have fetched
    cdef public object on_exposed  # gets the handler's name at each such fetch, once those are many

    def __cinit__(self, KeyTracker tracker=None, /):
        self.tracker = KeyTracker() if tracker is None else tracker
        self.warm_max = -1
        self.warm = deque()
        self.exposed = set()

    def __init__(self, KeyTracker tracker=None, /):
        """Keyspaces that share `tracker` are tracked together."""

    def link_deadlines(self, Deadlines deadlines, /):
        """Drop a key's deadline whenever a program's handler replaces or removes its value."""
        self.deadlines = deadlines

    cdef int clear_deadline(self, object key) except -1:
        return self.deadlines is not None and self.deadlines.discard(key)

    cdef int drop_expiry(self, object key) except -1:
        """Remove the deadline of a key that a handler assigns, and note that for a warning."""
        if self.clear_deadline(key):
            if self.tracker.dropped_expiries is None:
                self.tracker.dropped_expiries = set()
            self.tracker.dropped_expiries.add(key)
        return 0

    # Packed values

    def pack(self, Py_ssize_t warm_max, /):
        """Start packing collections, except for the `warm_max` most recently set or fetched."""
        self.warm_max = warm_max

    def load(self, key, int code, plain, /):
        """Store a small collection from a snapshot in packed form. If False, thaw and set it."""
        packed = None if self.warm_max < 0 else packed_plain(code, plain)
        if packed is not None:
            self.put(key, packed)
        return packed is not None

    cdef int place(self, object key, object value) except -1:
        """Set a key without tracking it."""
        if type(value) is RawText:
            return self.put(key, str(value) if self.warm_max < 0 else packed_raw(<RawText> value))
        if self.exposed and PyDict_GetItemWithError(self, key) != <PyObject*> value:
            self.exposed.discard(key)
        if is_packed(<PyObject*> value):
            return self.put(key, thawed(value) if self.warm_max < 0 else value)
        if self.warm_max < 0 or is_narrow(<PyObject*> value):
            return self.put(key, value)
        if Py_TYPE(value) == &PyUnicode_Type:
            return self.put(key, packed_text(value))
        if isinstance(value, PackedView):  # it has saved its changes itself
            return 0
        self.put(key, value)
        return self.mark_warm(key)

    cdef int mark_warm(self, object key) except -1:
        """Register an unpacked collection, and pack old ones if there are too many."""
        cdef int steps = COOLED_AT_ONCE
        self.warm.append(key)
        while steps > 0 and len(self.warm) > self.warm_max:
            self.cool(self.warm.popleft())
            steps -= 1
        return 0

    cdef int cool(self, object key) except -1:
        """Pack the value at `key`, or requeue it if something else refers to it."""
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        if found is NULL or is_fixed(found) or is_packed(found):
            return 0
        if refs_of(found) > 1:
            self.warm.append(key)
            return 0
        value = <object> found  # hold it, since allocating may run a finalizer
        packed = packed_alone(value)
        if packed is None or refs_of(found) > 2 or PyDict_GetItemWithError(self, key) != found:
            return 0
        return self.put(key, packed)

    def cool_some(self, Py_ssize_t steps, /):
        """Pack up to `steps` surplus collections. Returns whether another call is worthwhile."""
        cdef Py_ssize_t before = len(self.warm)
        while steps > 0 and len(self.warm) > self.warm_max >= 0:
            self.cool(self.warm.popleft())
            steps -= 1
        return before > len(self.warm) > self.warm_max

    cdef object warmed(self, object key, object packed):
        """Unpack the value at `key`. A collection then stays unpacked."""
        cdef PyObject* found
        kept = packed  # keeps its address from being reused
        value = thawed(kept, self.keeps_raw)
        if type(value) is str or type(value) is bytes:
            return value
        found = PyDict_GetItemWithError(self, key)
        if found is not <PyObject*> kept:  # another thread was here
            return value if found is NULL else self.live(key)
        if PyUnicode_Check(key) and type(key) is not str:
            key = str.__str__(key)  # a str subclass could make the dict rebuild its table
        if self.exposed:
            self.exposed.discard(key)
        self.put(key, value)
        self.mark_warm(key)
        return value

    cdef inline object held(self, object key, PyObject* found):
        """The value `found` at `key`, unpacked if necessary."""
        return self.warmed(key, <object> found) if is_packed(found) else <object> found

    cpdef object live(self, object key):
        """The value at `key`, or None, without tracking."""
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        return None if found is NULL else self.held(key, found)

    cpdef object get_unpacked(self, object key):
        """Like `live`, for reading only: the result may be a copy."""
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        if found is NULL:
            return None
        return thawed(<object> found) if is_packed(found) else <object> found

    def peek(self, key, stored, words, /):
        """Like `live`, but may return a view for a read with these words.

        `stored` is what a plain lookup has found at `key`.
        """
        if not is_packed(<PyObject*> stored):
            return stored
        view = open_view(self, key, stored, (<packed_value*> stored).code, words, False)
        return self.warmed(key, stored) if view is None else view

    def edit(self, key, words, new_kind, bint is_digested, /):
        """Like `get_for_update`, but may return a view for a write with these words.

        If the key is missing, that is an empty view of `new_kind`, unless `new_kind` is None. Its
        first change creates the key. The words are adapted to the container, as by `adapt`.
        """
        if _raw_count[0]:
            adapt_words(self, key, words)
        self.tracker.guard.change(key)
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        if found is NULL:
            if new_kind is None or self.warm_max < 0 or self.tracker.needs_value(key):
                return None
            return open_view(self, key, None, _codes[new_kind], words, True)
        stored = <object> found
        if is_packed(found) and not self.tracker.needs_value(key):
            view = open_view(self, key, stored, (<packed_value*> found).code, words, True)
            if view is not None:
                return self.lent(key, view, is_digested)
        return self.lent(key, self.held(key, found), is_digested)

    def takes_raw(self, key, /):
        """Whether the container at `key` may get a raw text. Ask before fetching it."""
        return takes_raw(self, key)

    def adapt(self, key, words, /):
        """Decode a command's raw words in place, unless `takes_raw` allows them."""
        if _raw_count[0]:
            adapt_words(self, key, words)

    def pairs(self, /):
        """All keys and values, for reading only."""
        self.tracker.use_all_keys()
        return [
            (key, thawed(value) if is_packed(<PyObject*> value) else value)
            for key, value in dict.items(self)
        ]

    def kind(self, key, /):
        """The type of the value at `key`, or None if there is none. Unpacks and tracks nothing."""
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        return None if found is NULL or found is <PyObject*> None else type_of(found)

    def view(self, key, /):
        """The bytes of the value at `key` if it is exactly a str or bytes, otherwise None."""
        return view_of(self, key)

    def patch(self, key, Py_ssize_t offset, bytes patch not None, bint as_text, /):
        """Overwrite part of a long string in place, leaving a str if `as_text`, otherwise bytes.

        The deadline stays. Returns False, and does nothing, if the value is not a long string.
        """
        if not 0 <= offset <= STRING_BYTES_MAX - len(patch):
            raise ValueError("offset is out of range")
        self.tracker.check_change(key)
        if not pack_unshared(self, key):
            return False
        patch_packed(self, key, offset, patch, as_text)
        if self.tracker.noting():
            self.tracker.write(key)
        return True

    # The dict interface

    def __contains__(self, key, /):
        self.tracker.use_key(key)
        return PyDict_Contains(self, key)

    def __len__(self):
        self.tracker.use_all_keys()
        return PyDict_Size(self)

    def __iter__(self):
        """Iterate over the keys. Overriding this makes `dict(keyspace)` use `__getitem__`."""
        self.tracker.use_all_keys()
        if self.tracker.is_stranger():
            return remaining_keys(self, list(dict.keys(self)))
        return dict.__iter__(self)

    def __reversed__(self):
        self.tracker.use_all_keys()
        if self.tracker.is_stranger():
            return remaining_keys(self, list(_dict_reversed(self)))
        return _dict_reversed(self)

    def keys(self, /):
        """As `dict.keys`."""
        self.tracker.use_all_keys()
        return LiveKeys(self) if self.tracker.is_stranger() else dict.keys(self)

    def __eq__(self, other, /):
        if isinstance(other, Keyspace):
            other = dict((<Keyspace> other).pairs())
        return dict(self.pairs()) == other

    def __ne__(self, other, /):
        return not self == other

    def __repr__(self):
        return repr(dict(self.pairs()))

    def keep(self, key, value, /):
        """Set a key and keep its deadline."""
        self.tracker.check_change(key)
        self.place(key, value)
        if self.tracker.noting():
            self.tracker.write(key)

    cdef object handed(self, object key, object value):
        """A fetched value as a program gets it. Its lists are real ones, which JSON needs.

        A write handler replaces the stored deque, as it does on every node. Others get a copy.
        """
        cdef KeyTracker tracker = self.tracker
        cdef bint is_keeping = tracker.keeping()
        cdef bint is_list = (
            tracker.has_plain_lists and (is_keeping or tracker.refusing())
            and (isinstance(value, deque) or (type(value) is list and tracker.is_stranger()))
            and len(value) <= PLAIN_LIST_MAX
        )
        expose(self, key, value)
        if is_list and is_keeping:
            value = list(value)
            self.put(key, value)
        if is_list and not is_keeping:
            return _ReadOnlyList(value)
        is_reading = tracker.is_read_only and tracker.thread == PyThread_get_thread_ident()
        # Old logs may rely on what a read has changed inside a write, which all nodes run.
        is_reading = is_reading and tracker.has_plain_lists and not is_keeping
        if is_reading and not is_fixed(<PyObject*> value):
            return tracker.read_copy(key, value)
        return value

    cdef object walked(self, object key):
        """The value at `key`, as a loop over all values gets it."""
        value = self.handed(key, self.live(key))
        if self.tracker.keeping() and not is_fixed(<PyObject*> value):
            self.tracker.stored.check_at_end(key)  # `fetch_all` skips a large keyspace
        return value

    cdef object fetched(self, object key, PyObject* found):
        """The value `found` at `key`, as it is handed out and tracked."""
        self.tracker.guard.change(key)
        value = self.held(key, found)
        if self.tracker.is_sealed() and not is_fixed(<PyObject*> value):
            expose(self, key, value)
            return self.tracker.copy_of(key, value)
        given = self.handed(key, value)
        if self.tracker.noting():
            self.tracker.fetch(key, value if type(given) is _ReadOnlyList else given)
        return given

    def __getitem__(self, key, /):
        self.tracker.use_key(key)
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        if found is NULL:
            raise KeyError(key)
        if is_narrow(found):  # immutable
            return <object> found
        return self.fetched(key, found)

    def get(self, key, default=None, /):
        """As `dict.get`."""
        self.tracker.use_key(key)
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        if found is NULL:
            return default
        if is_narrow(found):  # immutable
            return <object> found
        return self.fetched(key, found)

    def get_for_update(self, key, bint is_digested, /):
        """Like `get`, for built-in handlers that may change a container in place."""
        self.tracker.guard.change(key)
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        return None if found is NULL else self.lent(key, self.held(key, found), is_digested)

    cdef object lent(self, object key, object value, bint is_digested):
        cdef bint was_digesting = self.tracker.is_digesting
        if not is_fixed(<PyObject*> value):
            self.tracker.check_update(key)
        if self.tracker.noting():
            self.tracker.is_digesting = was_digesting and is_digested
            self.tracker.fetch(key, value)
            self.tracker.is_digesting = was_digesting
        return value

    def set(self, key, value, *, bint keep_expiry):
        """Set a key. With `keep_expiry` its deadline stays, as with INCR; otherwise it goes."""
        self.assign(key, value, STATED)
        if not keep_expiry:
            self.clear_deadline(key)

    def __setitem__(self, key, value, /):
        self.assign(key, value, UNSTATED)

    @cython.final
    cdef inline int assign(self, object key, object value, Expiry expiry) except -1:
        cdef KeyTracker tracker = self.tracker
        cdef PyObject* found
        tracker.check_change(key)
        if tracker.expiring is not None:
            tracker.expire(key)
        if not tracker.noting():
            if is_narrow(<PyObject*> value):
                self.put(key, value)
            else:
                self.place(key, value)
            return 0
        if tracker.checks_values:
            if is_stored_as_is(value) and is_common(<PyObject*> key) and tracker.is_alone():
                if expiry == UNSTATED:
                    self.drop_expiry(key)
                self.put(key, value)
                if tracker.touched_keys is not None:
                    tracker.touched_keys[key] = True
                return 0
            value = tracker.stored.put(self, key, value)
        found = PyDict_GetItemWithError(self, key)
        same = value if found == <PyObject*> value else _nothing
        if tracker.checks_values and expiry == UNSTATED and (
            same is _nothing or is_fixed(found)
            or (type(same) is bool and tracker.stored.checker.replaces_booleans())
        ):
            self.drop_expiry(key)  # unless it is the same container, changed in place
        self.place(key, value)
        tracker.write(key, same)
        if tracker.touched_keys is not None and (
            is_fixed(<PyObject*> value) or (same is _nothing and value is not tracker.stored.taken)
        ):
            tracker.touched_keys[key] = True
        return 0

    def __delitem__(self, key, /):
        self.tracker.check_change(key)
        self.tracker.expire(key)
        self.drop(key)
        if self.tracker.keeping():
            self.clear_deadline(key)
        if self.tracker.noting():
            self.tracker.write(key)

    def pop(self, key, default=_nothing, /):
        """As `dict.pop`."""
        self.tracker.use_key(key)
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        if found is NULL:
            if default is _nothing:
                raise KeyError(key)
            return default
        self.tracker.check_change(key)
        value = thawed(<object> found) if is_packed(found) else <object> found
        expose(self, key, value)
        if self.tracker.keeping():
            value = self.handed(key, value)
            self.tracker.stored.take(key, value)
            self.clear_deadline(key)
        self.drop(key)
        if self.tracker.noting():
            self.tracker.write(key)
        return value

    def popitem(self, /):
        """As `dict.popitem`."""
        self.tracker.use_all_keys()
        self.tracker.check_change("popitem")
        self.stay()  # the entry's position may be reused
        item = dict.popitem(self)
        if is_packed(<PyObject*> item[1]):
            item = item[0], thawed(item[1])
        expose(self, item[0], item[1])
        if self.tracker.keeping():
            self.clear_deadline(item[0])
        if self.tracker.noting():
            self.tracker.write(item[0])
        return item

    def setdefault(self, key, default=None, /):
        """As `dict.setdefault`."""
        self.tracker.expire(key)
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        if found is NULL:
            self[key] = default
            return default
        return self.fetched(key, found)

    def update(self, *args, **kwargs):
        """As `dict.update`."""
        cdef PyObject* key
        cdef PyObject* value
        cdef Py_ssize_t at = 0
        items = args[0] if len(args) == 1 and type(args[0]) is dict else dict(*args)
        if kwargs:
            items = {**items, **kwargs}
        if items:
            self.tracker.check_change(next(iter(items)))
        if self.tracker.noting() or self.tracker.guard.is_on:
            for name, item in items.items():
                self[name] = item
        else:
            while PyDict_Next(items, &at, &key, &value):
                self.place(<object> key, <object> value)

    def __ior__(self, other, /):
        self.update(other)
        return self

    def clear(self, /):
        """As `dict.clear`."""
        self.take_all()

    def take_all(self, /):
        """Remove all keys. Returns them as a dict, which the caller may free in steps."""
        cdef Keyspace taken = Keyspace()
        self.tracker.use_all_keys()
        self.tracker.check_change("clear")
        if self.tracker.noting():
            self.tracker.clearing(self)
        self.stay()
        if not dict_swap(self, taken):
            dict.clear(self)
        self.warm.clear()
        if self.tracker.keeping() and self.deadlines is not None:
            self.deadlines.take_all()
        if self.tracker.noting():
            self.tracker.clear()
        return taken

    def exchange(self, Keyspace other not None, /):
        """Swap contents with another keyspace, in constant time."""
        self.tracker.use_all_keys()
        if self.tracker.refusing() or other.tracker.refusing():
            self.tracker.refuse("exchange")
        self.tracker.exchange(self, other)
        other.tracker.exchange(other, self)
        self.swap(other)
        self.warm, other.warm = other.warm, self.warm
        self.exposed, other.exposed = other.exposed, self.exposed
        self.tracker.stored.exchange(other.tracker.stored)

    def values(self, /):
        """As `dict.values`."""
        self.tracker.use_all_keys()
        if self.tracker.is_sealed():
            return {key: self[key] for key in self}.values()
        if self.tracker.noting():
            self.tracker.fetch_all(self)
        return dict.values(self) if self.warm_max < 0 else LiveValues(self)

    def items(self, /):
        """As `dict.items`."""
        self.tracker.use_all_keys()
        if self.tracker.is_sealed():
            return {key: self[key] for key in self}.items()
        if self.tracker.noting():
            self.tracker.fetch_all(self)
        return dict.items(self) if self.warm_max < 0 else LiveItems(self)

    def copy(self, /):
        """A plain dict with the same items."""
        return dict(self.items())

    def __reduce__(self, /):
        return dict, (dict(self),)


(<PyTypeObject*> Keyspace).tp_traverse = traverse


cpdef object get_untracked(data, key):
    """The value at `key` in a keyspace, or None, without tracking."""
    return (<Keyspace?> data).live(key)


cpdef bint asked(tracker) except -1:
    """Whether any client is blocked on a key."""
    cdef dict asked = (<KeyTracker?> tracker).asked
    return asked is not None and PyDict_Size(asked) > 0


@cython.final
cdef class DigestedRow:
    """Wraps a row of the handler table, to digest its runs while the log is applied."""

    cdef readonly str name
    cdef readonly object failure
    cdef readonly object stats
    cdef readonly bint is_built_in
    cdef readonly bint write
    cdef object run
    cdef KeyTracker tracker
    cdef Keyspace data
    cdef Deadlines deadlines

    def __init__(self, row, KeyTracker tracker, Keyspace data, Deadlines deadlines, /):
        self.name = row.name
        self.failure = row.failure
        self.stats = row.stats
        self.is_built_in = row.is_built_in
        self.write = True
        self.run = row.function
        self.tracker = tracker
        self.data = data
        self.deadlines = deadlines

    def function(self, node, words, /):
        """Run the handler. Its changes are digested even if it raises."""
        self.tracker.begin()
        try:
            return self.run(node, words)
        finally:
            digest = self.tracker.end(self.name, self.data, self.deadlines)
            self.tracker.log.append(self.name)
            self.tracker.log.append(digest)


@cython.final
cdef class ReadHandler:
    """Wraps a read handler, and keeps it from changing data.

    Setting or removing a key is refused, and small containers are handed out as copies. In-place
    changes are reported afterwards, in the first run and then in every 16th. Only a plain handler
    has a `name`.

    `call` replaces its function, because Python calls a bound method faster than an object.
    """

    cdef object run
    cdef KeyTracker tracker
    cdef Keyspace data
    cdef object name
    cdef unsigned long long runs
    cdef bint has_warned  # of its answer

    def __init__(self, run, KeyTracker tracker, Keyspace data, copier, name=None, /):
        self.name = name
        self.run = run
        self.tracker = tracker
        self.data = data
        self.runs = 0
        tracker.read_copier = copier

    def call(self, node, words, /):
        """Run the handler. Raises RuntimeError if it changed anything."""
        cdef KeyTracker tracker = self.tracker
        if tracker.is_digesting or tracker.is_read_only:  # inside another handler
            return self.run(node, words)
        tracker.lock(self.runs % CHECK_EVERY == 0)
        self.runs += 1
        outer = tracker.handler
        if outer is None:
            tracker.handler = self.name
            tracker.handler_calls += 1
        try:
            answer = self.run(node, words)
            if outer is None and self.name is not None and not self.has_warned:
                self.has_warned = warn_of_inner_true(tracker, self.name, answer)
            return answer
        finally:
            tracker.handler = outer
            if outer is None:
                tracker.calls = None
            key = tracker.unlock(self.data)
            if key is not _nothing:
                raise RuntimeError(
                    f"it reads (flag 'r') and changed {shown(key)}: copy the value first"
                )
