# cython: binding=False
"""A store as it will be once the entries in flight are applied. Only writes on the stage see it."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, filterfalse
from typing import TYPE_CHECKING, Any

from pyraft_fast._native._keyspace import get_untracked

if TYPE_CHECKING:
    from pyraft_fast._commands.state.store import Store


class Overlay:
    """The changes to one store, for one batch. It also records which deadlines were looked at."""

    def __init__(self, store: Store) -> None:
        self.store = store
        self.data: Any = store.data
        self.ends: Any = store.deadlines
        self.items: dict[str, Any] = {}  # None for one that is removed
        self.deadlines: dict[str, int | None] = {}
        self.moved: set[str] = set()  # removed at some point, so that they lose their position
        self.unindexed: list[str] = []  # names whose changes the table's views have yet to see
        self.indexed: list[str] = []
        self.is_timed = False  # an item had a deadline
        self.until_ms = 0  # the earliest deadline of a live item that was looked at
        self._growth: int | None = None  # how many more items there are than in the store

    def add(self, changes: dict[str, Any], deadlines: dict[str, Any], removed: Any) -> None:
        """Add a call's changes. An item loses its deadline unless `deadlines` has one."""
        for name, stored in changes.items():
            is_there = self.find(name) is not None
            if self._growth is not None:
                self._growth += (stored is not None) - is_there
            if not is_there or name in removed:
                self.moved.add(name)
                self.items.pop(name, None)
            self.items[name] = stored
            if self.deadlines or self.ends:
                self.deadlines[name] = None
        if deadlines:
            self.deadlines.update(deadlines)
            self.is_timed, self._growth = True, None
        self.unindexed.extend(changes)

    def deadline_of(self, name: str) -> int | None:
        """An item's deadline."""
        return self.deadlines[name] if name in self.deadlines else self.ends.get(name)

    def find(self, name: str) -> Any:
        """An item's stored form, or None."""
        stored = self.items[name] if name in self.items else get_untracked(self.data, name)
        if stored is None or not (self.deadlines or self.ends):
            return stored
        deadline = self.deadline_of(name)
        return stored if deadline is None or self._is_ahead(deadline) else None

    def _is_ahead(self, deadline: int) -> bool:
        self.is_timed = True
        if deadline <= self.store.now_ms:
            return False
        self.until_ms = min(self.until_ms or deadline, deadline)
        return True

    def walk(self) -> None:
        """Record that a call depends on all items."""
        if self.ends:
            self._is_ahead(self.store.deadline_after(self.store.now_ms))
        for deadline in self.deadlines.values():
            if deadline is not None:
                self._is_ahead(deadline)

    def names(self, backwards: bool) -> Iterator[str]:
        """The names of all items, oldest first."""
        new = [name for name in self.items if name in self.moved and self.has(name)]
        old: Iterator[str] = reversed(self.data) if backwards else iter(self.data)
        if self.moved:
            old = filterfalse(self.moved.__contains__, old)
        if self.deadlines or self.ends:
            old = filter(self.has, old)
        return chain(reversed(new), old) if backwards else chain(old, new)

    def has(self, name: str) -> bool:
        """Whether an item exists."""
        return self.find(name) is not None

    def count(self) -> int:
        """The number of items."""
        if self._growth is None:
            self._growth = 0
            for name in self.items.keys() | self.deadlines.keys():
                self._growth += self.has(name) - self.store.has(name)
        return self.store.live_count() + self._growth
