"""The keys that clients watch, as every node knows them: EXEC behind WATCH happens if none changed.

WATCH is an entry of the log, and so is the EXEC behind it, which each node judges for itself. All
come to the same verdict, since what it needs is part of the replicated state: a watch with its
keys, as long as none of them has changed. One that is not there counts as broken. So where there
are too many, the oldest go, and their clients try once more.

A key changes when it is set, removed or given another deadline. A container may change in place,
where a command is handed it: a small one is compared with what it was, a large one counts as
changed. Reads that this node alone runs (`counts`) must not make a difference.

Each database has watches of its own. One with keys in several is whole if it is in each of them.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyraft_fast.errors import StorageError, TryAgain
from pyraft_fast.limits import WATCHES_BYTES_MAX
from pyraft_fast.protocol.replies import Status
from pyraft_fast.worker.types import LongList, RedisList, RedisSet, SortedSet, Stream

if TYPE_CHECKING:
    from pyraft_fast.worker.data.store import Key, Store
    from pyraft_fast.worker.words import Words

LEVEL: Final = 2  # of the agreement that has watches
# Names of entries from `agreement.SYSTEM_OFFSET`.
WATCH, UNWATCH, EXEC = "watch", "unwatch", "exec"

KEY_BYTES: Final = 64  # that a key costs beside its characters, and a watch beside its keys
COMPARED_MAX: Final = 128  # elements of a container
_COMPARED: Final = frozenset({dict, list, RedisList, LongList, RedisSet, SortedSet})
_EXACT: Final = frozenset({str, bytes, int})  # what is equal and of these types is the same


class Watch(NamedTuple):
    """The name of a watch: a node's incarnation, the start of its session, and a number."""

    origin: int
    start: int
    number: int


class Watched(NamedTuple):
    """What a client watches: bytes of the keys, and the databases that they are in."""

    watch: Watch
    nbytes: int
    databases: tuple[int, ...]


def cost_of(keys: Iterable[Key]) -> int:
    """What keys count against the limits, in bytes."""
    return sum(len(key) + KEY_BYTES for key in keys)


def held_by(value: Any) -> Any:
    """What a container holds, to be compared later; None where that would take too long."""
    kind = type(value)
    if kind is Stream:
        return value.items
    if kind not in _COMPARED or len(value) > COMPARED_MAX:
        return None
    if kind is SortedSet:
        return dict(value.scores)
    if not _EXACT.issuperset(map(type, value.values() if kind is dict else value)):
        return None
    return dict(value) if kind is dict else list(value)


class Watches:
    """Those of all nodes. Loop thread only."""

    __slots__ = ("_before", "_by_key", "_keys", "_size", "_store", "counts", "execute")

    def __init__(self, store: Store) -> None:
        self._store = store
        self._keys: dict[Watch, dict[Key, None]] = {}  # the oldest first
        self._by_key: dict[Key, dict[Watch, None]] = {}
        self._before: dict[Key, Any] = {}  # what containers held when a command was handed them
        self._size = 0
        self.counts: Callable[[], bool] = lambda: True  # whether all nodes run what runs now
        self.execute: Callable[[Any, Words], Any] | None = None  # what an EXEC is to do

    def __contains__(self, watch: Watch) -> bool:
        return watch in self._keys

    def add(self, watch: Watch, keys: Collection[Key], is_new: bool) -> None:
        """Watch these keys, too. Where the watch is not new and not there, it is broken."""
        for key in keys:
            self._settle(key)  # what changed before is no business of this one
        if is_new or watch in self._keys:
            self._add(watch, keys)
        if self._size > WATCHES_BYTES_MAX:
            for key in list(self._before):  # first: nodes may know more or less of what is broken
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
        self._store.notes.watch(self._by_key, self)

    def is_whole(self, watch: Watch) -> bool:
        """Whether no key of a watch has changed, or ended, since it began.

        What is due stays in the data: nodes may know more or less of what is broken, so some would
        not even look at these keys.
        """
        for key in list(self._keys.get(watch, ())):
            self._compare(key)
            if not self._store.check_ttl(key):
                self.end(watch)
        return watch in self._keys

    def end(self, watch: Watch) -> None:
        """Forget a watch, if it is there."""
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
            self._store.notes.watch(None, None)

    def of(self, origin: int) -> list[Watch]:
        """The watches of one node."""
        return [watch for watch in self._keys if watch.origin == origin]

    def keep(self, origins: Iterable[int]) -> None:
        """Forget the watches of all other nodes."""
        stay = set(origins)
        for watch in [one for one in self._keys if one.origin not in stay]:
            self.end(watch)

    # What happens to the keys

    def touched(self, key: Key) -> None:
        """Of Notes: a key is set, removed or given another deadline."""
        for watch in list(self._by_key.get(key, ())):
            self.end(watch)

    def fetched(self, key: Key, value: Any) -> None:
        """Of Notes: a command is handed a container, and may change it in place."""
        if self.counts():
            held = held_by(value)
            if held is None or self._before.setdefault(key, held) != held:
                self.touched(key)

    def put_back(self, key: Key, value: Any) -> None:
        """Of Notes: a key is set to the very object that lies there."""
        if key not in self._before or held_by(value) != self._before[key]:
            self.touched(key)

    def _settle(self, key: Key) -> None:
        """Let count what became of a key up to here."""
        if key in self._store.deadlines:
            self._store.drop_due(key)
        self._compare(key)

    def _compare(self, key: Key) -> None:
        if self._has_changed(key):
            self.touched(key)

    def _has_changed(self, key: Key) -> bool:
        """Whether a container changed in place since a command was handed it last."""
        before = self._before.get(key)
        return before is not None and held_by(self._store.data.look(key)) != before

    # Snapshots

    def clear(self) -> None:
        """Forget all."""
        for watch in list(self._keys):
            self.end(watch)

    def dump(self) -> list[tuple[Watch, list[Key]]]:
        """Every watch that is whole, and its keys, the oldest first; changes nothing."""
        whole = [one for one in self._keys.items() if not any(map(self._has_changed, one[1]))]
        return [(watch, list(keys)) for watch, keys in whole]

    def load(self, watch: Any, keys: Any) -> None:
        """Take one of these back. Raises StorageError for anything else."""
        try:
            self._add(Watch(*watch), list(keys))
        except TypeError as error:
            raise StorageError(f"a watch in a snapshot is malformed: {error}") from error


def do_watch(node: Any, words: Words) -> Status:
    """Entry `WATCH name keys is_new [database]`: the watch is new there."""
    _, name, keys, is_new, *databases = words
    if node.store.level < LEVEL:
        raise TryAgain("WATCH came into the log before all nodes knew it; try again")
    for number in databases or (0,):
        node.store.databases.enter(number).watches.add(Watch(*name), keys, is_new)
    return Status("OK")


def do_unwatch(node: Any, words: Words) -> None:
    """Entry `UNWATCH names`."""
    for store in node.store.databases.all():
        for name in words[1]:
            store.watches.end(Watch(*name))


def do_exec(node: Any, words: Words) -> Any:
    """Entry `EXEC name writes [database ...]`: where it watches, if not in database 0 alone.

    A write in another database than 0 has its offset in front of its name.
    """
    return node.store.watches.execute(node, words)
