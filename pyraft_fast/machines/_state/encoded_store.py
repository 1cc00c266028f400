"""Reads and writes a store's items in their encoded form, without knowing their types.

A command's changes, which the base class `WriteSet` holds, reach the store in one of two ways:

    a write in the pipeline         `capture` on the leader, the log, `store_logged` on every node
    a write that every node runs    `store_directly`

No types are needed for that, so a node can apply the log even if its program lacks the machine.
"""

from collections.abc import Callable, Collection, Iterable
from itertools import filterfalse
from typing import Any, Final

from pyraft_fast._native._entry import Packed, unpacked
from pyraft_fast._native._keyspace import asked, get_untracked
from pyraft_fast._store.results import StoreChange, store_change
from pyraft_fast._store.store import Store
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._state.interfaces import EarlierDefaults, ItemConversion
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._state.write_set import WriteSet
from pyraft_fast.machines._values.value_type import ValueType

NO_NAMES: Final[frozenset[str]] = frozenset()
NO_DEADLINES: Final[dict[str, Any]] = {}  # shared by most captured changes, and never filled


class EncodedStore(WriteSet):
    """One store, as part of its node's transaction."""

    def __init__(self, store_name: str, transaction: MachineTransaction) -> None:
        store = transaction.databases.enter(store_name)
        super().__init__(store_name, store, transaction.watchers.setdefault(store_name, []))
        self.transaction = transaction
        self.data: Any = store.data
        self.stored_deadlines: Any = store.deadlines
        self._as_tuple = (self,)  # spares most commands a new tuple for `transaction.write_sets`

        # `_versions` sets these when the machine's class has changed.
        self.conversion: ItemConversion | None = None  # while converted values are in a spare store
        self.first_defaults: EarlierDefaults | None = None  # if the class has changed a default
        # Whether writes delete the fields in the class's `drops`. They wait until all nodes have
        # those `drops`, since a release on only some nodes may still be rolled back.
        self.may_drop = True
        self._before: dict[str, Any] | None = None  # see `_note_before`

    def enter(self) -> None:
        """Join the running command's transaction. Raises RuntimeError if no command runs."""
        transaction = self.transaction
        if not transaction.is_open:
            raise RuntimeError(
                f"{self.store_name} can be used by the commands of its machine alone, "
                "while they run"
            )
        if self.stored_deadlines:
            transaction.databases.enter(self.store_name)  # sets its clock to the command's time
        if transaction.overlays is not None:
            self.overlay = transaction.overlay_of(self.store_name)
        transaction.write_sets += self._as_tuple
        self.is_used = True

    # For subclasses, which know the types

    def form_of(self, name: str) -> ValueType:
        """Return the type that the class declares for an item."""
        raise NotImplementedError

    def warn_growing(self, name: str, value: Any) -> None:
        """Called when a write has made a large value larger. Subclasses warn about that."""

    # Reading

    def stored_value(self, name: str) -> Any:
        """Return an item's stored value without this command's changes, or None if it has none."""
        overlay = self.overlay
        if overlay is not None:
            stored = overlay.find(name)
        elif self.stored_deadlines:
            stored = self.store.find(name)  # this hides an expired item
        else:
            stored = get_untracked(self.data, name)

        # After a migration's switch, the store may still have the old version's value. A change in
        # flight comes from the new version, and needs no conversion.
        if self.conversion is None or stored is None or (overlay and name in overlay.items):
            return stored if self.first_defaults is None else self.with_first_defaults(name, stored)
        # A converted value was encoded by the new class with all defaults, so it needs none added.
        return self.conversion.current(name, stored)

    def committed_value(self, name: str) -> Any:
        """Return an item's value for indexes: without changes in flight, and even if expired."""
        return self.as_committed(name, get_untracked(self.data, name))

    def as_committed(self, name: str, stored: Any) -> Any:
        """The same for a given value of the store, or None."""
        if self.conversion is None or stored is None:
            return stored if self.first_defaults is None else self.with_first_defaults(name, stored)
        try:
            return self.conversion.current(name, stored)
        except CommandError:  # commands that fetch this item report the error
            return None

    def with_first_defaults(self, name: str, stored: Any) -> Any:
        """Give absent fields the default with which they were added, if it has changed since.

        An order that was stored without `fee: int = 0` keeps a fee of 0 under `fee: int = 5`.
        """
        if self.first_defaults is None or stored is None:
            return stored
        return self.first_defaults.completed(self.form_of(name), stored)

    def has_deadlines(self) -> bool:
        """Whether any item may expire, not counting what the running command has set."""
        if self.stored_deadlines:
            return True
        return self.overlay is not None and bool(self.overlay.deadlines)

    def stored_deadline(self, name: str) -> int | None:
        """An item's deadline before this command."""
        if self.overlay is not None:
            return self.overlay.deadline_of(name)
        deadline: int | None = self.stored_deadlines.get(name)
        return deadline

    # Writing

    def capture(self, captured: list[StoreChange]) -> None:
        """Append the command's changes to `captured`, for the log."""
        changes, self.changes = self.changes, {}

        is_timed = bool(self.deadlines or (self.held and self.has_deadlines()))
        deadlines = self._logged_deadlines(changes) if is_timed else NO_DEADLINES

        removed: Collection[str] = NO_NAMES
        if self.removed:  # handed over, since `clear` may have put a million names there
            removed, self.removed = self.removed, set()
        captured.append(store_change(self.store_name, changes, deadlines, removed))

        # `stored_value` prefers a converted value in the spare store, which would hide the one
        # written here. So the same entry deletes these names there.
        if self.conversion is not None and changes:
            spare_name = str(self.conversion.spare.number)  # a named store's `number` is its name
            captured.append(store_change(spare_name, dict.fromkeys(changes), {}, ()))

    def _logged_deadlines(self, changes: dict[str, Any]) -> dict[str, Any]:
        """In the log, a changed item loses its deadline unless one is listed.

        So we list those of the items that were changed in place, and no None for a changed item.
        """
        deadlines = {}
        if self.has_deadlines():
            for name in self.held:
                if name in changes and name not in self.assigned_names:
                    deadlines[name] = self.stored_deadline(name)
        deadlines.update(self.deadlines)
        for name in changes:
            if deadlines.get(name, 0) is None:
                del deadlines[name]
        return deadlines

    def clear_for_logged(self, new_items: dict[str, Any]) -> None:
        """Prepare for `store_logged`, if a change removes all items and then sets `new_items`.

        We empty the store at once if the level allows it. Otherwise, we list each item as removed,
        for `store_logged` to delete. The feed and blocked callers need that list in either case.
        """
        transaction = self.transaction
        flushes = transaction.rules.flushes_tables
        has_blocked_callers = asked(transaction.tracker)
        if not flushes or transaction.feed is not None or has_blocked_callers:
            self.removed.update(self.data)
            self.changes.update(dict.fromkeys(filterfalse(new_items.__contains__, self.data)))
        if flushes:
            if transaction.feed is not None and transaction.feed.overflows(len(self.data)):
                self._before = {}  # the feed would drop them
            self._note_before(self.data)
            # With True, `flush` frees the items in the background.
            transaction.databases.change(
                self.store_name, "machines", lambda store: store.flush(True)
            )
            for watcher in self.watchers:
                watcher.restart()

    def store_logged(self, store: Store) -> None:
        """Store changes from the log, which the caller has put into `changes` and `deadlines`.

        Unlike `store_directly`, this need not discard converted values: `capture` has added their
        removal from the spare store to the same log entry.
        """
        self._write(store)
        self._report()

    def store_directly(self, store: Store) -> None:
        """Store the changes of a write that every node runs."""
        # Nodes compare this digest, to notice if the write has done something else on one of them.
        self.transaction.outcome.add_items(self.store_name, self.changes, self.deadlines)
        self._write(store)
        if self.conversion is not None:
            self.conversion.written(self.changes)
        self._report()

    def rewrite(self, names: list[str], command: str, change: Callable[[Store], None]) -> None:
        """Have `change` replace the values of some of these items, outside any transaction.

        The change is digested under the name `command`. Only the watchers hear of it, and not the
        feed or blocked callers.
        """
        if self.watchers:
            for name in names:
                self._note_old(name, get_untracked(self.data, name))
        self.transaction.databases.change(self.store_name, command, change)
        self._update_watchers(names)

    def _write(self, store: Store) -> None:
        """Change the store. Replaced items lose their expiry; items changed in place keep it."""
        self._note_before(self.changes)
        data = self.data
        stored_deadlines = self.stored_deadlines
        had_deadlines = bool(stored_deadlines)
        for name, stored in self.changes.items():
            if self.watchers:
                self._note_old(name, get_untracked(data, name))
            if stored is None:
                store.delete(name)
            elif self.held and name in self.held and name not in self.assigned_names:
                data.keep(name, stored)  # sets the value, and leaves its deadline
            else:
                if self.removed and name in self.removed:
                    store.delete(name)  # so that it moves to the end
                data[name] = stored
                if stored_deadlines and name in stored_deadlines and name not in self.deadlines:
                    del stored_deadlines[name]
            if had_deadlines:
                # The store may have reported just now that the old value has expired. Indexes
                # are then done with it. Otherwise they keep the first value that they were given.
                self._note_old(name, None)

        if self.deadlines:
            for name, deadline in self.deadlines.items():
                if deadline is None:
                    store.clear_ttl(name)
                elif name in data:
                    store.set_deadline(name, deadline)

    # Reporting

    def _note_before(self, names: Any) -> None:
        """Keep the values that a change replaces, so that the feed sees items leave a selection."""
        if self.transaction.feed is not None and self.watchers and self._before is None:
            self._before = {name: self.committed_value(name) for name in names}

    def _report(self) -> None:
        """Tell the watchers, the change feed and blocked callers about the changes."""
        before, self._before = self._before, None
        self._update_watchers(self.changes)
        # The feed's readers need the items' types, which a bare `EncodedStore` does not know.
        has_types = type(self) is not EncodedStore
        if has_types and self.transaction.feed is not None:
            journal = self.store.journal
            if journal.is_open:
                changes = dict(self.changes), dict(self.deadlines), set(self.removed)
                journal.on_commit(self.report_again, *changes, before)
            else:
                self.transaction.feed.changed(self, before)
        self.touched(self.changes)

    def _note_old(self, name: str, stored: Any) -> None:
        for watcher in self.watchers:
            watcher.note_old(name, stored)

    def _update_watchers(self, names: Any) -> None:
        for watcher in self.watchers:
            watcher.update(names)
        if self.watchers and self.store.journal.is_open:
            undone = {name: get_untracked(self.data, name) for name in names}
            self.store.journal.on_undo(self._follow_undo, undone)

    def _follow_undo(self, undone: dict[str, Any]) -> None:
        """Tell the watchers that these values are gone again, since a handler has failed."""
        for name, stored in undone.items():
            self._note_old(name, stored)
        for watcher in self.watchers:
            watcher.update(undone)

    def report_again(self, changes: Any, deadlines: Any, removed: Any, before: Any) -> None:
        """Show the feed the changes of a write, now that the handler which called it has ended."""
        self.changes.update(changes)
        self.deadlines.update(deadlines)
        self.removed.update(removed)
        try:
            feed: Any = self.transaction.feed
            feed.changed(self, before)
        finally:
            self.forget()

    def touched(self, names: Iterable[str]) -> None:
        """Wake the callers that wait for one of these items, or for any change to the machine."""
        tracker = self.transaction.tracker
        if not asked(tracker):  # no caller is blocked
            return
        for name in names:
            tracker.listeners.touch(self.machine_key)
            tracker.listeners.touch((self.store_name, name))

    def expired(self, name: str, stored: Any) -> None:
        """Report an expired item to the watchers, the change feed and blocked callers."""
        if type(stored) is Packed:
            stored = unpacked(stored)[1]
        self._note_old(name, stored)
        self._update_watchers((name,))
        if self.transaction.feed is not None:
            before = self.as_committed(name, stored) if self.watchers else ...
            self.store.journal.on_commit(self.transaction.feed.expired, self, name, before)
        self.touched((name,))
