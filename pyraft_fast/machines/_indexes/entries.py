"""Works out from a value's type how an index makes its entries.

`Index("users", "address.city", "age")` has a `Layout` with two `Column`s. Each follows its path
through the type's codecs, so a field that is missing or has no order is refused before any data
exist. The layout then tells `_native._index` how to get from a value to its sort keys.

This module also builds the codecs that decode only the indexed fields (`projection`), and writes
the cursors of pages.

Three functions of `_native._index` read values. `follow` returns the field at a path. `fields_key`
joins the sort keys of all columns, for one element of an indexed list, and `prefixes` does so for
every element.
"""

from __future__ import annotations

import base64
import json
import sys
from collections.abc import Iterator
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import partial
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from itertools import takewhile
from numbers import Number
from typing import Any, Final, NamedTuple

import msgspec
from msgspec import inspect as kinds

from pyraft_fast._native._index import comparable, fields_key, follow, prefixes, sort_key
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._indexes.layers import TOP
from pyraft_fast.machines._indexes.properties import property_type
from pyraft_fast.machines._values.codecs import (
    Choice,
    Codec,
    ItemsCodec,
    RecordCodec,
    Scalar,
    TupleCodec,
)
from pyraft_fast.machines._values.foreign import Custom
from pyraft_fast.machines._values.plain import encode
from pyraft_fast.machines._values.purpose import ANSWER, Purpose
from pyraft_fast.machines._values.value_type import ValueType

NONE: Final = sort_key(None)
BY_KEY: Final = ("@key",)  # the fields of an index without columns, in which only the keys count
NUMBERS: Final = (kinds.IntType, kinds.FloatType, kinds.BoolType)
# Values of these classes have a sort key without any conversion.
ORDERED: Final = frozenset({str, int, bool, bytes, date, timedelta, type(None)})
# Classes whose text has the wrong order, since "10" comes before "9".
NUMERALS: Final = (Number, IPv4Address, IPv4Network, IPv6Address, IPv6Network)
# A cursor names the class of each value, and may name only these.
CURSOR_TYPES: Final = {kind.__name__: kind for kind in (*ORDERED, float, Decimal, time)}
# For each kind of field, a value as `comparable` would give it. That function turns a UUID into an
# int, and a datetime into the time since the epoch. The sort key of a bound must begin with the
# same byte as that of the example. Kinds that are not listed sort as strings.
EXAMPLES: Final[dict[type, Any]] = {
    **dict.fromkeys((int, bool, kinds.DecimalType, kinds.UUIDType), 0),
    **dict.fromkeys((kinds.DateTimeType, kinds.TimeDeltaType), timedelta()),
    **dict.fromkeys((kinds.BytesType, kinds.ByteArrayType), b""),
    kinds.DateType: date.min, kinds.TimeType: time.min,
}  # fmt: skip


class InvalidCursor(CommandError):
    """A page was asked for with a cursor that is malformed, or does not fit the index."""


