"""Finds the records inside a type that only pydantic knows, as in `OrderedDict[str, Step]`.

pydantic skips the fields that a class lacks. To find them, the stored data are compared with what
pydantic writes for their value in this release.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from pyraft_fast.machines._values import models
from pyraft_fast.machines._values.codecs import RecordCodec
from pyraft_fast.machines._values.purpose import Purpose


class ForeignRecord(RecordCodec):
    """Stands in for the codec of one record, for which pydantic has `written` these fields."""

    def __init__(self, cls: type, written: dict[str, Any]) -> None:
        super().__init__(cls, None)
        self._written = written

    def lower(self, value: Any, purpose: Purpose) -> Any:
        return self._written

    def unknown_in(self, data: Any) -> dict[Any, Any]:
        return {name: item for name, item in data.items() if name not in self._written}


def find_records(
    data: Any, written: Any, value: Any, has_typed_dicts: bool
) -> Iterator[tuple[ForeignRecord, Any, Any]]:
    """Yield the codec, data and object of each record, outermost first."""
    while getattr(type(value), "__pydantic_root_model__", False):
        value = value.root
    parts: dict[Any, Any] = {}  # by their key or position in the data
    if type(data) is dict and type(written) is dict:
        is_record = models.is_model(type(value)) or dataclasses.is_dataclass(value)
        if is_record or (has_typed_dicts and type(value) is dict):
            yield ForeignRecord(type(value), written), data, value
        if is_record:
            parts = _fields_by_alias(value)
        elif isinstance(value, Mapping) and len(value) == len(written):
            parts = dict(zip(written, value.values(), strict=True))
        parts = {key: part for key, part in parts.items() if key in data and key in written}
    elif type(data) is list and type(written) is list and isinstance(value, Sequence):
        parts = dict(enumerate(value)) if len(data) == len(written) == len(value) else {}
    for key, part in parts.items():
        yield from find_records(data[key], written[key], part, has_typed_dicts)


def _fields_by_alias(record: Any) -> dict[str, Any]:
    if models.is_validated(type(record)):
        infos = models.fields_of(type(record))
        names = {info.serialization_alias or name: name for name, info in infos.items()}
    else:
        names = {field.name: field.name for field in dataclasses.fields(record)}
    return {alias: getattr(record, name, None) for alias, name in names.items()}
