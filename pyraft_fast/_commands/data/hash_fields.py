"""Lifetimes of hash fields, with the replies and errors of Redis 8. See `_store.field_expiry`."""

from collections.abc import Iterator
from functools import partial
from typing import Any, Final, cast

from pyraft_fast._base import event_classes
from pyraft_fast._commands.data.expiry import TIME_UNITS
from pyraft_fast._commands.data.hashes import hash_of
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.reply_size import element
from pyraft_fast._rdb.hashes import END_MS_MAX
from pyraft_fast._store.store import Context, Key, Store
from pyraft_fast._store.types import ExpiringHash
from pyraft_fast._store.words import Words, cited, integer, option
from pyraft_fast.errors import CommandError

COMMANDS: Final = Commands("hash")
FIELDS: Final = "FIELDS numfields field ..."
CONDITION: Final = "[NX|XX|GT|LT]"
TIMES: Final = "[EX seconds] [PX ms] [EXAT time] [PXAT ms-time]"
# The reply for each field
MISSING: Final = -2
PERSISTENT: Final = -1
REFUSED: Final = 0
CHANGED: Final = 1
DELETED: Final = 2
_EXPIRING_HASH: Final[Any] = ExpiringHash  # mypyc looks an imported name up at each use

# Each option of a command, with the error for a second one of its kind. Options with the same error
# exclude each other.
_Choices = dict[str, str]
_ONLY_ONE: Final = "Only one of {} arguments can be specified"
_OF_EXPIRE: Final[_Choices] = dict.fromkeys(
    ["NX", "XX", "GT", "LT"], "Multiple condition flags specified"
)
_OF_GET: Final[_Choices] = dict.fromkeys(
    [*TIME_UNITS, "PERSIST"], _ONLY_ONE.format("EX, PX, EXAT, PXAT or PERSIST")
)
_OF_SET: Final[_Choices] = (
    dict.fromkeys([*TIME_UNITS, "KEEPTTL"], _ONLY_ONE.format("EX, PX, EXAT, PXAT or KEEPTTL"))
    | dict.fromkeys(["FNX", "FXX"], _ONLY_ONE.format("FXX or FNX"))
    | dict.fromkeys(["NX", "XX"], _ONLY_ONE.format("XX or NX"))  # about the key, as in Valkey
)
_OF_SETTING: Final = frozenset({"NX", "XX", "FNX", "FXX"})  # the conditions of HSETEX


class _FieldRequest:
    def __init__(self, options: list[str], deadline: int | None, listed: Words, width: int) -> None:
        self.options, self.deadline = options, deadline
        self.fields = listed if width == 1 else listed[::2]
        self.values = () if width == 1 else listed[1::2]  # for HSETEX


def _deadline(store: Store, word: object, unit: str, name: object) -> int:
    value = integer(word)
    if value < 0:
        raise CommandError("invalid expire time, must be >= 0")
    value *= 1000 if unit in ("EX", "EXAT") else 1
    deadline = value + store.now_ms if unit in ("EX", "PX") else -value
    if store.date_ms(deadline) > END_MS_MAX:
        raise CommandError(f"invalid expire time in '{str(name).lower()}' command")
    return deadline


def _count(word: object, error: str) -> int:
    count = integer(word, error)
    if count <= 0:
        raise CommandError(error)
    return count


def _parse(store: Store, words: Words, at: int, choices: _Choices, width: int = 1) -> _FieldRequest:
    """Read options and FIELDS, in any order. Each field takes `width` words."""
    store.data.adapt(words[1], words)
    options: list[str] = []
    deadline: int | None = None
    listed: Words = ()
    while at < len(words):
        name, is_last = option(words[at]), at + 1 == len(words)
        conflict = choices.get(name)
        if name == "FIELDS" and not (listed or is_last):
            size = width * _count(words[at + 1], "Parameter `numFields` should be greater than 0")
            listed, at = words[at + 2 : at + 2 + size], at + 1 + size
            if len(listed) < size:
                raise CommandError("wrong number of arguments")
        elif conflict is None or (name in TIME_UNITS and is_last):
            raise CommandError(f"unknown argument: {cited(words[at]):.128}")
        elif any(choices[other] == conflict for other in options):
            raise CommandError(conflict)
        else:
            options.append(name)
            if name in TIME_UNITS:
                at += 1
                deadline = _deadline(store, words[at], name, words[0])
        at += 1

    if not listed:
        raise CommandError("missing FIELDS argument")
    return _FieldRequest(options, deadline, listed, width)


