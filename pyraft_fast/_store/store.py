"""The state machine's data: keys, values, deadlines, and the time that handlers see.

The store never reads a clock. `begin` takes the time from the log entry about to be applied and
removes expired ("due") keys, so every node removes the same keys at the same index. A read may run
at a later time (`begin_read`). It hides expired keys but does not remove them.

There are two clocks. The log's clock, `now_ms`, runs at true speed and never goes back. The wall
clock is `shift_ms` ahead of it, and the members adjust that shift to follow their system clocks.
`EX 10` uses the log's clock, so such adjustments do not affect it. `EXAT` uses the wall clock. A
deadline is in milliseconds: positive for the log's clock, negative for the wall clock. Programs see
the wall clock in microseconds, with another one for each command (`moment_us`).

`data` and `deadlines` are never replaced, so callers may keep references to them. They report
changes and fetches to `tracker`, which serves digests, watches and blocked clients. So even
`data[key]` can affect a digest or break a WATCH. The keyspace's `live`, `get_unpacked` and `kind`
report nothing, and ignore deadlines.

A built-in command chooses its lookup by what it will do:

                 only existence   the value         the value, or a view of its packed bytes
    a read       has, kind        find              peek
    a write      has_for_write    find_for_write    edit

The main `Store` is database 0, plus the state that all databases share. It owns the stores of the
other databases (`databases`).

For a snapshot, `dump_items` lists the state. To load one, call `clear` and then `load_item` for
each item; `Databases.load` says which store gets the following items.
"""

import sys
from collections.abc import Callable, Iterable, Iterator, MutableMapping, Sequence, Sized
from functools import partial
from random import Random
from typing import Any, Final, Protocol

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._legacy.store.behaviours import OLD_BEHAVIOURS
from pyraft_fast._native import _keyspace
from pyraft_fast._native._elements import count_present
from pyraft_fast._native._entry import Packed
from pyraft_fast._native._entry_level import change_entry_level
from pyraft_fast._native._snapshot import StoreEncoder
from pyraft_fast._store import rules
from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.aliases import dump_aliases, load_alias
from pyraft_fast._store.background_jobs import BackgroundJobs
from pyraft_fast._store.behaviour import Behaviour
from pyraft_fast._store.channels import Channels
from pyraft_fast._store.codes import (
    ABSENT,
    ALIAS,
    DATABASE,
    EXPIRING_HASH,
    HASH,
    LIBRARY,
    LIST,
    PLAIN,
    SCRIPT,
    SET,
    SORTED_SET,
    WATCH,
    freeze,
    thaw,
)
from pyraft_fast._store.databases import COUNT_FIRST, Databases
from pyraft_fast._store.field_expiry import FieldExpiry
from pyraft_fast._store.handler_warnings import DECODED_VALUES, HandlerWarnings
from pyraft_fast._store.interfaces import Key as Key
from pyraft_fast._store.libraries import Libraries
from pyraft_fast._store.mistakes import DURATION_AS_DEADLINE
from pyraft_fast._store.observers import KeyObservers
from pyraft_fast._store.scans import Scans
from pyraft_fast._store.script_cache import ScriptCache
from pyraft_fast._store.types import (
    ExpiringHash,
    LongList,
    RedisList,
    RedisSet,
    SortedSet,
    Stream,
    TreeNode,
)
from pyraft_fast._store.types.sets import SetReply
from pyraft_fast._store.watches import Watches
from pyraft_fast.errors import CommandError

# An expiry time before 1990 is probably a duration that was passed by mistake.
_DURATION_SECONDS_MAX: Final = 20 * 365 * 86_400
COOLED_AT_ONCE: Final = 1000  # collections packed per step, which takes a few milliseconds

_PACKED: Final[type] = Packed  # mypyc looks an imported name up at each use
_EXPIRING_HASH: Final[Any] = ExpiringHash

# Tell the native keyspace how our value types hold their elements, so that it can digest them: as a
# deque (RUN), in blocks, in an attribute `items` or `scores`, or as a dict (TREE). `pack_as` names
# the types that it may pack, with their type codes.
_keyspace.register(RedisList, _keyspace.RUN)
_keyspace.register(LongList, _keyspace.BLOCKS)
_keyspace.know_long(LongList)
_keyspace.register(RedisSet, _keyspace.ITEMS)
_keyspace.register(SetReply, _keyspace.ITEMS)
_keyspace.register(SortedSet, _keyspace.SCORES)
_keyspace.register(Stream, _keyspace.ITEMS)
_keyspace.register(TreeNode, _keyspace.TREE)
_keyspace.register(ExpiringHash, _keyspace.TREE)
for _kind, _code in (
    (str, PLAIN),
    (list, PLAIN),
    (dict, HASH),
    (ExpiringHash, EXPIRING_HASH),
    (RedisList, LIST),
    (RedisSet, SET),
    (SortedSet, SORTED_SET),
):
    _keyspace.pack_as(_kind, _code)