class Column:
    """One indexed field, such as "address.city". Raises TypeError if it has no order.

    The path may lead through one collection, and `split` counts the names up to there. For
    "lines.sku", where `lines` is a list, it is 1. Without a collection it is None.
    """

    def __init__(self, codec: Codec, title: str, field: str) -> None:
        self.path = tuple(field.split(".")) if field else ()
        self.has_property = False

        # In a union, all alternatives that have the field must agree on its kind.
        leaves = [*self._leaves(codec, 0, None)]
        found = {(kind, split) for leaf, split in leaves for kind in _kinds(leaf)}
        if not found:
            raise TypeError(f"{title} has no field {field!r}, and no such property")
        (kind, self.split), *others = found
        if others or kind is kinds.AnyType:
            raise TypeError(
                f"{field or title} cannot be ordered: index a field with one simple type, "
                "such as a number, a string or a date, or a list of these"
            )

        # A foreign class is one that msgspec does not know, such as a type of pydantic. Unless it
        # is an int, we can sort only its text.
        self._foreign = next((leaf for leaf, _ in leaves if isinstance(leaf, Custom)), None)
        is_number = self._foreign is not None and _is_integer(self._foreign)
        self.is_sorted_as_text = self._foreign is not None and not is_number
        if self._foreign is not None and _is_time(self._foreign):
            self._foreign.place.warn_once(
                "an index sorts this class of times as text, which is not the order of their "
                "instants. Declare datetime itself, or index a property that returns .timestamp()"
            )

        # Here a *label* is an enum, a literal or a str. An unreadable one, like a newer enum
        # member, equals no readable one, so a query for one value can ignore such an item. We
        # cannot assume that for a number, which has equal values in several types. Nor can we for
        # "address.city": decoding fails for `address` as a whole, perhaps because of its `zip`, so
        # the city may still be the one that the query asks for.
        is_top_level = len(self.path) <= 1 and self.split is None and not self.has_property
        self.is_label = is_top_level and all(_is_label(leaf) for leaf, _ in leaves)
        self.example = 0 if is_number else EXAMPLES.get(kind, "")  # of a comparable value
        # Values of the classes in `kept` have a sort key as they are. `comparable` converts the
        # others. It returns None for a NaN, which has no order and so gets no entry. A field that
        # is itself None is not converted, and does get an entry.
        self.kept = ORDERED if self._foreign is None else frozenset()
        self.comparable = comparable if self._foreign is None else self._comparable

    def _leaves(
        self, codec: Codec, at: int, split: int | None
    ) -> Iterator[tuple[Codec, int | None]]:
        """Yield each type that the path may lead to from its name number `at`, with its `split`."""
        for member in getattr(codec, "members", [codec]):
            if isinstance(member, ItemsCodec) and split is None:
                yield from self._leaves(member.item, at, at)
            elif at == len(self.path):
                yield member, split
            elif isinstance(member, RecordCodec):
                inner = {field.name: of for field, of in member.fields}.get(self.path[at])
                if inner is None and (computed := property_type(member.cls, self.path[at])):
                    inner, self.has_property = computed.codec, True
                if inner is not None:
                    yield from self._leaves(inner, at + 1, split)

    def misorders(self, bound: object) -> bool:
        """Whether the field is sorted as text, although it or `bound` is a number or an address."""
        if self._foreign is None or not self.is_sorted_as_text:
            return False
        cls = self._foreign.cls
        return isinstance(bound, NUMERALS) or (isinstance(cls, type) and issubclass(cls, NUMERALS))

    def _comparable(self, value: Any) -> Any:
        """Convert a value of the column's foreign class to the int or str by which it sorts."""
        if self._foreign is None or value is None:
            return None
        if _is_integer(self._foreign):
            return int(value)
        data = self._foreign.lower(value, ANSWER)  # pydantic's types are ordered by their text
        return data if type(data) is str else msgspec.json.encode(data).decode()


def _is_label(codec: Codec) -> bool:
    if not isinstance(codec, Scalar) or isinstance(codec, Custom):
        return False
    labels = kinds.EnumType, kinds.LiteralType, kinds.StrType, kinds.NoneType
    return all(isinstance(info, labels) for info in codec.infos)


def fields_of_bound(bound: Any) -> tuple[Any, ...]:
    """The values that a bound gives, up to its first None."""
    fields = bound if isinstance(bound, tuple) else (bound,)
    return tuple(takewhile(lambda field: field is not None, fields))


def count_equal(low: Any, high: Any) -> int:
    """Count the leading fields in which two bounds agree: 1 for ("ann", 3) and ("ann", 9)."""
    count = 0
    for first, last in zip(fields_of_bound(low), fields_of_bound(high), strict=False):
        if first != last:
            break
        count += 1
    return count


def _is_integer(codec: Custom) -> bool:
    return isinstance(codec.cls, type) and issubclass(codec.cls, int)


def _is_time(codec: Custom) -> bool:
    return isinstance(codec.cls, type) and issubclass(codec.cls, datetime)


def _kinds(codec: Codec) -> Iterator[type]:
    """The kinds of a type's values; AnyType for those without an order."""
    for info in codec.infos if isinstance(codec, Scalar) else [kinds.AnyType()]:
        if isinstance(info, kinds.LiteralType):
            yield from map(type, info.values)
        elif isinstance(info, kinds.EnumType):
            yield from (type(member.value) for member in info.cls)
        elif not isinstance(info, kinds.NoneType):
            yield int if isinstance(info, NUMBERS) else type(info)


