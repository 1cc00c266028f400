"""The holds that an operator has put on the timers of machines. They are replicated state.

A hold names a timer's field and key, or else covers all timers. Nothing here needs the program's
classes, since a node or a tool may lack them.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from datetime import timedelta
from typing import TYPE_CHECKING, Final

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


def is_timer(title: object, stored: object) -> bool:
    """Whether a value in the store with this title is a machine's timer."""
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


def by_the_calendar(stored: bytes, shift_ms: int) -> bytes:
    """A timer for a restored cluster, whose clock has other settings."""
    timer = msgspec.msgpack.decode(stored)
    timer["due"] += clock_correction(timer.get("clock", ""), shift_ms)
    return msgspec.msgpack.encode(timer | {"clock": ""}) if timer.get("clock") else stored
