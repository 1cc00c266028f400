# cython: binding=False
"""A machine's state as its commands see it: dicts and fields that are backed by stores.

Each item of a dict has its own key, so a change costs only as much as the item, and digests cover
it. A running command works on private copies, which it may change in place. When it returns, all
changed values are stored. If it raises, none are.

For example, `self.orders["a"].state = "shipped"` decodes the order. After the command the order is
encoded again, and stored because its bytes differ.

On the leader's stage a write sees the stores through overlays, and its changes are captured for the
log instead of stored; see `_executor`.
"""

from __future__ import annotations

import decimal
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from copy import deepcopy
from decimal import Decimal
from enum import Enum
from functools import partial
from itertools import chain, filterfalse
from threading import get_ident
from typing import TYPE_CHECKING, Any, Final

import msgspec

from pyraft_fast._commands.state import rules
from pyraft_fast._commands.state.computed import outdate
from pyraft_fast._native._keyspace import asked, get_untracked, storable
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._state.overlay import Overlay
from pyraft_fast.machines._state.views import Spellings, View
from pyraft_fast.machines._values.dict_views import (
    TableItems,
    TableKeys,
    TableValues,
    skipping_removed,
)
from pyraft_fast.machines._values.table import Table
from pyraft_fast.machines._values.unknown_fields import UnknownFields, known_fetcher
from pyraft_fast.machines._values.value_type import ValueType, explained

if TYPE_CHECKING:
    from pyraft_fast._commands.state.store import Store

logger = logging.getLogger(__name__)

GONE: Final = object()  # in place of a value that was removed
NONE: Final = object()  # in place of an argument that was not given
NUMBERS: Final = (int, float, Decimal)


class TooManyItems(BaseException):
    """A migration walks a table that is too large for one log entry. Programs must not catch it."""