class Projected(Codec):
    """The `projection` of a union, which projects whichever alternative the data hold."""

    def __init__(self, choice: Choice, paths: list[tuple[str, ...]]) -> None:
        super().__init__()
        self._choice = choice
        self._members = {member: projection(member, paths) for member in choice.members}

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return self._members[self._choice.member(data)].lift(data, purpose)


def projection(codec: Codec, paths: list[tuple[str, ...]]) -> Codec:
    """Return a codec that skips the fields outside `paths`, which may be large or unreadable.

    It reads records into dicts. A record that is stored by position (`is_array`), like a
    NamedTuple, is still decoded whole, and so fails if any of its fields is unreadable.
    """
    if not all(paths):  # an empty path asks for the whole value
        return codec
    if type(codec) is ItemsCodec:
        return ItemsCodec(list, projection(codec.item, paths))
    # A union that msgspec cannot handle (`is_foreign`) has its own way to tell its alternatives
    # apart, so it is decoded whole. `UUID | str`, for example, is stored with a tag.
    if isinstance(codec, Choice) and not codec.is_foreign:
        return Projected(codec, paths)
    if not isinstance(codec, RecordCodec) or codec.is_array:
        return codec

    rests = {
        field.name: [path[1:] for path in paths if path[0] == field.name]
        for field, _ in codec.fields
    }
    part = RecordCodec(dict, None)
    part.set_fields(
        [
            (field, projection(inner, rests[field.name]))
            for field, inner in codec.fields
            if rests[field.name]
        ]
    )
    return part


def watched_fields(paths: list[tuple[tuple[str, ...], int]]) -> dict[str, Any] | None:
    """Merge paths, each with the bit of its index, into the tree that a `FieldWatch` takes.

    "address.city" with bit 1 and "address.zip" with bit 2 give the following, in which None stands
    for a whole value:

        {"address": (3, {"city": (1, None), "zip": (2, None)})}
    """
    if not all(path for path, _ in paths):
        return None
    fields = {}
    for name in {path[0] for path, _ in paths}:
        rests = [(path[1:], bit) for path, bit in paths if path[0] == name]
        # The set counts each bit once, so the sum is their bitwise or.
        fields[sys.intern(name)] = sum({bit for _, bit in rests}), watched_fields(rests)
    return fields


class Gap(NamedTuple):
    """The known part of the position of an item that this release cannot read in full."""

    prefix: bytes  # the sort keys of the fields before the first unknown one or list
    known_fields: int
    is_label: bool  # `Column.is_label` of the first field that `prefix` lacks


