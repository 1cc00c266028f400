"""The number and order of a table's keys, as a command that changes them sees them.

The store stays as it is until the command is done. Yet `len` and loops must show the command's
changes, in a dict's order:

    in the store    a b c
    the command     removes a, sets d, sets a again
    it now sees     b c d a        "a" is both gone from its place, and new

Working that out for each call would make `while self.jobs: self.jobs.popitem()` quadratic. So a
table creates a `KeyOrder` on first need, and tells it of each later change.
"""

from collections import OrderedDict
from collections.abc import Iterator
from itertools import chain, islice, tee
from typing import Any

from pyraft_fast._base.thresholds import thresholds


class KeyOrder:
    """The stored keys that keep their position, and then the new ones.

    A serial number counts the changes, so that a loop sees the keys as they were when it began.
    """

    def __init__(self, table: Any) -> None:
        self._table = table
        self._serial = 0
        self._new: OrderedDict[str, int] = OrderedDict()  # with the serial at which each was added
        # The new items that were removed again, each with the serial at which it was added. A loop
        # that began before the removal still needs them.
        self._lost: list[tuple[int, str]] = []
        self._gone: dict[str, int] = {}  # the stored names that have lost their position, and when
        # For each direction, an iterator over the stored names that starts at the first one left.
        self._stored: dict[bool, Iterator[str]] = {}
        self._stored_count: int | None = None

        # Catch up with the command's changes so far. Serial 0 precedes all our loops.
        changes = table.changes
        for name in chain(table.removed, changes):
            if (name in table.removed or changes[name] is None) and table.existed_before(name):
                self._gone[name] = 0
        # A value that was only fetched adds no key, so without `assigned_names` we can skip `held`.
        candidates = {**changes, **table.held} if table.assigned_names else changes
        for name in candidates:
            if name not in changes or changes[name] is not None:
                self.put(name)

    def put(self, name: str) -> None:
        """The command has set an item."""
        if name not in self._new and (name in self._gone or not self._table.existed_before(name)):
            self._serial += 1
            self._new[name] = self._serial

    def remove(self, name: str) -> None:
        """The command has removed an item."""
        self._serial += 1
        if name in self._new:
            self._lost.append((self._new.pop(name), name))
        else:
            self._gone.setdefault(name, self._serial)

    def count(self) -> int:
        """The number of items."""
        if self._stored_count is None:
            self._stored_count = self._table.count_stored()
        return self._stored_count - len(self._gone) + len(self._new)

    def names(self, backwards: bool) -> Iterator[str]:
        """The names of all items as of this moment, oldest first unless `backwards`."""
        old, new = self._old_names(backwards), self._new_names(backwards)
        return chain(new, old) if backwards else chain(old, new)

    def _old_names(self, backwards: bool) -> Iterator[str]:
        """Return the stored names that still have their position at this moment."""
        gone, serial = self._gone, self._serial
        names = self._stored.get(backwards) or self._table.stored_names(backwards)

        # Move the saved iterator past the leading names that are gone, so that no later loop has to
        # skip them again. `tee` lets us look ahead, and gives the caller a copy of its own.
        names, ahead = tee(names)
        for name in ahead:
            if name not in gone:
                break
            next(names)
        self._stored[backwards], names = tee(names)
        return (name for name in names if name not in gone or gone[name] > serial)

    def _new_names(self, backwards: bool) -> Iterator[str]:
        """Return the names that the command has added, as of this moment.

        The loop may change `_new`, so it needs a copy. But `popitem` wants only one name. So we
        copy the first few now, and reconstruct the rest only if the loop gets that far.
        """
        names = reversed(self._new) if backwards else self._new
        first = list(islice(names, thresholds.eager_names_max))
        if len(first) == len(self._new):
            return iter(first)
        return chain(first, self._other_new_names(backwards, self._serial, len(self._lost)))

    def _other_new_names(self, backwards: bool, serial: int, lost_count: int) -> Iterator[str]:
        """Yield the rest of the new names as of `serial`, when `_lost` had `lost_count` entries."""
        known = [(added, name) for name, added in self._new.items()] + self._lost[lost_count:]
        names = [name for added, name in sorted(known, reverse=backwards) if added <= serial]
        yield from names[thresholds.eager_names_max :]