class Store:
    """Everything a snapshot holds. Not thread-safe: the caller holds the data lock.

    If `main` is given, this is another database of that store, with `number` as its number or name.
    """

    __slots__ = (
        "_behind",
        "_digests_updates",
        "_numbers",
        "_others",
        "agreed",
        "agreement",
        "background_jobs",
        "behaviour",
        "changes",
        "channels",
        "data",
        "databases",
        "deadlines",
        "entry_ms",
        "fields",
        "get_raw",
        "has_expiring_fields",
        "journal",
        "level",
        "libraries",
        "moments",
        "now_ms",
        "number",
        "outcome",
        "removed",
        "scans",
        "script_run",
        "scripts",
        "shift_ms",
        "tracker",
        "ttl",
        "version",
        "watched",
        "watches",
    )  # fmt: skip

    def __init__(self, main: Store | None = None, number: int | str = 0) -> None:
        self.number = number
        self.journal: _keyspace.Journal = _keyspace.Journal() if main is None else main.journal
        self.tracker = _keyspace.KeyTracker(self.journal)
        # Collects the digests of the handlers and scripts in the current entry.
        self.outcome: _keyspace.Outcome = _keyspace.Outcome() if main is None else main.outcome
        self.data = _keyspace.Keyspace(self.tracker)
        # A plain lookup, which the tracker does not see. Its result may be packed or expired.
        self.get_raw: Callable[[Key], Any] = dict.get.__get__(self.data)
        self.deadlines = _keyspace.Deadlines(self.tracker)
        self.data.link_deadlines(self.deadlines)
        # Turn packing on. The argument is how many recently used collections stay unpacked.
        self.data.pack(thresholds.unpacked_collections_max if main is None else main.data.warm_max)
        self.data.keeps_raw = isinstance(number, int)  # named stores hold no raw texts
        self.tracker.store = self if isinstance(number, int) else None
        # Warns once many raw texts have been decoded for the program, which costs memory.
        # This callback must not refer to the store. The garbage collector does not see it, and
        # could never free such a cycle.
        self.data.on_exposed = partial(HandlerWarnings().warn, warning=DECODED_VALUES)

        self.removed = 0  # expired keys that `remove_due` has removed; digests include this
        self.now_ms = 0
        self.entry_ms = 0  # the time of the last entry; a read may have moved `now_ms` past it
        self.shift_ms = 0
        self.moments: _keyspace.Moments = _keyspace.Moments() if main is None else main.moments

        self.agreement = Agreement()  # determines what commands mean
        self.agreed: Callable[[], None] | None = None  # called when the agreement changes
        self.level = 1  # a copy of `agreement.level`, since commands read it often
        self._set_level_switches(self.level if main is None else main.level)
        self.version = 0  # the log index that `data` reflects; the same on every node

        self.ttl = TtlView(self)
        self.background_jobs = BackgroundJobs()
        self.scans = Scans(self)
        self.channels = Channels(self.journal)  # this node's subscribers
        self.changes = KeyObservers(self.channels)  # reports key changes to listeners
        self.scripts = ScriptCache()
        self.script_run: Any = None  # `lua.scripts` keeps it here for the next script
        self.libraries = Libraries()  # for FCALL
        self.watched: dict[Key, Any] = {}  # the watches on each key; `Watches` keeps it
        self.watches = Watches(self, self.watched)
        self.fields = FieldExpiry(self)
        self.has_expiring_fields = False  # while false, lookups can skip `fields`

        self._others: list[Store] = []  # the other databases, if this is database 0
        # All databases share two sets: the stores that exist, and the trackers of those that have
        # a backlog of expired keys.
        self._numbers: set[int | str] = set() if main is None else main._numbers
        self._numbers.add(number)
        self._behind: set[_keyspace.KeyTracker] = set() if main is None else main._behind
        if main is None:
            self.databases: Databases[Store] = Databases(self)
        else:
            main._others.append(self)
            if isinstance(number, int):
                # The guard keeps a handler to its user's keys, and to those of one hash slot. That
                # must hold in every database that it can use.
                self.tracker.share_guard(main.tracker)
            self.databases = main.databases
            self.background_jobs = main.background_jobs
            self.channels = main.channels
            self.scripts = main.scripts
            self.changes = main.changes
            self.libraries = main.libraries
            # Look it up at each call, since the server replaces that function in `main`.
            self.watches.runs_replicated = lambda: main.watches.runs_replicated()
        # Warns of a True inside a handler's answer, which a Redis client would get as "OK".

    def new_database(self, number: int | str) -> Store:
        """Create another database of this store. Only `Databases` calls this."""
        return Store(self, number)

    def has_database(self, number: int | str) -> bool:
        """Whether a store has been created. Compiled callers use this to avoid a Python call."""
        return number in self._numbers

    def attach_node(self, *, agreed: Callable[[], None]) -> None:
        self.agreed = agreed

    def detach_node(self) -> None:
        self.agreed = None
        self.background_jobs.run_with(None)

    def agree(self, agreement: Agreement) -> None:
        """Apply a new agreement to all following commands."""
        if self.level < rules.JSON_VALUES <= agreement.level:
            # Snapshots can hold more values from now on, and will not say that these were reported.
            for store in [self, *self._others]:
                store.tracker.stored.faulty.clear()
        # A snapshot that is being loaded has this level already.
        if self.level < rules.JOURNAL <= agreement.level and self.tracker.is_applying:
            self.databases.finish_checks()
        self.agreement = agreement
        self.level = agreement.level
        change_entry_level(self.level)  # for code that has no store to ask, such as value types
        self.moments.is_on = self.level >= rules.MOMENTS
        if agreement.shift_ms < self.shift_ms:
            self.moments.clock_set_back(self.shift_ms - agreement.shift_ms)
        self.shift_ms = agreement.shift_ms
        for store in [self, *self._others]:
            store._set_level_switches(self.level)
        self.outcome.is_on = self.behaviour.records_outcomes
        if self.agreed is not None:
            self.agreed()

    def _set_level_switches(self, level: int) -> None:
        """Set the switches that depend on the level, here and in the native tracker.

        Compiled code reads these flags instead of comparing levels. Each means what its constant in
        `rules` or its attribute in `Behaviour` says.
        """
        self.behaviour: Behaviour = OLD_BEHAVIOURS.get(level) or Behaviour()
        self.tracker.digests_bytes = self.behaviour.digests_bytes
        self.tracker.stored.surveys = level >= rules.SEPARATE_PARTS
        self.tracker.stored.keeps_values = level >= rules.KEPT_VALUES
        self.tracker.stored.takes_scalars = level >= rules.TAGGED_SCALARS
        self.tracker.stored.tracks_holds = level >= rules.HELD_CONTAINERS
        if isinstance(self.number, int):
            self.tracker.has_plain_lists = self.behaviour.has_plain_lists
            self.tracker.has_barrier = level >= rules.JOURNAL
            self.tracker.is_closed_to_machines = level >= rules.CLOSED_KEYS
        self._digests_updates: bool = self.behaviour.digests_updates  # read by most writes

    def allows(self, level: int) -> bool:
        """Whether a read command may use a feature that came with `level`.

        It always may if it runs on this node alone. As part of a log entry, as in a script, it must
        give the same result everywhere, and so the cluster must have reached that level.
        """
        return self.level >= level or not self.databases.enter(0).watches.runs_replicated()

    def begin(self, time_ms: int) -> None:
        """Start applying an entry stamped `time_ms`: set the time and remove expired keys.

        A million keys may expire at once, and removing them all would stall clients. So an entry
        removes at most `due_max`. The store is then *behind*, and lookups hide the rest.
        """
        self.now_ms = self.entry_ms = time_ms
        self.moments.begin_entry(time_ms)
        self.version += 1
        if self.may_have_due():
            count_max = self.behaviour.due_max
            # Database 0 goes first, and the other stores share the rest of the limit.
            self.databases.remove_due(count_max - self.remove_due(count_max))
            return

        # Nothing is due, so no store has a backlog any more.
        while self._behind:
            self._behind.pop().is_behind = False

    def undo(self) -> None:
        """End the journal's run, and take back its changes in all stores."""
        journal = self.journal
        journal.undo()
        main = self.databases.enter(0)
        if journal.has_moved_keys:
            self.forget_scans()
        for store in [main, *main._others]:
            for key in journal.expiring_hashes:
                if store.data.kind(key) is ExpiringHash:
                    store.fields.schedule(key, store.data.get_unpacked(key))
            if store._may_have_due_at(main.now_ms, main.wall_ms):  # the run may have removed those
                store.mark_behind()

    def forget_scans(self) -> None:
        """Drop the indexes of scans in all stores, since an undo has moved keys within a dict."""
        main = self.databases.enter(0)
        for store in [main, *main._others]:
            store.scans.clear()

    def mark_behind(self) -> None:
        """Note that expired keys may remain after the start of this entry.

        While `tracker.is_behind` is set, `prepare_for_handler` runs before each write handler.
        """
        self.tracker.is_behind = True
        self._behind.add(self.tracker)

    def may_have_due(self) -> bool:
        """A quick test of whether any database may have an expired key. Call it on database 0."""
        time_ms, wall_ms = self.now_ms, self.now_ms + self.shift_ms
        if self._may_have_due_at(time_ms, wall_ms):
            return True
        return any(other._may_have_due_at(time_ms, wall_ms) for other in self._others)

    def _may_have_due_at(self, time_ms: int, wall_ms: int) -> bool:
        if self.has_expiring_fields and self.fields.may_have_due(time_ms, wall_ms):
            return True
        return len(self.deadlines) > 0 and self.deadlines.has_due(time_ms, wall_ms)

    def begin_read(self, time_ms: int) -> None:
        """Start a read at `time_ms`. Expired keys are hidden, and left for the log to remove."""
        self.now_ms = time_ms

    def catch_up(self, spared: Iterable[Key] = ()) -> None:
        """Remove all expired keys but the `spared` ones.

        Those are keys to which the running handler has given a past deadline, and which must stay
        until it returns. We hide their deadlines from `remove_due` for the moment.
        """
        deadlines = {key: self.deadlines[key] for key in spared if key in self.deadlines}
        for key in deadlines:
            del self.deadlines[key]
        self.remove_due(sys.maxsize)
        for key, deadline in deadlines.items():
            self.deadlines[key] = deadline

    def settle_deadlines(self, keys: Iterable[Key]) -> None:
        """Clean up after a handler that has set a deadline in the past, or on a missing key.

        This removes the expired key, or the stray deadline. The next entry would be too late:
        another handler in this one could write to the key, and that write would vanish with it.
        """
        for key in keys:
            if key in self.data:
                self.remove_if_due(key)
            else:
                self.clear_ttl(key)

    def prepare_for_handler(self) -> None:
        """Keep a write handler from seeing the backlog of expired keys and fields.

        Fields are removed now. So are keys below `rules.LAZY_EXPIRY`. From that level on, the
        tracker calls `remove_if_due` for each key that the handler uses, or `catch_up` for a loop.
        """
        if self.level < rules.LAZY_EXPIRY:
            self.catch_up()
        elif self.has_expiring_fields:
            self.removed += self.fields.remove_due(sys.maxsize)

    def remove_if_due(self, key: Key) -> None:
        """Remove a key if it has expired."""
        if not self.check_ttl(key):
            self._remove(key)

    def remove_due(self, count_max: int) -> int:
        """Remove up to `count_max` expired keys and fields, and return how many were removed."""
        count = 0
        self.tracker.is_behind = False
        while self.deadlines.has_due(self.now_ms, self.wall_ms):
            if count == count_max:
                self.mark_behind()
                return count
            self._remove(self.deadlines.first_due(self.now_ms, self.wall_ms))
            count += 1
        if self.has_expiring_fields:
            removed = self.fields.remove_due(count_max - count)
            self.removed += removed
            count += removed
        return count

    def _remove(self, key: Key) -> None:
        """Remove an expired key."""
        del self.deadlines[key]
        value = self.get_raw(key)
        # A handler may have stored None, which commands treat as a missing key. Such a key is
        # deleted too, but is not reported as expired.
        had_value = value is not None
        if had_value or key in self.data:
            del self.data[key]  # `pop` would unpack the value first
        if had_value:
            self._free_later(value)
            self._report_expired(key, value)
        self.removed += 1

    def _free_later(self, value: object) -> None:
        if _keyspace.is_slow_to_free(value):
            self.background_jobs.free_later(value)

    def _report_expired(self, key: Key, value: object) -> None:
        if isinstance(self.number, int):
            self.databases.expired_keys += 1
        self.changes.expired(key, self.number, value)

    @property
    def wall_ms(self) -> int:
        """The wall-clock time of the current entry or read, in epoch milliseconds."""
        return self.now_ms + self.shift_ms

    @property
    def moment_us(self) -> int:
        """The wall-clock time that the running handler or script sees, in epoch microseconds."""
        return self.moments.now_us(self.now_ms) + self.shift_ms * 1000

    def is_due(self, deadline: int) -> bool:
        """Whether a deadline has passed."""
        return (deadline if deadline >= 0 else -deadline - self.shift_ms) <= self.now_ms

    def left_ms(self, deadline: int) -> int:
        """The time remaining until a deadline."""
        return (deadline if deadline >= 0 else -deadline - self.shift_ms) - self.now_ms

    def date_ms(self, deadline: int) -> int:
        """A deadline in epoch milliseconds."""
        return deadline + self.shift_ms if deadline >= 0 else -deadline

    def check_ttl(self, key: Key) -> bool:
        """Whether the key has no deadline, or one in the future. Removes nothing."""
        deadline = self.deadlines.get(key)
        return deadline is None or not self.is_due(deadline)

    def clear_ttl(self, key: Key) -> None:
        """Remove the key's deadline, if it has one."""
        self.deadlines.discard(key)

    def set_ttl(self, key: Key, ts: float) -> None:
        """Expire the key at `ts`, in epoch seconds. Later clock changes do not alter its TTL.

        If the key's old deadline has passed and it awaits removal, it is removed first. The new
        deadline would otherwise revive it.
        """
        self.tracker.expire_key(key)
        deadline = round(ts * 1000) - self.shift_ms
        if ts <= self.moment_us / 1_000_000:  # which may be ahead of the entry's time
            deadline = min(deadline, self.now_ms)
        if 0 < ts <= _DURATION_SECONDS_MAX and deadline < self.now_ms:
            warnings = self.databases.warnings
            warnings.refuse(self.tracker.handler, ValueError, DURATION_AS_DEADLINE, f"{ts:.10g}")
        self.set_deadline(key, self.behaviour.deadline(deadline, is_date=False))
        if deadline <= self.now_ms and self.level >= rules.PYRAFT_DEADLINES:
            # The key stays while the handler runs. `settle_deadlines` removes it afterwards.
            self.tracker.review_deadline(key)

    def set_deadline(self, key: Key, deadline: int) -> None:
        """Set a key's deadline."""
        self.deadlines[key] = deadline

    def expire(self, key: Key, deadline: int) -> bool:
        """Set a key's deadline, or delete it if that has passed. Returns whether it existed."""
        if not self.has_for_write(key):
            return False
        if self.is_due(deadline):
            self.delete(key)
        else:
            self.set_deadline(key, deadline)
        return True

    def drop_due(self, key: Key) -> None:
        """Clean up a key that has a deadline, before a write command uses it.

        This removes a value that has expired, possibly within this very entry, or a deadline whose
        key a handler deleted directly.
        """
        if key not in self.data:
            self.deadlines.discard(key)
        elif not self.check_ttl(key):
            # The deadline goes first: inside a handler, deleting the value also deletes that.
            del self.deadlines[key]
            value = self.get_raw(key)
            del self.data[key]
            self._report_expired(key, value)

    def find(self, key: Key) -> Any:
        """The live value of a key, or None. For reads: changes nothing."""
        value = self._stored(key)
        return self.data.live(key) if type(value) is _PACKED else value

    def peek(self, key: Key, words: Sequence[Any] = ()) -> Any:
        """Like `find`, but may return a view of a packed collection (`_keyspace.PackedView`).

        The caller may look up only the command's `words` after the key, and must not keep the view.
        """
        value = self._stored(key)
        return self.data.peek(key, value, words) if type(value) is _PACKED else value

    def _stored(self, key: Key) -> Any:
        """The value at a key, which may be packed, or None if it is missing or has expired."""
        if key in self.deadlines and not self.check_ttl(key):
            return None
        value = self.get_raw(key)
        return None if self.has_expiring_fields and self._is_expired_hash(key) else value

    def _is_expired_hash(self, key: Key) -> bool:
        """Whether the key holds a hash whose fields have all expired."""
        # Once a hash has had deadlines, every command asks this. So most are ruled out quickly.
        value = self.get_raw(key)
        if type(value) is _EXPIRING_HASH:
            if not value.field_deadlines.has_due(self.now_ms, self.wall_ms):
                return False
        elif type(value) is not _PACKED and not isinstance(value, dict):
            return False
        return self.data.kind(key) is _EXPIRING_HASH and self.fields.are_all_due_at(key)

    def kind(self, key: Key) -> type | None:
        """The type of a key's live value, or None. Unlike `find`, this unpacks nothing."""
        if key in self.deadlines and not self.check_ttl(key):
            return None
        if self.has_expiring_fields and self._is_expired_hash(key):
            return None
        return self.data.kind(key)

    def has(self, key: Key) -> bool:
        """Whether a key has a live value."""
        return self._stored(key) is not None

    def has_value(self, key: Key) -> bool:
        """Like `has`, for a caller that has checked the key's own deadline."""
        if self.has_expiring_fields and self._is_expired_hash(key):
            return False
        return self.get_raw(key) is not None

    def is_absent(self, key: Key) -> bool:
        """Whether nothing at all is stored for a key, not even an expired value or a deadline."""
        return key not in self.data and key not in self.deadlines

    def has_for_write(self, key: Key) -> bool:
        """Whether `find_for_write` finds a value, with the same effects but no unpacking."""
        if key in self.deadlines:
            self.drop_due(key)
        kind = self.data.kind(key)
        # For a container, `edit` reports the fetch, and removes a hash whose fields have expired.
        return kind is not None and (kind is str or kind is bytes or self.edit(key) is not None)

    def find_for_write(self, key: Key) -> Any:
        """The live value of a key, or None. An expired key is removed first."""
        if key in self.deadlines:
            self.drop_due(key)
        return self.get_for_update(key)

    def edit(self, key: Key, words: Sequence[Any] = (), new_kind: type | None = None) -> Any:
        """Like `find_for_write`, but may return a view as `peek` does, which saves each change.

        For a missing key, it may return an empty view of `new_kind`, whose first change creates the
        key. The caller may store the command's `words` in a view, and formatted numbers.
        """
        if key in self.deadlines:
            self.drop_due(key)
        if self.has_expiring_fields:
            self._drop_expired_hash(key)
        return self.data.edit(key, words, new_kind, self._digests_updates)

    def get_for_update(self, key: Key) -> Any:
        """The value at a key, for a command that may change it in place.

        The key's own deadline is ignored, but a hash whose fields have all expired is removed.
        Watches on the key are notified. Digests include the access, except at the old levels at
        which `_digests_updates` is false.
        """
        if self.has_expiring_fields:
            self._drop_expired_hash(key)
        return self.data.get_for_update(key, self._digests_updates)

    def _drop_expired_hash(self, key: Key) -> None:
        if self._is_expired_hash(key):
            self.fields.remove_key(key)

    def find_source(self, key: Key) -> Any:
        """Like `find_for_write`, for a key that a write only reads. Watches on it stay intact.

        An example is a source of SUNIONSTORE. Old levels treat it like a key that is written.
        """
        if not self.behaviour.watches_writes:
            return self.find_for_write(key)
        if key in self.deadlines:
            self.drop_due(key)
        return self.find(key)

    def touch(self, key: Key) -> None:
        """End the watches on a key after a write that may have left its value as it was."""
        if self.watched and self.behaviour.watches_writes:
            self.watches.touched(key)

    def delete(self, key: Key) -> bool:
        """Remove a key and its deadline. Returns whether it existed and had not expired."""
        if key in self.deadlines:
            self.drop_due(key)
            self.deadlines.discard(key)
        if self.has_expiring_fields:
            self._drop_expired_hash(key)
        if key in self.data:
            del self.data[key]
            return True
        return False

    def unlink(self, key: Key) -> bool:
        """Like `delete`, but a large value is freed in the background."""
        value = self.get_raw(key)
        has_existed = self.delete(key)
        self._free_later(value)
        return has_existed

    def put(self, key: Key, value: object) -> None:
        """Set a key to a new value without a deadline."""
        if key in self.deadlines:
            # A plain assignment removes the deadline only inside a write handler, which then fails.
            self.data.set(key, value, keep_expiry=False)
        else:
            self.data[key] = value

    def put_whole(self, key: Key, value: object, deadline: int | None) -> None:
        """Set a key to a complete value of any type, as RESTORE does, with its deadline."""
        if type(value) is ExpiringHash:
            self.clear_ttl(key)
            # Unlike `create`, this also indexes the deadlines of the fields.
            self.load_thawed(key, value, deadline)
            # A handler later in this entry must not find expired fields.
            if self.fields.are_all_due(value):
                self.fields.remove_key(key)
            else:
                self.fields.drop_due(key, value, list(value))
            return
        # `create` sets the key and removes its old deadline.
        self.data.create(key, value)
        if deadline is not None:
            self.set_deadline(key, deadline)

    def put_result(self, key: Key, result: Sized) -> int:
        """Store a command's result, or delete the key if it is empty. Returns its length."""
        if len(result):
            self.data.create(key, result)
        else:
            self.delete(key)
        return len(result)

    def live_keys(self) -> list[Key]:
        """All keys that have not expired, oldest first."""
        if not self.has_due:
            return list(self.data)
        return [key for key in self.data if self.is_live(key)]

    def is_live(self, key: Key) -> bool:
        """Whether neither a key nor all of its fields have expired."""
        if self.has_expiring_fields and self._is_expired_hash(key):
            return False
        return self.check_ttl(key)

    def live_count(self) -> int:
        """The number of keys that have not expired."""
        # A hash whose fields and key have both expired must be subtracted only once.
        hashes = self.fields.expired_hashes() if self.has_expiring_fields else ()
        return self._count_by_deadlines() - sum(map(self.check_ttl, hashes))

    def _count_by_deadlines(self) -> int:
        count = self.data.stored_count()
        due = self.deadlines.due_keys(self.now_ms, self.wall_ms, sys.maxsize)
        return count - count_present(self.data, due) if due else count

    def due_candidates(self, count_max: int) -> set[Key] | None:
        """The keys whose own deadlines have passed, or None if there are more than `count_max`."""
        keys = self.deadlines.due_keys(self.now_ms, self.wall_ms, count_max)
        return None if keys is None else set(keys)

    @property
    def has_due(self) -> bool:
        """Whether there may be an expired key that the log has not removed yet."""
        next_ms = self.next_deadline_ms()
        return next_ms is not None and next_ms <= self.now_ms

    @property
    def may_expire(self) -> bool:
        """Whether any key or field may have a deadline."""
        return len(self.deadlines) > 0 or self.has_expiring_fields

    def may_expire_at(self, key: Key) -> bool:
        """Whether this key, or one of its fields, may have a deadline."""
        if key in self.deadlines:
            return True
        return self.has_expiring_fields and self.data.kind(key) is _EXPIRING_HASH

    def next_deadline_ms(self) -> int | None:
        """The earliest deadline of any key or field, by the log's clock, or None."""
        # The argument selects the wall clock. Both results are positive times on their own clocks.
        at = self.deadlines.first_ms(False)
        date = self.deadlines.first_ms(True)
        if date is not None and (at is None or date - self.shift_ms < at):
            at = date - self.shift_ms
        if self.has_expiring_fields:
            return min([*self.fields.deadlines_ms(), *([] if at is None else [at])], default=None)
        return at

    def deadline_after(self, time_ms: int) -> int:
        """The earliest key's deadline on the log's clock after `time_ms`, or 2**63 - 1 for none."""
        return self.deadlines.first_after(time_ms)

    def cool(self) -> bool:
        """A background job: repack collections after a command has unpacked many of them."""
        return self.data.cool_some(COOLED_AT_ONCE)

    def clear(self) -> None:
        """Reset everything that a snapshot holds."""
        self.watches.clear()
        self.flush()
        self.databases.clear()
        # Reset the level after the data, or `agreed` would see the old data at the wrong level.
        self.agree(Agreement())
        self.scripts.clear()
        self.libraries.clear()

    def flush(self, frees_later: bool = False) -> None:
        """Remove every key and deadline. With `frees_later`, they are freed in the background."""
        taken = self.data.take_all(), self.deadlines.take_all()
        if frees_later:
            self.background_jobs.free_later(taken)
        self.fields.clear()
        self.has_expiring_fields = False
        self.scans.clear()

    def exchange(self, other: Store) -> None:
        """Swap all keys with another database."""
        self.data.exchange(other.data)
        self.deadlines.exchange(other.deadlines)
        self.fields.exchange(other.fields)
        if self.has_expiring_fields or other.has_expiring_fields:
            self.has_expiring_fields = other.has_expiring_fields = True
        # Either side may have received expired keys.
        self.mark_behind()
        other.mark_behind()
        self.scans.clear()
        other.scans.clear()

    def dump_items(self) -> Dump:
        """The snapshot items of this store. They are valid only until the store changes."""
        watches = self.watches.dump()
        saves_aliases = (
            self.databases.may_have_aliases
            and isinstance(self.number, int)
            and self.level >= rules.SAVED_ALIASES
        )
        if self.number:
            return Dump(self.data, self.deadlines, {}, {}, watches, None, saves_aliases)
        libraries = self.libraries.dump()
        return Dump(
            self.data,
            self.deadlines,
            self.scripts,
            libraries,
            watches,
            self.databases,
            saves_aliases,
        )

    def load_item(self, key: Key, code: int, value: Any, deadline: int | None) -> None:
        """Load one item from `dump_items`. Items must be loaded in their original order.

        Raises StorageError if the item is malformed.
        """
        if code == SCRIPT:
            self.scripts[key] = value
        elif code == LIBRARY:
            self.libraries.load(key, value)
        elif code == WATCH:
            self.watches.load(key, value)
        elif code == ALIAS:
            self.databases.expect_aliases()
            load_alias(self, value)
        elif code == EXPIRING_HASH or (code != ABSENT and not self.data.load(key, code, value)):
            # `data.load` stores a small collection in packed form, and returns False for any other
            # value. A hash whose fields expire is always built, since it must be indexed.
            self.load_thawed(key, thaw(code, value), None)
        if deadline is not None:
            self.set_deadline(key, deadline)

    def load_thawed(self, key: Key, value: object, deadline: int | None) -> None:
        """Like `load_item`, for a value that `thaw` has already built from its snapshot form."""
        if type(value) is ExpiringHash:
            # Inside a program's handler, assigning makes a plain dict.
            self.data.keep(key, value, False)
            self.fields.schedule(key, value)
        else:
            self.data[key] = value
        if deadline is not None:
            self.set_deadline(key, deadline)