class Layout:
    """The fields of one index over values of one type. Raises TypeError.

    `form` is the type of the table's values, and `names` that of its keys. An index by key has no
    `columns`, since its queries compare the keys, or the parts of tuple keys.
    """

    def __init__(
        self, form: ValueType, fields: tuple[str, ...], names: ValueType | None = None
    ) -> None:
        self.fields = fields
        self.columns = []
        if fields != BY_KEY:
            # An index without fields has one column with an empty path, for the value itself.
            self.columns = [Column(form.codec, form.title, field) for field in fields or ("",)]
        many = [column for column in self.columns if column.split is not None]
        if len(many) > 1:
            raise TypeError("an index can cover the elements of only one list")

        self.is_by_key = fields == BY_KEY
        # The columns with which bounds are compared, and the first byte of each one's sort keys.
        self.queried = _key_columns(names) if self.is_by_key and names else self.columns
        self.kinds = bytes(sort_key(column.example)[0] for column in self.queried)
        self.plain_names = _plain_names(form.codec, self.columns)

        # The arguments for `_native._index`. A column's step has its path, whether that starts at
        # an element of the list, its conversion, and the classes that need none.
        self.list_path = many[0].path[: many[0].split] if many else None
        self.steps = [
            (column.path[column.split :], column in many, column.comparable, column.kept)
            for column in self.columns
        ]
        self.prefixes = partial(prefixes, self.steps, self.list_path)

        self.has_text_order = any(column.is_sorted_as_text for column in self.columns)
        self.title = " and ".join(fields) or "value"
        self.sorted_by = "its keys" if self.is_by_key else " and ".join(fields) or "its values"

    def fields_in(self, entry: bytes, value: Any) -> list[Any]:
        """Return the field values from which `entry` was made, for a cursor.

        An item has one entry for each element of an indexed list, so we first find the element.
        """
        for element in [None] if self.list_path is None else follow(value, self.list_path):
            key = fields_key(self.steps, value, element)
            # A key with a None begins with TOP, which `layers.take` has removed from `entry`.
            if key is not None and entry.startswith(key.removeprefix(TOP)):
                break
        return [
            convert(follow(element if is_in_element else value, path))
            for path, is_in_element, convert, _ in self.steps
        ]

    def gap_of(self, part: Any) -> Gap | None:
        """Return an unreadable item's `Gap`, or None if all fields of this index are readable.

        `part` has the item's indexed fields, with `...` for each that could not be decoded. Only
        top-level fields are decoded one by one, so "address.city" is unknown if `address` is. A
        property is always unknown, since it needs the whole value. If `part` is not a dict, we
        know none of the fields.
        """
        if type(part) is not dict:
            return Gap(b"", 0, is_label=False)
        unknown = [
            column
            for column in self.columns
            if column.has_property or part.get(column.path[0], ...) is ...
        ]
        if not unknown:
            return None

        # The known prefix ends at the first unreadable field, or at a list, which has many values.
        keys = []
        for column in self.columns:
            if column is unknown[0] or column.split is not None:
                break
            keys.append(sort_key(column.comparable(follow(part, column.path))))
        return Gap(b"".join(keys), len(keys), self.columns[len(keys)].is_label)

    def place(self, fields: list[Any]) -> bytes:
        """The sort keys of a cursor's fields. Raises ValueError or TypeError."""
        keys = [*map(sort_key, fields)]
        # An index by key has `kinds` for its bounds, but no columns: its cursors have only a name.
        expected = self.kinds[: len(self.columns)]
        if any(key != NONE and key[0] != kind for key, kind in zip(keys, expected, strict=True)):
            raise ValueError(fields)
        return b"".join(keys)


def _plain_names(codec: Codec, columns: list[Column]) -> tuple[bytes, ...] | None:
    """The columns' encoded names, if all are fields of a record that take an int or a str.

    The sort keys of such fields can be cut from the stored bytes, without decoding them. The
    field may allow other types too, since `stored_fields_key` checks each value. It gives None
    unless that is an unsigned 32-bit int or a short ASCII string, and the item is then decoded.
    """
    if not isinstance(codec, RecordCodec) or codec.is_array:
        return None
    names: dict[tuple[str, ...], bytes] = {
        (field.name,): encode(field.stored_name)
        for field, part in codec.fields
        if type(part) is Scalar and part.allows(kinds.IntType, kinds.StrType)
    }
    if not all(column.path in names for column in columns):
        return None
    return tuple(names[column.path] for column in columns)


def _key_columns(names: ValueType) -> list[Column]:
    """A column for each part of a table's keys. Empty unless every part has an order."""
    parts = [names.codec]
    if isinstance(names.codec, TupleCodec):
        parts = names.codec.items
    elif isinstance(names.codec, RecordCodec) and issubclass(names.codec.cls, tuple):
        parts = [*names.codec.children()]
    if any(type(part) is not Scalar for part in parts):
        return []
    try:
        return [Column(part, names.title, "") for part in parts]
    except TypeError:
        return []


def write_cursor(fields: list[Any], name: str) -> str:
    """The place of an entry as text that fits into a URL."""
    parts = [(type(value).__name__, msgspec.to_builtins(value)) for value in (*fields, name)]
    return base64.urlsafe_b64encode(json.dumps(parts).encode()).decode().rstrip("=")


def read_cursor(cursor: str) -> list[Any]:
    """The fields and the name in a cursor. Raises ValueError or TypeError."""
    try:
        # Restore the padding that `write_cursor` has stripped. Too much of it does no harm.
        parts = json.loads(base64.urlsafe_b64decode(cursor + "=="))
        return [msgspec.convert(data, CURSOR_TYPES[name]) for name, data in parts]
    except (KeyError, RecursionError, msgspec.ValidationError):
        raise ValueError(cursor) from None
