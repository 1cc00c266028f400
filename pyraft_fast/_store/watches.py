"""The replicated state behind WATCH: an EXEC runs only if none of its watched keys has changed.

WATCH and EXEC are both log entries, and each node decides on the EXEC by itself. They all agree,
because intact watches and their keys are part of the replicated state. A missing watch counts as
broken. If there are too many watches, the oldest are dropped and their clients retry.

A key changes when it is set, deleted or given a new deadline. A command that fetches a container
may also change it in place, which nobody reports. So we copy the contents at the fetch, and compare
them later. If `copy_contents` cannot make a reliable copy, we assume a change. A read that runs on
one node only must never break a watch.

In Redis, an HSET that stores an equal value breaks a watch too. The comparison would miss that, so
such built-in commands call `Store.touch`. Merely assigning a fetched container back to its key
counts as a change in place, and is judged by the comparison (`put_back`).

A *watch* is all keys that one client has watched. The server calls `add` when it applies a WATCH,
and `is_intact` for an EXEC. Breaking a watch means dropping it with `end`.

Each database has its own watches. A watch that spans several must be intact in all of them.
"""

from collections.abc import Callable, Collection, Iterable
from typing import Any, Final, NamedTuple

from pyraft_fast._base.limits import WATCHES_BYTES_MAX
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._store.interfaces import Database, Key
from pyraft_fast._store.types import (
    ExpiringHash,
    LongList,
    RedisList,
    RedisSet,
    SortedSet,
    Stream,
)
from pyraft_fast._store.words import Words
from pyraft_fast.errors import StorageError

# The names of the log entries.
WATCH, UNWATCH, EXEC = "watch", "unwatch", "exec"

KEY_BYTES: Final = 64  # the overhead charged for each key and for each watch
_COMPARED: Final = frozenset({dict, list, RedisList, LongList, RedisSet, SortedSet})
_EXACT: Final = frozenset({str, RawText, bytes, int})  # equal values of these are indistinguishable


class Watch(NamedTuple):
    """Identifies a watch in the cluster: by its node's incarnation and start, and a counter."""

    incarnation: int
    start: int
    number: int


class WatchEntry(NamedTuple):
    """A client's watch, with the size of its keys and the databases they are in.

    This is no log entry. The client's own node keeps it, in `_server.clients.features.watches`.
    """

    watch: Watch
    nbytes: int
    databases: tuple[int, ...]


def cost_of(keys: Iterable[Key]) -> int:
    """How many bytes these keys count against the limits."""
    return sum(len(key) + KEY_BYTES for key in keys)


def copy_contents(value: Any) -> Any:
    """Copy a container's contents, to find out later whether it has changed in place.

    Returns None if it is too large, or if `==` could miss a change, as from 1 to 1.0 or inside a
    nested list. The caller must then assume a change.
    """
    kind = type(value)
    if kind is Stream:
        return value.items  # a short summary, which differs after every change
    if kind is ExpiringHash and len(value) <= thresholds.watched_elements_max:
        fields = copy_contents(dict(value))
        return None if fields is None else [fields, dict(value.field_deadlines.items())]
    if kind not in _COMPARED or len(value) > thresholds.watched_elements_max:
        return None
    if kind is SortedSet:
        return dict(value.scores)
    if not _EXACT.issuperset(map(type, value.values() if kind is dict else value)):
        return None
    return dict(value) if kind is dict else list(value)


