"""The hidden write with which an operator sets, deletes or copies back a machine's items.

    shop.repair-items set orders 7 {"state":"paid"} 5d41402a...

Its words are an action, a field, and three for each item: its name, its new value and its *stamp*.
That is a hash of the item as `_repair_preview` has shown it. If any stamp differs, nothing changes.
Otherwise the write assigns the items as the program would, so all checks and indexes apply.

A single value counts as an item with an empty name.
"""

from enum import StrEnum
from hashlib import blake2b
from typing import Any, Final, NamedTuple

import msgspec

from pyraft_fast._base.serialization import packb
from pyraft_fast._output.redaction import MASK
from pyraft_fast._store.agreement import UNFINISHED_UPGRADE
from pyraft_fast._store.timer_holds import with_clock_reset
from pyraft_fast._store.words import Words, arity_error, text
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._classes.commands import describe_command
from pyraft_fast.machines._classes.machine import Command, Machine
from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._classes.repair_values import Merger, check_names
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._classes.timer_table import TimerTable
from pyraft_fast.machines._classes.typed_keys import typed_key
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.conversions.state import noting
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.messages import explained
from pyraft_fast.machines._values.purpose import NEW_TEXT

REPAIR: Final = "repair-items"  # no method can have this name
ITEMS_MAX: Final = 500  # in one write
FIRST_ITEM_AT: Final = 3  # among the command's words
WORDS_PER_ITEM: Final = 3
MISFITS: Final = (msgspec.DecodeError, TypeError, ValueError, OverflowError)


class Action(StrEnum):
    """The kind of a repair, which says what the word for an item's value holds."""

    SET = "set"  # text, as a Redis client writes an argument
    DELETE = "delete"  # nothing
    COPY = "copy"  # the msgpack of a `Copy`


class Copy(NamedTuple):
    """An item as a backup stores it, with its deadline in epoch milliseconds.

    A timer's `clock` is that of a cluster whose log's clock is the wall clock.
    """

    stored: Any
    end_ms: int | None


class NewValue(NamedTuple):
    """The value that an item is to get."""

    value: Any
    data: Any = None  # from which it was decoded, if those have fields of another release
    end_ms: int | None = None  # the deadline for an item that is missing


