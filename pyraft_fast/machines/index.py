"""Ordered indexes over the tables of a machine."""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Mapping
from datetime import datetime, time, timezone
from enum import Enum
from functools import partial
from itertools import islice
from operator import attrgetter
from typing import Any, Final, Generic, TypeVar

from msgspec import inspect as kinds
from sortedcontainers import SortedList  # type: ignore[import-untyped]

from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.machines.codecs import Codec, RecordCodec, Scalar
from pyraft_fast.machines.forms import Form
from pyraft_fast.machines.state import StoredDict
from pyraft_fast.machines.views import STEP_ITEMS, View

V = TypeVar("V")
Entry = tuple[Any, ...]  # the indexed fields of an item, then its name
SHARDS: Final = 61  # one dict with a million entries would take 100 ms to grow
NUMBERS: Final = (kinds.IntType, kinds.FloatType, kinds.BoolType)


class Index(Generic[V]):
    """The items of a table in the order of some of their fields.

        by_price: Index[Seat] = Index("seats", "price")

    Without fields it orders the values themselves. Items in which a field is None or NaN are left
    out. Bounds are inclusive, and None means no bound. With several fields, a bound is a value of
    the first field or a tuple for the first few.
    """

    _order: Order

    def __init__(self, table: str, *fields: str) -> None:
        self.table = table
        self.fields = fields

    def __repr__(self) -> str:
        return f"Index{(self.table, *self.fields)!r}"

    def values(
        self, low: Any = None, high: Any = None, *, limit: int | None = None, reverse: bool = False
    ) -> list[V]:
        """The values from `low` to `high`. A write may change them in place."""
        return [value for _, value in self.items(low, high, limit=limit, reverse=reverse)]

    def keys(
        self, low: Any = None, high: Any = None, *, limit: int | None = None, reverse: bool = False
    ) -> list[Any]:
        """The keys that these items have in their table."""
        return [*map(self._order.table.key_of, self._order.names(low, high, limit, reverse))]

    def items(
        self, low: Any = None, high: Any = None, *, limit: int | None = None, reverse: bool = False
    ) -> list[tuple[Any, V]]:
        """Their keys and values."""
        table, names = self._order.table, self._order.names(low, high, limit, reverse)
        assigned = self._order.assigned()
        fetch = table.fetch if assigned is None else assigned.__getitem__
        return [(table.key_of(name), fetch(name)) for name in names]

    def count(self, low: Any = None, high: Any = None) -> int:
        """How many items lie from `low` to `high`."""
        return self._order.count(low, high)

    def check(self, where: str, tables: Mapping[str, tuple[Form, Form]]) -> None:
        """Raise ConfigError unless the table exists and the fields can always be compared."""
        if not all(isinstance(name, str) for name in (self.table, *self.fields)):
            raise ConfigError(f'{where}: an index takes names, as in Index("seats", "price")')
        if self.table not in tables:
            raise ConfigError(f"{where}: the machine has no dict called {self.table!r}")
        form = tables[self.table][1]
        for field in self.fields or ("",):
            found = set(_types_at(form.codec, field.split(".") if field else []))
            if not found:
                raise ConfigError(f"{where}: {form.title} has no field {field!r}")
            if len(found) > 1 or kinds.AnyType in found:
                raise ConfigError(
                    f"{where}: {field or form.title} cannot be ordered: index a field with one "
                    "simple type, such as a number, a string or a date"
                )

    def over(self, table: StoredDict) -> Index[V]:
        """This index for the table of one node."""
        bound: Index[V] = Index(self.table, *self.fields)
        bound._order = Order(table, self.fields)
        return bound


def _types_at(codec: Codec, path: list[str]) -> Iterator[type]:
    """The kinds of values that a dotted path may lead to; AnyType for those without an order."""
    for one in getattr(codec, "members", [codec]):
        if path:
            for field, inner in one.fields if isinstance(one, RecordCodec) else ():
                if field.name == path[0] and not issubclass(one.cls, dict):
                    yield from _types_at(inner, path[1:])
        elif not isinstance(one, Scalar):
            yield kinds.AnyType
        else:
            for info in one.infos:
                if isinstance(info, kinds.LiteralType):
                    yield from map(type, info.values)
                elif isinstance(info, kinds.EnumType):
                    yield from (type(member.value) for member in info.cls)
                elif not isinstance(info, kinds.NoneType):
                    yield int if isinstance(info, NUMBERS) else type(info)


def _comparable(value: Any) -> Any:
    """Enums are ordered by value. Times without a zone count as UTC, so that all compare."""
    if isinstance(value, datetime | time):
        offset = value.utcoffset()
        return value.replace(tzinfo=timezone(offset) if offset else timezone.utc)
    return value.value if isinstance(value, Enum) else value


