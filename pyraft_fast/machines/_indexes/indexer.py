"""Builds the indexes of a table from its stored bytes, and keeps them up to date.

Every node does this for every changed item, so we decode as little as we can. In order of cost:

- If the bytes of the indexed fields have not changed, the entries stay.
- For a new record, the sort keys of int and str fields are cut straight from its bytes.
- Otherwise we decode the item's *indexed part*: only the fields that some index uses.
- A property may use any field, so it needs the whole value.

To remove an item's old entries, we compute them again from its old stored value. Since None is a
valid field, `...` stands for a part or field that is missing or unreadable.

An unreadable item or a failing property must not keep a log entry from being applied. So we only
note those here, and the commands that depend on them get the error.

The order of calls
------------------
- `add` registers each index before the table is used.
- `View` calls `_build` for the existing items, and `_refresh` whenever changes have been stored.
  `table.raw` gives an item's committed value, even if it is due.
- A `Query` calls `prepare` unless we are ready, `with_in_flight` in a write, and `check_gaps`.
- The transaction calls `check` once a write's changes are encoded, and before it commits them.

An index's `Layout` has one *column* for each indexed field. Its `prefixes` turns an indexed part
into one prefix, or into one for each element of an indexed list. A *projection* is a codec that
decodes only the indexed fields. A `Layer` shows a sorted set with some items' entries replaced:
`put` takes an item's entries before and after, and `drop` takes that back. Its `unseen` has the
names whose entries are out of date, and the overlay adds to that set once we `subscribe`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress
from decimal import localcontext
from typing import Any, Final

import msgspec

from pyraft_fast._native._ahead import warm_names
from pyraft_fast._native._index import (
    SortedEntries,
    entry_end,
    integers_order,
    key_order,
    name_in,
    stored_fields_key,
)
from pyraft_fast._native._msgpack import new_reader, pick
from pyraft_fast._output.loggers import get_logger
from pyraft_fast.errors import CommandError, Duplicate
from pyraft_fast.machines._indexes.entries import Gap, Layout, projection, watched_fields
from pyraft_fast.machines._indexes.layers import TOP, EntrySet, Layer, rest_of, take
from pyraft_fast.machines._indexes.properties import evaluated
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.views import View
from pyraft_fast.machines._values.codecs import RecordCodec
from pyraft_fast.machines._values.codecs.base import Codec
from pyraft_fast.machines._values.plain import decode, encode
from pyraft_fast.machines._values.value_type import noting

logger = get_logger(__name__)

PAGE_ENTRIES: Final = 64  # taken at a time, where some may be filtered out
SAMPLE_STRIDE: Final = 64  # a build begins with every 64th item


class Entries:
    """The sorted entries of one index. With `has_none`, a range includes those with a None."""

    def __init__(self, layout: Layout, is_unique: bool, name: str = "") -> None:
        self.name = name
        self.layout = layout
        self.is_unique = is_unique
        self.sorted = SortedEntries()
        self.gaps: dict[str, Gap] = {}  # by name: the unreadable items that it lacks
        self.bit = 0  # stands for it in a `FieldWatch`
        self.in_flight: Layer | None = None  # as of the write pipeline's last query

    def extend(self, entries: list[bytes]) -> None:
        """Add entries. This remains for programs that were written for pyraft-fast 0.5."""
        for entry in entries:
            self.sorted.add(entry)

    def take(
        self, first: bytes, end: bytes, reverse: bool, limit: int, has_none: bool
    ) -> list[bytes]:
        """Up to `limit` entries from `first` up to `end`."""
        return take(self.sorted, first, end, reverse, limit, has_none)

    def between(
        self, first: bytes, end: bytes, reverse: bool = False, has_none: bool = False
    ) -> Iterator[bytes]:
        """Yield all entries from `first` up to `end`."""
        return _all_between(self.sorted, first, end, reverse, has_none)


def _all_between(
    entries: EntrySet, first: bytes, end: bytes, reverse: bool = False, has_none: bool = False
) -> Iterator[bytes]:
    while page := take(entries, first, end, reverse, PAGE_ENTRIES, has_none):
        yield from page
        if len(page) < PAGE_ENTRIES:
            return
        first, end = rest_of(first, end, reverse, page[-1])


class Indexer(View):
    """Maintains all indexes of one table, and checks writes against the unique ones."""

    def __init__(self, table: StoredDict) -> None:
        super().__init__(table)
        self.indexes: list[Entries] = []
        # Whether ties are sorted by the decoded keys, so that 9 comes before 10, and not by names.
        self.sorts_keys = not table.has_str_keys
        # True if the build is done and no item is unreadable or incomplete, so that queries can
        # skip `prepare`.
        self.is_ready = False
        self.watched_fields: dict[str, Any] | None = None  # the fields that `OwnChanges` watches
        self._layers: list[Layer] = []  # the `in_flight` layers of the indexes

        self._projection: Codec = table.form.codec  # reads only the indexed fields
        self._picked_names: tuple[bytes, ...] | None = None  # their encoded names, for a record
        # The encoded names and the kinds of each index's columns; see `stored_fields_key`.
        self._plain_columns: list[tuple[Any, bytes]] = []
        # The length of the keys, if they are tuples of ints. Those are sorted without decoding.
        self._integer_parts = len(table.plain_parts) if str not in table.plain_parts else 0
        self._reads_all = False  # whether to try the whole value before the projection
        self._notes = noting()  # decoding sets its `lacks_generated` if it has made up a default

        self._indexed: dict[str, Any] = {}  # the stored values that the entries were made from
        # The indexed parts that might come out differently if they were decoded again, as with a
        # generated default or a property. Without them we could not find the entries to remove.
        self._saved_parts: dict[str, Any] = {}
        self._incomplete: set[str] = set()  # the items that lack a generated default
        self._parts: dict[str, Codec] = {}  # each reads one indexed field of a record
        # The paths of all indexed fields, if one is a property.
        self._paths: list[tuple[str, ...]] = []

        # The errors of the properties that were evaluated last.
        self._failures: list[str] = []
        self._has_failed = False  # the item that was read last is unreadable
        self._is_irregular = False  # the first attempt to decode that item has failed
        self._has_warned = False

    def add(self, index: Entries) -> None:
        """Add an index, before the first item."""
        # The mask has 64 bits. Indexes that share one only cause each other needless updates.
        index.bit = 1 << (len(self.indexes) % 64)
        self.indexes.append(index)
        self._plain_columns.append((index.layout.plain_names, index.layout.kinds))

        columns = [column for each in self.indexes for column in each.layout.columns]
        paths = [column.path for column in columns]
        self._paths = paths if any(column.has_property for column in columns) else []
        used = [(column.path, each.bit) for each in self.indexes for column in each.layout.columns]
        self.watched_fields = None if self._paths else watched_fields(used)

        part = projection(self.table.form.codec, paths)
        self._projection = part
        self._picked_names = None
        # A property needs the whole value. A *simple* value, such as an int, is stored as it is, so
        # it has no fields to skip.
        self._reads_all = bool(self._paths) or self.table.form.is_simple
        # The projection of a record with named fields reads into a dict. Only then can we cut
        # single fields out of the bytes.
        if type(part) is RecordCodec and part.cls is dict:
            self._picked_names = tuple([encode(field.stored_name) for field, _ in part.fields])
            self._parts = {
                name: projection(self.table.form.codec, [path for path in paths if path[0] == name])
                for name, *_ in paths
            }

    def _clear(self) -> None:
        for index in self.indexes:
            index.sorted = SortedEntries()
            index.gaps = {}
            index.in_flight = None
        self.is_ready = False
        self._layers = []
        self._indexed = {}
        self._saved_parts = {}
        self._incomplete = set()

    def _build(self, names: list[str]) -> Iterator[None]:
        """Add these items with a sample sort, since one large sort would stall the node.

        We first insert a sample. Its pages then serve as buckets, which collect the other entries
        unsorted. Finally each step sorts one bucket. No entry is removed meanwhile, since `View`
        holds back the changed items until this method has finished.
        """
        yield from super()._build(names[::SAMPLE_STRIDE])
        del names[::SAMPLE_STRIDE]
        for index in self.indexes:
            # From now on, `add` only appends to a bucket. Each `merge` sorts one of them.
            index.sorted.defer()
        yield from super()._build(names)
        for index in self.indexes:
            while index.sorted.merge():
                yield

    def end_of(self, name: str) -> bytes:
        """Return the end of an item's entries: its key's sort key, to break ties, and its name."""
        table = self.table
        try:
            if not self.sorts_keys:
                return entry_end(b"", name)
            key = integers_order(name, self._integer_parts) if self._integer_parts else None
            return entry_end(key or key_order(table.key_of(name)), name)
        except (TypeError, ValueError):  # such keys have no order but that of their text
            return entry_end(b"", name)

    def indexed_part(self, value: Any) -> Any:
        """Return the indexed part of a decoded value. Errors of properties go to `_failures`."""
        self._failures.clear()
        if not self._paths:
            return value
        # Use the commands' decimal context, since a handler may have changed that of the thread.
        with localcontext(self.table.transaction.decimals):
            return evaluated(value, self._paths, self._failures)

    def indexed_part_of_copy(self, value: Any) -> Any:
        """Like `indexed_part`, for an object that the running command holds.

        Properties get a copy. If one sorted a list in place, the write would store that change.
        """
        if self._paths:
            with suppress(msgspec.ValidationError, TypeError, ValueError):  # it is not valid yet
                value = self.table.form.fetch(self.table.form.keep(value))
        return self.indexed_part(value)

    def entries_of_object(self, index: Entries, name: str, value: Any) -> list[bytes]:
        """Return the entries of an object that the running command holds.

        A field may have a class without a sort key, such as a number of numpy, which storing would
        convert. In that case we encode the object, and index the result.
        """
        try:
            return self.entries_from(index, name, self.indexed_part_of_copy(value))
        except TypeError:
            if self.is_replayed():  # it must fail as it does on nodes with an earlier release
                raise
        part = self.part_of_stored(name, self.table.form.keep(value))
        return self.entries_from(index, name, part)

    def part_of_stored(self, name: str, stored: Any) -> Any:
        """The indexed part of a stored value, or `...` if that cannot be read.

        Whenever it decodes, it sets `_has_failed`, `_is_irregular` and `_notes` for `_refresh`.
        """
        if self._saved_parts and name in self._saved_parts and self._indexed[name] is stored:
            return self._saved_parts[name]

        # Either way of decoding can fail where the other works. The projection fails if a default
        # needs a field that it skips, and the whole value fails if any field is unreadable.
        # Decoding runs the program's code, so even a `sys.exit()` there must not escape.
        self._notes.lacks_generated = self._has_failed = self._is_irregular = False
        try:
            return self._read(stored, self._reads_all)
        except (Exception, SystemExit):
            self._is_irregular = True
            self._has_failed = bool(self._paths)  # the projection cannot evaluate properties
        try:
            return self._read(stored, not self._reads_all)
        except (Exception, SystemExit):
            self._has_failed = True
        return self._read_apart(stored)

    def _read(self, stored: Any, reads_all: bool) -> Any:
        if reads_all:
            return self.indexed_part(self.table.form.fetch(stored, self._notes))
        source = new_reader(self._picked(stored) or stored, decode)
        return self._projection.read(source, self._notes)

    def _picked(self, stored: Any) -> bytes | None:
        """Cut the indexed fields out of a stored record. Returns None if that cannot be done."""
        if self._picked_names is None or type(stored) is not bytes:
            return None
        return pick(stored, self._picked_names)

    def _has_same_fields(self, name: str, old: Any, new: Any) -> bool:
        """Whether the bytes alone show that an item keeps its entries."""
        # A saved part may depend on more than the picked bytes. With an indexed property, which can
        # read any field, every item has one.
        if self._saved_parts and name in self._saved_parts:
            return False
        picked = self._picked(old)
        return picked is not None and picked == self._picked(new)

    def _plain_prefixes(self, stored: Any) -> list[bytes] | None:
        """The sort key of a record's fields in each index, if none needs decoding."""
        if type(stored) is not bytes:
            return None
        prefixes = []
        for names, kinds in self._plain_columns:
            prefix = None if names is None else stored_fields_key(stored, names, kinds)
            if prefix is None:
                return None
            prefixes.append(prefix)
        return prefixes

    def _add_plain(self, name: str, stored: Any) -> bool:
        """Give a new item its entries, or return False if it has to be decoded."""
        prefixes = self._plain_prefixes(stored)
        if prefixes is None:
            return False
        end = self.end_of(name)
        for at, prefix in enumerate(prefixes):
            self.indexes[at].sorted.add(prefix + end)
        return True

    def _entries_of_stored(self, index: Entries, name: str, stored: Any) -> list[bytes]:
        if stored is None:
            return []
        prefixes = self._plain_prefixes(stored)
        if prefixes is not None:
            return [prefixes[self.indexes.index(index)] + self.end_of(name)]
        return self.entries_from(index, name, self.part_of_stored(name, stored))

    def _read_apart(self, stored: Any) -> Any:
        """Decode each indexed field by itself, with `...` for those that fail.

        A newer enum member in `state` must not hide the item from a unique index on `invoice`.
        """
        fields: dict[str, Any] = {}
        for name, part in self._parts.items():
            try:
                fields |= part.lift(decode(stored), self._notes)
            except (Exception, SystemExit):
                fields[name] = ...
        return fields or ...

    def fields_of(self, name: str) -> Any:
        """The indexed part of an item that the indexes have."""
        return self.part_of_stored(name, self._indexed[name])

    def entries_from(self, index: Entries, name: str, part: Any) -> list[bytes]:
        """The entries of an item with this indexed part. `...` stands for no item."""
        if part is ...:
            return []
        end = self.end_of(name)
        return [prefix + end for prefix in index.layout.prefixes(part)]

    def stored_entries(self, index: Entries, name: str) -> list[bytes]:
        """The entries that an index has for an item."""
        return self._entries_of_stored(index, name, self._indexed.get(name))

    def with_in_flight(self, index: Entries) -> EntrySet:
        """Return the entries of an index, with the changes in flight if the command sees those."""
        overlay = self.table.overlay
        layer = index.in_flight
        if overlay is None or not overlay.items:
            return index.sorted

        # The overlay drops a subscriber that lags too far behind. We then start a new layer, for
        # which `subscribe` gives us the names of all items in flight.
        if layer is None or not overlay.is_subscribed(index, layer.unseen):
            layer = index.in_flight = Layer(index.sorted)
            layer.unseen = overlay.subscribe(index)
            self._layers = [each.in_flight for each in self.indexes if each.in_flight is not None]

        # Take the set away while we work. If a time limit interrupts us, `is_subscribed` fails the
        # next time, and the half-updated layer is replaced.
        unseen, layer.unseen = layer.unseen, set()
        for name in unseen:
            if name in overlay.items:
                after = self._entries_of_stored(index, name, overlay.items[name])
                layer.put(name, self.stored_entries(index, name), after)
            else:
                layer.drop(name)
        unseen.clear()
        layer.unseen = unseen
        return layer

    def _refresh(self, names: Collection[str]) -> None:
        """Replace the entries of these items by those of the values that are now in the store."""
        indexed = self._indexed
        table = self.table
        notes = self._notes
        if len(names) > 2:
            # Prefetch the items' slots in both dicts.
            warm_names(indexed, names)
            warm_names(table.data, names)

        for name in names:
            old = indexed.get(name)
            new = table.raw(name)
            if old is new:
                continue

            # A layer records how it differs from the stored entries, which are about to change.
            for layer in self._layers:
                if name in layer.items:
                    layer.unseen.add(name)

            if old is None:
                is_done = self._add_plain(name, new)
            else:
                is_done = self._has_same_fields(name, old, new)
            if is_done:
                indexed[name] = new
                continue

            before = after = ...
            if old is not None:
                before = self.part_of_stored(name, old)
                self._saved_parts.pop(name, None)
                self._incomplete.discard(name)
                for index in self.indexes:
                    index.gaps.pop(name, None)
                del indexed[name]
            if new is not None:
                after = self.part_of_stored(name, new)
                indexed[name] = new
                if notes.lacks_generated:
                    self._incomplete.add(name)
                    self.is_ready = False
                if self._has_failed:
                    self._note_gaps(name, after)
                if notes.lacks_generated or self._paths or self._is_irregular:
                    self._saved_parts[name] = after
                if self._failures and not self._has_warned:
                    self._warn_failed_property(name)

            end = self.end_of(name)
            for index in self.indexes:
                # Remove the entries of the part `before`, and add those of `after`.
                index.sorted.replace(index.layout.steps, index.layout.list_path, before, after, end)

    def _warn_failed_property(self, name: str) -> None:
        self._has_warned = True
        logger.warning(
            "an index leaves out %s[%.100r], and any other item like it: %s",
            self.table.store_name,
            name,
            self._failures[0],
        )

    def _note_gaps(self, name: str, part: Any) -> None:
        for index in self.indexes:
            gap = index.layout.gap_of(part)
            if gap is not None:
                index.gaps[name] = gap
                self.is_ready = False

    def is_replayed(self) -> bool:
        """Whether every node runs this write, at a level that has the earlier rules for queries.

        Some nodes may then have an earlier release. The write must succeed or fail here exactly as
        it does there, or the states would diverge.
        """
        transaction = self.table.transaction
        return not transaction.rules.has_exact_queries and transaction.is_replicated_write()

    def has_key_ranges(self) -> bool:
        """Whether the running command may ask an index by key for a value or range."""
        transaction = self.table.transaction
        return transaction.rules.has_key_ranges or not transaction.is_replicated_write()

    def prepare(self, index: Entries) -> None:
        """Finish building the indexes. Raises TryAgain if the command cannot use this one."""
        table = self.table
        self._complete()
        self.is_ready = not self._incomplete and not any(other.gaps for other in self.indexes)

        # In a replayed write, one unreadable item fails every query, whatever its range. Fetching
        # the item raises the error. Other commands fail only if `check_gaps` finds it in range.
        if index.gaps and self.is_replayed():
            has_property = any(column.has_property for column in index.layout.columns)
            # In an old log, where `computes_writes` is false, only an index over a property fails.
            # Other indexes leave the item out.
            if has_property or table.transaction.rules.computes_writes:
                for name in index.gaps:
                    table.fetch(name)

        # An item that lacks a generated default is sorted by a value that this node has made up. So
        # the command gets TryAgain until the default is stored. Only a write in the pipeline, which
        # has an `overlay`, may go on, since no other node repeats it. `_incomplete` has the items
        # that we found lacking, `is_incomplete` says that the catalog still expects such items, and
        # `has_generated` that the values' type has such a default.
        lacks_default = self._incomplete and table.is_incomplete and table.value_codec.has_generated
        if lacks_default and table.overlay is None:
            table.refuse_incomplete(f"an item of {table.store_name}")

    def check_gaps(self, index: Entries, first: bytes, end: bytes, equal_fields: int) -> None:
        """Raise TryAgain if an unreadable item may lie between two entries.

        So Ann's meeting with an unreadable time fails `by_owner["ann"]`, but not `by_owner["bob"]`.
        The query allows only one value for each of its first `equal_fields`.
        """
        if self.is_replayed():
            return  # `prepare` has decided for the whole index
        for name, gap in index.gaps.items():
            # The unreadable field is an enum, a literal or a str, and the query asks for one value
            # of it. This release can read that value, so the item cannot have it.
            if gap.is_label and gap.known_fields < equal_fields:
                continue
            # `gap.prefix` covers the readable fields before the first unreadable one. The item
            # could be anywhere among the entries with that prefix, so test if they overlap the
            # range.
            if first < gap.prefix + TOP and gap.prefix < end:
                self.table.fetch(name)  # raises, unless the command has replaced the item

    def check(self) -> None:
        """Raise CommandError if the write makes an indexed property fail, or adds a duplicate."""
        if self._paths:
            for name, stored in self.table.changes.items():
                # Items that failed before the index existed can still be edited.
                failure = self._failure(stored)
                if failure and not self._failure(self.table.before(name)):
                    command = self.table.transaction.command
                    store_name = self.table.store_name
                    raise CommandError(f"{command} cannot index {store_name}[{name!r}]: {failure}")

        for index in self.indexes:
            if index.is_unique:
                self._check_unique(index)

    def _failure(self, stored: Any) -> str:
        """Why an indexed property fails for a stored value, or "".

        A missing or unreadable value gives "", since no property can run on it.
        """
        self._failures.clear()
        with suppress(msgspec.ValidationError):
            self.indexed_part(None if stored is None else self.table.form.fetch(stored))
        return next(iter(self._failures), "")

    def _check_unique(self, index: Entries) -> None:
        """Raise Duplicate if the write gives an item the same fields as another.

        Only the final state counts, so a write may swap the values of two items.
        """
        table = self.table
        changes = self.table.changes
        owners: dict[bytes, list[str]] = {}  # the changed items, by the prefixes that they get
        for name, stored in changes.items():
            if stored is not None:
                # `walk_max` limits the size of the tables that a `migrate` may loop over, and using
                # an index counts as a loop. For a larger table `prepare` raises, which moves the
                # migration to a child process. So we call it then even if we are ready.
                if not self.is_ready or table.transaction.walk_max:
                    self.prepare(index)
                for prefix in index.layout.prefixes(self.part_of_stored(name, stored)):
                    if not prefix.startswith(TOP):  # any number of items may have None
                        owners.setdefault(prefix, []).append(name)
        if not owners:
            return

        entries = self.with_in_flight(index)
        for prefix, names in owners.items():
            # Items that were equal before the index existed can still be edited.
            existing = filter(table.was_there, names)
            had_prefix = [name for name in existing if prefix + self.end_of(name) in entries]
            if had_prefix == names:
                continue
            if index.gaps:
                self.check_gaps(index, prefix, prefix + TOP, len(index.layout.columns))

            # The error names the item that had these fields first, if there is one.
            for other in map(name_in, _all_between(entries, prefix, prefix + TOP)):
                # The entries do not show this write's changes; `owners` covers those items. An
                # expired item may still have its entries, but `was_there` is false for it.
                if other not in changes and table.was_there(other):
                    raise self._duplicate_error(index, other)
            if len(names) > 1:
                raise self._duplicate_error(index, (had_prefix or names)[0])

    def _duplicate_error(self, index: Entries, owner: str) -> Duplicate:
        key = self.table.key_of(owner)
        error = Duplicate(
            f"another item of {self.table.store_name} has the same {index.layout.title}: the key "
            f"{key!r:.100}, in the index {index.name}"
        )
        error.index = index.name
        error.key = key
        return error
