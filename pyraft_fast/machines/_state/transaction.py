"""The transaction of a running command, and its views of the stores that hold a machine's state.

Each item of a dict has its own key, so a change costs only as much as the item, and digests cover
it. A running command works on private copies, which it may change in place. When it returns, all
changed values are stored. If it raises, none are.

For example, `self.orders["a"].state = "shipped"` decodes the order. After the command the order is
encoded again, and stored because its bytes differ.

On the leader's stage a write sees the stores through overlays, and its changes are captured for the
log instead of stored; see `_execution.executor`.
"""

from __future__ import annotations

import decimal
from collections.abc import Callable, Collection, Iterable
from itertools import filterfalse
from threading import get_ident
from typing import TYPE_CHECKING, Any, Final

import msgspec

from pyraft_fast._commands.state.computed import outdate
from pyraft_fast._commands.state.results import StoreChange, store_change
from pyraft_fast._native._keyspace import asked, get_untracked
from pyraft_fast.errors import CommandError, NeedsServingThread, TryAgain
from pyraft_fast.machines._state.key_order import KeyOrder
from pyraft_fast.machines._state.overlay import Overlay
from pyraft_fast.machines._state.rules import MachineRules
from pyraft_fast.machines._state.views import View
from pyraft_fast.machines._values.growth import LARGE_BYTES_MIN
from pyraft_fast.machines._values.messages import explained
from pyraft_fast.machines._values.unknown_fields import (
    UnknownFields,
    rewritten,
    without_dropped,
)
from pyraft_fast.machines._values.value_type import ValueType, noting

if TYPE_CHECKING:
    from pyraft_fast._commands.state.store import Store

GONE: Final = object()  # in place of a value that was removed
NO_NAMES: Final[frozenset[str]] = frozenset()


class TooManyItems(BaseException):
    """A migration walks a table that is too large for one log entry."""


class Misread(BaseException):
    """A migration reads a field whose stored type differs."""


class MetUnknownFields(BaseException):
    """A migration has met a field that its class does not know, and has not kept `fetched`."""


def _refuse_nested(outer: str, inner: str) -> None:
    raise CommandError(f"{outer} calls {inner} through its node: use self or self.other(...)")


def _unreadable(command: str, item: str, error: Exception) -> Exception:
    """The error for a stored value that does not fit its type, such as a newer enum member."""
    return TryAgain(
        f"'{command}' was not executed: {item} has a value that only another release of this "
        f"program can read ({explained(error)})"
    )


