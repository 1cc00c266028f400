"""The transaction of a running command, and its access to the stores of a machine.

A command works on private copies, which it may change in place. When it returns, all changed values
are stored. If it raises, none are. Take `self.orders["a"].state = "shipped"`:

    begin     opens the node's `MachineTransaction`
    fetch     the `StoreView` of the orders decodes "a", and holds on to the object
    settle    encodes each held object again; these bytes differ, so they become a change
    commit    captures the changes for the log, or stores them if every node runs this write
    end       drops the copies

The runner of a command (`_execution`) makes these calls, except `fetch`, which the program causes.
When a log entry with captured changes is applied, `StoreView.take` stores them on every node.

A view has an `overlay` only in a write whose changes are captured. So `overlay is not None` also
tests for such a write. Only there may a result depend on this node's program, since no other node
has to reach it too. The rule `computes_writes` is False only in old logs.

Unknown fields
--------------
A decoded object has no room for the fields that only another release declares, so encoding it would
lose them. `transaction.unknown` prevents that. Its `fetch` decodes a value and saves those fields
for each record, and its `keep` encodes a value and puts them back. A fetched record gets its own
fields again. A new one inherits those of the item that it replaces, unless the write has removed
that item first. That is a guess, about which `report` warns. So the tracker must also know the
fetched records that had no unknown fields (`note_plain`), or they could inherit some.

Others that follow a view
-------------------------
- `views` has the table's indexes. They `check` a write's changes before `commit`, and `update`
  themselves once those are stored.
- `own_changes` lets a command's queries see its own changes, and `key_order` does so for its loops.
- `transaction.savepoint` must `note` an item before it is fetched or changed, to be able to put it
  back. `note_order` saves the order of a dict.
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
from pyraft_fast.machines._state.interfaces import (
    ChangeFeed,
    DefaultRequests,
    EarlierDefaults,
    IndexedChanges,
    ItemConversion,
    UndoLog,
)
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

GONE: Final = object()  # stands for a missing item, since None is a valid value
NO_NAMES: Final[frozenset[str]] = frozenset()


class TooManyItems(BaseException):
    """Stops a `migrate` that walks a table too large for one log entry.

    Like the next two exceptions, it must get past the program's `except Exception`.
    """


class Misread(BaseException):
    """Stops a `migrate` that reads a field which was stored with another type."""


class MetUnknownFields(BaseException):
    """Stops a `migrate` that meets unknown fields while `keeps_fetched` is off."""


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

    It has three states. `end` closes it from any of them, and drops what was not committed.

    - Closed: no command runs, and a `StoreView` raises if it is used.
    - Open, after `begin`: each `StoreView` that the command uses joins `parts`.
    - Settled, after `settle`: every change is encoded and checked, so `commit` refuses none.

    These always hold:

    - A command changes the stores only in `commit`, so one that raises leaves no trace.
    - A `StoreView` is in `parts` exactly while its `is_used` is set.
    - While `overlays` is set, commands see the changes that are in flight.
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
        # It knows which callers are blocked on keys, and whether a log entry is being applied.
        self.tracker = store.tracker

        # The level at which the last command began, and its rules.
        self.level = 0
        self.rules = rules_of(self.level)
        self._rules_of = rules_of
        self._on_level = on_level  # called before the first command at another level
        # A digest of what writes have done, which nodes compare to notice that they have diverged.
        self.outcome = store.outcome

        self.command = ""
        self.is_open = False
        self.is_write = False
        # `open_snapshot` keeps one read open for good, so its copies must not pile up in `held`.
        self.is_snapshot = False
        # The id of the thread in which the write pipeline runs.
        self.thread = 0
        # These remove what a command has left in a machine outside its state; see `attributes`.
        self.resets: dict[Any, Callable[[], Any]] = {}

        self.walk_max = 0  # items of a table that the command may walk; 0 sets no limit
        self.migrate_signal: BaseException | None = None  # see `stop_migrate`

        self.views: dict[str, list[View]] = {}  # indexes and the like, by their table's store name
        self.parts: tuple[StoreView, ...] = ()  # the stores that the command has used
        # If the command may block, the keys of all that it has read. A change to one wakes it.
        self.looks: list[Any] | None = None
        # The exception from `Machine.wait` or `deferred`. It is raised again after the command, in
        # case the program has swallowed it.
        self.waited: Any = None
        self.feed: ChangeFeed[StoreView] | None = None  # once it has a reader
        self.assignments: Any = None  # an `Assignments`, once the command has replaced a whole dict

        # The write pipeline sets these two: each store's overlay, and a list for a call's changes.
        self.overlays: dict[str, Overlay] | None = None
        self.captured: list[StoreChange] | None = None

        # Unknown fields are rare, so a write tracks its records only once it has met such a field.
        # The tracker must then learn of the records fetched so far. `fetched` collects them, each
        # with its type. Held ones are added only when they leave `held`, or when tracking begins.
        self.unknown = UnknownFields()
        self.has_unknown = False  # whether the running write has met any
        self.fetched: list[Any] = []
        # A large `migrate` turns this off to save memory, and starts over if it meets such a field.
        self.keeps_fetched = True
        self.fetching = noting()  # gets the decoder's findings about the last value

        self.default_writer: DefaultRequests[StoreView] | None = None  # while the node serves
        self.savepoint: UndoLog[StoreView] | None = None  # during a call through `self.other`
        self.adopt_decimals()
        # Called when a timer has changed. `bool` serves as a function that does nothing.
        self.on_timers: Callable[[], object] = bool
        self.cluster = cluster  # the id of the node's cluster, or 0 until it is known
        self.in_direct_read = in_direct_read  # whether the command runs in its caller's thread

        # These are attributes so that `_legacy` can replace them while it replays an old log.
        self.refuse_nested = _refuse_nested
        self.unreadable = _unreadable

    @property
    def notes(self) -> object:
        """An alias of `tracker`, which earlier releases offered."""
        return self.tracker

    def adopt_decimals(self) -> None:
        """From now on, give every command a copy of this thread's decimal context."""
        self.decimals = decimal.getcontext().copy()
        self.copy_decimals = self.decimals.copy  # looking it up is a third of a copy's cost

    def begin(self, command: str, is_write: bool, may_wait: bool) -> None:
        """Start a command. Raises CommandError inside a write, whose changes `end` would drop.

        `may_wait` says that the command may block in `Machine.wait`, so we record all that it
        reads.
        """
        # A read also begins with `is_write` set, so that it can note its machine's version. A
        # signal handler's call may interrupt a direct read just then, and is not inside a write.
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

        # Only now are all changes known, so unique indexes can check them. Each version of a class
        # has its own indexes on the same store, and only those of the running one count.
        for view in self.parts:
            if view.views and view.changes:
                for derived in view.views:
                    if derived.table is view:
                        derived.check()
        return has_changes

    def commit(self) -> None:
        """Capture the changes for the log, or else store them. Call `settle` first."""
        databases = self.databases
        if self.captured is not None:
            for view in self.parts:
                if view.changes or view.deadlines:
                    view.capture(self.captured)
            if self.has_unknown:
                self.unknown.report(self.command)
            return

        # This write has bypassed the pipeline, so the results in flight rest on a stale state.
        # `outdate` makes all nodes skip them.
        outdate(self.store)
        for view in self.parts:
            if view.changes or view.deadlines:
                # For a sample of the log's entries (`is_digesting`), nodes compare a digest of the
                # changed data, to which `change` adds this store. It is separate from `outcome`.
                if databases.is_digesting:
                    databases.change(view.store_name, self.command, view.put)
                else:
                    view.put(view.store)

    def note_unknown(self, form: ValueType, data: Any, value: Any) -> None:
        """Track the unknown fields in an argument, which was decoded from `data` to `value`."""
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

    def overlay_of(self, store_name: str) -> Overlay:
        """Return the overlay of a store, which is created on first use. `overlays` must be set."""
        overlays: Any = self.overlays
        overlay: Overlay | None = overlays.get(store_name)
        if overlay is None:
            overlay = overlays[store_name] = Overlay(self.databases.enter(store_name))
        return overlay

    def deferred(self, error: Exception) -> Exception:
        """Return `error` for raising. A TryAgain will fail the command even if it is caught.

        Otherwise a program's `except` could take an unreadable item for a missing one.
        """
        if type(error) is TryAgain and self.rules.computes_writes:
            self.waited = error
        return error

    def enforces_waits(self) -> bool:
        """Whether a method that has caught the exception of its own `wait` must wait anyway.

        A write must, or half of its changes would be stored.
        """
        return self.captured is not None or (self.is_write and self.rules.undoes_swallowed_waits)

    def stop_migrate(self, signal: BaseException) -> None:
        """Raise an exception like TooManyItems, and save it in case a bare `except` swallows it."""
        self.migrate_signal = signal
        raise signal

    def may_change(self) -> bool:
        """Whether the caller may change the state: it is a write, in that write's own thread.

        A thread that a write has started could outlive it, and change the next write's data. We
        check that only while changes are captured, since only those writes set `thread`.
        """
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
    """One store as the running command sees it, together with that command's changes.

    A mutable value stays in `held` as an object until `settle`, since the command may still change
    it. An immutable one is encoded as soon as it is assigned, and goes straight into `changes`.

    The subclasses in `tables` know the items' types. This class alone is enough to store changes
    from the log, on a node whose program lacks the machine.
    """

    def __init__(self, store_name: str, transaction: MachineTransaction) -> None:
        self.store_name = store_name
        self.transaction = transaction
        self.store = transaction.databases.enter(store_name)
        self.data: Any = self.store.data
        self.ends: Any = self.store.deadlines  # the deadlines in the store
        self.is_simple = False  # all values are stored as they are
        self.simple_kind: Any = None  # their class, if so

        # `_versions` sets the next three. In the first two, the store name stands for all items.
        # `retyped` items may not be written yet, because other nodes declare another type.
        self.retyped: set[str] = set()
        # `migrate` may replace these items but not read them. Each comes with the reasons.
        self.misread: dict[str, list[str]] = {}
        # Whether writes delete the fields in the class's `drops`. They wait until all nodes have
        # those `drops`, since a release on only some nodes may still be rolled back.
        self.may_drop = True

        # The state of the running command, by the items' names. `forget` resets it.
        self.is_used = False
        self.held: dict[str, Any] = {}  # values that it may change in place
        self.set_names: set[str] = set()  # the held items that it has assigned, not just fetched
        # The items to store when it is done. None removes an item.
        self.changes: dict[str, Any] = {}
        self.deadlines: dict[str, int | None] = {}  # in ms of the log's clock
        self.removed: set[str] = set()  # even if set again, which moves an item to the end
        # The items that it has read while the table had deadlines. An update such as `+= 1` keeps
        # their deadlines; `StoredDict._assign_expiring` has the whole rule.
        self.updated: set[str] = set()

        self.views = transaction.views.setdefault(store_name, [])
        self.conversion: ItemConversion | None = None  # while some items have an earlier type
        # The items may lack a field whose default is generated. The leader stores those defaults
        # between commands, and this stays set until the catalog says that all items have them.
        self.is_incomplete = False
        self.first_defaults: EarlierDefaults | None = None  # if this class has changed a default
        # A blocked caller that depends on all items waits on this key, which every change touches.
        # When a machine is registered, all its views get the same one.
        self.key: Any = store_name
        self.alone = (self,)  # spares most commands a new tuple for `transaction.parts`
        self.overlay: Overlay | None = None  # while a call in the write pipeline uses this store
        # The ids of the values that `remember` has kept. `own_changes` tells by reference counts
        # whether the command still has a value, and must allow for that extra reference.
        self.remembered: set[int] = set()
        # These two follow the running command's changes, once it has needed them.
        self.own_changes: IndexedChanges | None = None  # for the table's indexes
        self.key_order: KeyOrder | None = None
        self.edits = 0  # counts the items that commands have begun to set or remove

    def form_of(self, name: str) -> ValueType:
        """Return the type that the class declares for an item."""
        raise NotImplementedError

    def codec_of(self, name: str) -> ValueType:
        """Return the type that encodes an item now. At old levels, it differs from `form_of`."""
        raise NotImplementedError

    def before(self, name: str) -> Any:
        """Return the stored value with which `settle` compares a fetched item, or None."""
        return self.found(name)

    def found(self, name: str) -> Any:
        """Return an item's stored value without this command's changes, or None if it has none."""
        overlay = self.overlay
        if overlay is not None:
            stored = overlay.find(name)
        else:
            stored = self.store.find(name) if self.ends else get_untracked(self.data, name)

        # After a migration's switch, the store may still have the old version's value. A change in
        # flight comes from the new version, and needs no conversion.
        if self.conversion is None or stored is None or (overlay and name in overlay.items):
            return stored if self.first_defaults is None else self.with_first_defaults(name, stored)
        return self.conversion.current(name, stored)

    def raw(self, name: str) -> Any:
        """Like `found`, for indexes: without the changes in flight, and even if it has expired."""
        stored = get_untracked(self.data, name)
        if self.conversion is None or stored is None:
            return stored if self.first_defaults is None else self.with_first_defaults(name, stored)
        try:
            return self.conversion.current(name, stored)
        except CommandError:  # commands that fetch this item report the error
            return None

    def with_first_defaults(self, name: str, stored: Any) -> Any:
        """Give absent fields the default with which they were added, if it has changed since."""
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
        self.overlay = self.own_changes = self.key_order = None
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
        """Join the running command's transaction. Raises RuntimeError if no command runs."""
        transaction = self.transaction
        if not transaction.is_open:
            raise RuntimeError(
                f"{self.store_name} can be used by the commands of its machine alone, "
                "while they run"
            )
        if self.ends:
            transaction.databases.enter(self.store_name)  # sets its clock to the command's time
        if transaction.overlays is not None:
            self.overlay = transaction.overlay_of(self.store_name)
        transaction.parts += self.alone
        self.is_used = True

    def fetch(self, name: str) -> Any:
        """The value of an item, or GONE."""
        self._note_use(name)
        if self.held and name in self.held:
            if self.own_changes is not None:
                self.own_changes.note_fetch(name, self.held[name])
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
            self.transaction.looks.append((self.store_name, name))
        if self.transaction.savepoint is not None:
            self.transaction.savepoint.note(self, name)

    def _decode(self, name: str, stored: Any) -> Any:
        """Return a private copy of a stored value, and hold it if it can be changed in place.

        Raises TryAgain if this release cannot read the value, or not yet.
        """
        # A value in `changes` was written by `migrate` itself, and so has the new type.
        if self.misread and name not in self.changes:
            for reason in self.misread.get(name) or self.misread.get(self.store_name) or []:
                self.transaction.stop_migrate(Misread(reason))

        form = self.codec_of(name)
        notes = self.transaction.fetching
        notes.lacks_generated = notes.has_unknown = False
        try:
            value = form.fetch(stored, notes)
        except msgspec.ValidationError as error:
            raise self.transaction.deferred(self.unreadable(name, error)) from None

        # The decoder has made up a default (`lacks_generated`). That matters only if the type has a
        # generated one, and the leader has not yet stored it for all items.
        if notes.lacks_generated and self.is_incomplete and form.has_generated:
            savepoint = self.transaction.savepoint
            # Only a write in the pipeline stores the default that it has made up, and only for a
            # value that it holds. A read that it calls through `self.other` stores nothing.
            is_inner_read = savepoint is not None and savepoint.is_read
            stores_default = self.overlay is not None and not form.is_fixed and not is_inner_read
            if not stores_default:
                self.refuse_incomplete(f"{self.store_name}[{name!r}]", name)

        if self.overlay is not None:
            if notes.has_unknown or (self.transaction.has_unknown and form.has_records):
                # Decode it again, now recording which object has which unknown fields. Doing that
                # the first time would slow down all the writes that meet none.
                value = self.transaction.track_unknown().fetch(
                    (self.store_name, name), form, stored
                )
            elif form.is_fixed and form.has_records and self.transaction.keeps_fetched:
                # An immutable value is never held, so `track_unknown` can find it only here.
                self.transaction.fetched.append((form, value))

        if not form.is_fixed and not self.transaction.is_snapshot:
            self.held[name] = value
            if self.own_changes is not None:
                self.own_changes.note_fetch(name, value)
                # The index has decoded the item by itself and got another default, so the command's
                # queries must place it anew.
                if notes.lacks_generated:
                    self.own_changes.note_change(name)
        return value

    def restore(self, name: str, edits: int) -> None:
        """Tell the indexes and the key order that a savepoint has rolled an item back.

        `edits` is the value that `self.edits` had when the savepoint noted the item.
        """
        if self.own_changes is not None:
            self.own_changes.note_change(name)
        # `key_order` cannot undo an assignment or a removal, so it is rebuilt when next needed.
        if self.edits != edits:
            self.key_order = None

    def remember(self, name: str) -> None:
        """Keep a fetched value known to the tracking of unknown fields, even if it leaves `held`.

        After `self.done[k] = self.open.pop(k)`, the record must not pass for a new one.
        """
        if self.overlay is not None and name in self.held and name not in self.set_names:
            form = self.codec_of(name)
            if form.has_records and self.transaction.keeps_fetched:
                self.transaction.fetched.append((form, self.held[name]))
                self.remembered.add(id(self.held[name]))

    def unreadable(self, name: str, error: Exception) -> Exception:
        """The error for an item that cannot be decoded."""
        transaction = self.transaction
        return transaction.unreadable(transaction.command, f"{self.store_name}[{name!r}]", error)

    def refuse_incomplete(self, item: str, name: str | None = None) -> None:
        """Have the generated default of an item stored, and raise TryAgain until it is.

        Without a `name`, the command needs all items.
        """
        transaction = self.transaction
        # At earlier levels, the command goes on if the default's factory seems to give a constant.
        if not transaction.rules.awaits_default(self, name):
            return

        why = f"{item} is still waiting for the default of a new field"
        error = TryAgain(f"'{transaction.command}' was not executed: {why}")
        # `default_writer` sends the default through the log. Without it, the caller must wait for
        # the leader's pass over all items. A direct read may not change the writer's requests.
        if transaction.rules.stores_defaults_for_reads and transaction.default_writer is not None:
            if transaction.in_direct_read():
                raise NeedsServingThread
            # A loop would stop again at the next item, so it asks for all of them at once.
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
        savepoint = self.transaction.savepoint
        # New items join the table in the order of `held` or `changes`. If this removal is undone,
        # the item must get its place there back.
        if savepoint is not None and (name in self.set_names or name in self.changes):
            savepoint.note_order(self.held if name in self.held else self.changes)

        self.held.pop(name, None)
        self.set_names.discard(name)
        self.deadlines.pop(name, None)
        self.changes[name] = None
        self.removed.add(name)
        self.updated.discard(name)
        if self.key_order is not None:
            self.key_order.remove(name)

    def check_write(self, name: str) -> None:
        """Prepare to set or remove an item, and tell the savepoint and the indexes about it.

        Raises CommandError if the caller may not write, and TryAgain if the item is `retyped`.
        """
        if not self.is_used:
            self.enter()
        if not self.transaction.may_change():
            raise self.transaction.refuse(f"{self.store_name}[{name!r}]")

        # An empty field may change its type, but must stay empty until all nodes agree. `retyped`
        # depends on this node's program, so it must not fail a write that every node runs.
        if self.retyped and self.overlay is not None and self.retyped & {name, self.store_name}:
            error = TryAgain(
                f"'{self.transaction.command}' was not executed: this release has another type "
                f"for {self.store_name}[{name!r}], which it can store once all nodes run it"
            )
            raise self.transaction.deferred(error)

        if self.transaction.savepoint is not None:
            self.transaction.savepoint.note(self, name)
        self.edits += 1
        if self.own_changes is not None:
            self.own_changes.note_change(name)

    def kept(self, form: ValueType, name: str, value: Any, before: Any = None) -> Any:
        """Check a value against its type and constraints, and return it encoded.

        `before` is the stored value from which it was decoded, if any. Raises a CommandError that
        names the item.
        """
        try:
            if self.overlay is None:
                return self._encode(form, value, before)
            return self._encode_for_log(form, name, value, before)
        except (msgspec.ValidationError, TypeError, ValueError, OverflowError) as error:
            raise CommandError(
                f"{self.transaction.command} cannot store {self.store_name}[{name!r}] "
                f"as {form.title}: {explained(error)}"
            ) from None

    def _encode(self, form: ValueType, value: Any, before: Any) -> Any:
        """Encode a value by the rules of the cluster's level."""
        # The last argument turns on the check of constraints, which a read skips since it stores
        # nothing. `keep_legacy` gives the encoding of earlier releases, which all nodes must use
        # until the level has risen.
        if not self.transaction.rules.has_exact_values:
            return form.keep_legacy(value, before, self.transaction.is_write)
        return form.keep(value, before, self.transaction.is_write)

    def _encode_for_log(self, form: ValueType, name: str, value: Any, before: Any) -> Any:
        """Encode a value, and carry over the parts that only other releases can read."""
        # Without `before`, the value was assigned, and may inherit the old item's unknown fields.
        if form.has_records and before is None and name not in self.removed:
            self._note_replaced(form, name)

        stored: Any = None
        if not (form.has_records and self.transaction.has_unknown):
            stored = self._encode(form, value, before)

        # This is no `else`, because encoding can set `has_unknown`. After
        # `self.years[2026] = self.orders`, it is the encoding that fetches the orders.
        if form.has_records and self.transaction.has_unknown:
            place = (self.store_name, name)
            is_new = name in self.removed
            is_legacy = not self.transaction.rules.has_exact_values
            stored = self.transaction.unknown.keep(place, form, value, before, is_new, is_legacy)
            stored = self._without_dropped(form, stored)
        elif form.has_open_models:
            # A model that allows extra fields keeps a dropped one without reporting it as unknown.
            stored = self._without_dropped(form, stored)

        if type(stored) is bytes and len(stored) >= LARGE_BYTES_MIN:
            old = self.found(name)
            if type(old) is bytes and len(old) < len(stored):
                self.warn_growing(name, value)

        # An enum's `_missing_` may have given the command a fallback for a member of a newer
        # release, which `is_misread` detects. Unless the command has changed that field, the stored
        # member must stay. `rewritten` shows how the value would be encoded if the command had
        # changed nothing, and `with_misread` restores the parts in which `stored` equals that.
        if form.has_fallbacks and before is not None and form.is_misread(before):
            before = self._without_dropped(form, before)
            return form.with_misread(stored, before, rewritten(form, before))
        return stored

    def _without_dropped(self, form: ValueType, stored: bytes) -> bytes:
        return without_dropped(form, stored) if self.may_drop else stored

    def warn_growing(self, name: str, value: Any) -> None:
        """Called when a write has made a large value larger. Subclasses warn about that."""

    def _note_replaced(self, form: ValueType, name: str) -> None:
        """Look for unknown fields in an item that the write replaces, and need not have fetched."""
        transaction = self.transaction
        notes = self.transaction.fetching
        if transaction.has_unknown and (self.store_name, name) in transaction.unknown.items:
            return
        stored = self.found(name)
        if stored is None:
            return

        notes.has_unknown = False
        try:
            form.fetch(stored, notes)
        except msgspec.ValidationError:  # an item that cannot be read can still be replaced
            return
        # This `fetch` saves the old item's unknown fields, where `unknown.keep` will look for them.
        if notes.has_unknown or transaction.has_unknown:
            transaction.track_unknown().fetch((self.store_name, name), form, stored)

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
        """Append the command's changes to `captured`, in the form in which the log carries them."""
        changes = dict(self.changes)

        # In that form, a changed item loses its deadline unless one is listed. So we list those of
        # the items that were changed in place, and need not list None for a changed item.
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
        captured.append(store_change(self.store_name, changes, deadlines, removed))

        # `found` prefers a converted value in the spare store, which would hide the one written
        # here. So the same entry deletes these names there. A named store's `number` is its name.
        if self.conversion is not None and changes:
            captured.append(
                store_change(str(self.conversion.spare.number), dict.fromkeys(changes), {}, ())
            )

    def take_cleared(self, kept: dict[str, Any]) -> None:
        """Prepare for `take`, if the log entry removes all items and then sets those in `kept`.

        We empty the store at once if the level allows it (`flushes_tables`). Otherwise, we list
        each item as removed, for `take` to delete. The feed and blocked callers need that list even
        after a flush.
        """
        transaction = self.transaction
        flushes = transaction.rules.flushes_tables
        # `asked` tells whether any caller is blocked.
        if not flushes or transaction.feed is not None or asked(transaction.tracker):
            self.removed.update(self.data)  # so that `take` reports each of them
            self.changes.update(dict.fromkeys(filterfalse(kept.__contains__, self.data)))
        if flushes:
            # With True, `flush` frees the items in the background.
            transaction.databases.change(
                self.store_name, "machines", lambda store: store.flush(True)
            )
            for derived in self.views:
                derived.restart()

    def take(self, store: Store) -> None:
        """Store changes from the log, which the caller has put into `changes` and `deadlines`.

        Unlike `put`, this need not discard converted values: `capture` has added their removal from
        the spare store to the same log entry.
        """
        self._write(store)
        self._report()

    def put(self, store: Store) -> None:
        """Store the changes of a write that every node runs, and add them to its digest."""
        self.transaction.outcome.add_items(self.store_name, self.changes, self.deadlines)
        self._write(store)
        if self.conversion is not None:
            self.conversion.written(self.changes)
        self._report()

    def _write(self, store: Store) -> None:
        """Change the store. Replaced items lose their expiry; items changed in place keep it."""
        data = self.data
        ends = self.ends
        for name, stored in self.changes.items():
            if stored is None:
                store.delete(name)
            elif self.held and name in self.held and name not in self.set_names:
                data.keep(name, stored)  # sets the value, and leaves its deadline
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
        # The feed's readers need the items' types, which a bare `StoreView` does not know.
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
            tracker.listeners.touch((self.store_name, name))

    def expired(self, name: str) -> None:
        """Report an expired item to views, the change feed and blocked callers."""
        for derived in self.views:
            derived.update((name,))
        if self.transaction.feed is not None:
            self.transaction.feed.expired(self, name)
        self.touched((name,))