class RepairedField:
    """A field of a machine, inside a command. It and its methods raise RaftException."""

    def __init__(self, machine: Machine, attribute: str) -> None:
        if not machine._work.rules.has_repairs:
            raise CommandError(UNFINISHED_UPGRADE)
        shape = shape_of(type(machine))
        assigned = shape.implicit.keys() & machine._fields.data.keys()
        names = (*shape.fields, *sorted(assigned), *shape.tables)
        fields = {shape.attribute(name): name for name in names if not name.startswith("@")}
        if attribute not in fields:
            known = ", ".join(fields) or "none"
            raise CommandError(
                f"{machine.machine_name} has no field {attribute!r:.100}; it has {known}"
            )

        self._machine, self._attribute = machine, attribute
        self.title = f"{machine.machine_name}.{attribute}"
        self.stored_name = fields[attribute]
        _refuse_bookkeeping(type(machine), self.stored_name, self.title)
        if self.stored_name in machine._fields.whole_tables:
            raise TryAgain(f"{self.title} is about to be stored item by item")
        self.table: StoredDict | None = None
        if self.stored_name in shape.tables:
            self.table = vars(machine)[attribute]
        self._view: StoreView = machine._fields if self.table is None else self.table
        if not self._view.is_used:
            self._view.enter()
        self.form = self._view.form_of(self.stored_name)

    def check(self, action: Action) -> None:
        """Refuse an action that this field does not take."""
        if isinstance(self.table, TimerTable) and action is not Action.COPY:
            raise CommandError("timers can only be copied: hold or cancel them with RAFT.TIMER")

    def name_of(self, key: str, is_name: bool) -> str:
        """The name of an item, given a name from any store or else its key as people write it."""
        if self.table is None:
            if key:
                raise CommandError(f"{self.title} is not a dict, so it has no keys")
            return key
        key_form = self.table.key_form
        try:
            value = self.table.key_of(key) if is_name else typed_key(key_form, key)
            return self.table.name_of(value)
        except MISFITS:
            raise CommandError(f"the keys of {self.title} are {key_form.title}") from None

    def stored(self, name: str) -> Any:
        """An item's stored value before this command, or None."""
        return self._view.stored_or_default(self.stored_name if self.table is None else name)

    def stamp(self, name: str) -> str:
        """A text that changes with an item, and with the meaning of its bytes."""
        version = self._machine.machine_version or 1
        return blake2b(packb([version, self.stored(name)]), digest_size=16).hexdigest()

    def new_value(self, action: Action, name: str, word: bytes) -> NewValue:
        """Read the word of a SET or COPY."""
        try:
            if action is Action.COPY:
                copy = msgspec.msgpack.decode(word, type=Copy)
                if isinstance(self.table, TimerTable):
                    return self._copied_timer(self.table, copy.stored)
                return self._fetched(copy.stored)._replace(end_ms=copy.end_ms)
            return self._parsed(text(word), self.stored(name))
        except MISFITS as error:
            raise self.misfit(error) from None

    def misfit(self, error: Exception) -> CommandError:
        """The error for a value that the field's type refuses."""
        return CommandError(f"{self.title} takes {self.form.title}: {explained(error)}")

    def _fetched(self, stored: Any) -> NewValue:
        notes = noting()
        value = self.form.fetch(stored, notes)
        return NewValue(value, decode(stored) if notes.has_unknown else None)

    def _parsed(self, word: str, before: Any) -> NewValue:
        form = self.form
        if form.traits.has_secrets and MASK in word:
            raise CommandError(
                f"{MASK} stands for a secret: leave out its field, or give its value"
            )
        if word == "null" and form.can_fetch(encode(None)) and not form.is_simple:
            return NewValue(None)

        given = form.data_in(word)
        is_readable = type(before) is bytes and not form.is_simple and form.can_fetch(before)
        data = decode(before) if is_readable else None
        merger = Merger(self._machine._work.rules.has_deep_repairs)
        if merger.merge(form.codec, data, given):
            return self._fetched(encode(data))

        notes = NEW_TEXT.noting()
        value = form.parse(word, notes)
        if isinstance(given, dict | list):
            check_names(form.codec, data, decode(form.keep(value)), given)
        # Only these two checks see into the types that pydantic reads as a whole.
        if form.lacks_generated(word):
            raise CommandError("give the fields too whose defaults are made up, such as an id")
        if notes.has_unknown:
            raise CommandError(f"the value has a field that {form.title} lacks")
        return NewValue(value)

    def _copied_timer(self, table: TimerTable, stored: bytes) -> NewValue:
        """Read a timer whose clock is relative to the wall clock, and check its call."""
        new = self._fetched(with_clock_reset(stored, -self._machine._work.store.shift_ms))
        table.calls.parse(new.value.command, new.value.arguments)
        return new

    def ms_until(self, end_ms: int) -> int:
        """The time from now to a deadline in epoch milliseconds."""
        return self._machine._work.store.left_ms(-end_ms)

    def change(self, action: Action, name: str, word: bytes) -> None:
        """Set or delete an item. One that exists keeps its deadline."""
        self.check(action)
        table = self.table
        if action is Action.DELETE:
            if table is None or self.stored(name) is None:
                raise CommandError(f"{self.title} has no item {name!r:.100}")
            del table[table.key_of(name)]
            return

        new = self.new_value(action, name, word)
        if new.data is not None:
            self._machine._work.note_unknown(self.form, new.data, new.value)
        if table is None:
            setattr(self._machine, self._attribute, new.value)
            return
        key = table.key_of(name)
        table.set(key, new.value, keep_expiry=True)
        if new.end_ms is not None and self.stored(name) is None:
            table.expire(key, self.ms_until(new.end_ms) / 1000)


def _refuse_bookkeeping(kind: type[Machine], field: str, title: str) -> None:
    """Refuse a field of one of our own machines. Their fields must agree with each other.

    The fields that a subclass adds are the program's, and can be repaired.
    """
    for base in kind.__mro__:
        if remedy := vars(base).get("__raft_instead_of_repair__"):
            shape = shape_of(base)
            if field in shape.fields or field in shape.tables:
                raise CommandError(
                    f"a repair of {title} would break the machine's bookkeeping. Instead, "
                    + remedy.format(kind.machine_name.upper())
                )


def repair_items(self: Any, action: Action, field: str, *items: bytes) -> None:
    """Changes items for `pyraft-fast repair`."""
    if self._work.captured is None:  # every node would run it, with its own release
        raise CommandError("a handler cannot repair items: call a write of the machine")
    if len(items) % WORDS_PER_ITEM or len(items) > WORDS_PER_ITEM * ITEMS_MAX:
        raise arity_error(self._work.command)
    repaired = RepairedField(self, field)
    for key, word, stamp in zip(items[::3], items[1::3], items[2::3], strict=True):
        name = repaired.name_of(text(key), is_name=True)
        if repaired.stamp(name) != text(stamp):
            item = repaired.title + (f"[{name!r:.100}]" if repaired.table is not None else "")
            raise CommandError(f"{item} has changed since it was shown")
        repaired.change(action, name, word)


def may_grow(context: object, words: Words) -> bool:
    """An operator can delete items even while memory is full."""
    return bool(words[1] != Action.DELETE)


def repair_command(machine_class: type[Machine]) -> Method:
    """Describe the hidden write for a class."""
    command = Command(repair_items, is_write=True, waits=False, since=1)
    return describe_command(machine_class, REPAIR, command, lambda kind: shape_of(kind).methods)
