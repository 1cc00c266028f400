"""A store as it will be once the changes in flight are applied.

Suppose one write has raised a counter from 5 to 6, and is not committed yet. The next write must
find 6, while reads still find 5. So the write pipeline looks through an overlay, which holds only
the items that differ from the store.

Deadlines
---------
A write runs before its log entry gets a timestamp. If it runs at 100 ms and sees a lock that
expires at 103 ms, its result is wrong for an entry stamped 105 ms. So the overlay records the
earliest deadline on which a batch has relied. The entry carries that limit, and if it comes too
late, all nodes skip it and the batch runs again. `is_timed` adds the opposite limit: in an entry
stamped before 100 ms, an item that the write saw as expired could still be alive.

Subscribers
-----------
Indexes derive their own data from an overlay, and update it only when they are queried. Each
calls `subscribe`, and gets a set in which we collect the names that it has yet to see.
"""

from collections.abc import Iterable, Iterator
from itertools import chain, filterfalse
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._keyspace import get_untracked

if TYPE_CHECKING:
    from pyraft_fast._store.store import Store

# A subscriber is dropped once its unseen names exceed twice the items in flight, plus this many.
UNSEEN_SPARE: Final = 64
NEAR_MS: Final = 1000  # while a deadline is this close, each batch looks at all items in flight


