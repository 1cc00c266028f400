"""String commands. A string is a `str`, and integers are stored as their digits, as in Redis.

The numbers, bytes, dates and UUIDs that handlers store count as strings too. Lengths and offsets
are in bytes. A command that fails changes nothing.
"""

from collections.abc import Iterator
from typing import Any, Final

from pyraft_fast._base import event_classes
from pyraft_fast._base.limits import BULK_BYTES_MAX
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data import longdouble, quick_reads
from pyraft_fast._commands.data.expiry import TIME_UNITS, deadline_of
from pyraft_fast._commands.data.sums import typed_fraction, typed_integer
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.noop import present
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.reply_size import of_each_key, of_old, of_old_and_new
from pyraft_fast._commands.syntax import PAIRS, Keys
from pyraft_fast._native._keyspace import StringView, enum_value, raw_string
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._native._scalars import is_tagged_scalar, scalar_text
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context, Key, Store
from pyraft_fast._store.words import (
    INT64_MIN,
    NOT_INTEGER,
    SMALL,
    SMALL_MAX,
    Words,
    arity_error,
    integer,
    is_int64,
    option,
    raw,
    syntax_error,
    text,
)
from pyraft_fast.errors import CommandError, WrongType

COMMANDS: Final = Commands("string")

_COMPARISONS: Final = frozenset({"IFEQ", "IFNE"})
# Other spellings only miss the shortcut.
_CONDITIONS: Final = frozenset({"NX", "nx", "XX", "xx", "IFEQ", "ifeq", "IFNE", "ifne"})


def shown(value: Any) -> str:
    """A stored value as a string. Raises WrongType for a container."""
    kind = type(value)
    if kind is str and (value.isascii() or not is_tagged_scalar(value)):
        return value  # type: ignore[no-any-return]
    if kind is bytes:
        return text(value)
    if kind is bool:
        return "1" if value else "0"
    if kind is int or kind is float:
        return repr(value)
    scalar = enum_value(value)
    if scalar is not None:
        return str(scalar)
    if is_tagged_scalar(value):
        return scalar_text(value)
    if isinstance(value, (str, RawText)):
        return str(value)
    raise WrongType


def is_string(value: object) -> bool:
    """Whether the value counts as a string."""
    return isinstance(value, (str, int, float, bytes, RawText)) or is_tagged_scalar(value)


def _old(store: Store, key: Key) -> str | None:
    """The string at a key that is about to be written, or None."""
    value = store.find_for_write(key)
    if value is None or type(value) is str:
        return value
    return shown(value)


def _old_reply(store: Store, key: Key) -> object:
    """Like `_old`, for a command that only returns the string."""
    return _raw_at(store, key) or _old(store, key)


def _raw_at(store: Store, key: Key) -> object:
    """The live string at a key if it can be returned as a raw text, otherwise None."""
    stored = store.get_raw(key)
    if type(stored) is str or stored is None or not store.check_ttl(key):
        return None
    return raw_string(stored)


def find_string(store: Store, key: Key) -> StringView:
    """The bytes of the string at a key, empty if the key is missing. Raises WrongType."""
    is_live = key not in store.deadlines or store.check_ttl(key)
    view = store.data.view(key) if is_live else None
    if view is not None:
        return view
    value = store.find(key)
    return StringView("" if value is None else shown(value))


def size_for_write(store: Store, key: Key) -> int:
    """The length of a string that is about to be written, 0 if missing. Raises WrongType."""
    return find_string(store, key).size if store.has_for_write(key) else 0


def overwrite(store: Store, key: Key, offset: int, patch: bytes, as_text: bool) -> None:
    """Write `patch` into a string at `offset`, padding with zeros. Call `size_for_write` first.

    The result is a str if `as_text`, otherwise bytes. A long string changes in place, unless the
    caller still holds a view of it.
    """
    if not store.data.patch(key, offset, patch, as_text):
        old = find_string(store, key)
        before, after = old.part(0, offset), old.part(offset + len(patch), old.size)
        data = before.ljust(offset, b"\0") + patch + after
        store.data.keep(key, text(data) if as_text else data)


