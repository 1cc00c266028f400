"""Builds a table's indexes from its committed items, and keeps them up to date.

To remove an item's old entries, we compute them again from the value that they were made from. That
is the one in the store, unless `_indexed` has another. The `reader` gives a value's indexed part,
and `...` stands for no part at all.

An unreadable item or a failing property must not keep a log entry from being applied. So we only
note those here, and the commands that depend on them get the error.
"""

from collections.abc import Collection, Iterator
from typing import Any, Final
from uuid import UUID

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._ahead import warm_names
from pyraft_fast._native._index import (
    Cutter,
    SortedEntries,
    entry_end,
    integer_end,
    integers_order,
    key_order,
    uuid_order,
)
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast.machines._indexes.entries import Entries
from pyraft_fast.machines._indexes.field_reader import FieldReader
from pyraft_fast.machines._indexes.layers import Layer
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.watchers import DerivedIndex

SORTED_PER_ITEM: Final = 16  # entries that a build can sort in the time that it reads one item


class CommittedIndexes(DerivedIndex):
    """The entries of all indexes of one table, so that a changed item is decoded only once."""

    def __init__(self, table: StoredDict) -> None:
        super().__init__(table)
        self.indexes: list[Entries] = []
        self.reader = FieldReader(table, [])
        # These repeat two attributes of each index, which compiled code finds faster here.
        self._cutters: list[Cutter | None] = []
        self._sorted: list[SortedEntries] = []
        # Whether ties are sorted by the decoded keys, so that 9 comes before 10, and not by names.
        self.sorts_keys = not table.has_str_keys
        # Keys that are ints, UUIDs or tuples of ints are sorted without decoding.
        # `plain_parts` has the classes in a tuple key if all are int or str, and is otherwise
        # empty.
        self._int_tuple_length = len(table.plain_parts) if str not in table.plain_parts else 0
        self._has_int_keys = table.key_form.kind is int
        self._has_uuid_keys = table.key_form.kind is UUID

        # The values that entries were made from, with None for no entries. An item is here while it
        # changes, if it has a saved part, or if a conversion or a default has replaced its value.
        self._indexed: dict[str, Any] = {}
        self._is_collecting = False  # the build adds each item, whatever its old value was
        # The indexed parts that might come out differently if they were decoded again, as with a
        # generated default or a property. Without them we could not find the entries to remove.
        self._saved_parts: dict[str, Any] = {}
        # The items that lack a generated default, and so are sorted by a value that this node has
        # made up. Until the leader has stored it, queries outside the pipeline can get TryAgain.
        self._incomplete: set[str] = set()

        # The subclass sets these for queries, and we invalidate them.
        self.is_ready = False  # the build is done, and no item is unreadable or incomplete
        self._layers: list[Layer] = []  # the `in_flight` layers of the indexes

    def add(self, index: Entries) -> None:
        """Add an index, before the first item."""
        self.indexes.append(index)
        self._cutters.append(index.layout.cutter)
        self._sorted.append(index.sorted)
        self.reader = FieldReader(self.table, [each.layout for each in self.indexes])

    # Following the store

    def _clear(self) -> None:
        for index in self.indexes:
            index.clear()
        self._sorted = [index.sorted for index in self.indexes]
        self.is_ready = False
        self._layers = []
        self._indexed = {}
        self._is_collecting = False
        self._saved_parts = {}
        self._incomplete = set()

    def _build(self, names: list[str]) -> Iterator[None]:
        """Collect the entries of these items, and then sort them.

        No entry is removed meanwhile, since `DerivedIndex` holds back the changed items until this
        method has finished.
        """
        for index in self.indexes:
            index.sorted.defer()
        self._is_collecting = True
        yield from super()._build(names)
        self._is_collecting = False
        for index in self.indexes:
            while index.sorted.merge(SORTED_PER_ITEM * thresholds.index_step_items):
                yield

    def note_old(self, name: str, stored: Any) -> None:
        """Keep the value that an item's entries were made from, until `update` replaces them."""
        if self._is_started:
            self._indexed.setdefault(name, stored)

    def _refresh(self, names: Collection[str]) -> None:
        """Replace the entries of these items by those of the values that are now in the store."""
        indexed = self._indexed
        table = self.table
        if len(names) > 2:
            warm_names(table.data, names)  # only prefetches memory, for speed

        for name in names:
            stored = get_untracked(table.data, name)
            old = None if self._is_collecting else indexed.get(name, stored)
            new = table.as_committed(name, stored)
            if old is not new:
                self._change(name, old, new)
            if new is not stored or (self._saved_parts and name in self._saved_parts):
                indexed[name] = new
            elif indexed:
                indexed.pop(name, None)

    def _change(self, name: str, old: Any, new: Any) -> None:
        """Follow an item from one value to another, in the quickest way that applies."""
        # A layer shows the changes in flight, as differences from the stored entries, which are
        # about to change. The names in its `unseen` are worked out again before the next query.
        for layer in self._layers:
            if layer.has_item(name):
                layer.unseen.add(name)

        if old is None:
            is_done = self._add_undecoded(name, new)
        else:
            is_done = self._has_same_fields(name, old, new)
        if not is_done:
            self._replace_entries(name, old, new)

    def _add_undecoded(self, name: str, stored: Any) -> bool:
        """Give a new item its entries, or return False if it has to be decoded."""
        end = self.end_of(name)
        entries = []
        for cutter in self._cutters:
            entry = None if cutter is None else cutter.entry(stored, end)
            if entry is None:
                return False
            entries.append(entry)
        for at in range(len(entries)):
            sorted_entries = self._sorted[at]
            sorted_entries.add(entries[at])
        return True

    def _has_same_fields(self, name: str, old: Any, new: Any) -> bool:
        """Whether the bytes alone show that an item keeps its entries."""
        # A saved part may depend on more than the indexed bytes. With an indexed property, which
        # can read any field, every item has one.
        if self._saved_parts and name in self._saved_parts:
            return False
        old_bytes = self.reader.indexed_bytes(old)
        return old_bytes is not None and old_bytes == self.reader.indexed_bytes(new)

    def _replace_entries(self, name: str, old: Any, new: Any) -> None:
        """Move the entries of an item from its old value to the new one. Either may be None."""
        end = self.end_of(name)
        before = self._entries_by_index(name, old, end, False)
        after = self._entries_by_index(name, new, end, True)
        for at in range(len(before)):
            if before[at] != after[at]:
                sorted_entries = self._sorted[at]
                for entry in before[at]:
                    sorted_entries.discard(entry)
                for entry in after[at]:
                    sorted_entries.add(entry)

    def _entries_by_index(self, name: str, stored: Any, end: bytes, is_new: bool) -> list[Any]:
        """The entries of a value that comes or goes. We decode it once, and only if we must."""
        if stored is None:
            return [()] * len(self._cutters)
        by_index = []
        part, is_decoded = ..., False
        for cutter in self._cutters:
            entry = None if cutter is None else cutter.entry(stored, end)
            if entry is not None:
                by_index.append([entry])
                continue
            if not is_decoded:
                part = self._read_new(name, stored) if is_new else self._forget(name, stored)
                is_decoded = True
            by_index.append(self.indexes[len(by_index)].layout.entries(part, end))
        return by_index

    def _forget(self, name: str, stored: Any) -> Any:
        """Return the indexed part of an item's old value, and drop what `_read_new` has noted."""
        part = self.part_of_stored(name, stored)
        self._saved_parts.pop(name, None)
        self._incomplete.discard(name)
        for index in self.indexes:
            index.gaps.pop(name, None)
            index.failures.pop(name, None)
        return part

    def _read_new(self, name: str, stored: Any) -> Any:
        """Return the indexed part of an item's new value, and note what queries must know of it."""
        reader = self.reader
        part = reader.read(stored)
        if reader.notes.lacks_generated:
            self._incomplete.add(name)
            self.is_ready = False
        if reader.is_unreadable:
            self._note_gaps(name, part)
        # The reader's flags describe its last `read`. `has_retried` means that its first way of
        # decoding has failed, so that the part comes from a fallback.
        if reader.notes.lacks_generated or reader.has_property or reader.has_retried:
            self._saved_parts[name] = part
        if reader.property_errors and not reader.is_unreadable:
            self._note_failures(name, part)
        return part

    def _note_gaps(self, name: str, part: Any) -> None:
        for index in self.indexes:
            gap = index.layout.gap_of(part)
            if gap is not None:
                index.gaps[name] = gap
                self.is_ready = False

    def _note_failures(self, name: str, part: Any) -> None:
        for index in self.indexes:
            prefix = index.layout.failure_of(part)
            if prefix is not None:
                index.failures[name] = prefix

    # From an item to its entries

    def _indexed_value(self, name: str) -> Any:
        return self._indexed.get(name, get_untracked(self.table.data, name))

    def part_of_stored(self, name: str, stored: Any) -> Any:
        """Return the indexed part of a stored value, or `...` if that cannot be read."""
        if self._saved_parts and name in self._saved_parts and self._indexed[name] is stored:
            return self._saved_parts[name]
        return self.reader.read(stored)

    def committed_part(self, name: str) -> Any:
        """The indexed part of an item that the indexes have."""
        return self.part_of_stored(name, self._indexed_value(name))

    def end_of(self, name: str) -> bytes:
        """Return the end of an item's entries: its key's sort key, to break ties, and its name."""
        if not self.sorts_keys:
            return entry_end(b"", name)
        end = integer_end(name) if self._has_int_keys else None
        if end is not None:
            return end
        key = uuid_order(name) if self._has_uuid_keys else None
        if self._int_tuple_length:
            key = integers_order(name, self._int_tuple_length)
        try:
            return entry_end(key or key_order(self.table.key_of(name)), name)
        except (TypeError, ValueError):  # fmt: skip
            # Such keys have no order but that of their text.
            return entry_end(b"", name)

    def entries_of_stored(self, index: Entries, name: str, stored: Any, end: bytes) -> list[bytes]:
        """The entries of a stored value or None, with this end. With b"", these are prefixes."""
        if stored is None:
            return []
        cutter = index.layout.cutter
        entry = None if cutter is None else cutter.entry(stored, end)
        if entry is not None:
            return [entry]
        return index.layout.entries(self.part_of_stored(name, stored), end)

    def stored_entries(self, index: Entries, name: str) -> list[bytes]:
        """The entries that an index has for an item."""
        return self.entries_of_stored(index, name, self._indexed_value(name), self.end_of(name))
