"""Makes a table's indexes usable for the running command, and checks its changes against them.

The base class has the entries of the committed items. A command needs three more things:

- `with_in_flight` shows a write the changes of earlier writes that are not applied yet.
- `prepare`, `check_gaps` and `check_failures` raise where this node could give a wrong result.
- `check` refuses a write that breaks a unique index. The transaction calls it before it commits.
"""

import sys
from typing import Any

from pyraft_fast._native._index import name_in
from pyraft_fast.errors import CommandError, Duplicate
from pyraft_fast.machines._indexes.committed import CommittedIndexes
from pyraft_fast.machines._indexes.entries import Entries
from pyraft_fast.machines._indexes.layers import TOP, EntrySet, Layer, all_between
from pyraft_fast.machines._state.tables import StoredDict


class Indexer(CommittedIndexes):
    """All indexes of one table, as commands use them."""

    def __init__(self, table: StoredDict) -> None:
        super().__init__(table)
        # The fields in which a `FieldWatch` looks for changes in place. None stands for all.
        self.watched_fields: dict[str, Any] | None = None

    def add(self, index: Entries) -> None:
        """Add an index, and watch its fields."""
        # A `FieldWatch` tells indexes apart by their bits in a 64-bit mask. Beyond 64 indexes, some
        # share a bit, which only causes needless updates.
        index.bit = 1 << (len(self.indexes) % 64)
        super().add(index)
        paths = [(column.path, each.bit) for each in self.indexes for column in each.layout.columns]
        # A property may read any field, so then all must be watched.
        self.watched_fields = None if self.reader.has_property else _watch_tree(paths)

    # For queries

    def prepare(self, index: Entries) -> None:
        """Finish building the indexes. Raises TryAgain if the command cannot use this one.

        In a `migrate`, using an index counts as a scan. So `finish_build` raises TooManyItems if
        the table exceeds `scan_items_max`, and `migrate` is run again without that limit.
        """
        table = self.table
        self.finish_build()
        # `is_ready` lets callers skip this method. The base class clears it when it meets a gap, or
        # an item that lacks a generated default, which it lists in `_incomplete`.
        self.is_ready = not self._incomplete and not any(other.gaps for other in self.indexes)
        if index.gaps and self.has_old_query_rules():
            self._refuse_any_gap(index)

        # The items in `_incomplete` are sorted by defaults that this node has made up, and
        # `table.is_incomplete` says that the leader has yet to store the real ones. Until then, the
        # command gets TryAgain, since nodes would disagree on the order. A write in the pipeline,
        # which has an `overlay`, may use the made-up order: it runs on one node, and all others
        # store its result.
        awaits_defaults = table.is_incomplete and table.value_codec.has_generated
        if self._incomplete and awaits_defaults and table.overlay is None:
            table.refuse_incomplete(f"an item of {table.store_name}")

    def check_gaps(self, index: Entries, first: bytes, end: bytes, equal_fields: int) -> None:
        """Raise TryAgain if an unreadable item may lie between two entries.

        So Ann's meeting with an unreadable time fails `by_owner["ann"]`, but not `by_owner["bob"]`.
        The query allows only one value for each of its first `equal_fields`.
        """
        if self.has_old_query_rules():
            return  # `prepare` has decided for the whole index
        for name, gap in index.gaps.items():
            # The query asks for one value of the unreadable field. We can read that value, so the
            # item has another (see `Column.unreadable_is_unequal`).
            if gap.unreadable_is_unequal and gap.known_fields < equal_fields:
                continue
            # `gap.prefix` covers the readable fields before the first unreadable one. The item
            # could be anywhere among the entries with that prefix, so test if they overlap the
            # range.
            if first < gap.prefix + TOP and gap.prefix < end:
                self.table.fetch(name)  # raises, unless the command has replaced the item

    def check_failures(self, index: Entries, first: bytes, end: bytes) -> None:
        """Raise CommandError if an item whose property fails may lie between two entries."""
        table = self.table
        for name, prefix in index.failures.items():
            if first < prefix + TOP and prefix < end and table.has(name):
                # This command, or a write in flight, may have corrected the item.
                part = self.reader.indexed_part_of_copy(table.fetch(name))
                if index.layout.failure_of(part) is not None:
                    raise CommandError(
                        f"{index.name} would miss {table.store_name}[{name!r:.100}], for which "
                        f"{self.reader.property_errors[0]}. Correct that item or the property"
                    )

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
            # A layer depends on the committed entries of its items. When those change, the base
            # class finds the layer in this list, and adds the item to its `unseen`.
            self._layers = [each.in_flight for each in self.indexes if each.in_flight is not None]

        # Take the set away while we work. If a time limit interrupts us, `is_subscribed` fails the
        # next time, and the half-updated layer is replaced.
        unseen, layer.unseen = layer.unseen, set()
        for name in unseen:
            if name in overlay.items:
                after = self.entries_of_stored(index, name, overlay.items[name], self.end_of(name))
                layer.put(name, self.stored_entries(index, name), after)
            else:
                layer.drop(name)
        unseen.clear()
        layer.unseen = unseen
        return layer

    def entries_of_object(self, index: Entries, name: str, value: Any) -> list[bytes]:
        """Return the entries of an object that the running command holds.

        A field may have a class without a sort key, such as a number of numpy, which storing would
        convert. In that case we encode the object, and index the result.
        """
        end = self.end_of(name)
        try:
            return index.layout.entries(self.reader.indexed_part_of_copy(value), end)
        except TypeError:
            # Other nodes may lack the fallback below, and the write must fail on all alike.
            if self.has_old_query_rules():
                raise
        return self.entries_of_stored(index, name, self.table.form.keep(value), end)

    # For writes

    def check(self) -> None:
        """Raise CommandError if the write makes an indexed property fail, or adds a duplicate."""
        if self.reader.has_property:
            for name, stored in self.table.changes.items():
                # Items that failed before the index existed can still be edited.
                failure = self.reader.property_error(stored)
                if failure and not self.reader.property_error(self.table.stored_or_default(name)):
                    command = self.table.transaction.command
                    store_name = self.table.store_name
                    raise CommandError(f"{command} cannot index {store_name}[{name!r}]: {failure}")

        for index in self.indexes:
            if index.is_unique:
                self._check_unique(index)

    def _check_unique(self, index: Entries) -> None:
        """Raise Duplicate if the write gives an item the same fields as another.

        Only the final state counts, so a write may swap the values of two items.
        """
        table = self.table
        changes = self.table.changes
        # The changed items, by the prefixes that they get.
        names_by_prefix: dict[bytes, list[str]] = {}
        for name, stored in changes.items():
            if stored is not None:
                # A `migrate` needs `prepare` even if the indexes are ready, for its scan limit.
                if not self.is_ready or table.transaction.scan_items_max:
                    self.prepare(index)
                for prefix in self.entries_of_stored(index, name, stored, b""):
                    if not prefix.startswith(TOP):  # any number of items may have None
                        names_by_prefix.setdefault(prefix, []).append(name)
        if not names_by_prefix:
            return

        entries = self.with_in_flight(index)
        for prefix, names in names_by_prefix.items():
            if len(names) == 1 and not index.gaps and not entries.count(prefix, prefix + TOP):
                continue
            # Items that were equal before the index existed can still be edited, so we check a
            # prefix only if it is new for some item. `end_of` gives the rest of an item's entry.
            existing = filter(table.existed_before, names)
            had_prefix = [name for name in existing if prefix + self.end_of(name) in entries]
            if had_prefix == names:
                continue
            if index.gaps:
                self.check_gaps(index, prefix, prefix + TOP, len(index.layout.columns))

            # The error names the item that had these fields first, if there is one.
            for other in map(name_in, all_between(entries, prefix, prefix + TOP)):
                # The entries do not show this write's changes; `names_by_prefix` covers those
                # items. An expired item may still have its entries, but `existed_before` is false
                # for it.
                if other not in changes and table.existed_before(other):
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

    # For earlier levels

    def has_old_query_rules(self) -> bool:
        """Whether every node runs this write, at a level that has the earlier rules for queries.

        Some nodes may then have an earlier release. The write must succeed or fail here exactly as
        it does there, or the states would diverge.
        """
        transaction = self.table.transaction
        return not transaction.rules.has_exact_queries and transaction.is_replicated_write()

    def has_key_ranges(self) -> bool:
        """Whether the running command may use subscripts and bounds on an `Index.by_key`.

        Such an index sorts a table by its keys. Below level 8, some nodes may only be able to walk
        it as a whole, so a write that every node runs must not select from it.
        """
        transaction = self.table.transaction
        return transaction.rules.has_key_ranges or not transaction.is_replicated_write()

    def _refuse_any_gap(self, index: Entries) -> None:
        """Fail a query for any unreadable item, whatever its range, as earlier releases did."""
        # In an old log, only an index over a property fails. Other indexes leave the item out.
        has_property = any(column.has_property for column in index.layout.columns)
        if has_property or self.table.transaction.rules.computes_writes:
            for name in index.gaps:
                self.table.fetch(name)  # raises the item's error


def _watch_tree(paths: list[tuple[tuple[str, ...], int]]) -> dict[str, Any] | None:
    """Merge paths, each with the bit of its index, into the tree that a `FieldWatch` takes.

    "address.city" with bit 1 and "address.zip" with bit 2 give the following, in which None stands
    for a whole value:

        {"address": (3, {"city": (1, None), "zip": (2, None)})}
    """
    if not all(path for path, _ in paths):
        return None
    fields = {}
    for name in {path[0] for path, _ in paths}:
        rests = [(path[1:], bit) for path, bit in paths if path[0] == name]
        # The set counts each bit once, so the sum is their bitwise or.
        fields[sys.intern(name)] = sum({bit for _, bit in rests}), _watch_tree(rests)
    return fields
