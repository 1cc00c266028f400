"""Finds the records, and their unknown fields, in data that pydantic has written.

A type that pydantic stores as a whole (see `opaque`) may hold records for which we have no codecs.
When it reads them, pydantic silently skips the fields of other releases, which we must keep. To
find those, we let it write the value again, and compare:

    data      {"item": "pen", "note": "urgent"}    as stored by a newer release
    value     Order(item="pen")                    as pydantic has read it
    written   {"item": "pen"}                      so "note" is unknown
"""

import contextlib
import dataclasses
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from msgspec import DecodeError

from pyraft_fast.machines._values.annotations.hints import annotated_names
from pyraft_fast.machines._values.codecs import RecordCodec
from pyraft_fast.machines._values.data.plain import from_json
from pyraft_fast.machines._values.purpose import Purpose
from pyraft_fast.machines._values.pydantic_classes import models, pydantic_internals


class OpaqueRecord(RecordCodec):
    """Acts as the codec of a single instance, so that `UnknownFields` can treat it like others."""

    def __init__(self, cls: type, written: dict[str, Any]) -> None:
        super().__init__(cls, None)
        self._written = written

    def lower(self, value: Any, purpose: Purpose) -> Any:
        # `UnknownFields` calls this only for that instance, to recognize it by its known fields.
        return self._written

    def unknown_in(self, data: Any) -> dict[Any, Any]:
        return {name: item for name, item in data.items() if name not in self._written}


def find_records(
    data: Any, written: Any, value: Any, has_typed_dicts: bool
) -> Iterator[tuple[OpaqueRecord, Any, Any]]:
    """Yield the codec, data and object of each record, outermost first.

    This walks `data`, `written` and `value` side by side, and stops where their structures differ.
    A TypedDict is a plain dict at run time, so with `has_typed_dicts` every dict counts as a
    record. Sets are not entered, since their elements cannot be paired with the data by position.
    """
    while pydantic_internals.is_root(type(value)):
        value = value.root
    if type(data) is str and type(written) in (dict, list):  # an argument may come as JSON
        with contextlib.suppress(DecodeError):
            data = from_json(data)

    children: dict[Any, Any] = {}  # by their key or position in the data
    if type(data) is dict and type(written) is dict:
        is_record = models.is_model(type(value)) or dataclasses.is_dataclass(value)
        if is_record or (has_typed_dicts and type(value) is dict):
            yield OpaqueRecord(type(value), written), data, value
        if is_record:
            names = names_by_alias(type(value))
            children = {alias: getattr(value, name, None) for alias, name in names.items()}
        elif isinstance(value, Mapping) and len(value) == len(written):
            # pydantic has turned the keys into text, so we pair the entries by position.
            children = dict(zip(written, value.values(), strict=True))
        children = {key: child for key, child in children.items() if key in data and key in written}
    elif type(data) is list and type(written) is list and isinstance(value, Sequence):
        children = dict(enumerate(value)) if len(data) == len(written) == len(value) else {}

    for key, child in children.items():
        yield from find_records(data[key], written[key], child, has_typed_dicts)


def names_by_alias(cls: type) -> dict[str, str]:
    """The fields of a model, dataclass or `TypedDict`, by the names that pydantic writes."""
    if models.is_validated(cls):
        infos = models.fields_of(cls)
        return {info.serialization_alias or name: name for name, info in infos.items()}
    if dataclasses.is_dataclass(cls):
        return {field.name: field.name for field in dataclasses.fields(cls)}
    return {name: name for name in annotated_names(cls)}