@COMMANDS.read("GET key", "1.0.0", "Returns a string.", fast=True, estimate_reply=of_old)
def do_get(context: Context, words: Words) -> object:
    key = words[1]
    store = context.store
    if key in store.deadlines and not store.check_ttl(key):
        return None
    value = store.get_raw(key)
    if type(value) is str or value is None:
        return value
    raw_text: object = raw_string(value)
    if raw_text is not None:
        return raw_text
    value = store.find(key)
    return None if value is None else shown(value)


def _lone_time_unit(words: Words) -> str:
    """The unit of a SET whose only option is an expiry, as in `SET key value EX 60`, or else ""."""
    if len(words) != 5:
        return ""
    word = words[3]
    if isinstance(word, str) and word == "EX":  # most clients' choice, which needs no `upper`
        return "EX"
    unit = option(word)
    return unit if unit in TIME_UNITS else ""


def _estimate_set(context: Context, words: Words) -> int:
    """Estimate the size of the reply, which is only OK unless GET is given."""
    has_get = not _lone_time_unit(words) and any(option(word) == "GET" for word in words[3:])
    return of_old_and_new(context, words) if has_get else 0


def _has_condition(words: Words) -> bool:
    for at in range(3, len(words)):
        word = words[at]
        if isinstance(word, str) and word in _CONDITIONS:
            return True
    return False


def _refused_by_condition(context: Context, words: Words) -> object:
    """Answer a SET whose condition fails, as that of SET ... NX does while a lock is held."""
    store = context.store
    options, unit, when = _read_options(words, 3, "set")
    if not _is_refused(store, words, options, store.has(words[1])):
        return NotImplemented
    if unit:
        deadline_of(store, when, unit, "set")  # an invalid expiry is an error even so
    return do_get(context, words) if "GET" in options else None


def _is_refused(store: Store, words: Words, options: set[str], exists: bool) -> bool:
    """Whether SET has a condition that fails. Raises WrongType."""
    if "IFEQ" in options or "IFNE" in options:
        at = _compared_at(words)
        return not _passes(option(words[at - 1]), store.find(words[1]), words[at])
    return ("NX" if exists else "XX") in options


def _set_access(words: Words) -> str:
    return "W" if {"GET", *_COMPARISONS}.isdisjoint(map(option, words[3:])) else "RW"


def _compared_at(words: Words) -> int:
    """The place of the value that SET compares with, or 0."""
    for at in range(3, len(words) - 1):
        if option(words[at]) in _COMPARISONS:
            return at + 1
    return 0


def _passes(condition: str, old: object, compared: object) -> bool:
    """Evaluate IFEQ or IFNE for a stored value, or for None. Raises WrongType."""
    return (old is not None and shown(old) == shown(compared)) == (condition == "IFEQ")


def _on_set(diff: events.KeyDiff, reply: object) -> Iterator[events.Event]:
    words, key = diff.words, diff.words[1]
    options, unit, _ = _read_options(words, 3, "set")
    at = _compared_at(words)
    if at and not _passes(option(words[at - 1]), diff.was.get(key), words[at]):
        return
    if ("NX" if key in diff.was else "XX") not in options:
        yield from diff.changed(key, event_classes.STRING, "set")
        if unit:
            yield event_classes.GENERIC, "expire", key


@COMMANDS.write(
    "SET key value [NX|XX] [IFEQ old] [IFNE old] [GET] [EX seconds] [PX ms] [EXAT time] "
    "[PXAT ms-time] [KEEPTTL]",
    "1.0.0",
    "Sets a string.",
    noop=_refused_by_condition,
    noop_if=_has_condition,
    noop_words_min=4,
    estimate_reply=_estimate_set,
    estimate_words_min=4,
    key_flags="OW update",
    access_for=_set_access,
    events=events.Rule(_on_set),
    values=slice(2, 3),
)
def do_set(context: Context, words: Words) -> object:
    key = words[1]
    store = context.store
    if len(words) == 3:
        store.put(key, words[2])
        return True
    unit = _lone_time_unit(words)
    if not unit:
        return _set_with_options(store, key, words)
    deadline = deadline_of(store, words[4], unit, "set")
    store.has_for_write(key)  # reports an old value that has expired
    _assign(store, key, words[2], deadline, keeps_ttl=False)
    return True