def _fields(words: Words) -> Words:
    """The fields of a command that has no options."""
    if option(words[2]) != "FIELDS":
        raise CommandError("Mandatory argument FIELDS is missing or not at the right position")
    if _count(words[3], "Number of fields must be a positive integer") != len(words) - 4:
        raise CommandError("The `numfields` parameter must match the number of arguments")
    return words[4:]


def _check_type(store: Store, key: Key) -> None:
    """Raise WrongType unless the key is a hash or missing. That precedes errors in arguments."""
    hash_of(store.find(key))


def _has_due(store: Store, value: Any) -> bool:
    if type(value) is not _EXPIRING_HASH:
        return False
    has_due: bool = value.field_deadlines.has_due(store.now_ms, store.wall_ms)
    return has_due


def _fetch(store: Store, key: Key, fields: Words) -> dict[Any, Any]:
    """The hash that a write is about to use; an empty dict if the key is missing."""
    value: Any = hash_of(store.find_for_write(key))
    if _has_due(store, value):
        store.fields.drop_due(key, value, fields)
    fetched: dict[Any, Any] = value
    return fetched


def _settled(store: Store, key: Key) -> dict[Any, Any] | None:
    """The hash that a no-op may be answered from. None if a write might have to tidy it up."""
    value = hash_of(store.find(key))
    return value if value and not _has_due(store, value) else None


def _deadline_in(value: Any, field: Key) -> int | None:
    deadline: int | None = None
    if type(value) is _EXPIRING_HASH:
        deadline = value.field_deadlines.peek(field)
    return deadline


def _has_deadline(value: dict[Any, Any], fields: Words) -> bool:
    return any(_deadline_in(value, field) is not None for field in fields)


def _persist(value: Any, fields: Words) -> None:
    if type(value) is _EXPIRING_HASH:
        for field in fields:
            value.field_deadlines.discard(field)


def _remove(store: Store, key: Key, value: dict[Any, Any], fields: Words) -> list[object]:
    removed = [value.pop(field, None) for field in fields]
    if not value:
        store.delete(key)
    return removed


def _expire(store: Store, key: Key, value: dict[Any, Any], fields: Words, deadline: int) -> None:
    """Give existing fields a deadline, or remove them if it has passed."""
    if not fields:
        return
    if store.is_due(deadline):
        _remove(store, key, value, fields)
        return
    if type(value) is not ExpiringHash:
        value = ExpiringHash(value)
        store.data.keep(key, value)
    for field in fields:
        value.field_deadlines.set(field, deadline)
    store.fields.schedule(key, value)


# Keyspace events


def _events(diff: events.KeyDiff, *names: str) -> Iterator[events.Event]:
    key = diff.words[1]
    if names:
        yield from diff.created(key)
        yield from [(event_classes.HASH, name, key) for name in names]
        yield from diff.ended(key)


def _on_expire(diff: events.KeyDiff, reply: list[int]) -> Iterator[events.Event]:
    return _events(diff, *["hexpire"] * (CHANGED in reply), *["hdel"] * (DELETED in reply))


def _lifetime_events(store: Store, request: _FieldRequest) -> list[str]:
    if request.deadline is None:
        return []
    return ["hdel" if store.is_due(request.deadline) else "hexpire"]


def _persists(diff: events.KeyDiff) -> bool:
    """Whether HGETEX is about to remove a deadline."""
    request, value = (
        _parse(cast(Store, diff.store), diff.words, 2, _OF_GET),
        diff.was.get(diff.words[1], {}),
    )
    return "PERSIST" in request.options and _has_deadline(value, request.fields)