class Context(Protocol):
    """The context of a built-in command. In a write, all of it is the same on every node."""

    @property
    def store(self) -> Store:
        """The selected database."""

    @property
    def command_gate(self) -> Any:
        """The node's `Gate`, which the commands of a script pass."""

    @property
    def random(self) -> Random:
        """Random numbers, seeded for this command."""


class Dump:
    """Yields (key, type code, plain value, deadline in ms or None), in the order of `data`.

    Iterating over it or encoding it raises a CommandError that names the key if a value has no
    plain form.
    """

    __slots__ = (
        "_databases",
        "_libraries",
        "_saves_aliases",
        "_scripts",
        "_watches",
        "data",
        "deadlines",
    )

    def __init__(
        self,
        data: dict[Any, Any],
        deadlines: _keyspace.Deadlines,
        scripts: dict[str, str],
        libraries: dict[str, Any],
        watches: list[tuple[Any, list[Any]]],
        databases: Databases[Store] | None,
        saves_aliases: bool,
    ) -> None:
        self.data = data
        self.deadlines = deadlines
        self._scripts = scripts
        self._libraries = libraries
        self._watches = watches
        self._databases = databases
        self._saves_aliases = saves_aliases

    def __iter__(self) -> Iterator[tuple[Any, int, Any, int | None]]:
        deadlines = self.deadlines
        for key, value in dict.items(self.data):  # bypass Keyspace, so packed values stay packed
            code, plain = self.freeze(key, value)
            yield key, code, plain, deadlines.get(key)
        yield from self.rest()

    def freeze(self, key: Any, value: Any) -> tuple[int, Any]:
        """The type code and plain form of a key's value."""
        try:
            return freeze(value)
        except CommandError as error:
            raise CommandError(f"key {key!r}: {error}") from error

    def rest(self) -> Iterator[tuple[Any, int, Any, int | None]]:
        """Yield deadlines without a key, aliases, scripts, libraries, watches, and other databases.

        Watches come after the keys, because loading a key would break a watch on it.
        """
        for key, deadline in self.deadlines.items():
            if key not in self.data:
                yield key, ABSENT, None, deadline
        yield from self._keyless_items()
        if self._databases is not None:
            yield from self._databases.dump()

    def _keyless_items(self) -> Iterator[tuple[Any, int, Any, int | None]]:
        if self._saves_aliases:
            yield from dump_aliases(self.data)
        for sha, script in self._scripts.items():
            yield sha, SCRIPT, script, None
        for name, library in self._libraries.items():
            yield name, LIBRARY, library, None
        for watch, keys in self._watches:
            yield watch, WATCH, keys, None

    def encode(
        self, emit: Callable[[int, bytes], None], chunk_bytes_max: int, item_bytes_max: int
    ) -> None:
        """Encode the same items as chunks, and pass each to `emit`.

        A snapshot's forked child uses this. Iterating would change reference counts, and so make
        the operating system copy the memory that the child shares with its parent.
        """
        encoder = StoreEncoder(emit, chunk_bytes_max, item_bytes_max)
        self._encode_own(encoder)
        if self._databases is not None:
            if self._databases.count != COUNT_FIRST:
                encoder.add_item(0, DATABASE, self._databases.count, None)
            for store in self._databases.others():
                other = store.dump_items()
                if other.data or other.deadlines or other._watches:
                    encoder.add_item(store.number, DATABASE, None, None)
                    other._encode_own(encoder)
        encoder.finish()

    def _encode_own(self, encoder: StoreEncoder) -> None:
        encoder.add_table(self.data, self.deadlines, self.freeze)
        for key, code, plain, deadline in self._keyless_items():
            encoder.add_item(key, code, plain, deadline)