def _set_with_options(store: Store, key: Key, words: Words) -> object:
    options, unit, when = _read_options(words, 3, "set")
    compares = "IFEQ" in options or "IFNE" in options
    if compares and not store.behaviour.knows_option(store, "IFEQ"):
        raise syntax_error()
    deadline = deadline_of(store, when, unit, "set") if unit else None
    exists = store.has_for_write(key)
    reply: object = _old_reply(store, key) if "GET" in options else True
    if _is_refused(store, words, options, exists):
        return reply if "GET" in options else None
    _assign(store, key, words[2], deadline, "KEEPTTL" in options)
    return reply


def _assign(store: Store, key: Key, value: object, deadline: int | None, keeps_ttl: bool) -> None:
    if deadline is not None and store.is_due(deadline):
        store.delete(key)
    elif keeps_ttl:
        store.data.keep(key, value)
    elif deadline is None:
        store.put(key, value)
    else:
        store.data[key] = value
        store.set_deadline(key, deadline)


def _read_options(words: Words, at: int, name: str) -> tuple[set[str], str, object]:
    """Parse the options of SET, MSETEX or GETEX, starting at word `at`.

    Returns the flags, the expiry unit and the expiry value. Without an expiry, the last two are ""
    and None.
    """
    options: set[str] = set()
    unit, when = "", None
    while at < len(words):
        word = option(words[at])
        if (
            word in TIME_UNITS
            and at + 1 < len(words)
            and unit in ("", word)
            and not options & _UNTIMED_OPTIONS
        ):
            unit, when = word, words[at + 1]
            at += 1
        elif (
            word in _ALLOWED[name]
            and not options & _ALLOWED[name][word]
            and not (unit and word in _UNTIMED_OPTIONS)
        ):
            options.add(word)
            if word in _COMPARISONS:
                at += 1
                if at == len(words):
                    raise syntax_error()
        else:
            raise syntax_error()
        at += 1
    return options, unit, when


_UNTIMED_OPTIONS: Final = frozenset({"KEEPTTL", "PERSIST"})
_ALLOWED: Final[dict[str, dict[str, set[str]]]] = {
    "set": {
        "NX": {"XX", *_COMPARISONS},
        "XX": {"NX", *_COMPARISONS},
        "GET": set(),
        "KEEPTTL": set(),
        "IFEQ": {"NX", "XX", *_COMPARISONS},
        "IFNE": {"NX", "XX", *_COMPARISONS},
    },
    "msetex": {"NX": {"XX"}, "XX": {"NX"}, "KEEPTTL": set()},
    "getex": {"PERSIST": set()},
}


@COMMANDS.write(
    "SETEX key seconds value",
    "2.0.0",
    "Sets a string with a time to live.",
    key_flags="OW update",
    events=events.set_expiring,
    values=slice(3, 4),
)
def do_setex(context: Context, words: Words) -> bool:
    return _set_until(context.store, words, "EX", "setex")


@COMMANDS.write(
    "PSETEX key milliseconds value",
    "2.6.0",
    "Sets a string with a time to live.",
    key_flags="OW update",
    events=events.set_expiring,
    values=slice(3, 4),
)
def do_psetex(context: Context, words: Words) -> bool:
    return _set_until(context.store, words, "PX", "psetex")


def _set_until(store: Store, words: Words, unit: str, name: str) -> bool:
    deadline = deadline_of(store, words[2], unit, name)
    store.data[words[1]] = words[3]
    store.set_deadline(words[1], deadline)
    return True


@COMMANDS.write(
    "SETNX key value",
    "1.0.0",
    "Sets a key if it does not exist.",
    noop=present,
    fast=True,
    key_flags="OW insert",
    events=events.if_counted("set"),
    values=slice(2, 3),
)
def do_setnx(context: Context, words: Words) -> int:
    store = context.store
    if store.has_for_write(words[1]):
        return 0
    store.put(words[1], words[2])
    return 1


