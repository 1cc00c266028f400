"""Finds the values at each path of a stored item, by the catalog's description of its type.

The class that stored the data may be gone. This needs none, and also finds the keys of a record
that no class declares.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Mapping
from typing import Any

from pyraft_fast.machines._values.codecs import TAG
from pyraft_fast.machines._values.data.plain import decode
from pyraft_fast.machines._versions.schemas.schema import OPTIONAL, TABLE, Type, is_bare

type Found = dict[str, list[Any]]  # values by their path


class FieldData:
    """A field's stored values by their names, and their type. A single value is its only item.

    With `paths`, we look for the values at just those.
    """

    def __init__(
        self,
        field: str,
        described: Type,
        items: Mapping[str, Any],
        paths: Collection[str] | None = None,
    ) -> None:
        self.field, self.items = field, items
        self._is_bare = bool(described) and is_bare(described)
        self._wants_items = paths is None or field in paths
        if TABLE in described:
            self._item = _Place(f"{field}[]", described[TABLE]["[]"], paths)
        else:
            self._item = _Place(field, described, paths)

    def values_of(self, name: str) -> Found:
        """The values in one item, by path. The item itself has the path of its field."""
        if name not in self.items:
            return {}
        data = self.items[name]
        if type(data) is bytes and not self._is_bare:
            data = _decoded(data)
        found = {self.field: [data]} if self._wants_items else {}
        self._item.collect(data, found)
        return found


def _decoded(stored: bytes) -> Any:
    try:
        return decode(stored)
    except ValueError:  # only a release that the catalog has never had knows what these bytes are
        return stored


class _Place:
    """One path, with all that its description says. It serves every item."""

    def __init__(self, path: str, described: Type, paths: Collection[str] | None) -> None:
        self._path, self._paths = path, paths
        self._is_wanted = paths is None or path in paths
        self._is_record = any(name.startswith("record") for name in described)
        self._parts: dict[str, Type] = defaultdict(dict)
        for alternative in described.values():
            for part, inner in alternative.items():
                self._parts[part.removesuffix(OPTIONAL)] |= inner
        self._elements = self._place_of("[]") if "[]" in self._parts else None
        # The parts of a tuple are like "[0]", and those of a named one like "[0].x".
        self._positions = [
            (int(at[1]), self._place_of(part))
            for part in self._parts
            if (at := re.match(r"\[(\d+)\]", part))
        ]
        self._fields: dict[Any, _Place | None] = {TAG: None}  # those that the data have had

    def _place_of(self, part: str) -> _Place | None:
        """The place of a part, or None if no wanted path leads through it."""
        path = self._path + part
        if self._paths is None or any(wanted.startswith(path) for wanted in self._paths):
            return _Place(path, self._parts.get(part, {}), self._paths)
        return None

    def collect(self, data: Any, found: Found) -> None:
        """Add all that plain data contain to `found`."""
        if isinstance(data, dict) and self._is_record:
            fields = self._fields
            for name in data:
                if name not in fields:
                    fields[name] = self._place_of(f".{name}")
                if (place := fields[name]) is not None:
                    place._add(data[name], found)
        elif isinstance(data, (dict, list)) and self._elements is not None:
            for value in data.values() if isinstance(data, dict) else data:
                self._elements._add(value, found)
        elif isinstance(data, list):
            for at, place in self._positions:
                if place is not None and at < len(data):
                    place._add(data[at], found)

    def _add(self, value: Any, found: Found) -> None:
        if self._is_wanted:
            found.setdefault(self._path, []).append(value)
        if isinstance(value, (dict, list)):
            self.collect(value, found)
