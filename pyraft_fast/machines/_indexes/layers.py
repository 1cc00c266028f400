"""Shows uncommitted changes in an index, without changing or copying its stored entries.

A `Layer` lies over a sorted set. It hides the old entries of changed items, and adds their new
ones. Here the price of seat b goes from 20 to 40:

    below     10|a   20|b   30|c
    hidden           20|b
    added                          40|b
    result    10|a          30|c   40|b

Layers stack. A write in the leader's pipeline sees the stored entries, a layer with the changes in
flight, and a layer with its own changes.
"""

from collections.abc import Iterator
from typing import Any, Final, Protocol

from pyraft_fast._native._index import SortedEntries, Total

# This byte has two uses. In front of an entry, it marks one that has a None among its fields, and
# twice one with a NaN. As the end of a range, `prefix + TOP` is greater than all entries with that
# prefix.
TOP: Final = b"\xff"
# How many of these sequences of entries a search covers. With NaN, there are three.
UNMARKED: Final = 1
WITH_NONE: Final = 2
PAGE_ENTRIES: Final = 64  # `all_between` takes this many at a time
RUN_ENTRIES_MIN: Final = 8  # a shorter run of hidden entries is filtered instead of skipped


class EntrySet(Protocol):
    """The interface of `SortedEntries` and `Layer`. A range excludes its `end`."""

    def __contains__(self, entry: bytes, /) -> bool:
        """Whether it has an entry."""

    def sequences(self) -> int:
        """How many sequences a search must cover."""

    def count(self, first: bytes, end: bytes, /) -> int:
        """How many entries lie in a range."""

    def add_up(self, first: bytes, end: bytes, total: Total, sign: int, /) -> None:
        """Add the summands of a range to `total`. If `sign` is -1, subtract them."""

    def between(self, first: bytes, end: bytes, reverse: bool, limit: int, /) -> list[bytes]:
        """Up to `limit` entries of a range, from the lowest on or from the highest."""


def take(
    entries: EntrySet, first: bytes, end: bytes, reverse: bool, limit: int, sequences: int
) -> list[bytes]:
    """Up to `limit` entries of a range, from this many sequences.

    We remove the leading TOPs, to merge those entries into their places.
    """
    found = entries.between(first, end, reverse, limit)
    mark = b""
    for at in range(1, sequences):
        mark += TOP
        if more := entries.between(mark + first, mark + end, reverse, limit):
            found = sorted(found + [entry[at:] for entry in more], reverse=reverse)[:limit]
    return found


def all_between(entries: EntrySet, first: bytes, end: bytes) -> Iterator[bytes]:
    """Yield all entries of a range that have neither None nor NaN."""
    while page := take(entries, first, end, False, PAGE_ENTRIES, UNMARKED):
        yield from page
        if len(page) < PAGE_ENTRIES:
            return
        first, end = rest_of(first, end, False, page[-1])


def rest_of(first: bytes, end: bytes, reverse: bool, last: bytes) -> tuple[bytes, bytes]:
    """The part of a range that follows the entry `last` in the direction of the scan.

    Appending a zero byte gives the smallest string that is greater than `last`.
    """
    return (first, last) if reverse else (last + b"\0", end)


class Layer:
    """The entries `below`, without those that it hides, and with those that it adds."""

    def __init__(self, below: EntrySet) -> None:
        self.below = below
        # For each changed item, by name: its entries below, and its entries in this layer.
        self._items: dict[str, tuple[list[bytes], list[bytes]]] = {}
        # The names whose entries here are out of date. `Indexer.with_in_flight` or
        # `OwnChanges.layer_of`, whichever has made the layer, updates those before a query.
        self.unseen: Any = set()
        self._hidden = SortedEntries()  # all of these are below
        self._added = SortedEntries()  # none of these are

    def has_item(self, name: str) -> bool:
        """Whether `put` has given an item its entries."""
        return name in self._items

    def entries_before(self, name: str) -> list[bytes]:
        """The entries that such an item has below."""
        before, _ = self._items[name]
        return before

    def entries_after(self, name: str) -> list[bytes]:
        """The entries that such an item has in this layer."""
        _, after = self._items[name]
        return after

    def put(self, name: str, before: list[bytes], after: list[bytes]) -> None:
        """Give an item the entries `after`. `before` are those that it has below."""
        self.drop(name)
        self._items[name] = before, after
        if before != after:
            for entry in set(before).difference(after):
                self._hidden.add(entry)
            for entry in set(after).difference(before):
                self._added.add(entry)

    def drop(self, name: str) -> None:
        """Let an item have the entries that it has below."""
        if name in self._items:
            before, after = self._items.pop(name)
            if before != after:
                for entry in before:
                    self._hidden.discard(entry)
                for entry in after:
                    self._added.discard(entry)

    def __contains__(self, entry: bytes) -> bool:
        return entry in self._added or (entry in self.below and entry not in self._hidden)

    def sequences(self) -> int:
        """Return how many sequences a search must cover."""
        return max(self.below.sequences(), self._added.sequences())

    def add_up(self, first: bytes, end: bytes, total: Total, sign: int) -> None:
        """Add the summands of a range to `total`. If `sign` is -1, subtract them."""
        self.below.add_up(first, end, total, sign)
        self._hidden.add_up(first, end, total, -sign)
        self._added.add_up(first, end, total, sign)

    def count(self, first: bytes, end: bytes) -> int:
        """Return how many entries lie in a range."""
        count: int = self.below.count(first, end)
        return count - self._hidden.count(first, end) + self._added.count(first, end)

    def between(self, first: bytes, end: bytes, reverse: bool, limit: int) -> list[bytes]:
        """Return up to `limit` entries of a range, from the lowest on or from the highest."""
        found = self._visible(first, end, reverse, limit)
        if self._added.size() and (added := self._added.between(first, end, reverse, limit)):
            return sorted(found + added, reverse=reverse)[:limit]
        return found

    def _visible(self, first: bytes, end: bytes, reverse: bool, limit: int) -> list[bytes]:
        """The first entries below that are not hidden."""
        if not self._hidden.size():
            return self.below.between(first, end, reverse, limit)

        found: list[bytes] = []
        wanted = limit
        while True:
            some = self.below.between(first, end, reverse, wanted)
            for entry in some:
                if entry not in self._hidden:
                    found.append(entry)
            if len(some) < wanted or len(found) >= limit:
                return found[:limit]
            first, end = rest_of(first, end, reverse, some[-1])
            first, end = self._skip_hidden(first, end, reverse)
            wanted = max(limit - len(found), RUN_ENTRIES_MIN)

    def _skip_hidden(self, first: bytes, end: bytes, reverse: bool) -> tuple[bytes, bytes]:
        """Return the range without most of the run of hidden entries at its start.

        A write that takes 10,000 jobs from a queue, one query at a time, would otherwise pass all
        taken jobs in each query. Counting is faster: if there are only 64 entries below up to the
        64th hidden one, then all of them are hidden. The steps double until that fails, and then
        halve.
        """
        step, is_growing = RUN_ENTRIES_MIN, True
        while step >= RUN_ENTRIES_MIN:
            last = self._hidden.nth(first, end, reverse, step - 1)
            if last is not None and self._count_through(first, end, reverse, last) == step:
                first, end = rest_of(first, end, reverse, last)
            else:
                is_growing = False
            step = step * 2 if is_growing else step // 2
        return first, end

    def _count_through(self, first: bytes, end: bytes, reverse: bool, last: bytes) -> int:
        """Count the entries below, from where the scan starts up to and including `last`."""
        return self.below.count(last, end) if reverse else self.below.count(first, last + b"\0")