@COMMANDS.write(
    "GETSET key value",
    "1.0.0",
    "Sets a string and returns the old one.",
    estimate_reply=of_old_and_new,
    access="RW",
    fast=True,
    events=events.always("set"),
    values=slice(2, 3),
)
def do_getset(context: Context, words: Words) -> object:
    store = context.store
    old = _old_reply(store, words[1])
    store.put(words[1], words[2])
    return old


@COMMANDS.write(
    "GETDEL key",
    "6.2.0",
    "Returns a string and removes its key.",
    needs_key=True,
    estimate_reply=of_old,
    grows=False,
    access="RW",
    fast=True,
    key_flags="RW delete",
    events=events.deleted,
)
def do_getdel(context: Context, words: Words) -> object:
    store = context.store
    old = _old_reply(store, words[1])
    if old is not None:
        store.delete(words[1])
    return old


def _only_gets(context: Context, words: Words) -> object:
    """Answer a GETEX without options, or one that persists a key without a deadline."""
    persists = len(words) == 3 and option(words[2]) == "PERSIST"
    if len(words) == 2 or (persists and words[1] not in context.store.deadlines):
        return do_get(context, words)
    return NotImplemented


@COMMANDS.write(
    "GETEX key [EX seconds] [PX ms] [EXAT time] [PXAT ms-time] [PERSIST]",
    "6.2.0",
    "Returns a string and sets its expiry time.",
    needs_key=True,
    noop=_only_gets,
    estimate_reply=of_old,
    grows=False,
    access="RW",
    fast=True,
    events=events.getex,
)
def do_getex(context: Context, words: Words) -> object:
    store = context.store
    key = words[1]
    options, unit, when = _read_options(words, 2, "getex")
    old = _old_reply(store, key)
    if old is None:
        return None
    deadline = deadline_of(store, when, unit, "getex") if unit else None
    if deadline is not None and store.is_due(deadline):
        store.delete(key)
    elif deadline is not None:
        store.set_deadline(key, deadline)
    elif "PERSIST" in options:
        store.clear_ttl(key)
    return old


@COMMANDS.read("MGET key ...", "1.0.0", "Returns strings.", fast=True, estimate_reply=of_each_key)
def do_mget(context: Context, words: Words) -> list[object]:
    store = context.store
    values: list[object] = []
    for at in range(1, len(words)):
        key = words[at]
        value = store.get_raw(key)
        if type(value) is not str or key in store.deadlines:
            value = _raw_at(store, key) or store.find(key)
        if type(value) is not str and type(value) is not RawText:
            value = shown(value) if is_string(value) else None
        values.append(value)
    return values


@COMMANDS.write(
    "MSET key value ...",
    "1.0.1",
    "Sets strings.",
    keys=PAIRS,
    key_flags="OW update",
    events=events.set_several,
    values=slice(2, None, 2),
)
def do_mset(context: Context, words: Words) -> bool:
    if len(words) % 2 == 0:
        raise arity_error("mset")
    store = context.store
    deadlines, data = store.deadlines, store.data
    if deadlines:
        for key in words[1::2]:
            if key in deadlines:
                del deadlines[key]
    rest = iter(words)
    next(rest)
    for key, value in zip(rest, rest, strict=True):
        data[key] = value
    return True


def _has_one_of(context: Context, words: Words) -> object:
    is_refused = len(words) % 2 == 1 and any(context.store.has(key) for key in words[1::2])
    return 0 if is_refused else NotImplemented


@COMMANDS.write(
    "MSETNX key value ...",
    "1.0.1",
    "Sets strings if none of the keys exists.",
    noop=_has_one_of,
    keys=PAIRS,
    key_flags="OW insert",
    events=events.set_several,
    values=slice(2, None, 2),
)
def do_msetnx(context: Context, words: Words) -> int:
    if len(words) % 2 == 0:
        raise arity_error("msetnx")
    store = context.store
    if any(store.has_for_write(key) for key in words[1::2]):
        return 0
    for key, value in zip(words[1::2], words[2::2], strict=True):
        store.put(key, value)
    return 1


