"""Stores the defaults that a machine's values lack, so that a later default cannot change them.

A release that adds `currency: str = "EUR"` to a dataclass finds accounts without that field. The
leader goes through them between commands, and sends the completed values through the log. So even a
default like `uuid4` is made once. Commands store complete values, and one pass is enough.
The same pass deletes the removed fields that a class names in `drops`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from pyraft_fast._commands.state.computed import Interrupted
from pyraft_fast._limits import KIB
from pyraft_fast.machines._classes.timers import TimerTable
from pyraft_fast.machines._values.unknown_fields import rewritten
from pyraft_fast.machines._values.value_type import ValueType, noting
from pyraft_fast.machines._versions.release import Release

PAGE_NAMES: Final = 1000  # a few milliseconds
PAGE_BYTES: Final = 128 * KIB


def _completed(form: ValueType, stored: bytes) -> Any:
    completed = form.completed(stored)
    if (completed == stored and not form.traits.dropped) or form.is_misread(stored):
        return stored
    completed = rewritten(form, stored)
    return completed if form.can_fetch(completed) else stored


def _lacks_generated(form: ValueType, stored: bytes) -> bool:
    form.fetch(stored, notes := noting())
    return notes.lacks_generated


def fills(
    release: Release, field: str, is_urgent: bool = False
) -> Iterator[tuple[int, str, list[Any]]]:
    """Pages for the step `fill`: the number of items so far, a store's title, and some items.

    Each item comes as its name, old value and new value. A page may be empty. The state may change
    between two pages. With `is_urgent`, it takes only the items that cannot be read as they are.
    """
    view = release.part_of(field)
    items: list[Any] = []
    size = 0
    names = list(dict.keys(view.data)) if field in release.tables else [field]
    for count, name in enumerate(names, 1):
        stored = view.data.get(name)
        try:
            form = view.form_of(name)
            is_due = stored and (not is_urgent or _lacks_generated(form, stored))
            completed = _completed(form, view.with_first(name, stored)) if is_due else stored
            if completed and isinstance(view, TimerTable):
                completed = view.completed(completed)
        except (MemoryError, Interrupted):
            raise
        except BaseException:  # SystemExit too; commands that fetch this item report the error
            completed = stored
        if completed != stored:
            items += [name, stored, completed]
            size += len(name) + len(stored) + len(completed)
        if count % PAGE_NAMES == 0 or size > PAGE_BYTES or count == len(names):
            yield count, view.title, items
            items, size = [], 0
