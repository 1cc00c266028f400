"""The changes that the running command has made to one store, and that are not stored yet.

An immutable value is encoded as soon as it is assigned. A mutable one is *held* as an object until
the command has returned, since it may still be changed in place:

    self.stock["a"] = 5             changes["a"] = 5
    del self.stock["a"]             changes["a"] = None, and "a" is in `removed`
    self.orders["b"]                held["b"] = Order(...)
    self.orders["b"] = Order(...)   the same, and "b" is in `assigned_names`

`settle` then adds the held values to `changes`, if they were assigned or their bytes differ.
"""

from typing import Any, Protocol

from pyraft_fast._store.results import StoreChange
from pyraft_fast._store.store import Store
from pyraft_fast.machines._state.key_order import KeyOrder
from pyraft_fast.machines._state.overlay import Overlay
from pyraft_fast.machines._state.watchers import StoreWatcher


class IndexedChanges(Protocol):
    """An `OwnChanges` of `_indexes`, by which a command's queries see its own changes."""

    def note_fetch(self, name: str, value: Any) -> None:
        """The command has fetched a mutable value."""

    def note_change(self, name: str) -> None:
        """The command sets or removes an item."""


class WriteSet:
    """The part of a store's view that transactions and savepoints use.

    One object serves all commands in turn, and `forget` empties it after each.
    """

    def __init__(self, store_name: str, store: Store, watchers: list[StoreWatcher]) -> None:
        self.store_name = store_name
        self.store = store
        self.watchers = watchers  # the store's indexes and the like
        # A blocked caller that depends on all items waits on this key, which every change touches.
        # When a machine is registered, all its stores get the same one.
        self.machine_key: Any = store_name
        self.edits = 0  # counts the assignments and removals of all commands

        self.is_used = False  # whether the store has joined the running transaction
        self.overlay: Overlay | None = None  # set only in a write whose changes are captured

        self.held: dict[str, Any] = {}
        self.assigned_names: set[str] = set()
        self.changes: dict[str, Any] = {}
        self.deadlines: dict[str, int | None] = {}  # in ms of the log's clock; None removes one
        self.removed: set[str] = set()  # even if set again, which moves an item to the end

        # The items with a deadline that were assigned, until the command says what becomes of it.
        self.unstated_expiries: set[str] = set()
        # The items that were read while the table had deadlines. Earlier levels tell by this
        # `hits[ip] += 1`, which keeps a deadline there, from `hits[ip] = 1`.
        self.read_names: set[str] = set()
        # The ids of the values that `list_as_fetched` has listed. Indexes tell by a reference count
        # whether the command still has a value, and must allow for the list's reference.
        self.fetched_ids: set[int] = set()

        # These show the changes to the command's queries and loops, once one has needed them.
        self.own_changes: IndexedChanges | None = None
        self.key_order: KeyOrder | None = None

    def forget(self) -> None:
        """Drop the finished command's copies and changes."""
        self.is_used = False
        self.overlay = self.own_changes = self.key_order = None
        if self.held:
            self.held.clear()
            self.assigned_names.clear()
        if self.changes:
            self.changes.clear()
        if self.deadlines:
            self.deadlines.clear()
        if self.removed:
            self.removed.clear()
        if self.unstated_expiries:
            self.unstated_expiries.clear()
        if self.read_names:
            self.read_names.clear()
        if self.fetched_ids:
            self.fetched_ids.clear()

    # Indexes ask these, to show the command its own changes.

    def touched_names(self) -> set[str]:
        """The items that may differ from the stored ones."""
        return {*self.held, *self.changes}

    def has_touched(self, name: str) -> bool:
        """Whether an item is among the `touched_names`."""
        return name in self.held or name in self.changes

    def held_names(self) -> set[str]:
        """The items that the command has as objects, which it may still change in place."""
        return set(self.held)

    def holds(self, name: str) -> bool:
        """Whether an item is among the `held_names`."""
        return name in self.held

    def held_value(self, name: str) -> Any:
        """The object of an item for which `holds` is true."""
        return self.held[name]

    def encoded_change(self, name: str) -> Any:
        """An item's new value if that is encoded already, or else None."""
        return self.changes.get(name)

    def is_deleted(self, name: str) -> bool:
        """Whether the last encoded change of an item is its removal."""
        return name in self.changes and self.changes[name] is None

    def is_listed_as_fetched(self, value: Any) -> bool:
        """Whether `list_as_fetched` has given the transaction a reference to a value."""
        return id(value) in self.fetched_ids

    # Savepoints call this.

    def note_rollback(self, name: str, edits: int) -> None:
        """Tell the indexes and the key order that a savepoint has rolled an item back.

        `edits` is the value that `self.edits` had when the savepoint noted the item.
        """
        if self.own_changes is not None:
            self.own_changes.note_change(name)
        # `key_order` cannot undo an assignment or a removal, so it is rebuilt when next needed.
        if self.edits != edits:
            self.key_order = None

    # The subclasses implement these for the transaction.

    def unstated_expiry_error(self) -> Exception:
        """The error for an item that is still in `unstated_expiries` when the write returns."""
        raise NotImplementedError

    def settle(self) -> None:
        """Add the held values that have changed to `changes`. Raises CommandError."""
        raise NotImplementedError

    def capture(self, captured: list[StoreChange]) -> None:
        """Append the settled changes to `captured`, for the log."""
        raise NotImplementedError

    def store_directly(self, store: Store) -> None:
        """Store the settled changes of a write that every node runs."""
        raise NotImplementedError

    def list_as_fetched(self, name: str) -> None:
        """Add a held value to `transaction.fetched`, if it has records that came from the store."""
        raise NotImplementedError
