"""The holds that an operator has put on the timers of machines. They are replicated state.

A hold names a timer's field and key, or else covers all timers. Nothing here needs the program's
classes, since a node or a tool may lack them.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Final

import msgspec

if TYPE_CHECKING:
    from pyraft_fast._commands.state.databases import Databases
    from pyraft_fast._commands.state.store import Store

HOLDS: Final = "@timers"  # a store, whose keys are ALL and the results of `hold_name`
ALL: Final = "*"
TIMER_FIELDS: Final = frozenset({"command", "arguments", "due", "failures", "error"})
SHIFT: Final = re.compile(r"-?[0-9]{1,13}")  # milliseconds


def hold_name(field: str, key: str) -> str:
    """The name of one timer's hold. A field, such as "shop.timers", has no spaces."""
    return f"{field} {key}"


def holds_of(databases: Databases[Store]) -> Collection[str]:
    """The names of the holds in force."""
    return databases.enter(HOLDS).data if HOLDS in databases else ()


def may_be_timer(title: object, stored: object) -> bool:
    """Whether a value has the fields of a timer. Only `kinds` can tell that it is one."""
    if not (isinstance(title, str) and isinstance(stored, bytes)) or "@" in title:
        return False
    try:
        fields = msgspec.msgpack.decode(stored, type=dict[str, msgspec.Raw])
    except (msgspec.DecodeError, UnicodeError):
        return False
    return "." in title and fields.keys() - {"clock"} == TIMER_FIELDS


def clock_correction(clock: str, shift_ms: int) -> timedelta:
    """How far the wall clock has been moved since a timer noted its setting; see `Timer`."""
    is_set = SHIFT.fullmatch(clock)  # a program can store any text there
    return timedelta(milliseconds=shift_ms - int(clock) if is_set else 0)


def with_clock_reset(stored: bytes, shift_ms: int) -> bytes:
    """A timer for a restored cluster, whose clock has a shift of 0 where the old one had this.

    Its `clock_correction` stays the same. The other fields keep their bytes, whatever they hold.
    """
    timer: dict[str, Any] = msgspec.msgpack.decode(stored, type=dict[str, msgspec.Raw])
    clock = msgspec.msgpack.decode(timer["clock"]) if "clock" in timer else ""
    if not (isinstance(clock, str) and SHIFT.fullmatch(clock)):
        return stored
    return msgspec.msgpack.encode(timer | {"clock": str(int(clock) - shift_ms)})
