"""Converts the items of a table to a new type while commands go on using them.

A converter may be any Python, so only the leader runs it. Before the switch it sends the new values
through the log into the table's spare store, again for each item that is written meanwhile. After
the switch, an item's value is the one in the spare store, until a step moves it into the table or a
command writes the item. So items keep their position and expiry.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from enum import Enum
from functools import wraps
from itertools import product
from typing import Any

from pyraft_fast._commands.state.computed import Interrupted
from pyraft_fast._commands.state.kinds import SPARE
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.shape import FieldMigration
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.leaves import members_of
from pyraft_fast.machines._values.messages import explained
from pyraft_fast.machines._values.plain import decode
from pyraft_fast.machines._values.purpose import ENCODE
from pyraft_fast.machines._values.value_type import ValueType, noting
from pyraft_fast.machines._values.walk import records_in


def converted(step: FieldMigration, form: ValueType, stored: Any, title: str, name: str) -> Any:
    """The stored form of an old value after its conversion. Raises CommandError."""
    try:
        notes = noting()
        new = form.keep(step.function(step.old.fetch(stored, notes)), None, has_limits=True)
        if notes.has_unknown and step.kept:
            _check_kept(step, form.traits.dropped, stored, new)
        return new
    except (MemoryError, Interrupted):
        raise
    except BaseException as error:  # SystemExit too
        raise CommandError(
            f"{step.function.__name__} cannot convert {title}[{name!r}]: "
            f"{type(error).__name__}: {explained(error)}"
        ) from None


def _check_kept(step: FieldMigration, drops: Set[str], stored: bytes, new: Any) -> None:
    """A newer caller may have stored a new field through the old class, which kept it unseen."""
    before = decode(stored)
    unseen = {}
    for record in records_in(step.old.codec, before, step.old.fetch(stored)):
        kept = step.kept - record.undeclared_at(drops)
        unseen[id(record.data)] = kept & record.unknown.keys()
    lost = {*_changed_fields(before, decode(new) if type(new) is bytes else new, unseen)}
    if lost:
        raise TypeError(
            f"a newer caller has stored {min(lost)!r}, which its parameter's type lacks; "
            "declare it there with a default, and pass it on"
        )


def _changed_fields(before: Any, after: Any, names: Mapping[int, Set[str]]) -> Iterator[str]:
    """The fields that differ or are gone afterwards. `names` has them by the id of their dict."""
    later = _parts_of(after)
    for key, part in _parts_of(before).items():
        if key not in names.get(id(before), ()):
            yield from _changed_fields(part, later.get(key), names)
        elif repr(part) != repr(later.get(key)):  # NaN equals nothing
            yield key


def _parts_of(data: Any) -> dict[Any, Any]:
    if isinstance(data, list):
        return dict(enumerate(data))
    return data if isinstance(data, dict) else {}


def keeping_names(step: FieldMigration, form: ValueType) -> Callable[[Any], Any]:
    """The converter, which fails if it has translated an enum's member by its value.

    To pydantic, the old `IntEnum` member BOOKED is just 1, which may be HELD now.
    """

    def convert(old: Any) -> Any:
        before = {*_members_in(step.old.root.lower(old, ENCODE))}
        new = step.function(old)
        after = {*_members_in(form.root.lower(new, ENCODE))}
        for cls, name in after:
            for was in (kind[name] for kind, name in before if issubclass(kind, int | str)):
                is_lost = was.name in cls.__members__ and (cls, cls[was.name].name) not in after
                if is_lost and was.value == cls[name].value:
                    raise TypeError(
                        f"{was!r} has become {cls[name]!r}; write {cls.__name__}[member.name]"
                    )
        return new

    return wraps(step.function)(convert) if _renumbers(step.old, form) else step.function


def _renumbers(old: ValueType, new: ValueType) -> bool:
    """Whether a member has another value in an enum of the same name."""
    return any(
        member.value != after.__members__.get(name, member).value
        for before, after in product(old.traits.enums, new.traits.enums)
        if before.__name__ == after.__name__
        for name, member in before.__members__.items()
    )


def _members_in(data: Any) -> Iterator[tuple[Any, str]]:
    """Classes and names, because the members of an `IntEnum` equal those of any other."""
    if isinstance(data, Enum):
        known = type(data).__members__
        yield from ((type(data), one.name) for one in members_of(data) if one.name in known)
    elif isinstance(data, dict | list | tuple):
        for part in data.items() if isinstance(data, dict) else data:
            yield from _members_in(part)


class Conversion:
    """A table after the switch, while some of its values are still in the spare store."""

    def __init__(self, table: StoredDict) -> None:
        self.spare = table.transaction.databases.enter(table.title + SPARE)

    def current(self, name: str, stored: Any) -> Any:
        """A stored value as the new version stores it."""
        found = get_untracked(self.spare.data, name)
        return stored if found is None else found

    def written(self, names: Iterable[str]) -> None:
        """A command of the new version has written these items."""
        for name in names:
            self.spare.delete(name)


class Converter(Conversion):
    """The leader's work on a table before the switch. It follows the old table like a view."""

    table = None  # as a view, it belongs to no class

    def __init__(self, table: StoredDict, step: FieldMigration, source: str) -> None:
        super().__init__(table)
        self._form, self._step, self._source = table.form, step, source
        self._transaction = table.transaction
        self._old = table.transaction.databases.enter(source).data
        self._todo: list[str] | None = None  # None until it follows the table
        self.dirty: dict[str, None] = {}  # written since their value was sent
        self.values: dict[str, Any] = {}  # that `migrate` has seen, and that are not sent
        self._written: set[str] = set()  # by `migrate`

    def follow(self) -> None:
        """Begin to convert ahead of the switch."""
        self._todo = list(dict.keys(self._old))
        self._transaction.views.setdefault(self._source, []).append(self)  # type: ignore[arg-type]

    def close(self) -> None:
        """The migration is over, or is given up."""
        self._transaction.views[self._source].remove(self)  # type: ignore[arg-type]

    def update(self, names: Iterable[str]) -> None:
        """See `View`."""
        self.dirty.update(dict.fromkeys(names))

    def stop(self) -> None:
        """See `View`."""

    def restart(self) -> None:
        """See `View`. The values that were sent for removed items are never moved into place."""

    @property
    def left(self) -> int:
        """How many items may still need converting."""
        return len(self._old if self._todo is None else self._todo) + len(self.dirty)

    def take(self) -> tuple[str, Any]:
        """The name and new value of the next item, which is None if it is gone."""
        name = self._todo.pop() if self._todo else self.dirty.popitem()[0]
        self.dirty.pop(name, None)
        stored = get_untracked(self._old, name)
        return name, None if stored is None else self._convert(name, stored)

    def begin_switch(self) -> None:
        """Convert the remaining items into `values`."""
        self.values = {}
        for name in self._old if self._todo is None else (*self._todo, *self.dirty):
            if (stored := get_untracked(self._old, name)) is not None:
                self.values[name] = self._convert(name, stored)

    def _convert(self, name: str, stored: Any) -> Any:
        form = self._transaction.current_rules().writer_of(self._form)
        return converted(self._step, form, stored, self._source, name)

    def current(self, name: str, stored: Any) -> Any:
        """See the base class. An item is converted once, however often `migrate` fetches it."""
        if name in self._written:
            return stored
        if name in self.values:
            return self.values[name]
        if self._todo is not None:
            return super().current(name, stored)
        value = self._convert(name, stored)
        if self._transaction.is_open:
            self.values[name] = value
        return value

    def written(self, names: Iterable[str]) -> None:
        """See the base class. Only a forked copy stores what `migrate` has written."""
        self._written.update(names)