class _Top:
    """Greater than everything. It ends an inclusive upper bound."""

    def __lt__(self, other: object) -> bool:
        return False

    def __gt__(self, other: object) -> bool:
        return True


def _bound(given: Any) -> Entry:
    if given is None:
        return ()
    bound = tuple(map(_comparable, given if isinstance(given, tuple) else (given,)))
    if any(one != one for one in bound):
        raise CommandError("NaN cannot be a bound of an index")
    return bound


def _release(shards: list[dict[str, Entry]], entries: Any) -> bool:
    """A background job that frees an index in steps."""
    del shards[-1:], entries[-STEP_ITEMS:]
    return bool(shards or entries)


class Order(View):
    """The sorted entries behind an index. Queries merge in what the running command has changed."""

    def __init__(self, table: StoredDict, fields: tuple[str, ...]) -> None:
        super().__init__(table)
        self._getters = [attrgetter(field) for field in fields]
        self._sorted = SortedList()
        self._shards: list[dict[str, Entry]] = [{} for _ in range(SHARDS)]  # entries by name
        self._incomplete: set[str] = set()  # items whose entry may hold a generated default

    def _clear(self) -> None:
        self.table.store.background_jobs.add(partial(_release, self._shards, self._sorted))
        self._sorted, self._shards = SortedList(), [{} for _ in range(SHARDS)]
        self._incomplete = set()

    def _shard(self, name: str) -> dict[str, Entry]:
        return self._shards[hash(name) % SHARDS]

    def _entry(self, name: str, value: Any) -> Entry | None:
        try:
            fields = [get(value) for get in self._getters] or [value]
        except AttributeError:  # a member of a union that lacks the field
            return None
        for one in fields:
            if one is None or one != one:
                return None
        return (*map(_comparable, fields), name)

    def _refresh(self, name: str) -> None:
        table, entry = self.table, None
        stored = table.raw(name)
        if self._incomplete:
            self._incomplete.discard(name)
        if stored is not None:
            try:
                entry = self._entry(name, table.form.fetch(stored))
                gaps = table.form.generated_gaps
                if table.is_incomplete and gaps is not None and gaps.in_stored(stored):
                    self._incomplete.add(name)
            except Exception:  # commands that fetch this item report the error
                entry = None
        shard = self._shard(name)
        old = shard.get(name)
        if old != entry:
            if old is not None:
                self._sorted.remove(old)
            if entry is None:
                del shard[name]
            else:
                shard[name] = entry
                self._sorted.add(entry)

    def assigned(self) -> dict[str, Any] | None:
        """The values by name, if the running command has assigned another dict to the table."""
        table, assignments = self.table, self.table.work.assignments
        value = table if assignments is None else assignments.value_of(table)
        return None if value is table else {table.name_of(key): value[key] for key in value}

    def _range(self, low: Any, high: Any) -> tuple[Entry, Entry, set[str], list[Entry]]:
        """The bounds, the items that the command holds, and their entries within the bounds."""
        table = self.table
        table.walk()
        self._complete()
        if self._incomplete and table.work.is_complete and table.overlay is None:
            table.refuse_incomplete(f"an item of {table.title}")
        first, last = _bound(low), (*_bound(high), _Top())
        held, values = {*table.held, *table.changes}, self.assigned()
        if values is None:
            values = {name: table.fetch(name) for name in held if table.has(name)}
        else:
            held.update(table.data)
        entries = (self._entry(name, value) for name, value in values.items())
        return first, last, held, [one for one in entries if one and first < one < last]

    def names(self, low: Any, high: Any, limit: int | None, reverse: bool) -> list[str]:
        """The names of the items within the bounds, in order."""
        first, last, held, own = self._range(low, high)
        found = self._sorted.irange(first, last, reverse=reverse)
        if held or self.table.may_have_due:
            found = (one for one in found if one[-1] not in held and self.table.was_there(one[-1]))
            found = heapq.merge(found, sorted(own, reverse=reverse), reverse=reverse)
        return [one[-1] for one in islice(found, limit)]

    def count(self, low: Any, high: Any) -> int:
        """How many items lie within the bounds."""
        first, last, held, own = self._range(low, high)
        if self.table.may_have_due:
            return len(self.names(low, high, None, False))
        try:
            stored: int = max(0, self._sorted.bisect_left(last) - self._sorted.bisect_left(first))
        except BaseException:  # a signal may have left the list's table of positions half built
            self._sorted._index.clear()
            raise
        stale = sum(first < self._shard(name).get(name, ()) < last for name in held)
        return stored - stale + len(own)
