"""A store as it will be once the entries in flight are applied. Only writes on the stage see it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain, filterfalse
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._keyspace import get_untracked

if TYPE_CHECKING:
    from pyraft_fast._commands.state.store import Store

UNSEEN_SPARE: Final = 64  # names that a follower may lag behind, beyond twice those in flight
NEAR_MS: Final = 1000  # while a deadline is this close, each batch looks at all items in flight


class Overlay:
    """The changes in flight for one store. It also records which deadlines a batch has looked at.

    Each call's changes are added once, and retired once they are applied. The dict with those
    changes identifies the call.
    """

    def __init__(self, store: Store) -> None:
        self.store = store
        self.data: Any = store.data
        self.ends: Any = store.deadlines
        self.items: dict[str, Any] = {}  # None for one that is removed
        self.deadlines: dict[str, int | None] = {}
        self.changed_by: dict[str, object] = {}  # the last call that has changed each item
        self.moved: dict[str, object] = {}  # the items that lose their position, and by which call
        self.appended: dict[str, None] = {}  # those of them that are set, in their new order
        # No changed item has an earlier deadline, here or in the store. 0 if none has any.
        self.earliest_ms = 0
        self._is_near = False  # that time, in the last batch
        self.is_timed = False  # an item had a deadline
        self.until_ms = 0  # the earliest deadline of a live item that was looked at
        self._unwalked: list[str] | None = None  # deadlines set since the batch's last `walk`
        self._unseen: dict[object, set[str]] = {}  # by follower; see `follow`
        self._gains: dict[str, int] = {}  # 1 for an item that the store lacks, -1 for the opposite
        self._growth = 0  # their sum

    def begin_batch(self) -> None:
        """Forget what the last batch has looked at, since the next one runs at another time."""
        self.is_timed, self.until_ms, self._unwalked = bool(self.deadlines), 0, None
        if self._is_near or self._has_near_deadline():
            self._unseen.pop(None, None)  # `growth` starts over
            self.earliest_ms = 0
            for name in self.changed_by:
                self._note_deadline(self.deadlines.get(name))
                self._note_deadline(self.ends.get(name))
            self._is_near = self._has_near_deadline()

    def _has_near_deadline(self) -> bool:
        return self.earliest_ms != 0 and self.earliest_ms <= self.store.now_ms + NEAR_MS

    def _note_deadline(self, deadline: int | None) -> None:
        if deadline is not None and (self.earliest_ms == 0 or deadline < self.earliest_ms):
            self.earliest_ms = max(deadline, 1)

    def has_due(self) -> bool:
        """Whether a changed item may have expired."""
        return self.earliest_ms != 0 and self.earliest_ms <= self.store.now_ms

    def add(self, changes: dict[str, Any], deadlines: dict[str, Any], removed: Any) -> None:
        """Add a call's changes. An item loses its deadline unless `deadlines` has one."""
        others = changes
        if len(removed) >= thresholds.bulk_items_min and not (self.deadlines or self.ends):
            others = self._add_removals(changes, removed)
        for name, stored in others.items():
            if self.find(name) is None or name in removed:
                self.moved[name] = changes
                self.appended.pop(name, None)
                if stored is not None:
                    self.appended[name] = None
            self.items[name] = stored
            self.changed_by[name] = changes
            if (self.deadlines or self.ends) and self.deadline_of(name) is not None:
                self._note_deadline(self.ends.get(name))
                self.deadlines[name] = None
        for name, deadline in deadlines.items():
            self._note_deadline(self.ends.get(name))
            self._note_deadline(deadline)
            self.deadlines[name] = deadline
            self.changed_by[name] = changes
            self.is_timed = True
            if self._unwalked is not None:
                self._unwalked.append(name)
        if self._unseen:
            self._notify(changes, deadlines)

    def _add_removals(self, changes: dict[str, Any], removed: Any) -> dict[str, Any]:
        """Add many removals at once, as after `clear`. Returns the items that are set."""
        kept = {name: stored for name, stored in changes.items() if stored is not None}
        gone = changes.copy() if kept else changes
        for name in kept:
            del gone[name]
        self.appended = {name: None for name in self.appended if name not in removed}
        self.items.update(gone)
        authors = dict.fromkeys(gone, changes)
        self._unseen.pop(None, None)  # `growth` starts over, if a later call asks for it
        self.moved.update(authors)
        self.changed_by.update(authors)
        return kept

    def retire(self, changes: dict[str, Any], deadlines: dict[str, Any]) -> None:
        """Forget the oldest call's changes, which are in the store now."""
        for name in changes:
            if self.moved.get(name) is changes:
                del self.moved[name]
                self.appended.pop(name, None)
            self._release(name, changes)
        for name in deadlines:
            self._release(name, changes)
        if self._unseen:
            self._notify(changes, deadlines)

    def _release(self, name: str, call: object) -> None:
        if self.changed_by.get(name) is call:
            del self.changed_by[name]
            self.items.pop(name, None)
            self.deadlines.pop(name, None)

    def follow(self, follower: object) -> set[str]:
        """The names of all items in flight, in a set that gains each name that changes later.

        The follower removes those that it has dealt with. If it lags too far behind, it is dropped.
        """
        unseen = self._unseen[follower] = set(self.changed_by)
        return unseen

    def is_followed(self, follower: object, unseen: object) -> bool:
        """Whether this is the set that `follow` has returned, and it is still kept up to date."""
        return unseen is not None and self._unseen.get(follower) is unseen

    def _notify(self, changes: dict[str, Any], deadlines: dict[str, Any]) -> None:
        for follower in list(self._unseen):
            unseen = self._unseen[follower]
            for name in changes:
                unseen.add(name)
            for name in deadlines:
                unseen.add(name)
            if len(unseen) > 2 * len(self.changed_by) + UNSEEN_SPARE:
                del self._unseen[follower]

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
        names: Iterable[str] | None = self._unwalked
        if names is None:
            names = self.deadlines if self._has_near_deadline() else ()
            if self.earliest_ms != 0:
                self._is_ahead(self.earliest_ms)
            if self.ends:
                self._is_ahead(self.store.deadline_after(self.store.now_ms))
        elif not names:
            return
        for name in names:
            deadline = self.deadlines[name]
            if deadline is not None:
                self._is_ahead(deadline)
        self._unwalked = []

    def names(self, backwards: bool) -> Iterator[str]:
        """The names of all items, oldest first. Use them before the next call is added."""
        new = filter(self.has, reversed(self.appended) if backwards else self.appended)
        old: Iterator[str] = reversed(self.data) if backwards else iter(self.data)
        if self.moved:
            old = filterfalse(self.moved.__contains__, old)
        if self.deadlines or self.ends:
            old = filter(self.has, old)
        return chain(new, old) if backwards else chain(old, new)

    def has(self, name: str) -> bool:
        """Whether an item exists."""
        return self.find(name) is not None

    def growth(self) -> int:
        """How many more items there are than in the store."""
        unseen = self._unseen.pop(None, None)  # an interruption must not leave half a count
        if unseen is None:
            self._gains, self._growth, unseen = {}, 0, set(self.changed_by)
        for name in unseen:
            self._growth -= self._gains.pop(name, 0)
            if name in self.changed_by:
                gain = self._gains[name] = int(self.has(name)) - int(self.store.has(name))
                self._growth += gain
        self._unseen[None] = set()
        return self._growth

    def count(self) -> int:
        """The number of items."""
        return self.store.live_count() + self.growth()
