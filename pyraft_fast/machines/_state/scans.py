"""Goes through all items of a table, for loops and `len`.

A scan must show the items as a dict would: in the order of insertion, with the changes in flight
and the command's own, and without expired ones. It copies nothing, since the store stays as it is
until the command is done. A loop may add and remove keys: it visits those that it began with, and
that are still there.

    stored_names    the store's live items, with the changes in flight
    in_order        those, corrected by a `KeyOrder` for the command's own changes
"""

from collections.abc import Iterator

from pyraft_fast.machines._state.key_order import KeyOrder
from pyraft_fast.machines._state.keys import KeyedView
from pyraft_fast.machines._state.migrate_signals import TooManyItems
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.value_type import ValueType


class ScannableView(KeyedView):
    """A table's view that can list and count its items."""

    def __init__(
        self, store_name: str, transaction: MachineTransaction, key_form: ValueType
    ) -> None:
        super().__init__(store_name, transaction, key_form)
        self.is_iterated = False  # whether the running command has begun a loop
        # Once this count has changed, a loop skips the removed keys. `StoredDict` counts each one,
        # and also the end of a command, so that an iterator fails if it has outlived its command.
        self.resizes = 0

    def in_order(self, backwards: bool = False) -> Iterator[str]:
        """The names of all items as of this moment, oldest first unless `backwards`."""
        self.note_full_scan()
        self.check_scan_limit()
        key_order = self._find_key_order()
        return self.stored_names(backwards) if key_order is None else key_order.names(backwards)

    def _find_key_order(self) -> KeyOrder | None:
        """The command's `KeyOrder`, or None while the stored names need no correction."""
        # `stored_names` skips expired items by itself. But a `KeyOrder` remembers the count and the
        # first live name, so that repeated calls need not pass the expired items again.
        if self.key_order is None and (self.changes or self.assigned_names or self.has_expired()):
            self.key_order = KeyOrder(self)
        return self.key_order

    def stored_names(self, backwards: bool) -> Iterator[str]:
        """The names of the items that existed before this command."""
        if self.overlay is not None:
            return self.overlay.names(backwards)
        names: Iterator[str] = reversed(self.data) if backwards else iter(self.data)
        # `check_ttl` is True for an item that has not expired. It removes nothing.
        return filter(self.store.check_ttl, names) if self.has_expired() else names

    def count_stored(self) -> int:
        """How many items existed before this command."""
        return self.store.live_count() if self.overlay is None else self.overlay.count()

    def note_full_scan(self) -> None:
        """Record that the command depends on all items.

        If it blocks, any change to the machine wakes it. If it is a write in the pipeline, its
        result holds only until the next item expires.
        """
        if not self.is_used:
            self.enter()
        if self.transaction.read_set is not None:
            self.transaction.read_set.append(self.machine_key)
        if self.overlay is not None:
            self.overlay.note_full_scan()

    def check_scan_limit(self) -> None:
        """Raise TooManyItems if `migrate` scans a table of more than `scan_items_max` items.

        A small `migrate` runs like any write: it occupies the leader, and its changes go into one
        log entry. A loop could change every item. After this exception, the migration refuses the
        machine's writes, and runs `migrate` again with a limit of 0, which means none.
        """
        if self.transaction.scan_items_max and len(self.data) > self.transaction.scan_items_max:
            self.transaction.stop_migrate(TooManyItems())

    def has_expired(self) -> bool:
        """Whether any item, in flight or stored, may be past its deadline.

        Such an item stays in the store and its indexes until a log entry removes it.
        """
        if self.overlay is not None and self.overlay.has_expired():
            return True
        return bool(self.stored_deadlines) and self.store.has_due

    def expired_names(self, count_max: int) -> list[str] | None:
        """Return the expired items, or None if that means looking at more than `count_max`."""
        overlay = self.overlay
        in_flight = overlay.deadlines if overlay is not None and overlay.has_expired() else {}
        names = self.store.due_candidates(count_max - len(in_flight))
        if names is None:
            return None
        return [name for name in names.union(in_flight) if not self.existed_before(name)]
