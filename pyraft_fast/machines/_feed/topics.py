"""The buffered changes that concern one kind of reader: those of a machine, a dict or a selection.

A reader looks only at its own topic, so other changes neither wake it nor make it fall behind.
Readers of the same thing share a topic.
"""

from typing import Any, Final, NamedTuple

from pyraft_fast.future import Future
from pyraft_fast.machines._state.store_view import StoreView

type Place = tuple[int, int]  # a log index, and the number of a change within that entry

NEVER: Final = (-1, 0)  # a place before all changes


class BufferedChange(NamedTuple):
    """One buffered change. `stored` is None if the item was removed.

    `before` is the item's previous stored value, or None if it had none. Only indexes need that, so
    it is `...` for a store without any.
    """

    entry: int
    place: int
    view: StoreView
    name: str
    stored: Any
    before: Any = ...


class Topic:
    """Some of a feed's changes, in their order. Only the thread that applies the log changes it.

    Readers take no lock. They address a change by its *number*, which counts this topic's changes
    and, unlike a `Position`, means nothing on another node.
    """

    __slots__ = ("__weakref__", "_changes", "_missing", "first", "next", "waiting")

    def __init__(self, missing: Place = NEVER) -> None:
        self.first = 0  # number of the oldest change
        self.next = 0  # number of the next change
        self.waiting: dict[Future, None] = {}
        self._changes: dict[int, BufferedChange] = {}
        self._missing = missing  # the newest change that may be missing

    def add(self, change: BufferedChange) -> None:
        self._changes[self.next] = change
        self.next += 1

    def drop(self, place: Place) -> None:
        """Drop the oldest change if it has this place. After a `restart`, it is gone already."""
        oldest = self._changes.get(self.first)
        if oldest is not None and oldest[:2] == place:
            # Mark the gap before making it, since a reader may call `find` at any moment.
            self._missing = place
            del self._changes[self.first]
            self.first += 1

    def restart(self, missing: Place) -> None:
        """Drop all changes, and make the readers start over if they have not passed `missing`."""
        self._missing = missing
        self._changes.clear()
        self.next += 1  # skip a number, so that every reader finds a gap
        self.first = self.next

    # From readers, in any thread

    def get(self, number: int) -> BufferedChange | None:
        """The change with this number, if it is buffered."""
        return self._changes.get(number)

    def find(self, place: Place) -> int | None:
        """The number of the first change after a place, or None if some of those were dropped."""
        # A binary search by hand, because the oldest changes may vanish while it runs.
        low, high = self.first, self.next
        while low < high:
            middle = (low + high) // 2
            change = self._changes.get(middle)
            if change is None or change[:2] <= place:
                low = middle + 1
            else:
                high = middle
        # We check this last, since more changes may just have been dropped.
        return None if place < self._missing else low