def _on_getex(diff: events.KeyDiff, reply: list[object]) -> Iterator[events.Event]:
    names = _lifetime_events(
        cast(Store, diff.store), _parse(cast(Store, diff.store), diff.words, 2, _OF_GET)
    )
    return _events(diff, *["hpersist"] * diff.before, *names * _has_value(diff, reply))


def _on_setex(diff: events.KeyDiff, reply: int) -> Iterator[events.Event]:
    request = _parse(cast(Store, diff.store), diff.words, 2, _OF_SET, width=2)
    return _events(diff, *["hset", *_lifetime_events(cast(Store, diff.store), request)] * reply)


def _has_value(diff: events.KeyDiff, reply: list[object]) -> bool:
    return any(value is not None for value in reply)


# HEXPIRE and its relatives


def _allows(store: Store, options: list[str], old: int | None, new: int) -> bool:
    if old is None:
        return "XX" not in options and "GT" not in options
    longer_ms = store.left_ms(new) - store.left_ms(old)
    is_wrong_way = ("GT" in options and longer_ms <= 0) or ("LT" in options and longer_ms >= 0)
    return "NX" not in options and not is_wrong_way


def _set_lifetimes(store: Store, words: Words, unit: str) -> list[int]:
    _check_type(store, words[1])
    deadline = _deadline(store, words[2], unit, words[0])
    request = _parse(store, words, 3, _OF_EXPIRE)
    fields = request.fields
    value, outcome = _fetch(store, words[1], fields), DELETED if store.is_due(deadline) else CHANGED
    chosen: dict[Any, None] = {}
    reply = []
    for field in fields:  # one that is named twice sees the effect of its first turn
        old = deadline if field in chosen else _deadline_in(value, field)
        if field not in value or (field in chosen and outcome == DELETED):
            reply.append(MISSING)
        elif _allows(store, request.options, old, deadline):
            chosen[field] = None
            reply.append(outcome)
        else:
            reply.append(REFUSED)
    _expire(store, words[1], value, list(chosen), deadline)
    return reply


def _sets_no_lifetime(unit: str, context: Context, words: Words) -> object:
    """Answer if every field is missing, or keeps its deadline because of NX, XX, GT or LT."""
    store = context.store
    value = _settled(store, words[1])
    if value is None:
        return NotImplemented
    deadline = _deadline(store, words[2], unit, words[0])
    request = _parse(store, words, 3, _OF_EXPIRE)
    reply = []
    for field in request.fields:
        if field in value and _allows(store, request.options, _deadline_in(value, field), deadline):
            return NotImplemented
        reply.append(REFUSED if field in value else MISSING)
    return reply


@COMMANDS.write(
    f"HEXPIRE key seconds {CONDITION} {FIELDS}",
    "7.4.0",
    "Sets the time to live of fields.",
    noop=partial(_sets_no_lifetime, "EX"),
    needs_key=True,
    level=4,
    grows=False,
    fast=True,
    argument_steps=50,
    events=events.Rule(_on_expire),
)
def do_hexpire(context: Context, words: Words) -> list[int]:
    return _set_lifetimes(context.store, words, "EX")


@COMMANDS.write(
    f"HPEXPIRE key milliseconds {CONDITION} {FIELDS}",
    "7.4.0",
    "Sets the time to live of fields.",
    noop=partial(_sets_no_lifetime, "PX"),
    needs_key=True,
    level=4,
    grows=False,
    fast=True,
    argument_steps=50,
    events=events.Rule(_on_expire),
)
def do_hpexpire(context: Context, words: Words) -> list[int]:
    return _set_lifetimes(context.store, words, "PX")


@COMMANDS.write(
    f"HEXPIREAT key unix-time {CONDITION} {FIELDS}",
    "7.4.0",
    "Sets the expiry time of fields.",
    noop=partial(_sets_no_lifetime, "EXAT"),
    needs_key=True,
    level=4,
    grows=False,
    fast=True,
    argument_steps=50,
    events=events.Rule(_on_expire),
)
def do_hexpireat(context: Context, words: Words) -> list[int]:
    return _set_lifetimes(context.store, words, "EXAT")


