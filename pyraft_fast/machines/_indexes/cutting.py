"""Decides from a record's type which of its fields a `Cutter` can read without decoding them.

The cutter checks each stored value too. For one that it does not know, such as a time in a named
zone or a member that only a newer release has, it gives up, and the item is decoded.
"""

from collections.abc import Iterator
from typing import Any, Final

from msgspec import inspect as type_info

from pyraft_fast._native._index import Cutter, comparable, sort_key
from pyraft_fast.machines._indexes.columns import Column, Summand
from pyraft_fast.machines._values.codecs import Codec, RecordCodec, Scalar
from pyraft_fast.machines._values.data.plain import encode

FORMS: Final[dict[type, str]] = {
    type_info.StrType: "s",
    type_info.IntType: "i",
    type_info.FloatType: "f",
    type_info.DateTimeType: "t",
    type_info.UUIDType: "u",
    type_info.DecimalType: "d",
}


def cutter_for(codec: Codec, columns: list[Column]) -> Cutter | None:
    """Return a cutter for these columns, if all are scalar fields of the record itself."""
    # A record that is stored as an array has no names in its bytes by which to find the fields.
    if not isinstance(codec, RecordCodec) or codec.is_array:
        return None
    scalars: dict[tuple[str, ...], tuple[str, Scalar]] = {
        (field.name,): (field.stored_name, part)
        for field, part in codec.fields
        if type(part) is Scalar
    }
    if not all(column.path in scalars for column in columns):
        return None

    fields = []
    for column in columns:
        name, scalar = scalars[column.path]
        form = next((FORMS[type(info)] for info in scalar.infos if type(info) in FORMS), "-")
        fields.append((encode(name), form, _known(column, scalar)))
    return Cutter(fields, any(isinstance(column, Summand) for column in columns))


def _known(column: Column, scalar: Scalar) -> dict[bytes, bytes]:
    """The sort keys, or the summands, of a field's constants by their stored bytes."""
    if isinstance(column, Summand):
        return {encode(value): column.text_of(value).encode() for value in _constants(scalar)}
    return {encode(value): sort_key(comparable(value)) for value in _constants(scalar)}


def _constants(scalar: Scalar) -> Iterator[Any]:
    for info in scalar.infos:
        if isinstance(info, type_info.NoneType):
            yield None
        elif isinstance(info, type_info.BoolType):
            yield from (False, True)
        elif isinstance(info, type_info.EnumType):
            yield from info.cls
        elif isinstance(info, type_info.LiteralType):
            yield from info.values
