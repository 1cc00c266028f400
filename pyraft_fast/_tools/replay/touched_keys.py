"""Tracks the keys that one command touches, across all databases.

Each database has a tracker that notes the keys used between its `begin` and `end`. One tracker is
not enough here: machines keep their state in named databases, and a command can change several of
them, or create one. This module starts and stops all trackers together, and merges their notes.
"""

from typing import Any, Final

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._keyspace import Deadlines, Keyspace, KeyTracker, digest, mix
from pyraft_fast._store.store import Store

type Keys = list[Any]


def _nothing() -> int:
    """The digest of a command that changes nothing."""
    tracker = KeyTracker()
    tracker.digest.begin()
    return tracker.digest.end("", Keyspace(), Deadlines(tracker))


UNCHANGED: Final = _nothing()


class KeyRecorder:
    """Tracks all databases while a command runs. `target` selects the command's own database.

    Call `begin` before each run, and either `digest` or `keys` after it. Keys outside database 0
    are reported as (number or name, key).
    """

    def __init__(self, main: Store, target: int) -> None:
        self._databases = main.databases
        self._own = main.databases.at(target)
        self._others: list[Store] = []
        self._count = 0  # how many databases existed at the last check

    @property
    def stores(self) -> list[Store]:
        """All databases, starting with the command's own."""
        return [self._own, *self._others]

    def begin(self) -> None:
        if self._count != len(self._databases):
            self._refresh_stores()
        self._own.tracker.digest.begin()
        for store in self._others:
            store.tracker.digest.begin()

    def _refresh_stores(self) -> list[Store]:
        """Refresh the list of databases and return the new ones."""
        known = [store for store in self._databases.all() if store is not self._own]
        new = [store for store in known if store not in self._others]
        self._others, self._count = known, len(self._databases)
        return new

    def _created_stores(self) -> list[Store]:
        """Return the databases that the command created. All their keys count as changed."""
        return [] if self._count == len(self._databases) else self._refresh_stores()

    def digest(self, name: str) -> int:
        """Finish tracking, and return a 64-bit digest of the changes."""
        own = self._own
        total = own.tracker.digest.end(name, own.data, own.deadlines)
        for store in self._others:
            change = store.tracker.digest.end("", store.data, store.deadlines)
            # Untouched databases must not count, since the other side of a comparison may lack
            # them. `mix` combines two hashes.
            if change != UNCHANGED:
                total = mix(total, mix(digest(store.number), change))
        for store in self._created_stores():
            total = mix(total, mix(digest(store.number), digest(dict(store.data))))
        return total

    def keys(self) -> tuple[Keys, Keys] | None:
        """Finish tracking. Return the changed keys in order, and those that were only *fetched*.

        A fetched key holds a list, dict or the like that the command has looked up, and so could
        have changed in place, but whose digest is still the same.

        Returns None if the command cleared a database, or touched more keys than can be tracked.
        """
        changed: Keys = []
        fetched: Keys = []
        is_known = True
        for store in self.stores:
            touched = store.tracker.digest.touched(store.data)
            store.tracker.digest.end("", store.data, store.deadlines)
            if touched is None:
                is_known = False
                continue
            number = store.number
            changed += ((number, key) for key in touched[0]) if number else touched[0]
            fetched += ((number, key) for key in touched[1]) if number else touched[1]
        for store in self._created_stores():
            changed += ((store.number, key) for key in store.data)
            # A tracker gives up beyond this many keys. The other side of a comparison may have had
            # this database already, and so a tracker for it. Both must give the same answer.
            is_known = is_known and len(store.data) <= thresholds.digested_keys_max
        return (changed, fetched) if is_known else None