class MachineTransaction:
    """Holds the uncommitted changes of the running command. Each node has one, and reuses it.

    States:
    - Closed: no command runs, and a view raises if it is used.
    - Open, after `begin`: each view that the command uses joins `parts`, and collects its changes.
    - Settled, after `settle`: every change is encoded and checked, so `commit` refuses none.
    `end` closes the transaction from any state, and drops what was not committed.

    Invariants:
    - A command changes the stores only in `commit`, so one that raises leaves no trace.
    - A view is in `parts` exactly while its `is_used` is set.
    - While `overlays` is set, the stage runs, and views see the changes that are in flight.
    - While `captured` is set, `commit` appends the changes to it and leaves the stores alone.
    """

    def __init__(
        self,
        store: Store,
        rules_of: Callable[[int], MachineRules],
        on_level: Callable[[int], None],
        in_direct_read: Callable[[], bool],
        cluster: Callable[[], int],
    ) -> None:
        self.store = store  # database 0 of the node
        self.databases = store.databases
        self.tracker = store.tracker
        # The level at which the last command began, and its rules.
        self.level = 0
        self.rules = rules_of(self.level)
        self._rules_of = rules_of
        self._on_level = on_level  # called before the first command at another level
        self.outcome = store.outcome
        self.command = ""
        self.is_open = False
        self.is_write = False
        self.is_snapshot = False  # one read stays open, so it must not collect its copies
        # The stage runs in this thread.
        self.thread = 0
        # These remove what a command has left in a machine outside its state; see `_attributes`.
        self.resets: dict[Any, Callable[[], Any]] = {}
        self.walk_max = 0  # items of a table that the command may walk; 0 sets no limit
        self.migrate_signal: BaseException | None = None  # see `stop_migrate`
        self.views: dict[str, list[View]] = {}  # by the title of their table
        self.parts: tuple[StoreView, ...] = ()  # those that the command has used
        self.looks: list[Any] | None = None  # what it has looked at, if it may wait for a change
        self.waited: Any = None  # what `wait` or `deferred` has raised, in case it is swallowed
        self.feed: Any = None  # the change feed, once it has a reader
        self.assignments: Any = None  # to whole dicts, if the command has made any
        self.overlays: dict[str, Overlay] | None = None  # by title, while the stage runs
        self.captured: list[StoreChange] | None = None  # what the call that it runs has changed
        self.unknown = UnknownFields()
        self.has_unknown = False  # the running write has fetched such fields
        self.fetched: list[Any] = []  # types and values that it fetched before, and no view holds
        self.keeps_fetched = True  # see `Migration.compute_large`
        self.fetching = noting()
        self.default_writer: Any = None  # while the node serves; see `_versions.default_writer`
        self.savepoint: Any = None  # while an inner call runs
        self.adopt_decimals()
        self.on_timers: Callable[[], object] = bool  # called when a timer has changed
        self.cluster = cluster  # the id of the node's cluster, or 0 until it is known
        self.in_direct_read = in_direct_read  # whether it runs in its caller's thread
        self.refuse_nested = _refuse_nested
        self.unreadable = _unreadable

    @property
    def notes(self) -> object:
        """The released name of `tracker`."""
        return self.tracker

    def adopt_decimals(self) -> None:
        """From now on, give every command a copy of this thread's decimal context."""
        self.decimals = decimal.getcontext().copy()
        self.copy_decimals = self.decimals.copy  # looking it up is a third of a copy's cost

    def begin(self, command: str, is_write: bool, may_wait: bool) -> None:
        """Start a command. Raises CommandError inside a write, whose changes `end` would drop."""
        if self.is_open and self.is_write and not self.in_direct_read():
            self.refuse_nested(self.command, command)
        if self.parts:  # the last `end` has failed, as it may when memory runs out
            self.end()
        self.command = command
        self.is_write = is_write
        self.looks = [] if may_wait else None
        self.waited = None
        self.follow_level()
        if self.resets:
            for reset in self.resets.values():
                reset()
        self.is_open = True

    def follow_level(self) -> None:
        """If the level has changed, choose its rules and call `on_level`."""
        level = self.store.level
        if level != self.level:
            self._on_level(level)
            self.rules = self._rules_of(level)
            self.level = level

    def current_rules(self) -> MachineRules:
        """The rules that a command would get if it began now."""
        return self._rules_of(self.store.level)

    def is_replicated_write(self) -> bool:
        """Whether every node runs this write: a plain handler calls it, or it is in an old log."""
        return self.is_write and (self.tracker.is_applying or not self.rules.computes_writes)

    def end(self) -> None:
        """Finish the command, and drop its copies."""
        self.is_open = False
        if self.has_unknown:
            self.has_unknown = False
            self.unknown.clear()
        if self.fetched:
            self.fetched.clear()
        if self.assignments is not None:
            self.assignments.undo()
            self.assignments = None
        for view in self.parts:
            view.forget()
        self.parts = ()

    def settle(self) -> bool:
        """Encode the changes, and return whether there are any. Raises CommandError."""
        has_changes = False
        for view in self.parts:
            if view.held:
                view.settle()
            if view.changes or view.deadlines:
                has_changes = True
        if self.assignments is not None:
            self.assignments.settle()
            for view in self.parts:
                has_changes = has_changes or bool(view.changes)
        for view in self.parts:
            if view.views and view.changes:
                for derived in view.views:
                    if derived.table is view:
                        derived.check()
        return has_changes

    def commit(self) -> None:
        """Store the changes that `settle` has validated."""
        databases = self.databases
        if self.captured is not None:
            for view in self.parts:
                if view.changes or view.deadlines:
                    view.capture(self.captured)
            if self.has_unknown:
                self.unknown.report(self.command)
            return
        outdate(self.store)  # a plain handler has called the write
        for view in self.parts:
            if view.changes or view.deadlines:
                if databases.is_digesting:
                    databases.change(view.title, self.command, view.put)
                else:
                    view.put(view.store)

    def note_unknown(self, form: ValueType, data: Any, value: Any) -> None:
        """The running write has an argument whose data may have fields of another release."""
        self.track_unknown().note(form, data, value)

    def track_unknown(self) -> UnknownFields:
        """Keep track of the running write's records, since some have unknown fields."""
        if not self.keeps_fetched:
            self.stop_migrate(MetUnknownFields())
        if not self.has_unknown:  # the values that it fetched before must not pass for new ones
            self.has_unknown = True
            for view in self.parts:
                for name in view.held:
                    view.remember(name)
            for form, value in self.fetched:
                self.unknown.note_plain(form, value)
        return self.unknown

    def overlay_of(self, title: str) -> Overlay:
        """A store with the changes in flight, as the calls on the stage see it."""
        overlays: Any = self.overlays
        overlay: Overlay | None = overlays.get(title)
        if overlay is None:
            overlay = overlays[title] = Overlay(self.databases.enter(title))
        return overlay

    def deferred(self, error: Exception) -> Exception:
        """Note a TryAgain, so that an `except` cannot take an unreadable item for a missing one."""
        if type(error) is TryAgain and self.rules.computes_writes:
            self.waited = error
        return error

    def stop_migrate(self, signal: BaseException) -> None:
        """Raise a signal like TooManyItems, and note it, since a bare `except` may swallow it."""
        self.migrate_signal = signal
        raise signal

    def may_change(self) -> bool:
        """False in a read, and in a thread that may outlive its write and meet another one."""
        return self.is_write and (self.captured is None or self.thread == get_ident())

    def refuse(self, what: str) -> CommandError:
        """The error for a change that `may_change` does not allow."""
        if self.is_snapshot:
            return CommandError(f"a snapshot is read-only: to change {what}, call the cluster")
        if self.is_write:
            return CommandError(
                f"another thread cannot change {what}: return its result to the write, or call "
                "the write through the node"
            )
        return CommandError(
            f"{self.command} changes {what}, but it is a @read: make it a @write, or copy the value"
        )