class MachineTransaction:
    """The uncommitted changes of the running command. Each node has one."""

    def __init__(self, store: Store) -> None:
        self.store = store  # database 0 of the node
        self.databases = store.databases
        self.notes = store.tracker
        self._exact_level = rules.MACHINE_CATALOG  # as C integers
        self._complete_level = rules.COMPLETE_VALUES
        self.outcome = store.outcome
        self.command = ""
        self.is_open = False
        self.is_write = False
        self.thread = 0  # in which the stage runs
        self.is_exact = True  # false below level 3, where commands act as in release 0.2
        self.is_complete = False  # the cluster has reached rules.COMPLETE_VALUES
        # These remove what a command has left in a machine outside its state; see `_attributes`.
        self.resets: dict[Any, Callable[[], Any]] = {}
        self.walk_max = 0  # items of a table that the command may walk; 0 sets no limit
        self.views: dict[str, list[View]] = {}  # by the title of their table
        self.parts: tuple[StoreView, ...] = ()  # those that the command has used
        self.looks: list[Any] | None = None  # what it has looked at, if it may wait for a change
        self.feed: Any = None  # the change feed, once it has a reader
        self.assignments: Any = None  # to whole dicts, if the command has made any
        self.overlays: dict[str, Overlay] | None = None  # by title, while the stage runs
        self.captured: list[Any] | None = None  # what the call that it runs has changed
        self.unknown = UnknownFields()
        self.savepoint: Any = None  # while an inner call runs
        self.decimals = decimal.getcontext().copy()  # every command gets a copy
        self.on_timers: Callable[[], object] = bool  # called when a timer has changed
        self.in_direct_read: Callable[[], bool] = bool  # whether it runs in its caller's thread

    def begin(self, command: str, is_write: bool, may_wait: bool) -> None:
        """Start a command. Raises CommandError inside a write, whose changes `end` would drop."""
        level = self.store.level
        is_in_write = self.is_open and self.is_write and level >= rules.COMPUTED_WRITES
        if is_in_write and not self.in_direct_read():
            raise CommandError(
                f"{self.command} calls {command} through its node: use self or self.other(...)"
            )
        self.command = command
        self.is_write = is_write
        self.looks = [] if may_wait else None
        self.is_exact = level >= self._exact_level
        self.is_complete = level >= self._complete_level
        if self.resets and self.is_complete:
            for reset in self.resets.values():
                reset()
        self.is_open = True

    def end(self) -> None:
        """Finish the command, and drop its copies."""
        self.is_open = False
        if self.overlays is not None and self.unknown:
            self.unknown.clear()
        if self.assignments is not None:
            self.assignments.undo()
            self.assignments = None
        for part in self.parts:
            part.forget()
        self.parts = ()

    def settle(self) -> bool:
        """Encode the changes, and return whether there are any. Raises CommandError."""
        has_changes = False
        for part in self.parts:
            if part.held:
                part.settle()
            if part.changes or part.deadlines:
                has_changes = True
        if self.assignments is not None:
            self.assignments.settle()
            for part in self.parts:
                has_changes = has_changes or bool(part.changes)
        for part in self.parts:
            if part.views and part.changes:
                for view in part.views:
                    if view.table is part:
                        view.check()
        return has_changes

    def is_noop(self) -> bool:
        """Whether the command changed nothing. Raises CommandError."""
        if not self.settle():
            return True
        for part in self.parts:
            for name, stored in part.changes.items():
                if stored != part.before(name) or name in part.store.deadlines:
                    return False
            if part.deadlines or part.removed:
                return False
        return True

    def commit(self) -> None:
        """Store the changes that `settle` has validated."""
        databases = self.databases
        if self.captured is not None:
            for part in self.parts:
                if part.changes or part.deadlines:
                    part.capture(self.captured)
            return
        if self.store.level >= rules.COMPUTED_WRITES:  # a plain handler has called the write
            outdate(self.store)
        for part in self.parts:
            if part.changes or part.deadlines:
                if databases.is_digesting:
                    databases.change(part.title, self.command, part.put)
                else:
                    part.put(part.store)

    def overlay_of(self, title: str) -> Overlay:
        """A store with the changes in flight, as the calls on the stage see it."""
        overlays: Any = self.overlays
        overlay: Overlay | None = overlays.get(title)
        if overlay is None:
            overlay = overlays[title] = Overlay(self.databases.enter(title))
        return overlay

    def may_change(self) -> bool:
        """False in a read, and in a thread that may outlive its write and meet another one."""
        return self.is_write and (self.captured is None or self.thread == get_ident())

    def refuse(self, what: str) -> CommandError:
        """The error for a change that `may_change` does not allow."""
        if self.is_write:
            return CommandError(
                f"another thread cannot change {what}: return its result to the write, or call "
                "the write through the node"
            )
        return CommandError(
            f"{self.command} changes {what}, but it is a @read: make it a @write, or copy the value"
        )


