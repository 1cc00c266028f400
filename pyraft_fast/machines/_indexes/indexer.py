"""Builds the indexes of a table from its stored bytes, and keeps them up to date."""

from __future__ import annotations

import contextlib
from bisect import bisect
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, Final

import msgspec
from sortedcontainers import SortedList  # type: ignore[import-untyped]

from pyraft_fast.errors import Duplicate
from pyraft_fast.machines._indexes.entries import TOP, Entry, Layout, reader_of
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.views import STEP_ITEMS, View

SAMPLES: Final = 8  # per bucket, from which its bounds are chosen


class Entries:
    """The sorted entries of one index."""

    def __init__(self, layout: Layout, is_unique: bool) -> None:
        self.layout = layout
        self.is_unique = is_unique
        self.sorted = SortedList()
        # Entries of items that lack an indexed field. Its default may differ the next time.
        self.defaulted: dict[str, list[Entry]] = {}

    def extend(self, entries: list[Entry]) -> None:
        """Add sorted entries that follow all others. `SortedList.update` would sort all again."""
        target = self.sorted
        for start in range(0, len(entries), target._load):
            target._lists.append(entries[start : start + target._load])
            target._maxes.append(target._lists[-1][-1])
        target._len += len(entries)


class Indexer(View):
    """All indexes of one table."""

    def __init__(self, table: StoredDict) -> None:
        super().__init__(table)
        self.orders: list[Entries] = []
        self._indexed: dict[str, Any] = {}  # the stored values that the entries were made from
        self._incomplete: set[str] = set()  # items that lack a generated default

    def _clear(self) -> None:
        for order in self.orders:
            self.table.store.background_jobs.add(partial(_release, order.sorted))
            order.sorted, order.defaulted = SortedList(), {}
        self._indexed, self._incomplete = {}, set()

    def _build(self, names: list[str]) -> Iterator[None]:
        """A sample sort: entries go into buckets of neighbours, and each is sorted by itself.

        So no step is long, and most comparisons find their data in the processor's cache.
        """
        decode = reader_of(
            self.table.form, [column for order in self.orders for column in order.layout.columns]
        )
        table = self.table
        is_plain = not (table.is_simple or table.conversion or table.transaction.overlays)
        stored = [*dict.values(table.data)] if is_plain else []  # quicker than looking each up
        sample = self._read(names[:: STEP_ITEMS // SAMPLES])
        bounds = [sorted(self._entries(order, sample))[SAMPLES::SAMPLES] for order in self.orders]
        buckets: list[list[list[Entry]]] = [[[] for _ in range(len(edges) + 1)] for edges in bounds]
        for start in range(0, len(names), STEP_ITEMS):
            step = slice(start, start + STEP_ITEMS)
            if is_plain:
                items = dict(zip(names[step], stored[step], strict=True))
            else:
                items = self._read(names[step])
            self._remember(items)
            values = None
            with contextlib.suppress(Exception):  # then each index decodes for itself
                values = [*map(decode, items.values())]
            for order, own_bounds, own_buckets in zip(self.orders, bounds, buckets, strict=True):
                for entry in self._entries(order, items, values):
                    own_buckets[bisect(own_bounds, entry)].append(entry)
                yield
        for order, own_buckets in zip(self.orders, buckets, strict=True):
            while own_buckets:
                order.extend(sorted(own_buckets.pop(0)))
                yield

    def _read(self, names: Iterable[str]) -> dict[str, Any]:
        raw = self.table.raw
        return {name: stored for name in names if (stored := raw(name)) is not None}

    def _remember(self, items: dict[str, Any]) -> None:
        self._indexed.update(items)
        gaps = self.table.form.generated_gaps
        if self.table.is_incomplete and gaps is not None:
            for name, stored in items.items():
                with contextlib.suppress(msgspec.DecodeError):
                    self._incomplete.update([name] * gaps.in_stored(stored))

    def _entries(
        self, order: Entries, items: dict[str, Any], values: list[Any] | None = None
    ) -> list[Entry]:
        """The entries for stored values by name, which may be decoded already."""
        layout = order.layout
        with contextlib.suppress(Exception):
            return layout.entries([*items], values or [*map(layout.decode, items.values())])
        found = []
        for name, stored in items.items():
            with contextlib.suppress(Exception):  # commands that fetch this item report the error
                try:
                    found += layout.entries([name], [layout.decode_slowly(stored)])
                except msgspec.ValidationError:
                    known = order.defaulted.get(name) if self._indexed.get(name) is stored else None
                    if known is None:
                        known = layout.entries([name], [self.table.form.fetch(stored)])
                    if self._indexed.get(name) is stored:
                        order.defaulted[name] = known
                    found += known
        return found

    def entries_of(self, order: Entries, names: Iterable[str]) -> list[Entry]:
        """The entries that an index has for some items."""
        indexed = self._indexed
        items = {name: indexed[name] for name in names if name in indexed}
        return self._entries(order, items) if items else []

    def _refresh(self, names: Iterable[str]) -> None:
        indexed, new = self._indexed, self._read(names)
        changed = [name for name in names if indexed.get(name) is not new.get(name)]
        new = {name: new[name] for name in changed if name in new}
        before = [{*self.entries_of(order, changed)} for order in self.orders]
        for name in changed:
            self._incomplete.discard(name)
            if name not in new:
                del indexed[name]
        self._remember(new)
        for order, old in zip(self.orders, before, strict=True):
            for name in changed if order.defaulted else ():
                order.defaulted.pop(name, None)
            for entry in self._entries(order, new) if new else ():
                if entry in old:
                    old.remove(entry)
                else:
                    order.sorted.add(entry)
            for entry in old:
                order.sorted.remove(entry)

    def prepare(self) -> None:
        """Make the indexes usable for the running command. Raises TryAgain."""
        table = self.table
        self._complete()
        if self._incomplete and table.value_codec.generated_gaps and table.overlay is None:
            table.refuse_incomplete(f"an item of {table.title}")

    def check(self) -> None:
        table, changes = self.table, self.table.changes
        for order in self.orders:
            if not order.is_unique:
                continue
            items = {name: stored for name, stored in changes.items() if stored is not None}
            if not items:
                return
            self.prepare()
            owners: dict[Entry, list[str]] = {}
            entries = self._entries(order, items)
            for entry in entries:
                owners.setdefault(entry[:-1], []).append(entry[-1])
            for entry in entries:
                fields, name = entry[:-1], entry[-1]
                # Items that were equal before the index existed can still be edited.
                if entry in order.sorted and table.was_there(name):
                    continue
                stored = (entry[-1] for entry in order.sorted.irange(fields, (*fields, TOP)))
                others = [name for name in stored if name not in changes and table.was_there(name)]
                if others or len(owners[fields]) > 1:
                    what = " and ".join(order.layout.fields) or "value"
                    raise Duplicate(f"another item of {table.title} has the same {what}")


def _release(entries: Any) -> bool:
    """A background job that frees an index in steps."""
    del entries[-STEP_ITEMS:]
    return bool(entries)
