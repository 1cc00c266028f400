"""The entries of an index: what it takes from an item, in a form that compares quickly.

An entry is a tuple of the indexed fields and then the item's name. The functions here take many
items at once, because a starting node makes millions of entries.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Iterator
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from functools import reduce
from itertools import repeat
from operator import attrgetter, sub
from typing import Any, Final
from uuid import UUID

import msgspec
from msgspec import inspect as kinds

from pyraft_fast.errors import CommandError
from pyraft_fast.machines._values.codecs import (
    Codec,
    Foreign,
    ItemsCodec,
    Purpose,
    RecordCodec,
    Scalar,
)
from pyraft_fast.machines._values.decoders import decoder_of
from pyraft_fast.machines._values.value_type import ValueType

Entry = tuple[Any, ...]
NUMBERS: Final = (kinds.IntType, kinds.FloatType, kinds.BoolType)
ORDERED: Final = frozenset({str, int, bool, bytes, date, timedelta, type(None)})  # as they are
CURSOR_TYPES: Final = {kind.__name__: kind for kind in (*ORDERED, float, Decimal, time)}
NAIVE_EPOCH: Final = datetime(1970, 1, 1)
EPOCH: Final = NAIVE_EPOCH.replace(tzinfo=timezone.utc)


class _Top:
    """Greater than everything. It ends an inclusive upper bound."""

    def __lt__(self, other: object) -> bool:
        return False

    def __gt__(self, other: object) -> bool:
        return True


TOP: Final = _Top()


class Column:
    """One indexed field, such as "address.city". Raises TypeError if it has no order."""

    def __init__(self, form: ValueType, field: str) -> None:
        self.path = field.split(".") if field else []
        leaves = [*_leaves(form.codec, self.path, 0, None)]
        found = {(kind, split) for codec, split in leaves for kind in _kinds(codec)}
        if not found:
            raise TypeError(f"{form.title} has no field {field!r}")
        (kind, self.split), *others = found  # the collection comes after `split` names
        if others or kind is kinds.AnyType:
            raise TypeError(
                f"{field or form.title} cannot be ordered: index a field with one simple type, "
                "such as a number, a string or a date, or a list of these"
            )
        self._foreign = next((leaf for leaf, _ in leaves if isinstance(leaf, Foreign)), None)

    def comparables(self, values: list[Any]) -> list[Any]:
        """The values as entries have them. None stands for one that has no place in the order."""
        if self._foreign is not None:
            return [
                None if value is None else _foreign_key(self._foreign, value) for value in values
            ]
        types = {*map(type, values)}
        if types <= ORDERED:
            return values
        if types == {datetime} and None not in map(attrgetter("tzinfo"), values):
            return [*map(sub, values, repeat(EPOCH))]
        if types == {UUID}:
            return [*map(attrgetter("int"), values)]
        if len(types) == 1 and isinstance(values[0], Enum):
            return [*map(attrgetter("_value_"), values)]
        return [*map(_comparable, values)]


def _leaves(
    codec: Codec, path: list[str], at: int, split: int | None
) -> Iterator[tuple[Codec, int | None]]:
    """The types that a path may lead to, and after how many names it enters a collection."""
    for member in getattr(codec, "members", [codec]):
        if isinstance(member, ItemsCodec) and split is None:
            yield from _leaves(member.item, path, at, at)
        elif at == len(path):
            yield member, split
        elif isinstance(member, RecordCodec) and not issubclass(member.cls, dict):
            for field, inner in member.fields:
                if field.name == path[at]:
                    yield from _leaves(inner, path, at + 1, split)


def _kinds(codec: Codec) -> Iterator[type]:
    """The kinds of a type's values; AnyType for those without an order."""
    for info in codec.infos if isinstance(codec, Scalar) else [kinds.AnyType()]:
        if isinstance(info, kinds.LiteralType):
            yield from map(type, info.values)
        elif isinstance(info, kinds.EnumType):
            yield from (type(member.value) for member in info.cls)
        elif not isinstance(info, kinds.NoneType):
            yield int if isinstance(info, NUMBERS) else type(info)