class StoreView:
    """Some items of a machine's state, in a store of their own called `title`."""

    def __init__(self, title: str, work: MachineTransaction) -> None:
        self.title = title
        self.work = work
        self.store = work.databases.enter(title)
        self.data: Any = self.store.data
        self.ends: Any = self.store.deadlines
        self.is_simple = False  # all values are stored as they are
        self.is_used = False  # by the command that runs
        self.held: dict[str, Any] = {}  # values that it may change in place
        self.set_names: set[str] = set()  # those of them that it has set
        # What is to be stored when it is done. None removes an item.
        self.changes: dict[str, Any] = {}
        self.deadlines: dict[str, int | None] = {}  # in ms of the log's clock
        self.removed: set[str] = set()  # if they are set again, they move to the end
        self.updated: set[str] = set()  # read first, so that setting them keeps their expiry
        self.views = work.views.setdefault(title, [])
        self.conversion: Any = None  # while some items still have an earlier version's type
        # The items may lack a field whose default is generated; see `_versions.completion`.
        self.is_incomplete = False
        self.key: Any = title  # wakes blocked callers that looked at all items
        self.alone = (self,)
        self.overlay: Overlay | None = None  # while a call on the stage uses this part

    def form_of(self, name: str) -> ValueType:
        """The type of an item."""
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
            return stored
        return self.conversion.current(name, stored)

    def raw(self, name: str) -> Any:
        """Like `found`, for views: outside commands too, and also for an item that has expired."""
        overlay = self.work.overlays.get(self.title) if self.work.overlays else None
        if overlay is not None and name in overlay.items:
            return overlay.items[name]
        stored = get_untracked(self.data, name)
        if self.conversion is None or stored is None:
            return stored
        try:
            return self.conversion.current(name, stored)
        except CommandError:  # commands that fetch this item report the error
            return None

    def has_deadlines(self) -> bool:
        """Whether any item may expire, not counting what the running command has set."""
        return bool(self.ends) or (self.overlay is not None and bool(self.overlay.deadlines))

    def stored_deadline(self, name: str) -> int | None:
        """An item's deadline before this command."""
        return self.ends.get(name) if self.overlay is None else self.overlay.deadline_of(name)

    def forget(self) -> None:
        """Drop the finished command's copies and changes."""
        self.is_used = False
        self.overlay = None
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

    def enter(self) -> None:
        """Register this part with the running command."""
        work = self.work
        if not work.is_open:
            raise RuntimeError(
                f"{self.title} can be used by the commands of its machine alone, while they run"
            )
        if self.ends:
            work.databases.enter(self.title)  # sets the store's clock to the command's time
        if work.overlays is not None:
            self.overlay = work.overlay_of(self.title)
        work.parts += self.alone
        self.is_used = True

    def fetch(self, name: str) -> Any:
        """The value of an item, or GONE."""
        if not self.is_used:
            self.enter()
        if self.work.looks is not None:
            self.work.looks.append((self.title, name))
        if self.work.savepoint is not None:
            self.work.savepoint.note(self, name)
        if self.held and name in self.held:
            return self.held[name]
        if self.changes and name in self.changes:  # removed, or one that cannot change in place
            stored = self.changes[name]
        else:
            stored = self.found(name)
        if stored is None:
            return GONE
        if self.is_simple:
            return stored
        form = self.form_of(name)
        if self.is_incomplete and self.work.is_complete and self.overlay is None:
            gaps = form.generated_gaps
            if gaps is not None and gaps.in_stored(stored):
                self.refuse_incomplete(f"{self.title}[{name!r}]")
        try:
            if self.overlay is None or not form.classes:
                value = form.fetch(stored, self.work.is_exact)
            else:
                try:
                    value = (form.fetch_known or known_fetcher(form))(stored)
                except msgspec.ValidationError:
                    value = form.fetch(stored, True)
                    self.work.unknown.note((self.title, name), form, stored, value)
        except msgspec.ValidationError as error:
            raise self.unreadable(name, error) from None
        if not form.is_fixed:
            self.held[name] = value
        return value

    def unreadable(self, name: str, error: Exception) -> Exception:
        """The error for a stored value that does not fit its type, such as a newer enum member."""
        if self.work.store.level < rules.COMPUTED_WRITES:
            return error
        return TryAgain(
            f"'{self.work.command}' was not executed: {self.title}[{name!r}] has a value that only "
            f"another release of this program can read ({explained(error)})"
        )

    def refuse_incomplete(self, item: str) -> None:
        """Raise TryAgain for an item to which each node would add another generated default."""
        if self.work.walk_max:  # the leader fills in the defaults before it migrates a copy
            raise TooManyItems
        raise TryAgain(
            f"'{self.work.command}' was not executed: {item} is still waiting for the default of "
            "a new field"
        )

    def assign(self, name: str, value: Any) -> None:
        """Set an item. Raises CommandError if the value cannot be stored."""
        self.check_write(name)
        form = self.form_of(name)
        if self.removed and name in self.removed and self.changes.get(name, GONE) is None:
            del self.changes[name]  # it gets a new position
        if form.is_fixed:
            self.changes[name] = self.kept(form, name, value)
        else:
            self.changes.pop(name, None)
            self.held[name] = value
            self.set_names.add(name)
        if self.deadlines:
            self.deadlines.pop(name, None)

    def remove(self, name: str) -> None:
        """Remove an item that is there."""
        self.check_write(name)
        self.held.pop(name, None)
        self.set_names.discard(name)
        self.deadlines.pop(name, None)
        self.changes[name] = None
        if self.work.is_exact:
            self.removed.add(name)
            self.updated.discard(name)

    def check_write(self, name: str) -> None:
        """Raise CommandError if the caller may not change the state."""
        if not self.is_used:
            self.enter()
        if not self.work.may_change():
            raise self.work.refuse(f"{self.title}[{name!r}]")
        if self.work.savepoint is not None:
            self.work.savepoint.note(self, name)

    def kept(self, form: ValueType, name: str, value: Any, before: Any = None) -> Any:
        """Like `ValueType.keep`, but checks constraints and completes a new value.

        Raises a CommandError that names the item.
        """
        try:
            stored = form.keep(value, before, self.work.is_exact)
            if form.has_rules and self.work.is_complete and self.work.is_write:
                if before is None or stored != before:
                    stored = form.completed(stored)
                if form.check is not None and stored != before:
                    form.check(value)
            if self.overlay is not None and form.classes and self.work.unknown:
                return self.work.unknown.restore((self.title, name), form, stored, value)
            return stored
        except (msgspec.ValidationError, TypeError, ValueError, OverflowError) as error:
            raise CommandError(
                f"{self.work.command} cannot store {self.title}[{name!r}] as {form.title}: "
                f"{explained(error)}"
            ) from None

    def settle(self) -> None:
        """Add the held values that have changed to `changes`. Raises CommandError."""
        for name, value in self.held.items():
            is_set = name in self.set_names
            before = None if is_set else self.before(name)
            form = self.form_of(name)
            stored = self.kept(form, name, value, before)
            if is_set or stored != before:
                self.changes[name] = stored

    def capture(self, captured: list[Any]) -> None:
        """Describe the changes for `take`, in which every changed item loses its expiry."""
        changes, deadlines = dict(self.changes), {}
        if self.held and self.has_deadlines():
            for name in self.held:
                if name in changes and name not in self.set_names:
                    deadlines[name] = self.stored_deadline(name)
        deadlines.update(self.deadlines)
        for name in changes if deadlines else ():
            if deadlines.get(name, 0) is None:
                del deadlines[name]
        captured.append((self.title, changes, deadlines, set(self.removed)))
        if self.conversion is not None and changes:
            captured.append((self.conversion.spare.number, dict.fromkeys(changes), {}, ()))

    def take(self, store: Store) -> None:
        """Store changes that come from the log."""
        self._write(store)
        self._report()

    def put(self, store: Store) -> None:
        """Store the changes of a command that has run on this node."""
        self.work.outcome.add_items(self.title, self.changes, self.deadlines)
        self._write(store)
        if self.conversion is not None:
            self.conversion.written(self.changes)
        self._report()

    def _write(self, store: Store) -> None:
        """Replaced items lose their expiry; items changed in place keep it."""
        data, ends = self.data, self.ends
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
        for view in self.views:
            view.update(self.changes)
        if self.work.feed is not None and type(self) is not StoreView:  # a part without a class
            self.work.feed.changed(self)
        self.touched(self.changes)

    def touched(self, names: Iterable[str]) -> None:
        """Wake the callers that wait for these items."""
        notes = self.work.notes
        if not asked(notes):
            return
        for name in names:
            notes.touch(self.key)
            notes.touch((self.title, name))

    def expired(self, name: str) -> None:
        """Report an expired item to views, the change feed and blocked callers."""
        for view in self.views:
            view.update((name,))
        if self.work.feed is not None:
            self.work.feed.expired(self, name)
        self.touched((name,))


