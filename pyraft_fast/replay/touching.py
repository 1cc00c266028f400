"""Which keys one command touches: in the database that it works in, and in all others.

A command of a machine changes stores with names, and one may change those of other machines, too.
"""

from __future__ import annotations

from typing import Any, Final, TypeAlias

from pyraft_fast._digest import Keyspace, Notes, digest, mix
from pyraft_fast.worker.data.store import Store

Keys: TypeAlias = list[Any]


def _nothing() -> int:
    """What notes say of a command that changes no key."""
    notes = Notes()
    notes.begin()
    return notes.end("", Keyspace(), Keyspace())


UNCHANGED: Final = _nothing()


class Touching:
    """The notes of all databases, for the time of one command that is called at `offset`.

    A key of another database than 0 is (number or name, key).
    """

    def __init__(self, main: Store, offset: int) -> None:
        self._databases = main.databases
        self._own = main.databases.at(offset)
        self._others: list[Store] = []
        self._count = 0  # of databases when these were looked up

    @property
    def stores(self) -> list[Store]:
        """All databases, that of the command first."""
        return [self._own, *self._others]

    def begin(self) -> None:
        """A command is about to run."""
        if self._count != len(self._databases):
            self._look_up()
        self._own.notes.begin()
        for store in self._others:
            store.notes.begin()

    def _look_up(self) -> list[Store]:
        """Get to know the databases that were entered since the last time."""
        known = [store for store in self._databases.all() if store is not self._own]
        new = [store for store in known if store not in self._others]
        self._others, self._count = known, len(self._databases)
        return new

    def _entered(self) -> list[Store]:
        """Those that this very command was the first to enter: all that they hold is its work."""
        return [] if self._count == len(self._databases) else self._look_up()

    def digest(self, name: str) -> int:
        """It is done: what it changed, in 64 bits."""
        own = self._own
        total = own.notes.end(name, own.data, own.deadlines)
        for store in self._others:
            word = store.notes.end("", store.data, store.deadlines)
            if word != UNCHANGED:
                total = mix(total, mix(digest(store.number), word))
        for store in self._entered():
            total = mix(total, mix(digest(store.number), digest(dict(store.data))))
        return total

    def keys(self) -> tuple[Keys, Keys] | None:
        """It is done: the keys that it changed, in that order, and others that it looked into.

        None where that is more than is noted.
        """
        changed: Keys = []
        fetched: Keys = []
        is_known = True
        for store in self.stores:
            touched = store.notes.touched(store.data)
            store.notes.end("", store.data, store.deadlines)
            if touched is None:
                is_known = False
                continue
            number = store.number
            changed += ((number, key) for key in touched[0]) if number else touched[0]
            fetched += ((number, key) for key in touched[1]) if number else touched[1]
        for store in self._entered():
            changed += ((store.number, key) for key in store.data)
        return (changed, fetched) if is_known else None