class Watches:
    """The watches of all nodes' clients. Only the serving thread may use them."""

    __slots__ = ("_before", "_by_key", "_keys", "_size", "_store", "execute", "runs_replicated")

    def __init__(self, store: Database, watched: dict[Key, Any]) -> None:
        self._store = store
        self._keys: dict[Watch, dict[Key, None]] = {}  # the oldest first
        # This is `Store.watched`, so that `Store.touch` can see cheaply that there are no watches.
        self._by_key: dict[Key, dict[Watch, None]] = watched
        self._before: dict[Key, Any] = {}  # the contents of containers when they were fetched
        self._size = 0
        # Whether the current command runs on every node.
        self.runs_replicated: Callable[[], bool] = lambda: True
        self.execute: Callable[[Any, Words], Any] | None = None  # the handler for EXEC

    def attach_node(
        self, *, execute: Callable[[Any, Words], Any], runs_replicated: Callable[[], bool]
    ) -> None:
        self.execute = execute
        self.runs_replicated = runs_replicated

    def __contains__(self, watch: Watch) -> bool:
        return watch in self._keys

    def add(self, watch: Watch, keys: Collection[Key], is_new: bool) -> None:
        """Add keys to a watch. A watch that is neither new nor known stays broken.

        `is_new` is true for a client's first WATCH in this database. A later WATCH must not bring
        back a watch that a change has ended in between.
        """
        for key in keys:
            self._break_stale(key)  # earlier changes must not break this watch
        if is_new or watch in self._keys:
            self._add(watch, keys)

        if self._size > WATCHES_BYTES_MAX:
            # Snapshots omit a watch whose container has changed in place, even if we have not
            # noticed that yet. Drop those here too, so that all nodes evict the same watches.
            for key in list(self._before):
                self._compare(key)
        while self._size > WATCHES_BYTES_MAX:
            self.end(next(iter(self._keys)))

    def _add(self, watch: Watch, keys: Collection[Key]) -> None:
        if watch not in self._keys:
            self._keys[watch] = {}
            self._size += KEY_BYTES
        known = self._keys[watch]
        new = [key for key in dict.fromkeys(keys) if key not in known]
        for key in new:
            known[key] = None
            self._by_key.setdefault(key, {})[watch] = None
        self._size += cost_of(new)
        self._store.tracker.listeners.watch(self._by_key, self)

    def is_intact(self, watch: Watch) -> bool:
        """Whether none of a watch's keys has changed or expired since it began.

        This must not remove expired keys. A node that has already dropped the watch would not look
        at them, and the data would diverge.
        """
        for key in list(self._keys.get(watch, ())):
            self._compare(key)
            if not self._store.check_ttl(key):  # the key has expired
                self.end(watch)
        return watch in self._keys

    def end(self, watch: Watch) -> None:
        """Drop a watch, if it exists."""
        keys = self._keys.pop(watch, None)
        if keys is None:
            return
        self._size -= KEY_BYTES + cost_of(keys)
        for key in keys:
            watching = self._by_key[key]
            del watching[watch]
            if not watching:
                del self._by_key[key]
                self._before.pop(key, None)
        if not self._keys:
            self._store.tracker.listeners.watch(None, None)

    def of(self, incarnation: int) -> list[Watch]:
        """The watches of one node."""
        return [watch for watch in self._keys if watch.incarnation == incarnation]

    def keep(self, origins: Iterable[int]) -> None:
        """Drop the watches of former members. `origins` has the current members' incarnations."""
        stay = set(origins)
        for watch in [key for key in self._keys if key.incarnation not in stay]:
            self.end(watch)

    # Changes to keys

    def touched(self, key: Key) -> None:
        """Called by `KeyListeners` when a key is set, deleted or given a new deadline."""
        journal = self._store.tracker.journal
        if journal.is_open and key in self._by_key:  # a write that is undone breaks no watch
            journal.on_commit(self.touched, key)
            return
        for watch in list(self._by_key.get(key, ())):
            self.end(watch)

    def fetched(self, key: Key, value: object) -> None:
        """Called by `KeyListeners` when a command fetches a container, which it may change."""
        if self.runs_replicated():
            held = copy_contents(value)
            # The first fetch saves the contents. A later one compares them, and so notices what the
            # commands in between have changed.
            if held is None or self._before.setdefault(key, held) != held:
                self.touched(key)

    def put_back(self, key: Key, value: object) -> None:
        """Called by `KeyListeners` when a key is assigned the object that it already holds."""
        # Without a saved copy there is nothing to compare, so we assume a change.
        if key not in self._before or copy_contents(value) != self._before[key]:
            self.touched(key)

    def _break_stale(self, key: Key) -> None:
        """Break the existing watches on a key if it has expired or changed in place.

        An expired key is removed, so that a new watch begins with a missing key. Unlike in
        `is_intact`, that is safe: the keys come from the WATCH entry, so all nodes visit the same.
        """
        if key in self._store.deadlines:
            self._store.drop_due(key)
        self._compare(key)

    def _compare(self, key: Key) -> None:
        if self._has_changed(key):
            self.touched(key)

    def _has_changed(self, key: Key) -> bool:
        """Whether a container has changed in place since `fetched` saved its contents."""
        before = self._before.get(key)
        return before is not None and copy_contents(self._store.data.get_unpacked(key)) != before

    # Snapshots

    def clear(self) -> None:
        """Drop all watches."""
        for watch in list(self._keys):
            self.end(watch)

    def dump(self) -> list[tuple[Watch, list[Key]]]:
        """Every intact watch with its keys, oldest first. Changes nothing."""
        return [
            (watch, list(keys))
            for watch, keys in self._keys.items()
            if not any(map(self._has_changed, keys))
        ]

    def load(self, watch: Any, keys: Any) -> None:
        """Load one item from `dump`. Raises StorageError if it is malformed."""
        try:
            self._add(Watch(*watch), list(keys))
        except TypeError as error:
            raise StorageError(f"a watch in a snapshot is malformed: {error}") from error