class StoreView:
    """Shows the store called `title` to the running command, with that command's changes."""

    def __init__(self, title: str, transaction: MachineTransaction) -> None:
        self.title = title
        self.transaction = transaction
        self.store = transaction.databases.enter(title)
        self.data: Any = self.store.data
        self.ends: Any = self.store.deadlines
        self.is_simple = False  # all values are stored as they are
        self.simple_kind: Any = None  # their class, if so
        # The items, or the title, that may not be written yet, since other nodes have other types.
        self.retyped: set[str] = set()
        # The items, or the title, that `migrate` may replace but not read, each with the reasons.
        self.misread: dict[str, list[str]] = {}
        self.may_drop = True  # all nodes have the class's `drops`; see `Lineage.follow_catalog`
        self.is_used = False  # by the command that runs
        self.held: dict[str, Any] = {}  # values that it may change in place
        self.set_names: set[str] = set()  # those of them that it has set
        # The items to store when it is done. None removes an item.
        self.changes: dict[str, Any] = {}
        self.deadlines: dict[str, int | None] = {}  # in ms of the log's clock
        self.removed: set[str] = set()  # if they are set again, they move to the end
        self.updated: set[str] = set()  # read first, so that setting them keeps their expiry
        self.views = transaction.views.setdefault(title, [])
        self.conversion: Any = None  # while some items still have an earlier version's type
        # The items may lack a field whose default is generated; see `_versions.completion`.
        self.is_incomplete = False
        self.first_defaults: Any = None  # while they may lack one that this class has changed
        self.key: Any = title  # wakes blocked callers that looked at all items
        self.alone = (self,)
        self.overlay: Overlay | None = None  # while a call on the stage uses this part
        self.remembered: set[int] = set()  # the ids of the values that `remember` has kept
        # These two follow the running command's changes, once it has needed them.
        self.follower: Any = None  # for the table's indexes; see `_indexes.own_changes`
        self.key_order: KeyOrder | None = None
        self.edits = 0  # counts the items that commands have begun to set or remove

    def form_of(self, name: str) -> ValueType:
        """The type of an item."""
        raise NotImplementedError

    def codec_of(self, name: str) -> ValueType:
        """The type with which the running command decodes and encodes an item."""
        raise NotImplementedError

    def before(self, name: str) -> Any:
        """An item's stored form before this command, or None."""
        return self.found(name)

    def found(self, name: str) -> Any:
        """An item's stored form, or None."""
        overlay = self.overlay
        if overlay is not None:
            stored = overlay.find(name)
        else:
            stored = self.store.find(name) if self.ends else get_untracked(self.data, name)
        if self.conversion is None or stored is None or (overlay and name in overlay.items):
            return stored if self.first_defaults is None else self.with_first(name, stored)
        return self.conversion.current(name, stored)

    def raw(self, name: str) -> Any:
        """Like `found`, for views: without the changes in flight, and even if it has expired."""
        stored = get_untracked(self.data, name)
        if self.conversion is None or stored is None:
            return stored if self.first_defaults is None else self.with_first(name, stored)
        try:
            return self.conversion.current(name, stored)
        except CommandError:  # commands that fetch this item report the error
            return None

    def with_first(self, name: str, stored: Any) -> Any:
        """A stored form with the defaults that it had first; see `_versions.first_defaults`."""
        if self.first_defaults is None or stored is None:
            return stored
        return self.first_defaults.completed(self.form_of(name), stored)

    def has_deadlines(self) -> bool:
        """Whether any item may expire, not counting what the running command has set."""
        return bool(self.ends) or (self.overlay is not None and bool(self.overlay.deadlines))

    def stored_deadline(self, name: str) -> int | None:
        """An item's deadline before this command."""
        return self.ends.get(name) if self.overlay is None else self.overlay.deadline_of(name)

    def forget(self) -> None:
        """Drop the finished command's copies and changes."""
        self.is_used = False
        self.overlay = self.follower = self.key_order = None
        if self.held:
            self.held.clear()
            self.set_names.clear()
        if self.changes:
            self.changes.clear()
        if self.deadlines:
            self.deadlines.clear()
        if self.removed:
            self.removed.clear()
        if self.updated:
            self.updated.clear()
        if self.remembered:
            self.remembered.clear()

    def enter(self) -> None:
        """Register this part with the running command."""
        transaction = self.transaction
        if not transaction.is_open:
            raise RuntimeError(
                f"{self.title} can be used by the commands of its machine alone, while they run"
            )
        if self.ends:
            transaction.databases.enter(self.title)  # sets the store's clock to the command's time
        if transaction.overlays is not None:
            self.overlay = transaction.overlay_of(self.title)
        transaction.parts += self.alone
        self.is_used = True

    def fetch(self, name: str) -> Any:
        """The value of an item, or GONE."""
        self._note_use(name)
        if self.held and name in self.held:
            if self.follower is not None:
                self.follower.note_fetch(name, self.held[name])
            return self.held[name]
        stored = self.changes[name] if self.changes and name in self.changes else self.found(name)
        if stored is None:
            return GONE
        return stored if type(stored) is self.simple_kind else self._decode(name, stored)

    def _note_use(self, name: str) -> None:
        """Record an item for a command that may wait for it, or may have to undo a change to it."""
        if not self.is_used:
            self.enter()
        if self.transaction.looks is not None:
            self.transaction.looks.append((self.title, name))
        if self.transaction.savepoint is not None:
            self.transaction.savepoint.note(self, name)

    def _decode(self, name: str, stored: Any) -> Any:
        """A private copy of a stored value. It is held if the command can change it in place."""
        if self.misread and name not in self.changes:
            for reason in self.misread.get(name) or self.misread.get(self.title) or []:
                self.transaction.stop_migrate(Misread(reason))
        form = self.codec_of(name)
        notes = self.transaction.fetching
        notes.lacks_generated = notes.has_unknown = False
        try:
            value = form.fetch(stored, notes)
        except msgspec.ValidationError as error:
            raise self.transaction.deferred(self.unreadable(name, error)) from None
        if notes.lacks_generated and self.is_incomplete and form.has_generated:
            savepoint = self.transaction.savepoint
            if self.overlay is None or form.is_fixed or (savepoint and savepoint.is_read):
                # This command would not store the default.
                self.refuse_incomplete(f"{self.title}[{name!r}]", name)
        if self.overlay is not None:
            if notes.has_unknown or (self.transaction.has_unknown and form.has_records):
                # Decoding it again spares all other writes the bookkeeping.
                value = self.transaction.track_unknown().fetch((self.title, name), form, stored)
            elif form.is_fixed and form.has_records and self.transaction.keeps_fetched:
                self.transaction.fetched.append((form, value))
        if not form.is_fixed and not self.transaction.is_snapshot:
            self.held[name] = value
            if self.follower is not None:
                self.follower.note_fetch(name, value)
                if notes.lacks_generated:  # the index has made up another default
                    self.follower.note_change(name)
        return value

    def restore(self, name: str, edits: int) -> None:
        """A savepoint has put an item back as it was when there had been this many `edits`."""
        if self.follower is not None:
            self.follower.note_change(name)
        if self.edits != edits:
            self.key_order = None

    def remember(self, name: str) -> None:
        """Add a held value to the transaction's `fetched`, unless the command has set it."""
        if self.overlay is not None and name in self.held and name not in self.set_names:
            form = self.codec_of(name)
            if form.has_records and self.transaction.keeps_fetched:
                self.transaction.fetched.append((form, self.held[name]))
                self.remembered.add(id(self.held[name]))

    def unreadable(self, name: str, error: Exception) -> Exception:
        """The error for an item that cannot be decoded."""
        transaction = self.transaction
        return transaction.unreadable(transaction.command, f"{self.title}[{name!r}]", error)

    def refuse_incomplete(self, item: str, name: str | None = None) -> None:
        """Have the generated default of an item stored, and raise TryAgain until it is.

        Without a `name`, the command needs all items.
        """
        transaction = self.transaction
        if not transaction.rules.awaits_default(self, name):
            return
        why = f"{item} is still waiting for the default of a new field"
        error = TryAgain(f"'{transaction.command}' was not executed: {why}")
        if transaction.rules.stores_defaults_for_reads and transaction.default_writer is not None:
            if transaction.in_direct_read():
                raise NeedsServingThread
            wanted = None if getattr(self, "is_iterated", False) else name
            transaction.default_writer.request(self, wanted)
        raise transaction.deferred(error)

    def assign(self, name: str, value: Any) -> None:
        """Set an item. Raises CommandError if the value cannot be stored."""
        self.check_write(name)
        form = self.codec_of(name)
        if self.removed and name in self.removed and self.changes.get(name, GONE) is None:
            del self.changes[name]  # it gets a new position
        if form.is_fixed:
            self.changes[name] = self.kept(form, name, value)
        else:
            self.remember(name)
            self.changes.pop(name, None)
            self.held[name] = value
            self.set_names.add(name)
        if self.key_order is not None:
            self.key_order.put(name)
        if self.deadlines:
            self.deadlines.pop(name, None)

    def remove(self, name: str) -> None:
        """Remove an item that is there."""
        self.check_write(name)
        self.remember(name)
        if self.transaction.savepoint is not None and (
            name in self.set_names or name in self.changes
        ):
            self.transaction.savepoint.note_order(self.held if name in self.held else self.changes)
        self.held.pop(name, None)
        self.set_names.discard(name)
        self.deadlines.pop(name, None)
        self.changes[name] = None
        self.removed.add(name)
        self.updated.discard(name)
        if self.key_order is not None:
            self.key_order.remove(name)

    def check_write(self, name: str) -> None:
        """Raise CommandError if the caller may not change the state."""
        if not self.is_used:
            self.enter()
        if not self.transaction.may_change():
            raise self.transaction.refuse(f"{self.title}[{name!r}]")
        if self.retyped and self.overlay is not None and self.retyped & {name, self.title}:
            error = TryAgain(
                f"'{self.transaction.command}' was not executed: this release has another type "
                f"for {self.title}[{name!r}], which it can store once all nodes run it"
            )
            raise self.transaction.deferred(error)
        if self.transaction.savepoint is not None:
            self.transaction.savepoint.note(self, name)
        self.edits += 1
        if self.follower is not None:
            self.follower.note_change(name)

    def kept(self, form: ValueType, name: str, value: Any, before: Any = None) -> Any:
        """Like `ValueType.keep`, with constraints. Raises a CommandError that names the item."""
        try:
            if self.overlay is None:
                return self._encode(form, value, before)
            return self._kept_on_stage(form, name, value, before)
        except (msgspec.ValidationError, TypeError, ValueError, OverflowError) as error:
            raise CommandError(
                f"{self.transaction.command} cannot store {self.title}[{name!r}] as {form.title}: "
                f"{explained(error)}"
            ) from None

    def _encode(self, form: ValueType, value: Any, before: Any) -> Any:
        """Encode a value by the rules of the cluster's level."""
        if not self.transaction.rules.has_exact_values:
            return form.keep_legacy(value, before, self.transaction.is_write)
        return form.keep(value, before, self.transaction.is_write)

    def _kept_on_stage(self, form: ValueType, name: str, value: Any, before: Any) -> Any:
        """Encode a value together with what only other releases can read of it."""
        if form.has_records and before is None and name not in self.removed:
            self._note_replaced(form, name)
        stored: Any = None
        if not (form.has_records and self.transaction.has_unknown):
            stored = self._encode(form, value, before)
        # After `self.years[2026] = self.orders`, it is the encoding that fetches the orders.
        if form.has_records and self.transaction.has_unknown:
            place = (self.title, name)
            is_new = name in self.removed
            is_legacy = not self.transaction.rules.has_exact_values
            stored = self.transaction.unknown.keep(place, form, value, before, is_new, is_legacy)
            stored = self._without_dropped(form, stored)
        elif form.has_open_models:  # to them, a dropped field is an extra and not an unknown one
            stored = self._without_dropped(form, stored)
        if type(stored) is bytes and len(stored) >= LARGE_BYTES_MIN:
            old = self.found(name)
            if type(old) is bytes and len(old) < len(stored):
                self.warn_growing(name, value)
        if form.has_fallbacks and before is not None and form.is_misread(before):
            before = self._without_dropped(form, before)
            return form.with_misread(stored, before, rewritten(form, before))
        return stored

    def _without_dropped(self, form: ValueType, stored: bytes) -> bytes:
        return without_dropped(form, stored) if self.may_drop else stored

    def warn_growing(self, name: str, value: Any) -> None:
        """A write has made a large value larger."""

    def _note_replaced(self, form: ValueType, name: str) -> None:
        """Look for unknown fields in an item that the write replaces, and need not have fetched."""
        transaction = self.transaction
        notes = self.transaction.fetching
        if transaction.has_unknown and (self.title, name) in transaction.unknown.items:
            return
        stored = self.found(name)
        if stored is None:
            return
        notes.has_unknown = False
        try:
            form.fetch(stored, notes)
        except msgspec.ValidationError:  # an item that cannot be read can still be replaced
            return
        if notes.has_unknown or transaction.has_unknown:
            transaction.track_unknown().fetch((self.title, name), form, stored)

    def settle(self) -> None:
        """Add the held values that have changed to `changes`. Raises CommandError."""
        for name, value in self.held.items():
            is_set = name in self.set_names
            before = None if is_set else self.before(name)
            form = self.codec_of(name)
            stored = self.kept(form, name, value, before)
            if is_set or stored != before:
                self.changes[name] = stored

    def capture(self, captured: list[StoreChange]) -> None:
        """Describe the changes for `take`, in which every changed item loses its expiry."""
        changes = dict(self.changes)
        deadlines = {}
        if self.held and self.has_deadlines():
            for name in self.held:
                if name in changes and name not in self.set_names:
                    deadlines[name] = self.stored_deadline(name)
        if self.deadlines:
            deadlines.update(self.deadlines)
        if deadlines:
            for name in changes:
                if deadlines.get(name, 0) is None:
                    del deadlines[name]
        removed: Collection[str] = NO_NAMES
        if self.removed:  # handed over, since `clear` may have put a million names there
            removed, self.removed = self.removed, set()
        captured.append(store_change(self.title, changes, deadlines, removed))
        if self.conversion is not None and changes:
            captured.append(
                store_change(self.conversion.spare.number, dict.fromkeys(changes), {}, ())
            )

    def take_cleared(self, kept: dict[str, Any]) -> None:
        """Begin with changes from the log that remove all earlier items, and then set `kept`."""
        transaction = self.transaction
        flushes = transaction.rules.flushes_tables
        if not flushes or transaction.feed is not None or asked(transaction.tracker):
            self.removed.update(self.data)  # so that `take` reports each of them
            self.changes.update(dict.fromkeys(filterfalse(kept.__contains__, self.data)))
        if flushes:
            transaction.databases.change(self.title, "machines", lambda store: store.flush(True))
            for derived in self.views:
                derived.restart()

    def take(self, store: Store) -> None:
        """Store changes that come from the log."""
        self._write(store)
        self._report()

    def put(self, store: Store) -> None:
        """Store the changes of a command that has run on this node."""
        self.transaction.outcome.add_items(self.title, self.changes, self.deadlines)
        self._write(store)
        if self.conversion is not None:
            self.conversion.written(self.changes)
        self._report()

    def _write(self, store: Store) -> None:
        """Replaced items lose their expiry; items changed in place keep it."""
        data = self.data
        ends = self.ends
        for name, stored in self.changes.items():
            if stored is None:
                store.delete(name)
            elif self.held and name in self.held and name not in self.set_names:
                data.keep(name, stored)
            else:
                if self.removed and name in self.removed:
                    store.delete(name)
                data[name] = stored
                if ends and name in ends and name not in self.deadlines:
                    del ends[name]
        if self.deadlines:
            for name, deadline in self.deadlines.items():
                if deadline is None:
                    store.clear_ttl(name)
                elif name in data:
                    store.set_deadline(name, deadline)

    def _report(self) -> None:
        """Tell views, the change feed and blocked callers about the changes."""
        for derived in self.views:
            derived.update(self.changes)
        has_class = type(self) is not StoreView
        if has_class and self.transaction.feed is not None:
            self.transaction.feed.changed(self)
        self.touched(self.changes)

    def touched(self, names: Iterable[str]) -> None:
        """Wake the callers that wait for these items."""
        tracker = self.transaction.tracker
        if not asked(tracker):
            return
        for name in names:
            tracker.listeners.touch(self.key)
            tracker.listeners.touch((self.title, name))

    def expired(self, name: str) -> None:
        """Report an expired item to views, the change feed and blocked callers."""
        for derived in self.views:
            derived.update((name,))
        if self.transaction.feed is not None:
            self.transaction.feed.expired(self, name)
        self.touched((name,))