def _on_msetex(diff: events.KeyDiff, reply: object) -> Iterator[events.Event]:
    keys = diff.spec.keys.of(diff.words) if reply else []
    unit = _read_options(diff.words, 2 + 2 * len(keys), "msetex")[1] if keys else ""
    for key in keys:
        yield from diff.changed(key, event_classes.STRING, "set")
        if unit and diff.is_there(key):
            yield event_classes.GENERIC, "expire", key


@COMMANDS.write(
    "MSETEX numkeys key value ... [NX|XX] [EX seconds] [PX ms] [EXAT time] [PXAT ms-time] "
    "[KEEPTTL]",
    "8.4.0",
    "Sets strings with one expiry time.",
    level=4,
    keys=Keys(count_at=1, count_step=2),
    key_flags="OW update",
    events=events.Rule(_on_msetex),
    values=slice(3, None, 2),
)
def do_msetex(context: Context, words: Words) -> int:
    store = context.store
    end = 2 + 2 * integer(words[1], "invalid numkeys value")
    if end <= 2:
        raise CommandError("invalid numkeys value")
    if end > len(words):
        raise CommandError("wrong number of key-value pairs")
    options, unit, when = _read_options(words, end, "msetex")
    deadline = deadline_of(store, when, unit, "msetex") if unit else None
    for key in words[2:end:2]:
        if ("NX" if store.has_for_write(key) else "XX") in options:
            return 0
    for at in range(2, end, 2):
        _assign(store, words[at], words[at + 1], deadline, "KEEPTTL" in options)
    return 1


def _holds_another(context: Context, words: Words) -> object:
    return NotImplemented if _passes("IFEQ", context.store.find(words[1]), words[2]) else 0


@COMMANDS.write(
    "DELIFEQ key value",
    "9.0.0",
    "Removes a key if it holds this string.",
    noop=_holds_another,
    level=4,
    grows=False,
    access="RW",
    fast=True,
    key_flags="RM delete",
    events=events.removed,
)
def do_delifeq(context: Context, words: Words) -> int:
    store = context.store
    return int(_passes("IFEQ", store.find(words[1]), words[2]) and store.delete(words[1]))


@COMMANDS.write(
    "DELEX key [IFEQ value] [IFNE value]",
    "8.4.0",
    "Removes a key, depending on its string.",
    needs_key=True,
    level=4,
    grows=False,
    access="RW",
    fast=True,
    key_flags="RW delete",
    events=events.removed,
)
def do_delex(context: Context, words: Words) -> int:
    store = context.store
    if len(words) not in (2, 4):
        raise arity_error("delex")
    old = store.find(words[1])
    if old is not None and len(words) == 4:
        if not is_string(old):
            raise CommandError("Key should be of string type if conditions are specified")
        if option(words[2]) not in _COMPARISONS:
            raise CommandError("Invalid condition. Use IFEQ or IFNE")
        if not _passes(option(words[2]), old, words[3]):
            return 0
    return int(store.delete(words[1]))


@COMMANDS.write(
    "APPEND key value",
    "2.0.0",
    "Appends to a string.",
    fast=True,
    key_flags="RW insert",
    repeatable=True,
    events=events.always("append"),
)
def do_append(context: Context, words: Words) -> int:
    store = context.store
    key = words[1]
    if not store.has_for_write(key):
        store.put(key, words[2])
        return len(raw(shown(words[2])))

    old, word = dict.get(store.data, key), words[2]
    if (
        type(old) is str
        and type(word) is str
        and len(old) + len(word) < thresholds.patched_string_bytes_min
    ):
        joined = old + word
        if joined.isascii():
            _check_size(len(joined))
            store.data.keep(key, joined)
            return len(joined)

    old = None  # a second reference would force `overwrite` to copy the string
    size = find_string(store, key).size
    added = raw(shown(words[2]))
    _check_size(size + len(added))
    overwrite(store, key, size, added, as_text=True)
    return size + len(added)


def _check_size(size: int) -> None:
    if size > BULK_BYTES_MAX:
        raise CommandError("string exceeds maximum allowed size (proto-max-bulk-len)")