@COMMANDS.write(
    f"HPEXPIREAT key ms-time {CONDITION} {FIELDS}",
    "7.4.0",
    "Sets the expiry time of fields.",
    noop=partial(_sets_no_lifetime, "PXAT"),
    needs_key=True,
    level=4,
    grows=False,
    fast=True,
    argument_steps=50,
    events=events.Rule(_on_expire),
)
def do_hpexpireat(context: Context, words: Words) -> list[int]:
    return _set_lifetimes(context.store, words, "PXAT")


def _persists_nothing(context: Context, words: Words) -> object:
    value, fields = _settled(context.store, words[1]), _fields(words)
    if value is None or _has_deadline(value, fields):
        return NotImplemented
    return [PERSISTENT if field in value else MISSING for field in fields]


@COMMANDS.write(
    f"HPERSIST key {FIELDS}",
    "7.4.0",
    "Removes the expiry time of fields.",
    needs_key=True,
    noop=_persists_nothing,
    level=4,
    grows=False,
    fast=True,
    argument_steps=50,
    events=events.when("hpersist", lambda _, reply: CHANGED in reply),
)
def do_hpersist(context: Context, words: Words) -> list[int]:
    _check_type(context.store, words[1])
    fields, reply = _fields(words), []
    value = _fetch(context.store, words[1], fields)
    for field in fields:
        is_persistent = _deadline_in(value, field) is None
        reply.append(MISSING if field not in value else PERSISTENT if is_persistent else CHANGED)
        _persist(value, [field])
    return reply


