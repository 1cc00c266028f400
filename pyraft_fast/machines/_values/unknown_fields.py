"""Keeps the fields that another release has stored, and that this one does not know.

Release 2 adds `note` to `Order`, and release 1 still runs on the leader, or is deployed again. When
it ships an order, the note must stay. So a write remembers such fields for each object that it
fetches, and stores them with it wherever it goes. A copy that takes the object's place, as from
`dataclasses.replace`, gets them too.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, TypeAlias

import msgspec

from pyraft_fast.machines._values.codecs import (
    ENCODE,
    TAG,
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    TupleCodec,
)
from pyraft_fast.machines._values.rare_codecs import Tagged
from pyraft_fast.machines._values.value_type import ValueType

Path: TypeAlias = tuple[Any, ...]


class UnknownFields:
    """The fields of another release in the values that one write has fetched."""

    def __init__(self) -> None:
        self._by_object: dict[int, tuple[Any, dict[Any, Any]]] = {}
        self._by_path: dict[Path, Any] = {}

    def clear(self) -> None:
        """The write has ended."""
        self._by_object, self._by_path = {}, {}

    def note(self, place: Path, form: ValueType, stored: bytes, value: Any) -> None:
        """Remember the unknown fields of a value that was just decoded from `stored`."""
        for path, codec, data, record in _records(
            form.codec, msgspec.msgpack.decode(stored), value, place
        ):
            known = [*codec.tag, *(field.stored_name for field, _ in codec.fields)]
            if codec.is_array:  # such as a NamedTuple
                unknown = dict(enumerate(data[len(known) :], len(known)))
            else:
                unknown = {name: data[name] for name in data if name not in known and name != TAG}
            if unknown and getattr(record, "__pydantic_extra__", None) is None:
                self._by_object[id(record)], self._by_path[path] = (record, unknown), record

    def restore(self, place: Path, form: ValueType, stored: bytes, value: Any) -> bytes:
        """Add them to a value that was just encoded as `stored`."""
        tree = msgspec.msgpack.decode(stored)
        records = list(_records(form.codec, tree, value, place))
        present, has_grown = {id(record[3]) for record in records}, False
        for path, _, data, instance in records:
            before = self._by_path.get(path)
            is_copy = type(before) is type(instance) and id(before) not in present
            found = self._by_object.get(id(instance)) or (is_copy and self._by_object[id(before)])
            for name, item in found[1].items() if found else ():
                if isinstance(data, dict):
                    data.setdefault(name, item)
                elif name == len(data):
                    data.append(item)
                has_grown = True
        return msgspec.msgpack.encode(tree) if has_grown else stored


def _records(
    codec: Codec, data: Any, value: Any, path: Path
) -> Iterator[tuple[Path, RecordCodec, Any, Any]]:
    """Walk decoded data and their value side by side, and yield each object with fields."""
    inner: Any = ()
    if isinstance(codec, Tagged):  # only the data are a pair of name and value
        if isinstance(pair := codec.member(data), TupleCodec):
            inner = [("", pair.items[1], data[1], value)]
    elif isinstance(codec, Choice):
        inner = [("", codec.member(data), data, value)]
    elif isinstance(codec, RecordCodec):
        yield path, codec, data, value
        fields, get = codec.by_name(data), dict.get if isinstance(value, dict) else getattr
        inner = [
            (field.name, child, fields[field.stored_name], get(value, field.name, None))
            for field, child in codec.fields
            if field.stored_name in fields
        ]
    elif isinstance(codec, MapCodec):
        pairs = zip(data.items(), value.values(), strict=False)
        inner = ((key, codec.item, pair, item) for (key, pair), item in pairs)
    elif isinstance(codec, TupleCodec):
        inner = zip(range(len(data)), codec.items, data, value, strict=False)
    elif isinstance(codec, ItemsCodec):
        data = codec.elements(data)
        if isinstance(value, (set, frozenset)):  # stored in another order
            members = {item: item for item in value}
            value = [members.get(codec.item.lift(item, ENCODE)) for item in data]
        inner = ((at, codec.item, *pair) for at, pair in enumerate(zip(data, value, strict=False)))
    for step, child, part, item in inner:
        if isinstance(part, (dict, list)) and item is not None:
            yield from _records(child, part, item, (*path, step))
