"""The index entries of the running command's own changes to one table.

A query brings its index up to date with the items that have changed since the last query. The table
reports those that are set or removed, and a `FieldWatch` finds those that are changed in place.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._native._watch import FieldWatch
from pyraft_fast.machines._indexes.layers import EntrySet, Layer

if TYPE_CHECKING:
    from pyraft_fast.machines._indexes.indexer import Entries, Indexer

HIDING_COST: Final = 4  # entries that a query can filter in the time that hiding an item takes


class OwnLayer(Layer):
    """The layer of one index.

    To hide an item, we have to decode it. So one that is removed or has expired stays in the layer
    for as long as filtering it out of the results is cheaper.
    """

    def __init__(self, below: EntrySet) -> None:
        Layer.__init__(self, below)
        self.removed: set[str] = set()  # and not hidden yet
        self.has_due = False  # expired items may not be hidden yet
        self.filtered = 0  # entries that queries have looked at only because of those
        self.filtered_max = 0  # before the next attempt to hide them


class OwnChanges:
    """Follows a table from a command's first query that needs it until that command ends."""

    def __init__(self, indexer: Indexer) -> None:
        self._indexer = indexer
        self._table = table = indexer.table
        self._layers: dict[Entries, OwnLayer] = {}
        self._changed = {*table.held, *table.changes}  # all items that may differ from below
        self._unwatched = set(table.held)  # the items that may be other objects than we watch
        self.watch = FieldWatch(indexer.watched_fields, table.form.classes)

    def note_fetch(self, name: str, value: Any) -> None:
        """The command gets a value that it can change in place."""
        if self.watch.add(name, value, id(value) in self._table.remembered):
            self._note_stale(name)

    def note_change(self, name: str) -> None:
        """The command sets or removes an item, or takes that back."""
        self._unwatched.add(name)
        self._note_stale(name)

    def _note_stale(self, name: str) -> None:
        self._changed.add(name)
        for layer in self._layers.values():
            layer.unseen.add(name)

    def layer_of(self, order: Entries, below: EntrySet) -> OwnLayer:
        """An index's entries as the command sees them now. See `OwnLayer` for missing items."""
        table = self._table
        for name in self._unwatched:
            self.watch.discard(name)
            if name in table.held:
                self.note_fetch(name, table.held[name])
        self._unwatched.clear()
        for name in self.watch.changed(order.bit):
            self._note_stale(name)
        layer = self._layers.get(order)
        if layer is None:
            layer = self._layers[order] = OwnLayer(below)
            layer.unseen, layer.has_due = set(self._changed), table.has_due()
        if layer.unseen:
            for name in layer.unseen:
                self._update(order, layer, name)
            layer.unseen = set()
        return layer

    def _update(self, order: Entries, layer: OwnLayer, name: str) -> None:
        table, indexer = self._table, self._indexer
        layer.removed.discard(name)
        if name in table.held:
            self._put(order, layer, name, indexer.entries_of_object(order, name, table.held[name]))
            return
        if table.changes.get(name) is not None:
            part = indexer.part_of_stored(name, table.changes[name])
        elif name not in table.changes and table.was_there(name):  # a change was taken back
            layer.drop(name)
            return
        elif name in layer.items or name not in table.changes:
            part = ...
        else:
            layer.removed.add(name)
            return
        self._put(order, layer, name, indexer.entries_from(order, name, part))

    def _put(self, order: Entries, layer: OwnLayer, name: str, entries: list[bytes]) -> None:
        below = layer.below
        if name in layer.items:
            before = layer.items[name][0]
        elif order.layout.list_path is None and entries and entries[0] in below:
            before = entries  # an item has only one, so we need not decode it
        elif type(below) is Layer and name in below.items:
            before = below.items[name][1]
        else:
            before = self._indexer.stored_entries(order, name)
        layer.put(name, before, entries)

    def hide_removed(self, order: Entries, layer: OwnLayer, name: str) -> None:
        """Hide an item that the command has removed."""
        self._put(order, layer, name, [])
        layer.removed.remove(name)

    def hide_due(self, order: Entries, layer: OwnLayer, filtered: int) -> None:
        """Count entries that a query has to filter, and hide the expired items once that pays.

        A million items may expire at once, and a query for five of them must not decode them all.
        """
        table = self._table
        layer.filtered += filtered
        if layer.filtered <= layer.filtered_max:
            return
        layer.filtered_max = 2 * layer.filtered
        names = table.due_names(layer.filtered // HIDING_COST)
        if names is not None:
            for name in names:
                if name not in table.held and name not in table.changes:
                    self._put(order, layer, name, [])
            layer.has_due = False