def _lifetimes(store: Store, words: Words, is_date: bool, unit_ms: int) -> list[int]:
    value, reply = hash_of(store.find(words[1])), []
    for field in _fields(words):
        deadline = _deadline_in(value, field)
        if deadline is None:
            reply.append(PERSISTENT if field in value else MISSING)
        elif store.is_due(deadline):
            reply.append(MISSING)
        else:
            ms = store.date_ms(deadline) if is_date else store.left_ms(deadline)
            reply.append(-(-ms // unit_ms))
    return reply


@COMMANDS.read(
    f"HTTL key {FIELDS}",
    "7.4.0",
    "Returns the seconds that fields have left.",
    level=4,
    fast=True,
    argument_steps=50,
)
def do_httl(context: Context, words: Words) -> list[int]:
    return _lifetimes(context.store, words, is_date=False, unit_ms=1000)


@COMMANDS.read(
    f"HPTTL key {FIELDS}",
    "7.4.0",
    "Returns the time that fields have left.",
    level=4,
    fast=True,
    argument_steps=50,
)
def do_hpttl(context: Context, words: Words) -> list[int]:
    return _lifetimes(context.store, words, is_date=False, unit_ms=1)


@COMMANDS.read(
    f"HEXPIRETIME key {FIELDS}",
    "7.4.0",
    "Returns when fields expire.",
    level=4,
    fast=True,
    argument_steps=50,
)
def do_hexpiretime(context: Context, words: Words) -> list[int]:
    return _lifetimes(context.store, words, is_date=True, unit_ms=1000)


@COMMANDS.read(
    f"HPEXPIRETIME key {FIELDS}",
    "7.4.0",
    "Returns when fields expire.",
    level=4,
    fast=True,
    argument_steps=50,
)
def do_hpexpiretime(context: Context, words: Words) -> list[int]:
    return _lifetimes(context.store, words, is_date=True, unit_ms=1)


# Values and lifetimes together


def _set_values(words: Words) -> slice:
    """The values of HSETEX. Options may follow them, but no valid option is long."""
    for at in range(2, len(words)):
        if option(words[at]) == "FIELDS":
            return slice(at + 3, None, 2)
    return slice(0)


def _estimate(context: Context, words: Words) -> int:
    value = context.store.data.live(words[1])
    total = 0
    if isinstance(value, dict):
        for at in range(4, len(words)):
            found = value.get(words[at])
            if found is not None:  # most of the words in front of the fields are none
                total += element(found)
    return total


def _removes_nothing(context: Context, words: Words) -> object:
    value, fields = _settled(context.store, words[1]), _fields(words)
    if value is None or any(field in value for field in fields):
        return NotImplemented
    return [None] * len(fields)


@COMMANDS.write(
    f"HGETDEL key {FIELDS}",
    "8.0.0",
    "Returns fields and removes them.",
    needs_key=True,
    noop=_removes_nothing,
    level=4,
    grows=False,
    access="RW",
    fast=True,
    key_flags="RW delete",
    estimate_reply=_estimate,
    argument_steps=50,
    events=events.when("hdel", _has_value),
)
def do_hgetdel(context: Context, words: Words) -> list[object]:
    store = context.store
    _check_type(store, words[1])
    fields = _fields(words)
    return _remove(store, words[1], _fetch(store, words[1], fields), fields)


def _only_gets(context: Context, words: Words) -> object:
    """Answer an HGETEX that neither sets nor removes a deadline."""
    value = _settled(context.store, words[1])
    request = _parse(context.store, words, 2, _OF_GET)
    if value is None or request.deadline is not None:
        return NotImplemented
    if "PERSIST" in request.options and _has_deadline(value, request.fields):
        return NotImplemented
    return [value.get(field) for field in request.fields]


@COMMANDS.write(
    f"HGETEX key {TIMES} [PERSIST] {FIELDS}",
    "8.0.0",
    "Returns fields and sets their expiry time.",
    needs_key=True,
    noop=_only_gets,
    level=4,
    grows=False,
    access="RW",
    fast=True,
    estimate_reply=_estimate,
    argument_steps=50,
    events=events.Rule(_on_getex, _persists),
)
def do_hgetex(context: Context, words: Words) -> list[object]:
    store, key = context.store, words[1]
    _check_type(store, key)
    request = _parse(store, words, 2, _OF_GET)
    deadline, fields = request.deadline, request.fields
    value = _fetch(store, key, fields)
    if deadline is not None and store.is_due(deadline):
        return _remove(store, key, value, fields)
    if deadline is not None:
        _expire(store, key, value, [field for field in fields if field in value], deadline)
    elif "PERSIST" in request.options:
        _persist(value, fields)
    return [value.get(field) for field in fields]


def _is_refused(value: dict[Any, Any], request: _FieldRequest) -> bool:
    """Whether a condition keeps HSETEX from setting its fields."""
    options = request.options
    if ("NX" if value else "XX") in options:
        return True
    return any(("FNX" if field in value else "FXX") in options for field in request.fields)


def _has_condition(words: Words) -> bool:
    """Whether a condition comes first in HSETEX, or right behind the time."""
    return option(words[2]) in _OF_SETTING or option(words[4]) in _OF_SETTING


def _sets_nothing(context: Context, words: Words) -> object:
    value = _settled(context.store, words[1])
    request = _parse(context.store, words, 2, _OF_SET, width=2)
    return 0 if value is not None and _is_refused(value, request) else NotImplemented


@COMMANDS.write(
    f"HSETEX key [NX|XX] [FNX|FXX] {TIMES} [KEEPTTL] FIELDS numfields field value ...",
    "8.0.0",
    "Sets fields and their expiry time.",
    noop=_sets_nothing,
    noop_if=_has_condition,
    level=4,
    fast=True,
    argument_steps=50,
    events=events.Rule(_on_setex),
    values=_set_values,
)
def do_hsetex(context: Context, words: Words) -> int:
    store, key = context.store, words[1]
    request = _parse(store, words, 2, _OF_SET, width=2)
    options, deadline, fields = request.options, request.deadline, request.fields
    value = _fetch(store, key, fields)
    if _is_refused(value, request):
        return 0
    if not value:
        store.data.keep(key, value)
    value.update(zip(fields, request.values, strict=True))
    store.touch(key)
    if deadline is not None:
        _expire(store, key, value, fields, deadline)
    elif "KEEPTTL" not in options:
        _persist(value, fields)
    return 1
