"""Counts the values at each path of a field before and after a release, and picks examples.

The class that stored the data may be gone, so we walk them by the catalog's description of their
type. That also finds the keys of a record that no class declares.
"""

import json
import re
from collections import defaultdict
from collections.abc import Container, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final

from pyraft_fast._output.redaction import REDACTED, SECRET_NAME
from pyraft_fast.machines._values.codecs import TAG
from pyraft_fast.machines._values.plain import decode
from pyraft_fast.machines._versions.schema import OPTIONAL, TABLE, Type, is_bare

EXAMPLE_CHARS_MAX: Final = 60


@dataclass
class Tally:
    """What the items of a field have at one path. The examples are ready to be shown."""

    before: int = 0  # the items that have a value there
    after: int = 0
    lost: int = 0  # the items that have none afterwards
    changed: int = 0  # the items that have another value afterwards
    old_example: str = ""
    new_example: str = ""
    change_example: str = ""
    is_filled: bool = False  # an item has gained another value than the default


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


def survey(
    field: str, old: FieldData, new: FieldData, defaults: Mapping[str, Any], public: Container[str]
) -> dict[str, Tally]:
    """Compare each item with its successor. `defaults` has those of the new class, by path.

    Only the `public` paths are known to hold no secret, so only their examples show any value.
    """
    tallies: dict[str, Tally] = defaultdict(Tally)

    def shown(name: str, path: str, values: list[Any]) -> str:
        if SECRET_NAME.search(path) or SECRET_NAME.search(name):
            return REDACTED
        text = _example(values[0], path in public)
        return text if len(text) <= EXAMPLE_CHARS_MAX else f"{text[:EXAMPLE_CHARS_MAX]}…"

    for name in {**old.items, **new.items}:
        before, after = old.values_of(field, name), new.values_of(field, name)
        for path in {**before, **after}:
            tally = tallies[path]
            if path in before:
                tally.before += 1
                tally.old_example = tally.old_example or shown(name, path, before[path])
            if path in after:
                tally.after += 1
                tally.new_example = tally.new_example or shown(name, path, after[path])
            if path not in before:
                tally.is_filled |= path not in defaults or any(
                    value != defaults[path] for value in after[path]
                )
            elif path not in after:
                tally.lost += 1
            # `==` would miss a change from 1 to 1.0, and see one in every NaN.
            elif repr(before[path]) != repr(after[path]):
                tally.changed += 1
                tally.change_example = tally.change_example or " -> ".join(
                    shown(name, path, values[path]) for values in (before, after)
                )
    return tallies


def _example(data: Any, is_public: bool) -> str:
    """Write the start of plain data like JSON, without what may be secret."""
    if isinstance(data, dict):  # a record may have fields that no class declares any more
        return "{…}" if data else "{}"
    if isinstance(data, list):
        return f"[{', '.join(_example(value, is_public) for value in data[:EXAMPLE_CHARS_MAX])}]"
    if not (is_public or data is None):
        return REDACTED
    return json.dumps(data, ensure_ascii=False, default=str)