def fields_of(machine: Any) -> StoredFields:
    """The part that holds a machine's single-value fields."""
    fields: StoredFields = machine._fields
    return fields


class Field:
    """The descriptor for a single-value field."""

    def __init__(self, name: str, default: Any) -> None:
        self.name = name
        self.default = default  # as declared in the class

    def __get__(self, machine: Any, kind: Any) -> Any:
        return self if machine is None else fields_of(machine).get(self.name)

    def __set__(self, machine: Any, value: Any) -> None:
        fields_of(machine).assign(self.name, value)


class StoredFields(StoreView):
    """The fields of a machine that hold one value. One that was never set has its default."""

    def __init__(
        self, title: str, work: MachineTransaction, forms: dict[str, ValueType],
        defaults: dict[str, Any], inexact_defaults: dict[str, Any], empties: frozenset[str],
    ) -> None:  # fmt: skip
        super().__init__(title, work)
        self.forms = forms
        self.defaults = defaults  # as they are stored
        self.inexact_defaults = inexact_defaults
        self.empties = empties  # collections without a declared default, which begin empty

    def form_of(self, name: str) -> ValueType:
        """The type of a field."""
        return self.forms[name]

    def before(self, name: str) -> Any:
        """The stored form of a field, or of its default."""
        stored = self.found(name)
        if stored is not None:
            return stored
        if name in self.empties and not self.work.is_complete:
            return None
        return (self.defaults if self.work.is_exact else self.inexact_defaults).get(name)

    def get(self, name: str) -> Any:
        """The value of a field. Raises AttributeError if it is unset and has no default."""
        value = self.fetch(name)
        if value is GONE:
            if name not in self.defaults or (name in self.empties and not self.work.is_complete):
                raise AttributeError(f"{self.title}.{name} has no value yet, and no default")
            form = self.forms[name]
            value = form.fetch(self.before(name), self.work.is_exact)
            if not form.is_fixed:
                self.held[name] = value
        return value


