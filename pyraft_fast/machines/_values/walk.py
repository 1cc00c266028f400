"""Finds the records in a value together with their data and paths. It is slow, unlike a codec."""

from __future__ import annotations

from collections.abc import Container, Iterator
from typing import Any, Final, NamedTuple, TypeAlias

from pyraft_fast.machines._values.codecs import (
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    TupleCodec,
)
from pyraft_fast.machines._values.foreign import Foreign
from pyraft_fast.machines._values.plain import decode, encode
from pyraft_fast.machines._values.purpose import ENCODE
from pyraft_fast.machines._values.rare_codecs import Tagged
from pyraft_fast.machines._values.records import RecordField

FOREIGN_STEP: Final = "[...]"  # to any depth in a type that only pydantic knows
Part: TypeAlias = tuple[str, Codec, Any, Any]  # a step of the path, and its type, data and value


class Record(NamedTuple):
    """An object with fields inside a value. `path` leads to it, as in ".lines[]".

    As in a schema, a record inside one of its own class has the path of the outer one.
    """

    path: str
    codec: RecordCodec
    data: Any
    value: Any

    @property
    def unknown(self) -> dict[Any, Any]:
        """What its data have besides its fields."""
        return self.codec.unknown_in(self.data)

    def unknown_at(self, paths: Container[str]) -> set[Any]:
        """The names of its unknown fields that have one of these paths."""
        return {name for name in self.unknown if f"{self.path}.{name}" in paths}

    @property
    def lacking(self) -> list[tuple[RecordField, Codec]]:
        """The fields that its data lack."""
        present = self.codec.by_name(self.data)
        return [pair for pair in self.codec.fields if pair[0].stored_name not in present]


def records_in(codec: Codec, data: Any, value: Any) -> Iterator[Record]:
    """Walk decoded data and their value side by side, and yield each object with fields."""
    return _records(codec, data, value, "", {})


def _records(
    codec: Codec, data: Any, value: Any, path: str, outer: dict[Codec, str]
) -> Iterator[Record]:
    """`outer` has the paths of the records around the value."""
    if isinstance(codec, Foreign) and codec.has_records and value is not None:
        for record in codec.records_in(data, value):
            yield Record(path + FOREIGN_STEP, *record)
    if not isinstance(data, dict | list | tuple):
        return
    if isinstance(codec, RecordCodec):
        if isinstance(data, dict) == codec.is_array:  # a validator has read another layout
            return
        if codec in outer:  # go on as from the outer one, without the records in between
            path = outer[codec]
            outer = {other: start for other, start in outer.items() if path.startswith(start)}
        else:
            outer = outer | {codec: path}
        yield Record(path, codec, data, value)
    if value is None:  # an element of a set that equals none, because its default is generated
        return
    for step, inner, inner_data, inner_value in _parts(codec, data, value):
        yield from _records(inner, inner_data, inner_value, path + step, outer)


def _parts(codec: Codec, data: Any, value: Any) -> Iterator[Part]:
    if isinstance(codec, Tagged):  # only the data are a pair of name and value
        pair = codec.member(data)
        if isinstance(pair, TupleCodec):
            yield "[1]", pair.items[1], data[1], value
    elif isinstance(codec, Choice):
        yield "", codec.member(data), data, value
    elif isinstance(codec, RecordCodec):
        yield from _fields(codec, codec.by_name(data), value)
    elif isinstance(codec, MapCodec):
        for item_data, item in zip(data.values(), value.values(), strict=False):
            yield "[]", codec.item, item_data, item
    elif isinstance(codec, TupleCodec):
        for at, part in enumerate(zip(codec.items, data, value, strict=False)):
            yield f"[{at}]", *part
    elif isinstance(codec, ItemsCodec):
        yield from _elements(codec, codec.elements(data), value)


def _fields(codec: RecordCodec, data: dict[str, Any], record: Any) -> Iterator[Part]:
    get: Any = dict.get if isinstance(record, dict) else getattr
    for field, inner in codec.fields:
        name = field.stored_name
        if name in data:
            yield f".{name}", inner, data[name], get(record, field.name, None)


def _elements(codec: ItemsCodec, data: list[Any], items: Any) -> Iterator[Part]:
    if isinstance(items, set | frozenset):  # stored in another order
        members = {item: item for item in items}
        copies = decode(encode(data))  # `lift` may reuse its data
        items = [members.get(codec.item.lift(item, ENCODE)) for item in copies]
    for item_data, item in zip(data, items, strict=False):
        yield "[]", codec.item, item_data, item
