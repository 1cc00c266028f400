"""Key expiry commands. `store` explains deadlines and their two clocks.

"Now" is the time of the log entry for a write, and the time of the read index for a read. A
deadline that is not in the future removes the key immediately, on every node.
"""

from collections.abc import Hashable
from functools import partial
from typing import Final

from pyraft_fast._commands import effects
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.notifications import events
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.words import (
    INT64_MAX,
    Words,
    cited,
    integer,
    is_int64,
    option,
)
from pyraft_fast.errors import CommandError

COMMANDS: Final = Commands("generic")
TIME_UNITS: Final = frozenset({"EX", "PX", "EXAT", "PXAT"})


def deadline_of(store: Store, word: object, unit: str, name: str) -> int:
    """Turn a positive number in `unit` (EX, PX, EXAT or PXAT) into a deadline.

    Raises a CommandError that names the command `name`.
    """
    value = integer(word)
    if value <= 0 or (unit in ("EX", "EXAT") and value > INT64_MAX // 1000):
        raise _invalid(name)
    return _absolute(store, value, unit, name)


def _invalid(name: str) -> CommandError:
    return CommandError(f"invalid expire time in '{name}' command")


def _absolute(store: Store, value: int, unit: str, name: str) -> int:
    if unit in ("EX", "EXAT"):
        value *= 1000
    if unit in ("EX", "PX"):
        value += store.now_ms
        if value >= 0 and is_int64(value):
            return value
    deadline = store.behaviour.deadline(value, unit in ("EXAT", "PXAT"))
    if not (is_int64(value) and is_int64(abs(deadline))):
        raise _invalid(name)
    return deadline


def _expire(context: Context, words: Words, unit: str, name: str) -> int:
    store = context.store
    key = words[1]
    conditions = _conditions(words) if len(words) > 3 else None
    deadline = _absolute(store, integer(words[2]), unit, name)
    if conditions and not (store.has_for_write(key) and _allow(conditions, store, key, deadline)):
        return 0
    return int(store.expire(key, deadline))


def _allow(conditions: set[str], store: Store, key: str, deadline: int) -> bool:
    """Whether the conditions allow an existing key to get this deadline."""
    current = store.deadlines.get(key)
    if current is None:
        return "XX" not in conditions and "GT" not in conditions
    if "NX" in conditions:
        return False
    left, left_now = store.left_ms(deadline), store.left_ms(current)
    return not (
        ("GT" in conditions and left <= left_now) or ("LT" in conditions and left >= left_now)
    )


def _conditions(words: Words) -> set[str]:
    conditions: set[str] = set()
    for word in words[3:]:
        condition = option(word)
        if condition not in ("NX", "XX", "GT", "LT"):
            raise CommandError(f"Unsupported option {cited(word)}")
        conditions.add(condition)
    if "NX" in conditions and len(conditions) > 1:
        raise CommandError("NX and XX, GT or LT options at the same time are not compatible")
    if "GT" in conditions and "LT" in conditions:
        raise CommandError("GT and LT options at the same time are not compatible")
    return conditions


def _refused_by_conditions(unit: str, context: Context, words: Words) -> object:
    """Answer 0 if NX, XX, GT or LT leave a key's deadline as it is."""
    store, key = context.store, words[1]
    if len(words) == 3 or not store.has(key):
        return NotImplemented
    deadline = _absolute(store, integer(words[2]), unit, "")
    return NotImplemented if _allow(_conditions(words), store, key, deadline) else 0


@COMMANDS.write(
    "EXPIRE key seconds [NX|XX|GT|LT]",
    "1.0.0",
    "Sets a key's time to live in seconds.",
    needs_key=True,
    noop=partial(_refused_by_conditions, "EX"),
    grows=False,
    fast=True,
    effects=effects.deadline_only,
    events=events.expire,
)
def do_expire(context: Context, words: Words) -> int:
    return _expire(context, words, "EX", "expire")


@COMMANDS.write(
    "PEXPIRE key milliseconds [NX|XX|GT|LT]",
    "2.6.0",
    "Sets a key's time to live in milliseconds.",
    needs_key=True,
    noop=partial(_refused_by_conditions, "PX"),
    grows=False,
    fast=True,
    effects=effects.deadline_only,
    events=events.expire,
)
def do_pexpire(context: Context, words: Words) -> int:
    return _expire(context, words, "PX", "pexpire")


@COMMANDS.write(
    "EXPIREAT key unix-time [NX|XX|GT|LT]",
    "1.2.0",
    "Sets a key's expiry time.",
    needs_key=True,
    noop=partial(_refused_by_conditions, "EXAT"),
    grows=False,
    fast=True,
    effects=effects.deadline_only,
    events=events.expire,
)
def do_expireat(context: Context, words: Words) -> int:
    return _expire(context, words, "EXAT", "expireat")


@COMMANDS.write(
    "PEXPIREAT key ms-time [NX|XX|GT|LT]",
    "2.6.0",
    "Sets a key's expiry time.",
    needs_key=True,
    noop=partial(_refused_by_conditions, "PXAT"),
    grows=False,
    fast=True,
    effects=effects.deadline_only,
    events=events.expire,
)
def do_pexpireat(context: Context, words: Words) -> int:
    return _expire(context, words, "PXAT", "pexpireat")


def _end_ms(store: Store, key: Hashable, as_date: bool) -> int:
    """The time left or the date of a key's deadline; -1 if it has none, and -2 if it is missing."""
    deadline = store.deadlines.get(key)
    if deadline is None:
        return -1 if store.has_value(key) else -2
    if store.is_due(deadline) or not store.has_value(key):
        return -2
    return store.date_ms(deadline) if as_date else store.left_ms(deadline)


@COMMANDS.read(
    "TTL key", "1.0.0", "Returns a key's time to live in seconds.", fast=True, is_use=False
)
def do_ttl(context: Context, words: Words) -> int:
    left = _end_ms(context.store, words[1], as_date=False)
    return left if left < 0 else (left + 500) // 1000


@COMMANDS.read(
    "PTTL key", "2.6.0", "Returns a key's time to live in milliseconds.", fast=True, is_use=False
)
def do_pttl(context: Context, words: Words) -> int:
    return _end_ms(context.store, words[1], as_date=False)


@COMMANDS.read(
    "EXPIRETIME key", "7.0.0", "Returns a key's expiry time in seconds.", fast=True, is_use=False
)
def do_expiretime(context: Context, words: Words) -> int:
    date = _end_ms(context.store, words[1], as_date=True)
    return date if date < 0 else (date + 500) // 1000


@COMMANDS.read(
    "PEXPIRETIME key",
    "7.0.0",
    "Returns a key's expiry time in milliseconds.",
    fast=True,
    is_use=False,
)
def do_pexpiretime(context: Context, words: Words) -> int:
    return _end_ms(context.store, words[1], as_date=True)


def _has_no_deadline(context: Context, words: Words) -> object:
    return NotImplemented if words[1] in context.store.deadlines else 0


@COMMANDS.write(
    "PERSIST key",
    "2.2.0",
    "Removes a key's expiry time.",
    noop=_has_no_deadline,
    grows=False,
    fast=True,
    effects=effects.deadline_only,
    events=events.if_counted("persist"),
)
def do_persist(context: Context, words: Words) -> int:
    store, key = context.store, words[1]
    if not store.has_for_write(key) or key not in store.deadlines:
        return 0
    store.clear_ttl(key)
    return 1