def _is_update(old: Any, new: Any) -> bool:
    """Whether `new` looks like the result of `old += ...`, which keeps an item's expiry.

    Going from 1 to 2 does. Going from "held" to "paid" replaces the item, which must then stay.
    """
    if old is None or isinstance(new, (bool, Enum)):
        return False
    if isinstance(new, (list, set, dict, bytearray)):
        return new is old
    if isinstance(new, (str, bytes, tuple)):
        return type(new) is type(old) and len(new) > len(old) and new[: len(old)] == old
    return hasattr(new, "__add__") or hasattr(new, "__iadd__")


class StoredDict(StoreView):
    """The implementation of a machine's `dict` and `Table` fields."""

    def __init__(
        self, title: str, work: MachineTransaction, names: ValueType, form: ValueType
    ) -> None:
        super().__init__(title, work)
        self.names = names
        self.form = form
        self.has_texts = names.kind is str  # for keys
        self.is_simple = form.is_simple
        self.kind = None if form.has_rules else form.kind  # of values that need no check
        self.spellings = Spellings(self) if names.has_spellings else None
        self.is_iterated = False  # by the running command
        self.resizes = 0  # changes when it gains or loses a key, or the command ends
        self.has_warned = False

    def form_of(self, name: str) -> ValueType:
        """The same for all items."""
        return self.form

    def check_write(self, name: str) -> None:
        """Also check a new key against its constraints."""
        StoreView.check_write(self, name)
        if self.is_iterated and not self.has(name):
            self.resizes += 1
        if self.names.check is not None and self.work.is_complete and not self.has(name):
            try:
                self.names.check(self.key_of(name))
            except msgspec.ValidationError as error:
                raise CommandError(
                    f"{self.work.command} cannot use {name!r} as a key of {self.title}: {error}"
                ) from None

    def remove(self, name: str) -> None:
        """Also tell the loops over the table."""
        StoreView.remove(self, name)
        self.resizes += 1

    def name_of(self, key: Any) -> str:
        """The string under which a key is stored."""
        if type(key) is str and self.has_texts:
            return key
        names = self.names
        if names.is_simple and type(key) is not names.kind:
            raise TypeError(f"keys of {self.title} are {names.title}, not {type(key).__name__}")
        name = names.name(key, self.work.is_exact)
        if self.spellings is not None and self.work.is_exact and not self.has(name):
            return self.spellings.find(key, name)
        return name

    def key_of(self, name: str, is_exact: bool = True) -> Any:
        """The key that is stored under a name."""
        return name if self.has_texts else self.names.key(name, is_exact)

    def has(self, name: str) -> bool:
        """Whether an item exists, without decoding it."""
        if not self.work.is_exact:
            return self.fetch(name) is not GONE
        if not self.is_used:
            self.enter()
        if self.work.looks is not None:
            self.work.looks.append((self.title, name))
        if self.held and name in self.held:
            return True
        if self.changes and name in self.changes:
            return self.changes[name] is not None
        return self.was_there(name)

    def was_there(self, name: str) -> bool:
        """Whether an item existed before this command."""
        if self.overlay is not None:
            return self.overlay.has(name)
        return (self.store.find(name) if self.ends else get_untracked(self.data, name)) is not None

    def __getitem__(self, key: Any) -> Any:
        name = self.name_of(key)
        value = self.fetch(name)
        if value is GONE:
            raise KeyError(key)
        if self.deadlines or self.has_deadlines():
            self.updated.add(name)
        return value

    def get(self, key: Any, default: Any = None) -> Any:
        """Like `dict.get`."""
        name = self.name_of(key)
        value = self.fetch(name)
        if (self.deadlines or self.has_deadlines()) and type(value) in NUMBERS:
            self.updated.add(name)
        return default if value is GONE else value

    def __contains__(self, key: Any) -> bool:
        return self.has(self.name_of(key))

    def __setitem__(self, key: Any, value: Any) -> None:
        name = self.name_of(key)
        if self.updated and name in self.updated and self.work.is_exact:
            deadline = self.deadline_of(name)
            is_update = deadline is not None and _is_update(self.fetch(name), value)
            self.assign(name, value)
            if is_update:
                self.deadlines[name] = deadline
        elif self.deadlines or self.removed:
            self.assign(name, value)
        elif self.is_simple and type(value) is self.kind and storable(value):
            self.check_write(name)
            self.changes[name] = value
        else:
            self.assign(name, value)

    def __delitem__(self, key: Any) -> None:
        name = self.name_of(key)
        if not self.has(name):
            raise KeyError(key)
        self.remove(name)

    def forget(self) -> None:
        """Also end the command's loops, and drop the key spellings that it used."""
        StoreView.forget(self)
        self.is_iterated = False
        self.resizes += 1
        if self.spellings is not None:
            self.spellings.asked.clear()

    def walk(self) -> None:
        """Record that the command depends on all items."""
        if not self.is_used:
            self.enter()
        if self.work.looks is not None:
            self.work.looks.append(self.key)
        if self.overlay is not None:
            self.overlay.walk()

    def check_size(self) -> None:
        """Raise TooManyItems if a migration may not go through all items in one log entry."""
        if self.work.walk_max and len(self.data) > self.work.walk_max:
            raise TooManyItems

    def in_order(self, backwards: bool = False) -> Iterator[str]:
        """The names of all items as of this moment, oldest first.

        Nothing is copied, since the stored items stay as they are until the command is done.
        """
        self.walk()
        self.check_size()
        gone = self.removed | {name for name, stored in self.changes.items() if stored is None}
        new = [
            name
            for name in ({**self.changes, **self.held} if self.set_names else self.changes)
            if self.changes.get(name, GONE) is not None
            and (name in gone or not self.was_there(name))
        ]
        old: Iterator[str] = reversed(self.data) if backwards else iter(self.data)
        if self.overlay is not None:
            old = self.overlay.names(backwards)
        elif self.ends and self.store.has_due:
            old = filter(self.store.check_ttl, old)
        if gone:
            old = filterfalse(gone.__contains__, old)
        return chain(reversed(new), old) if backwards else chain(old, new)

    def keys_of(self, names: Iterator[str]) -> Iterator[Any]:
        """The keys that are stored under these names."""
        if self.has_texts:
            return names
        return map(partial(self.names.key, is_exact=self.work.is_exact), names)

    def warn_loop(self) -> None:
        """The table has changed under a loop. Python would raise, but earlier releases did not."""
        self.walk()  # raises if the command has ended
        if not self.has_warned:
            self.has_warned = True
            logger.warning(
                "%s adds or removes keys of %s during a loop, which Python's dict does not allow; "
                "loop over a list() of it", self.work.command, self.title,
            )  # fmt: skip

    @property
    def may_have_due(self) -> bool:
        """Whether an item that a view lists may have expired."""
        return self.store.has_due or (self.overlay is not None and bool(self.overlay.deadlines))

    def acts_like_dict(self) -> bool:
        """False at the levels where loops go through a copy, and operators are missing."""
        return bool(self.work.store.level >= rules.PYTHON_DICTS)

    def __iter__(self) -> Iterator[Any]:
        keys = self.keys_of(self.in_order())
        return skipping_removed(self, keys) if self.acts_like_dict() else keys

    def __reversed__(self) -> Iterator[Any]:
        keys = self.keys_of(self.in_order(backwards=True))
        return skipping_removed(self, keys) if self.acts_like_dict() else keys

    def __len__(self) -> int:
        self.walk()
        count: int = self.store.live_count() if self.overlay is None else self.overlay.count()
        for name in self.set_names.union(self.changes):
            count += int(self.changes.get(name, GONE) is not None) - int(self.was_there(name))
        return count

    def keys(self) -> Any:
        """All keys."""
        return TableKeys(self) if self.acts_like_dict() else dict.fromkeys(self).keys()

    def values(self) -> Any:
        """All values."""
        if self.acts_like_dict():
            return TableValues(self)
        return [self.fetch(name) for name in self.in_order()]

    def items(self) -> Any:
        """All keys with their values."""
        if self.acts_like_dict():
            return TableItems(self)
        if not self.work.is_exact:
            return [(key, self[key]) for key in self]
        return list(zip(self, self.values(), strict=True))

    def pop(self, key: Any, default: Any = NONE) -> Any:
        """Remove an item and return it."""
        name = self.name_of(key)
        value = self.fetch(name)
        if value is not GONE:
            self.remove(name)
            return value
        if default is NONE:
            raise KeyError(key)
        return default

    def popitem(self) -> tuple[Any, Any]:
        """Remove the newest item and return it."""
        for key in reversed(self):
            return key, self.pop(key)
        raise KeyError(f"{self.title} is empty")

    def setdefault(self, key: Any, default: Any = None) -> Any:
        """The value of an item, which is set first if there is none."""
        name = self.name_of(key)
        value = self.fetch(name)
        if value is GONE:
            self.assign(name, default)
            return default
        return value

    def update(
        self, other: Mapping[Any, Any] | Iterable[tuple[Any, Any]] = (), **more: Any
    ) -> None:
        """Set several items."""
        for key, value in dict(other, **more).items():
            self[key] = value

    def clear(self) -> None:
        """Remove all items."""
        for name in self.in_order():
            self.remove(name)

    def copy(self) -> dict[Any, Any]:
        """A dict with the same items."""
        return dict(self.items())

    def __or__(self, other: Any) -> Any:
        if not self.acts_like_dict():
            return NotImplemented
        return self.copy() | (other.copy() if isinstance(other, Table) else other)

    def __ror__(self, other: Any) -> Any:
        return other | self.copy() if self.acts_like_dict() else NotImplemented

    def __ior__(self, other: Any) -> Any:
        if not self.acts_like_dict():
            return NotImplemented
        self.update(other)
        return self

    def __copy__(self) -> dict[Any, Any]:
        return self.copy()

    def __deepcopy__(self, memo: dict[int, Any]) -> dict[Any, Any]:
        return deepcopy(self.copy(), memo)

    def __eq__(self, other: object) -> bool:
        return self.copy() == (other.copy() if isinstance(other, StoredDict) else other)

    def __repr__(self) -> str:
        return repr(self.copy()) if self.work.is_open else f"<{self.title}>"

    # Expiry

    def expire(self, key: Any, seconds: float | None) -> None:
        """Expire an item after `seconds`; None removes its expiry. Raises KeyError."""
        name = self.name_of(key)
        if not self.has(name):
            raise KeyError(key)
        if not self.work.may_change():
            raise self.work.refuse(f"the end of {self.title}[{name!r}]")
        if self.work.savepoint is not None:
            self.work.savepoint.note(self, name)
        now_ms = self.work.store.now_ms
        self.deadlines[name] = None if seconds is None else now_ms + max(0, round(seconds * 1000))

    def seconds_left(self, key: Any) -> float | None:
        """The time until an item expires, or None if it never does. Raises KeyError."""
        name = self.name_of(key)
        if not self.has(name):
            raise KeyError(key)
        deadline = self.deadline_of(name)
        return None if deadline is None else max(0, self.work.store.left_ms(deadline)) / 1000

    def deadline_of(self, name: str) -> int | None:
        """An item's deadline, including the running command's changes."""
        if name in self.deadlines:
            return self.deadlines[name]
        if name in self.set_names or name in self.changes:
            return None
        return self.stored_deadline(name)


Table.register(StoredDict)