class Overlay:
    """The changes in flight for one store. It also records which deadlines a batch has looked at.

    Each call's changes are added once, and retired once they are applied. The dict with those
    changes identifies the call.
    """

    def __init__(self, store: Store) -> None:
        self.store = store
        self.data: Any = store.data
        self.stored_deadlines: Any = store.deadlines  # the deadlines in the store

        # The changes, by the item's name. None stands for a removed item or a removed deadline.
        self.items: dict[str, Any] = {}
        self.deadlines: dict[str, int | None] = {}
        self.changed_by: dict[str, object] = {}  # the last call that has changed each item
        # The items that are new or have lost their place in the order, each with the last such
        # call.
        self.moved: dict[str, object] = {}
        self.appended: dict[str, None] = {}  # the moved items that exist, in their new order

        # No changed item has an earlier deadline, here or in the store. 0 if none has any.
        self.earliest_ms = 0
        self._is_near = False  # whether `earliest_ms` was within NEAR_MS at the last batch
        # After a batch, `in_flight` combines the next two from all overlays, for the log entry.
        self.is_timed = False  # whether this batch has dealt with any deadline
        self.until_ms = 0  # the earliest deadline of a live item that was looked at
        # The items that have got a deadline since the last `note_full_scan`. It is None until the
        # batch has called `note_full_scan` for the first time.
        self._deadlines_since_scan: list[str] | None = None

        # The names that each subscriber has yet to see. `growth` subscribes under the key None.
        self._unseen: dict[object, set[str]] = {}
        # 1 for an item that we add to the store, -1 if we remove it.
        self._gains: dict[str, int] = {}
        self._growth = 0  # their sum

    def clear(self) -> None:
        """Forget all changes and subscribers, which makes the overlay as good as new."""
        self.items.clear()
        self.deadlines.clear()
        self.changed_by.clear()
        self.moved.clear()
        self.appended.clear()
        self.earliest_ms = self.until_ms = 0
        self._is_near = self.is_timed = False
        self._deadlines_since_scan = None
        self._unseen.clear()  # so `growth` starts over
        self._gains.clear()

    def needs_clock(self) -> bool:
        """Whether any deadline is involved, so that the time of the store matters."""
        return self.earliest_ms != 0 or len(self.deadlines) > 0 or len(self.stored_deadlines) > 0

    def begin_batch(self) -> None:
        """Forget what the last batch has looked at, since the next one runs at another time."""
        self.is_timed = bool(self.deadlines)
        self.until_ms = 0
        self._deadlines_since_scan = None

        # Items expire without a call that would notify us, so the count in `growth` may be stale
        # near a deadline. That deadline may also be gone, since `retire` leaves `earliest_ms` as it
        # is. So we compute both afresh. `_is_near` repeats this once more after the last near
        # batch.
        if self._is_near or self._has_near_deadline():
            self._unseen.pop(None, None)  # `growth` starts over
            self.earliest_ms = 0
            for name in self.changed_by:
                self._note_deadline(self.deadlines.get(name))
                self._note_deadline(self.stored_deadlines.get(name))
            self._is_near = self._has_near_deadline()

    def _has_near_deadline(self) -> bool:
        return self.earliest_ms != 0 and self.earliest_ms <= self.store.now_ms + NEAR_MS

    def _note_deadline(self, deadline: int | None) -> None:
        if deadline is not None and (self.earliest_ms == 0 or deadline < self.earliest_ms):
            # At least 1, since 0 means that there is no deadline.
            self.earliest_ms = max(deadline, 1)

    def has_expired(self) -> bool:
        """Whether a changed item may have expired."""
        return self.earliest_ms != 0 and self.earliest_ms <= self.store.now_ms

    def add(self, changes: dict[str, Any], deadlines: dict[str, Any], removed: Any) -> None:
        """Add a call's changes. An item loses its deadline unless `deadlines` has one.

        `removed` names all items that the call has removed. As in a dict, one that it has set again
        moves to the end.
        """
        others = changes
        # The bulk path does not update deadlines, so it serves only stores without any.
        if len(removed) >= thresholds.bulk_items_min and not (
            self.deadlines or self.stored_deadlines
        ):
            others = self._add_removals(changes, removed)

        for name, stored in others.items():
            # An expired item counts as new, even if the store still has it at its old position.
            if self.find(name) is None or name in removed:
                self.moved[name] = changes
                self.appended.pop(name, None)
                if stored is not None:
                    self.appended[name] = None
            self.items[name] = stored
            self.changed_by[name] = changes
            # None hides the item's old deadline. The one in the store still counts for
            # `earliest_ms`, because `growth` compares with the store, where the item may expire.
            if (self.deadlines or self.stored_deadlines) and self.deadline_of(name) is not None:
                self._note_deadline(self.stored_deadlines.get(name))
                self.deadlines[name] = None

        for name, deadline in deadlines.items():
            self._note_deadline(self.stored_deadlines.get(name))
            self._note_deadline(deadline)
            self.deadlines[name] = deadline
            self.changed_by[name] = changes
            self.is_timed = True
            if self._deadlines_since_scan is not None:
                self._deadlines_since_scan.append(name)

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
        """Forget the oldest call's changes, which are in the store now.

        Pass the same `changes` object as to `add`. Call `begin_batch` before the next
        `note_full_scan`, since `_deadlines_since_scan` may name deadlines that are dropped here.
        """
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
        """Forget an item's change, unless a later call has changed the item again."""
        if self.changed_by.get(name) is call:
            del self.changed_by[name]
            self.items.pop(name, None)
            self.deadlines.pop(name, None)

    def subscribe(self, subscriber: object) -> set[str]:
        """Subscribe to changes. Returns a set with the names of all items in flight.

        We add each name that is changed or retired later, and the subscriber removes those that it
        has dealt with. A subscriber that lags too far behind is dropped, so that an index which
        nobody queries cannot fill the memory. Check `is_subscribed` before relying on the set.
        """
        unseen = self._unseen[subscriber] = set(self.changed_by)
        return unseen

    def is_subscribed(self, subscriber: object, unseen: object) -> bool:
        """Whether `unseen` is the set from `subscribe`, and we still keep it up to date."""
        return unseen is not None and self._unseen.get(subscriber) is unseen

    def _notify(self, changes: dict[str, Any], deadlines: dict[str, Any]) -> None:
        for subscriber in list(self._unseen):
            unseen = self._unseen[subscriber]
            for name in changes:
                unseen.add(name)
            for name in deadlines:
                unseen.add(name)
            if len(unseen) > 2 * len(self.changed_by) + UNSEEN_SPARE:
                del self._unseen[subscriber]

    def deadline_of(self, name: str) -> int | None:
        """An item's deadline."""
        return self.deadlines[name] if name in self.deadlines else self.stored_deadlines.get(name)

    def find(self, name: str) -> Any:
        """Return an item's stored value, or None if it is missing or has expired."""
        stored = self.items[name] if name in self.items else get_untracked(self.data, name)
        if stored is None or not (self.deadlines or self.stored_deadlines):
            return stored
        deadline = self.deadline_of(name)
        return stored if deadline is None or self._is_ahead(deadline) else None

    def _is_ahead(self, deadline: int) -> bool:
        """Return whether a deadline is in the future, and record that the batch relies on that."""
        self.is_timed = True
        if deadline <= self.store.now_ms:
            return False
        self.until_ms = min(self.until_ms or deadline, deadline)
        return True

    def note_full_scan(self) -> None:
        """Record that a call depends on all items, and so on the next deadline of any of them."""
        names: Iterable[str] | None = self._deadlines_since_scan
        if names is None:
            # This is the batch's first scan. While `earliest_ms` is far away, it can stand for all
            # deadlines in flight: a limit that is too early at worst repeats the batch. Once it is
            # near, it may have passed, so we look at each deadline. Later scans need only look at
            # those that were set since.
            names = self.deadlines if self._has_near_deadline() else ()
            if self.earliest_ms != 0:
                self._is_ahead(self.earliest_ms)
            if self.stored_deadlines:
                # If no deadline is left, this is 2**63 - 1, which no entry's time reaches.
                self._is_ahead(self.store.deadline_after(self.store.now_ms))
        elif not names:
            return

        for name in names:
            deadline = self.deadlines[name]
            if deadline is not None:
                self._is_ahead(deadline)
        self._deadlines_since_scan = []

    def names(self, backwards: bool) -> Iterator[str]:
        """The names of all items, oldest first. Use them before the next call is added."""
        new = filter(self.has, reversed(self.appended) if backwards else self.appended)
        old: Iterator[str] = reversed(self.data) if backwards else iter(self.data)
        if self.moved:
            old = filterfalse(self.moved.__contains__, old)
        if self.deadlines or self.stored_deadlines:
            old = filter(self.has, old)
        return chain(new, old) if backwards else chain(old, new)

    def has(self, name: str) -> bool:
        """Whether an item exists."""
        return self.find(name) is not None

    def growth(self) -> int:
        """Return how many more items there are than in the store. It recounts only changed ones."""
        unseen = self._unseen.pop(None, None)  # an interruption must not leave half a count
        if unseen is None:
            self._gains = {}
            self._growth = 0
            unseen = set(self.changed_by)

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
