"""Works with the stored timers of machines, for code that may lack the program's classes.

An operator can keep one timer or all of them from running, with RAFT.TIMER HOLD. Such *holds* are
keys in a named store, and so are replicated.
"""

import re
from collections.abc import Collection
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Final

import msgspec

if TYPE_CHECKING:
    from pyraft_fast._store.databases import Databases
    from pyraft_fast._store.store import Store

HOLDS: Final = "@timers"  # a store, whose keys are ALL and the results of `hold_name`
ALL: Final = "*"  # the hold on all timers
TIMER_FIELDS: Final = frozenset({"command", "arguments", "due", "failures", "error"})
SHIFT: Final = re.compile(r"-?[0-9]{1,13}")  # milliseconds


def hold_name(field: str, key: str) -> str:
    """The name of one timer's hold.

    `field` names its table, such as "shop.timers". That has no spaces, so the result is unambiguous
    even if `key` has some.
    """
    return f"{field} {key}"


def holds_of(databases: Databases[Store]) -> Collection[str]:
    """The names of the holds in force."""
    return databases.enter(HOLDS).data if HOLDS in databases else ()


def may_be_timer(store_name: object, stored: object) -> bool:
    """Whether a value has the fields of a timer. The field `clock` is optional.

    A program's own record may have the same fields. To be sure, ask `kinds`, which reads the
    cluster's record of the tables that are declared as `Timers`.

    Timers are items of a table, whose store is named like "shop.timers". A name with "@" belongs to
    one of our own stores, or to a table's copy that is made for a new version of its class.
    """
    if not (isinstance(store_name, str) and isinstance(stored, bytes)) or "@" in store_name:
        return False
    try:
        fields = msgspec.msgpack.decode(stored, type=dict[str, msgspec.Raw])
    except msgspec.DecodeError, UnicodeError:
        return False
    return "." in store_name and fields.keys() - {"clock"} == TIMER_FIELDS


def clock_correction(clock: str, shift_ms: int) -> timedelta:
    """How far the wall clock was set forward since a timer recorded `clock`.

    The result is negative if it was set back, and zero if `clock` holds no number.
    """
    is_set = SHIFT.fullmatch(clock)  # a program can store any text there
    return timedelta(milliseconds=shift_ms - int(clock) if is_set else 0)


def with_clock_reset(stored: bytes, shift_ms: int) -> bytes:
    """Convert an encoded timer for a restored cluster, so that `clock_correction` stays the same.

    The old cluster's shift was `shift_ms`, and the new one starts at 0. Only `clock` is decoded, so
    the other fields keep their bytes.
    """
    timer: dict[str, Any] = msgspec.msgpack.decode(stored, type=dict[str, msgspec.Raw])
    clock = msgspec.msgpack.decode(timer["clock"]) if "clock" in timer else ""
    if not (isinstance(clock, str) and SHIFT.fullmatch(clock)):
        return stored
    return msgspec.msgpack.encode(timer | {"clock": str(int(clock) - shift_ms)})