def _comparable(value: Any) -> Any:
    """Enums are ordered by value. Times without a zone count as UTC, so that all compare."""
    if isinstance(value, datetime):
        return value - (NAIVE_EPOCH if value.tzinfo is None else EPOCH)
    if isinstance(value, time):
        return value.replace(tzinfo=timezone(value.utcoffset() or timedelta()))
    if isinstance(value, Enum | UUID):
        return value.value if isinstance(value, Enum) else value.int
    if isinstance(value, bytearray):
        return bytes(value)
    return value if value == value else None


def _foreign_key(codec: Foreign, value: Any) -> Any:
    """pydantic's types are ordered by their text, or as the integers that they are."""
    if isinstance(codec.cls, type) and issubclass(codec.cls, int):
        return int(value)
    data = codec.lower(value, Purpose.ANSWER)
    return data if type(data) is str else msgspec.json.encode(data).decode()


def _follow(values: list[Any], path: list[str]) -> list[Any]:
    """For each value, the attribute at the end of a path, or None."""
    try:
        return [*map(attrgetter(".".join(path)), values)] if path else values
    except AttributeError:  # None, or a member of a union that lacks the field
        return [reduce(lambda one, name: getattr(one, name, None), path, value) for value in values]


def reader_of(form: ValueType, columns: list[Column], lifts: bool = False) -> Callable[[Any], Any]:
    """A function that reads these fields from stored bytes, without building the item."""
    paths = [column.path for column in columns]
    return decoder_of(form.codec, Purpose.FETCH, paths, lifts) if all(paths) else form.fetch


class Layout:
    """The fields of one index over values of one type. Raises TypeError."""

    def __init__(self, form: ValueType, fields: tuple[str, ...]) -> None:
        self.fields = fields
        self.columns = [Column(form, field) for field in fields or ("",)]
        many = [column for column in self.columns if column.split is not None]
        if len(many) > 1:
            raise TypeError("an index can cover the elements of only one list")
        self._many = many[0] if many else None
        self.decode = reader_of(form, self.columns)
        self.decode_slowly = reader_of(form, self.columns, lifts=True)  # takes named time zones

    def entries(self, names: list[str], values: list[Any]) -> list[Entry]:
        """The entries of some items."""
        many, elements = self._many, []
        if many is not None:
            lists = _follow(values, many.path[: many.split])
            rows = [(at, item) for at, items in enumerate(lists) for item in items or ()]
            names, values = [names[at] for at, _ in rows], [values[at] for at, _ in rows]
            elements = _follow([row for _, row in rows], many.path[many.split :])
        if not names:
            return []
        columns = [
            column.comparables(elements if column is many else _follow(values, column.path))
            for column in self.columns
        ]
        entries = [*zip(*columns, names, strict=True)]
        if any(type(None) in map(type, column) for column in columns):
            entries = [entry for entry in entries if None not in entry]
        return entries if many is None else [*dict.fromkeys(entries)]

    def bound(self, given: Any) -> Entry:
        """The start of the entries that a caller's bound stands for."""
        parts = () if given is None else given if isinstance(given, tuple) else (given,)
        if any(part != part for part in parts):
            raise CommandError("NaN cannot be a bound of an index")
        pairs = zip(self.columns, parts, strict=False)
        return (*(pair.comparables([part])[0] for pair, part in pairs), *parts[len(self.columns) :])


def write_cursor(entry: Entry) -> str:
    """An entry as text that fits into a URL."""
    text = json.dumps([(type(value).__name__, msgspec.to_builtins(value)) for value in entry])
    return base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")


def read_cursor(cursor: str) -> Entry:
    """The opposite of `write_cursor`. Raises ValueError or TypeError."""
    try:
        parts = json.loads(base64.urlsafe_b64decode(cursor + "=="))
        return tuple(msgspec.convert(data, CURSOR_TYPES[name]) for name, data in parts)
    except (KeyError, RecursionError, msgspec.ValidationError):
        raise ValueError(cursor) from None
