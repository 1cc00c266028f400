"""Counts the values at each path of a field before and after a release, and picks examples."""

import json
from collections import defaultdict
from collections.abc import Container, Mapping
from dataclasses import dataclass
from typing import Any, Final

from pyraft_fast._output.redaction import REDACTED, SECRET_NAME
from pyraft_fast._tools.replay.progress import Progress, counted
from pyraft_fast.machines._versions.schemas.stored_paths import FieldData

EXAMPLE_CHARS_MAX: Final = 60


@dataclass
class Tally:
    """What the items of a field have at one path. The examples are ready to be shown."""

    before: int = 0  # the items that have a value there
    after: int = 0
    unset: int = 0  # the items that have only None there afterwards
    lost: int = 0  # the items that have none afterwards
    changed: int = 0  # the items that have another value afterwards
    old_example: str = ""
    new_example: str = ""
    change_example: str = ""
    is_filled: bool = False  # an item has gained another value than the default


def survey(
    old: FieldData,
    new: FieldData,
    defaults: Mapping[str, Any],
    public: Container[str],
    progress: Progress,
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

    for name in counted({**old.items, **new.items}, f"comparing {new.field}", progress):
        before, after = old.values_of(name), new.values_of(name)
        for path in {**before, **after}:
            tally = tallies[path]
            if path in before:
                tally.before += 1
                tally.old_example = tally.old_example or shown(name, path, before[path])
            if path in after:
                tally.after += 1
                tally.unset += after[path].count(None) == len(after[path])
                tally.new_example = tally.new_example or shown(name, path, after[path])
            if path not in before:
                if path not in defaults or after[path].count(defaults[path]) < len(after[path]):
                    tally.is_filled = True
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