class TtlView(MutableMapping[Key, float]):
    """`node.ttl`: maps keys to expiry times in epoch seconds. Assigning sets a deadline.

    It leaves out the expired keys that still await removal.
    """

    __slots__ = ("_store",)

    def __init__(self, store: Store) -> None:
        self._store = store

    def __getitem__(self, key: Key) -> float:
        self._store.tracker.expire_key(key)
        deadline = self._store.deadlines[key]
        if self._hides(deadline):
            raise KeyError(key)
        return float(self._store.date_ms(deadline) / 1000)

    def _hides(self, deadline: int) -> bool:
        return self._store.is_due(deadline) and self._store.tracker.is_outside()

    def __setitem__(self, key: Key, ts: float) -> None:
        self._store.set_ttl(key, ts)

    def __delitem__(self, key: Key) -> None:
        self._store.tracker.expire_key(key)
        del self._store.deadlines[key]

    def __iter__(self) -> Iterator[Key]:
        self._store.tracker.expire_all()
        pairs = list(self._store.deadlines.items())  # another thread may change the original
        deadlines = {key: deadline for key, deadline in pairs if not self._hides(deadline)}
        date_ms = self._store.date_ms
        # Sorted, since snapshots do not preserve their order.
        return iter(sorted(deadlines, key=lambda key: (date_ms(deadlines[key]), str(key))))

    def __len__(self) -> int:
        # A handler that is confined to one hash slot may not walk all keys, so `expire_all` would
        # raise. Its count may then include expired keys.
        if not self._store.tracker.guard.is_on:
            self._store.tracker.expire_all()
        store = self._store
        hidden = store.due_candidates(sys.maxsize) if store.tracker.is_outside() else None
        return len(store.deadlines) - len(hidden or ())

    def __repr__(self) -> str:
        return repr(dict(self))
