"""Lets a command's queries see its own changes to a table.

After `order.state = "paid"`, `by_state["paid"]` must find that order, although nothing is stored
yet. We turn the changes in the table's `WriteSet` into a layer for each index.

A loop may alternate changes and queries, so a query updates only the items that have changed since
the last one. The table reports those that are set or removed. Nothing reports a change in place, so
a `FieldWatch` looks for those.
"""

from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._native._watch import FieldWatch
from pyraft_fast.machines._indexes.layers import EntrySet, Layer

if TYPE_CHECKING:
    from pyraft_fast.machines._indexes.entries import Entries
    from pyraft_fast.machines._indexes.indexer import Indexer

HIDING_COST: Final = 4  # entries that a query can filter in the time that hiding an item takes


class OwnLayer(Layer):
    """The running command's layer over one index.

    To hide an item, we have to decode it and compute its entries. So removed and expired items stay
    visible at first. `Query` filters them out by name, and has them hidden once they get in its
    way.
    """

    def __init__(self, below: EntrySet) -> None:
        Layer.__init__(self, below)
        self.removed: set[str] = set()  # the removed items that are not hidden yet
        self.has_expired = False  # expired items may not be hidden yet
        self.filtered = 0  # how many entries queries have looked at because of expired items
        self.filtered_max = 0  # above this count, `hide_expired` tries again


class OwnChanges:
    """Follows a table from a command's first query that needs it until that command ends."""

    def __init__(self, indexer: Indexer) -> None:
        self._indexer = indexer
        self._table = indexer.table
        self._layers: dict[Entries, OwnLayer] = {}
        self._changed = self._table.touched_names()  # all items that may differ from below
        self._unwatched = self._table.held_names()  # `watch` has yet to be given their objects
        self.watch = FieldWatch(indexer.watched_fields, self._table.form.classes)

    def note_fetch(self, name: str, value: Any) -> None:
        """Watch a value that the command has fetched, and can change in place."""
        # The watch forgets a value once its reference count shows that the command has let go of
        # it. So it must know if the transaction has one more reference.
        # `add` returns True if an earlier object for this item had changed.
        if self.watch.add(name, value, self._table.is_listed_as_fetched(value)):
            self._note_stale(name)

    def note_change(self, name: str) -> None:
        """Note that an item is set or removed, or restored after a failed `self.other` call."""
        self._unwatched.add(name)
        self._note_stale(name)

    def _note_stale(self, name: str) -> None:
        self._changed.add(name)
        for layer in self._layers.values():
            layer.unseen.add(name)

    def layer_of(self, index: Entries, below: EntrySet) -> OwnLayer:
        """Return the command's layer over an index, brought up to date.

        The caller must still filter out removed and expired items, as `OwnLayer` explains.
        """
        table = self._table
        for name in self._unwatched:
            self.watch.discard(name)
            if table.holds(name):
                self.note_fetch(name, table.held_value(name))
        self._unwatched.clear()
        for name in self.watch.changed(index.bit):
            self._note_stale(name)

        layer = self._layers.get(index)
        if layer is None:
            layer = self._layers[index] = OwnLayer(below)
            layer.unseen = set(self._changed)
            layer.has_expired = table.has_expired()
        if layer.unseen:
            for name in layer.unseen:
                self._update(index, layer, name)
            layer.unseen = set()
        return layer

    def _update(self, index: Entries, layer: OwnLayer, name: str) -> None:
        """Give an item the entries that match its present state in the command."""
        table, indexer = self._table, self._indexer
        layer.removed.discard(name)
        if table.holds(name):
            entries = indexer.entries_of_object(index, name, table.held_value(name))
            self._put(index, layer, name, entries)
        elif (stored := table.encoded_change(name)) is not None:
            entries = indexer.entries_of_stored(index, name, stored, indexer.end_of(name))
            self._put(index, layer, name, entries)
        elif table.is_deleted(name):
            if layer.has_item(name):  # its entries below are known, so hiding it is cheap
                self._put(index, layer, name, [])
            else:
                layer.removed.add(name)
        elif table.existed_before(name):  # a change was taken back
            layer.drop(name)
        else:  # it has expired, or only a failed `self.other` call had added it
            self._put(index, layer, name, [])

    def _put(self, index: Entries, layer: OwnLayer, name: str, entries: list[bytes]) -> None:
        """Set an item's entries in the layer. We decode its old value only as a last resort."""
        below = layer.below
        if layer.has_item(name):
            before = layer.entries_before(name)
        elif index.layout.list_path is None and entries and entries[0] in below:
            # Unless a list is indexed, an item has one entry. It is below too, so it is unchanged.
            before = entries
        elif type(below) is Layer and below.has_item(name):
            # The item has a change in flight, whose new entries are the ones below ours.
            before = below.entries_after(name)
        else:
            before = self._indexer.stored_entries(index, name)
        layer.put(name, before, entries)

    def hide_removed(self, index: Entries, layer: OwnLayer, name: str) -> None:
        """Hide an item that the command has removed."""
        self._put(index, layer, name, [])
        layer.removed.remove(name)

    def hide_expired(self, index: Entries, layer: OwnLayer, filtered: int) -> None:
        """Count entries that a query has to filter, and hide the expired items once that pays.

        A million items may expire at once, and a query for five of them must not decode them all.
        """
        table = self._table
        layer.filtered += filtered
        if layer.filtered <= layer.filtered_max:
            return

        # An attempt may cost as much as the filtering has so far. Doubling the threshold keeps the
        # sum of the failed attempts in proportion too.
        layer.filtered_max = 2 * layer.filtered
        # This gives None if it would have to look at more items than its argument allows.
        names = table.expired_names(layer.filtered // HIDING_COST)
        if names is not None:
            for name in names:
                # If the command has set or removed the item, `_update` decides its entries.
                if not table.has_touched(name):
                    self._put(index, layer, name, [])
            layer.has_expired = False
