"""Finds the values at each path of a stored item, by the catalog's description of its type.

The class that stored the data may be gone. This needs none, and also finds the keys of a record
that no class declares.
"""

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from pyraft_fast.machines._values.codecs import TAG
from pyraft_fast.machines._values.plain import decode
from pyraft_fast.machines._versions.schema import OPTIONAL, TABLE, Type, is_bare


@dataclass
class FieldData:
    """A field's stored values by their names, and their type. A single value is its only item."""

    described: Type
    items: Mapping[str, Any]

    def values_of(self, field: str, name: str) -> dict[str, list[Any]]:
        """The values in one item, by path. The item itself has the path of its field."""
        if name not in self.items:
            return {}
        data = self.items[name]
        if type(data) is bytes and not (self.described and is_bare(self.described)):
            data = _decoded(data)
        is_table = TABLE in self.described
        inner = self.described[TABLE]["[]"] if is_table else self.described
        found = defaultdict(list, {field: [data]})
        for path, value in _inside(field + "[]" * is_table, data, inner):
            found[path].append(value)
        return found


def _decoded(stored: bytes) -> Any:
    try:
        return decode(stored)
    except ValueError:  # only a release that the catalog has never had knows what these bytes are
        return stored


def _inside(path: str, data: Any, described: Type) -> Iterator[tuple[str, Any]]:
    """Yield the path and value of all that plain data contain."""
    parts: dict[str, Type] = defaultdict(dict)
    for alternative in described.values():
        for part, inner in alternative.items():
            parts[part.removesuffix(OPTIONAL)] |= inner

    children: list[tuple[str, Any]] = []
    if isinstance(data, dict) and any(name.startswith("record") for name in described):
        children = [(f".{name}", value) for name, value in data.items() if name != TAG]
    elif isinstance(data, dict | list) and "[]" in parts:
        children = [("[]", value) for value in (data.values() if isinstance(data, dict) else data)]
    elif isinstance(data, list):
        # The parts of a tuple are like "[0]", and those of a named one like "[0].x".
        positions = {part: re.match(r"\[(\d+)\]", part) for part in parts}
        children = [
            (part, data[int(at[1])])
            for part, at in positions.items()
            if at and int(at[1]) < len(data)
        ]
    for part, value in children:
        yield path + part, value
        yield from _inside(path + part, value, parts[part])