@COMMANDS.read("STRLEN key", "2.2.0", "Counts the bytes of a string.", access="", fast=True)
def do_strlen(context: Context, words: Words) -> int:
    return find_string(context.store, words[1]).size


@COMMANDS.read(
    "SUBSTR key start end", "1.0.0", "Returns part of a string.", quick_if=quick_reads.always
)
@COMMANDS.read(
    "GETRANGE key start end", "2.4.0", "Returns part of a string.", quick_if=quick_reads.always
)
def do_getrange(context: Context, words: Words) -> str:
    start, end = integer(words[2]), integer(words[3])
    view = find_string(context.store, words[1])
    if start < 0 and end < 0 and start > end:
        return ""
    size = view.size
    start = max(start + size, 0) if start < 0 else start
    end = max(end + size, 0) if end < 0 else end
    return text(view.part(start, end + 1))


@COMMANDS.write(
    "SETRANGE key offset value",
    "2.2.0",
    "Overwrites bytes of a string.",
    pads=True,
    repeatable=True,
    events=events.set_range,
)
def do_setrange(context: Context, words: Words) -> int:
    store = context.store
    key = words[1]
    offset = integer(words[2])
    if offset < 0:
        raise CommandError("offset is out of range")
    size = size_for_write(store, key)
    patch = raw(shown(words[3]))
    if not patch:
        return size
    _check_size(offset + len(patch))
    overwrite(store, key, offset, patch, as_text=True)
    return max(size, offset + len(patch))


@COMMANDS.write(
    "INCR key",
    "1.0.0",
    "Adds one to an integer.",
    access="RW",
    fast=True,
    events=events.always("incrby"),
)
def do_incr(context: Context, words: Words) -> int:
    store = context.store
    key = words[1]
    if key in store.deadlines:
        store.drop_due(key)
    old = store.get_raw(key)
    if old is None:
        store.data[key] = "1"
        return 1
    if type(old) is not str and store.level >= rules.TYPED_NUMBERS:
        return _add(store, key, 1)
    value = integer(old if type(old) is str else shown(store.data.live(key))) + 1
    if not is_int64(value):
        raise CommandError("increment or decrement would overflow")
    store.data.keep(key, SMALL[value] if 0 <= value <= SMALL_MAX else str(value))
    return value


@COMMANDS.write(
    "DECR key",
    "1.0.0",
    "Subtracts one from an integer.",
    access="RW",
    fast=True,
    events=events.always("incrby"),
)
def do_decr(context: Context, words: Words) -> int:
    return _add(context.store, words[1], -1)


@COMMANDS.write(
    "INCRBY key increment",
    "1.0.0",
    "Adds to an integer.",
    access="RW",
    fast=True,
    events=events.always("incrby"),
)
def do_incrby(context: Context, words: Words) -> int:
    return _add(context.store, words[1], integer(words[2]))


@COMMANDS.write(
    "DECRBY key decrement",
    "1.0.0",
    "Subtracts from an integer.",
    access="RW",
    fast=True,
    events=events.always("incrby"),
)
def do_decrby(context: Context, words: Words) -> int:
    amount = integer(words[2])
    if amount == INT64_MIN:
        raise CommandError("decrement would overflow")
    return _add(context.store, words[1], -amount)


def _add(store: Store, key: Key, amount: int) -> int:
    old = store.find_for_write(key)
    value = amount + (0 if old is None else integer(shown(old), NOT_INTEGER))
    if not is_int64(value):
        raise CommandError("increment or decrement would overflow")
    store.data.keep(key, str(value) if type(old) is str else typed_integer(store, old, value))
    return value


@COMMANDS.write(
    "INCRBYFLOAT key increment",
    "2.6.0",
    "Adds to a number.",
    access="RW",
    fast=True,
    argument_steps=500,
    events=events.always("incrbyfloat"),
)
def do_incrbyfloat(context: Context, words: Words) -> str:
    store = context.store
    key = words[1]
    old = store.find_for_write(key)
    augend = longdouble.parse("0" if old is None else shown(old))
    value = longdouble.add(augend, longdouble.parse(words[2]))
    stored, value = typed_fraction(store, old, words[2], value)
    store.data.keep(key, stored)
    return value
