"""What a write that runs on every node did below level 7.

All writes ran on every node below level 5. Since then, only those do that a plain handler calls.
"""

from __future__ import annotations

from decimal import Decimal
from enum import Enum
from typing import Any, Final

from pyraft_fast._commands.state.agreement import LEVEL_MIN

TEXTS: Final = (str, bytes, tuple)


def is_replayed_below(transaction: Any, level: int) -> bool:
    """Whether the running command is such a write, and the log has not reached `level`."""
    logged_level = transaction.store.level
    if logged_level >= level or not transaction.is_write:
        return False
    return bool(logged_level < LEVEL_MIN or transaction.notes.is_applying)


def counted_as_read(level: int, value: Any, is_get: bool) -> bool:
    """Whether `get`, or else `setdefault` and `items`, let an assignment keep the expiry."""
    if level >= LEVEL_MIN:
        return not isinstance(value, TEXTS)
    return is_get and type(value) in (int, float, Decimal)


def kept_expiry(table: Any, name: str, new: Any) -> bool:
    """Whether assigning `new` to an item looked like the result of `+=`."""
    level = table.transaction.store.level
    was_in_loop = table.has_read_items and counted_as_read(level, new, is_get=False)
    if not (name in table.updated or was_in_loop):
        return False
    old = table.fetch(name)
    if old is None or isinstance(new, (bool, Enum)):
        return False
    if isinstance(new, (list, set, dict, bytearray)):
        return new is old
    if isinstance(new, TEXTS):
        return type(new) is type(old) and len(new) > len(old) and new[: len(old)] == old
    return hasattr(new, "__add__") or hasattr(new, "__iadd__")
