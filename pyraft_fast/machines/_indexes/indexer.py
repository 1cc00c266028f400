"""Builds the indexes of a table from its stored bytes, and keeps them up to date."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, Final

from pyraft_fast._native._index import SortedEntries, comparable, entry_end, name_in, sort_key
from pyraft_fast.errors import Duplicate
from pyraft_fast.machines._indexes.entries import TOP, Layout, projection
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.views import View
from pyraft_fast.machines._values.plain import decode
from pyraft_fast.machines._values.value_type import noting

PAGE_ENTRIES: Final = 64  # taken at a time, where some may be filtered out
SAMPLE_STRIDE: Final = 64


class Entries:
    """The sorted entries of one index."""

    def __init__(self, layout: Layout, is_unique: bool) -> None:
        self.layout = layout
        self.is_unique = is_unique
        self.sorted = SortedEntries()

    def between(self, first: bytes, end: bytes, reverse: bool = False) -> Iterator[bytes]:
        """The entries from `first` up to `end`."""
        while found := self.sorted.between(first, end, reverse, PAGE_ENTRIES):
            yield from found
            first, end = (first, found[-1]) if reverse else (found[-1] + b"\0", end)


class Indexer(View):
    """All indexes of one table."""

    def __init__(self, table: StoredDict) -> None:
        super().__init__(table)
        self.orders: list[Entries] = []
        self.key_of = None if table.has_texts else table.names.key  # so that 9 comes before 10
        self._reader: Any = None  # of the indexed fields
        self._notes = noting()
        self._indexed: dict[str, Any] = {}  # the stored values that the entries were made from
        # The fields of items that lack a generated default, which would differ the next time.
        self._incomplete: dict[str, Any] = {}

    def add(self, order: Entries) -> None:
        """Add an index, before the first item."""
        self.orders.append(order)
        paths = [column.path for order in self.orders for column in order.layout.columns]
        self._reader = projection(self.table.form.codec, paths)

    def _clear(self) -> None:
        for order in self.orders:
            order.sorted = SortedEntries()
        self._indexed, self._incomplete = {}, {}

    def _build(self, names: list[str]) -> Iterator[None]:
        """A sample sort: the pages of a sample are the buckets, and each is sorted by itself."""
        yield from super()._build(names[::SAMPLE_STRIDE])
        del names[::SAMPLE_STRIDE]
        for order in self.orders:
            order.sorted.defer()
        yield from super()._build(names)
        for order in self.orders:
            while order.sorted.merge():
                yield

    def end_of(self, name: str) -> bytes:
        """The part of an item's entries that follows its fields."""
        try:
            key = b"" if self.key_of is None else sort_key(comparable(self.key_of(name)))
            return entry_end(key, name)
        except (TypeError, ValueError):  # such keys have no order but that of their text
            return entry_end(b"", name)

    def _fields(self, name: str, stored: Any) -> Any:
        """The indexed part of a stored value, or None if that cannot be read."""
        if self._incomplete and name in self._incomplete and self._indexed[name] is stored:
            return self._incomplete[name]
        form, notes = self.table.form, self._notes
        notes.lacks_generated = False
        try:
            return (
                form.fetch(stored) if form.is_simple else self._reader.lift(decode(stored), notes)
            )
        except Exception:  # such as a default that depends on another field
            try:
                return form.fetch(stored, notes)
            except Exception:  # commands that fetch this item report the error
                return None

    def fields_of(self, name: str) -> Any:
        """The indexed part of an item that the indexes have."""
        return self._fields(name, self._indexed[name])

    def entries_of(self, order: Entries, names: Iterable[str]) -> list[bytes]:
        """The entries that an index has for some items."""
        return [
            prefix + self.end_of(name)
            for name in names
            if name in self._indexed
            for prefix in order.layout.prefixes(self.fields_of(name))
        ]

    def _refresh(self, names: Iterable[str]) -> None:
        indexed, raw, notes = self._indexed, self.table.raw, self._notes
        for name in names:
            old, new = indexed.get(name), raw(name)
            if old is new:
                continue
            before = after = None
            if old is not None:
                before = self._fields(name, old)
                self._incomplete.pop(name, None)
                del indexed[name]
            if new is not None:
                after, indexed[name] = self._fields(name, new), new
                if notes.lacks_generated:
                    self._incomplete[name] = after
            end = self.end_of(name)
            for order in self.orders:
                order.sorted.replace(order.layout.steps, order.layout.list_path, before, after, end)

    def prepare(self) -> None:
        """Make the indexes usable for the running command. Raises TryAgain."""
        table = self.table
        self._complete()
        is_open = self._incomplete and table.is_incomplete and table.value_codec.has_generated
        if is_open and table.overlay is None:
            table.refuse_incomplete(f"an item of {table.title}")

    def check(self) -> None:
        for order in self.orders:
            if order.is_unique:
                self._check_unique(order)

    def _check_unique(self, order: Entries) -> None:
        table, changes = self.table, self.table.changes
        owners: dict[bytes, list[str]] = {}
        for name, stored in changes.items():
            if stored is not None:
                self.prepare()
                for prefix in order.layout.prefixes(self._fields(name, stored)):
                    owners.setdefault(prefix, []).append(name)
        for prefix, names in owners.items():
            # Items that were equal before the index existed can still be edited.
            if all(table.was_there(n) and prefix + self.end_of(n) in order.sorted for n in names):
                continue
            others = map(name_in, order.between(prefix, prefix + TOP))
            if names[1:] or any(n not in changes and table.was_there(n) for n in others):
                what = " and ".join(order.layout.fields) or "value"
                raise Duplicate(f"another item of {table.title} has the same {what}")
