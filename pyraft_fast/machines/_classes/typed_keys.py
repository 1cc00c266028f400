"""Reads the key of an item as an operator types it."""

from typing import Any

from pyraft_fast.machines._values.class_changes.places import edges_of
from pyraft_fast.machines._values.codecs import Choice, Codec, RecordCodec, TupleCodec
from pyraft_fast.machines._values.data.plain import to_json
from pyraft_fast.machines._values.value_type import ValueType


def typed_key(form: ValueType, text: str) -> Any:
    """Return the key that a text stands for. Raises msgspec's DecodeError, or ValueError.

    `sql` prints each record as an object, so that spelling counts for a NamedTuple too.
    """
    if text.startswith(("{", "[")) and any(record.is_array for record in form.traits.records):
        text = to_json(_by_position(form.codec, form.data_in(text)))
    return form.read(text)


def _by_position(codec: Codec, data: Any) -> Any:
    """Turn each object that has just the fields of a NamedTuple into an array."""
    if isinstance(codec, Choice):
        records = [member for member in codec.members if isinstance(member, RecordCodec)]
        return _by_position(records[0], data) if len(records) == 1 else data
    if isinstance(codec, RecordCodec) and isinstance(data, dict):
        inner = {field.name: one for field, one in codec.fields}
        if data.keys() == inner.keys():
            fields = {name: _by_position(one, data[name]) for name, one in inner.items()}
            return [*codec.tag.values(), *fields.values()] if codec.is_array else fields
    if isinstance(codec, TupleCodec) and isinstance(data, list):
        edges = edges_of(codec)
        if len(edges) == len(data):
            return [_by_position(edge.codec, one) for edge, one in zip(edges, data, strict=True)]
    return data
