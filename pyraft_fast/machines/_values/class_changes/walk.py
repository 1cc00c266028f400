"""Finds each record in a value, together with the data that it was decoded from, and its path.

A decoded record no longer shows which fields its data lacked, or had in excess. Migrations, `drops`
and `unknown_fields` need to know that. So `records_in` walks the type, the data and the value side
by side. It is much slower than a codec, and is meant for such rare cases.

Our paths (`places`) must equal those in the schema, since `drops` are matched against them.
"""

from collections.abc import Container, Iterator
from copy import copy
from itertools import repeat
from typing import Any, Final, NamedTuple

from pyraft_fast.machines._values.class_changes.places import Edge, edges_of, homes_in
from pyraft_fast.machines._values.codecs import (
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    TupleCodec,
)
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.purpose import ENCODE
from pyraft_fast.machines._values.records.record_fields import RecordField
from pyraft_fast.machines._values.special_codecs.opaque import Opaque
from pyraft_fast.machines._values.special_codecs.rare_codecs import Backlink, OpenDict
from pyraft_fast.machines._values.special_codecs.tagged import Tagged
from pyraft_fast.machines._values.special_codecs.two_formats import TwoFormats, is_marked

OPAQUE_PATH: Final = "[...]"  # to any depth in a type that only pydantic knows
type Child = tuple[Edge, Any, Any]  # with its data and its value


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
        """The fields in its data that its class cannot hold."""
        return self.codec.unknown_in(self.data)

    def undeclared_at(self, paths: Container[str]) -> set[Any]:
        """The names of its unknown or extra fields that have one of these paths."""
        # A model with `extra="allow"` (`takes_any_field`) has no unknown fields, since it holds
        # them as extras. So we ask for its undeclared ones. The test of `has_more_than_fields`
        # excludes an `OpaqueRecord`, the codec of a model inside an opaque type. That codec lists
        # no fields, so all would seem undeclared.
        names = (
            self.codec.undeclared_in(self.data)
            if self.codec.takes_any_field and self.codec.has_more_than_fields
            else self.unknown
        )
        return {name for name in names if f"{self.path}.{name}" in paths}

    @property
    def lacking(self) -> list[tuple[RecordField, Codec]]:
        """The fields that its data lack."""
        present = self.codec.by_name(self.data)
        return [pair for pair in self.codec.fields if pair[0].stored_name not in present]


def records_in(codec: Codec, data: Any, value: Any) -> Iterator[Record]:
    """Walk decoded data and their value side by side, and yield each object with fields."""
    return _records(codec, data, value, "", {}, homes_in(codec))


def _records(
    codec: Codec,
    data: Any,
    value: Any,
    path: str,
    outer: dict[Codec, str],
    homes: dict[Codec, Edge],
) -> Iterator[Record]:
    """Yield the records in one inner value, outermost first.

    `outer` has the paths of the types around it. `homes` has the one path of each record, in
    a type with too many paths to list.
    """
    # Data that pydantic has written do not follow our codecs, and are searched in another way.
    if isinstance(codec, TwoFormats) and codec.json_codec is not None and not is_marked(data):
        data = codec.for_pydantic(data)
        codec = codec.json_codec
    if isinstance(codec, Opaque) and codec.has_records and value is not None:
        for record in codec.records_in(data, value):
            yield Record(path + OPAQUE_PATH, *record)
    if not isinstance(data, dict | list | tuple):
        return

    # Give this value the path that the schema has for it.
    if codec in homes:
        path, outer = homes[codec].path, {}
    # A type inside itself takes the path of its outer occurrence. We forget the types in between,
    # as if the walk were back there.
    elif codec in outer:
        path = outer[codec]
        outer = {other: start for other, start in outer.items() if path.startswith(start)}
    else:
        outer = outer | {codec: path}

    if isinstance(codec, RecordCodec):
        # The data are a dict where we expect an array, or the reverse. Only a validator can have
        # accepted that, so we cannot match them with the fields.
        if isinstance(data, dict) == codec.is_array:
            return
        yield Record(path, codec, data, value)
    if value is None:  # `_elements` has found no object for these data
        return
    for edge, inner_data, inner_value in _children(codec, data, value):
        yield from _records(edge.codec, inner_data, inner_value, path + edge.path, outer, homes)


def values_in(codec: Codec, data: Any, value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yield a value and all those inside it, except the keys of dicts, each with its full path."""
    yield path, value
    if isinstance(data, dict | list | tuple) and value is not None:
        for edge, inner_data, inner_value in _children(codec, data, value):
            yield from values_in(edge.codec, inner_data, inner_value, path + edge.path)


def _children(codec: Codec, data: Any, value: Any) -> Iterator[Child]:
    """Yield the direct children of a value, each with its edge and its data."""
    if isinstance(codec, Tagged):  # a union whose data are (tag, data), while its value is bare
        # If no tag matches, as in a Redis client's untagged data, `member` falls back on the last
        # alternative. That may be the codec of None, and the data need not be a pair.
        pair = codec.member(data)
        if isinstance(pair, TupleCodec) and not isinstance(data, dict) and len(data) == 2:
            yield edges_of(pair)[1], data[1], value
    elif isinstance(codec, Choice):
        yield Edge("", "", codec.member(data)), data, value
    elif isinstance(codec, Backlink):  # an alias inside itself
        yield Edge("", "", codec.target.bare), data, value
    elif isinstance(codec, TwoFormats):
        # A `Generator` is decoded as a list iterator. We walk a copy, so as not to use it up.
        is_generator = type(value) is type(iter([]))
        items: Any = copy(value) if is_generator else value
        yield edges_of(codec)[0], data[1] if is_marked(data) else data, items
    elif isinstance(codec, RecordCodec):
        yield from _fields(codec, codec.by_name(data), value)
    elif isinstance(codec, MapCodec):
        # A dict has two edges: to its keys, and to its values. Only the values are searched.
        yield from zip(repeat(edges_of(codec)[1]), data.values(), value.values())
    elif isinstance(codec, TupleCodec):
        yield from zip(edges_of(codec), data, value, strict=False)
    elif isinstance(codec, ItemsCodec):
        yield from _elements(codec, codec.elements(data), value)


def _fields(codec: RecordCodec, data: dict[str, Any], record: Any) -> Iterator[Child]:
    get: Any = dict.get if isinstance(record, dict) else getattr
    edges = edges_of(codec)
    for (field, _), edge in zip(codec.fields, edges, strict=False):
        if field.stored_name in data:
            yield edge, data[field.stored_name], get(record, field.name, None)
    if isinstance(codec, OpenDict):  # its last edge leads to the extra items
        for name, item in codec.undeclared_in(data).items():
            yield edges[-1], item, record.get(name)


def _elements(codec: ItemsCodec, data: list[Any], items: Any) -> Iterator[Child]:
    """Pair the data of each element with its object.

    A set has another order than its data, so we decode each element again, and look it up. That
    gives None if the element gets a generated default, since the two then differ.
    """
    if isinstance(items, set | frozenset):
        members = {item: item for item in items}
        copies = decode(encode(data))  # `lift` may reuse its data
        items = [members.get(codec.item.lift(item, ENCODE)) for item in copies]
    return zip(repeat(edges_of(codec)[0]), data, items)
