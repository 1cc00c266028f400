"""Hash commands. A hash is a plain dict, so the dicts that handlers store are hashes too.

Fields keep their insertion order, which HRANDFIELD relies on inside writes. As in pyraft, a tree
counts as a hash too. Removing the last field removes the key. A hash whose fields have deadlines is
a subclass of dict; see `hash_fields`.
"""

from collections.abc import Sequence
from typing import Any, Final

from pyraft_fast._commands.data import costs, longdouble, quick_reads
from pyraft_fast._commands.data.picks import pick_key, pick_keys
from pyraft_fast._commands.data.strings import is_string, shown
from pyraft_fast._commands.data.sums import typed_fraction, typed_integer
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.documentation import ITERATION
from pyraft_fast._commands.noop import has_none
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.reply_size import of_all, of_fields
from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._keyspace import PackedHash, StringView
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.types import ExpiringHash, FlatMap, Pairs, TreeNode
from pyraft_fast._store.words import (
    INT64_MAX,
    NOVALUES,
    OUT_OF_RANGE,
    Words,
    arity_error,
    count_of,
    integer,
    is_int64,
    matching,
    option,
    read_cursor,
    read_scan,
    syntax_error,
)
from pyraft_fast.errors import CommandError, WrongType

COMMANDS: Final = Commands("hash")

Hash = dict[Any, Any] | PackedHash

_new_list: Final[Any] = list.__new__
# mypyc looks an imported name up at each use.
_FLAT_MAP: Final[type] = FlatMap
_PACKED_HASH: Final[type] = PackedHash


def hash_of(value: object) -> dict[Any, Any]:
    """`value` as a hash; an empty one for None. Raises WrongType."""
    if type(value) is dict:
        return value
    if value is None:
        return {}
    if isinstance(value, TreeNode) and not entry_allows(rules.DICTS_AS_TREES):
        raise WrongType
    if isinstance(value, dict):
        return value
    raise WrongType


def _hash(value: object) -> Hash:
    """Like `hash_of`, for a value that may be a view."""
    return value if type(value) is PackedHash else hash_of(value)


def _visible(store: Store, words: Words) -> Hash:
    """The hash that a read names, without expired fields. Further words are the fields it needs."""
    value = store.peek(words[1], words)
    is_packed = type(value) is _PACKED_HASH
    return value if is_packed else _unexpired(store, value, words)


def _unexpired(store: Store, value: object, words: Words) -> dict[Any, Any]:
    if type(value) is ExpiringHash:
        return store.fields.visible(value, words[2:] or None)
    return hash_of(value)


def _writable(store: Store, value: object, words: Words, step: int) -> Hash:
    """The fetched hash of a write. Every `step`th word after the key is a field."""
    if type(value) is dict or type(value) is PackedHash:
        return value
    if type(value) is ExpiringHash:
        store.fields.drop_due(words[1], value, words[2::step])
    return hash_of(value)


def _made(store: Store, words: Words) -> Hash:
    """The hash that is about to get a field, created if the key is missing."""
    value = store.edit(words[1], words, dict)
    if value is None:
        value = {}
        store.data[words[1]] = value
    return _writable(store, value, words, 2)


@COMMANDS.write(
    "HSET key field value ...",
    "2.0.0",
    "Sets fields of a hash.",
    fast=True,
    repeatable=True,
    events=events.always("hset"),
    values=slice(3, None, 2),
)
def do_hset(context: Context, words: Words) -> int:
    size = len(words)
    store = context.store
    key = words[1]
    if size % 2:
        if key in store.deadlines:
            store.drop_due(key)
        raise arity_error(str(words[0]).lower())
    value = store.edit(key, words, dict)
    if value is None:
        value = store.data[key] = dict(zip(words[2::2], words[3::2], strict=True))
        return len(value)
    fields = _writable(store, value, words, 2)
    if type(value) is ExpiringHash:
        value.persist(words[2::2])
    store.touch(key)
    before = len(fields)
    for at in range(2, size, 2):
        fields[words[at]] = words[at + 1]
    return len(fields) - before


@COMMANDS.write(
    "HMSET key field value ...",
    "2.0.0",
    "Sets fields of a hash.",
    fast=True,
    repeatable=True,
    events=events.always("hset"),
    values=slice(3, None, 2),
)
def do_hmset(context: Context, words: Words) -> bool:
    do_hset(context, words)
    return True


def _has_field(context: Context, words: Words) -> object:
    return 0 if words[2] in _visible(context.store, words[:3]) else NotImplemented


@COMMANDS.write(
    "HSETNX key field value",
    "2.0.0",
    "Sets a field if it does not exist.",
    noop=_has_field,
    fast=True,
    key_flags="RW insert",
    repeatable=True,
    events=events.if_counted("hset"),
    values=slice(3, 4),
)
def do_hsetnx(context: Context, words: Words) -> int:
    value = _made(context.store, words)
    if words[2] in value:
        return 0
    value[words[2]] = words[3]
    return 1


@COMMANDS.read(
    "HGET key field", "2.0.0", "Returns the value of a field.", fast=True, estimate_reply=of_fields
)
def do_hget(context: Context, words: Words) -> object:
    return _visible(context.store, words).get(words[2])


@COMMANDS.read(
    "HMGET key field ...",
    "2.0.0",
    "Returns the values of fields.",
    fast=True,
    estimate_reply=of_fields,
)
def do_hmget(context: Context, words: Words) -> list[object]:
    fields = _visible(context.store, words)
    return [fields.get(words[at]) for at in range(2, len(words))]


@COMMANDS.read(
    "HGETALL key",
    "2.0.0",
    "Returns all fields and values.",
    quick_if=quick_reads.is_small,
    estimate_reply=of_all,
)
def do_hgetall(context: Context, words: Words) -> list[object]:
    fields = _visible(context.store, words)
    if not isinstance(fields, dict):
        return fields.flat(_FLAT_MAP)
    reply: list[Any] = _new_list(_FLAT_MAP)  # its constructor would run in the interpreter
    for field, value in fields.items():
        reply.append(field)
        reply.append(value)
    return reply


@COMMANDS.read("HKEYS key", "2.0.0", "Returns all fields of a hash.", quick_if=quick_reads.is_small)
def do_hkeys(context: Context, words: Words) -> list[object]:
    return list(_visible(context.store, words))


@COMMANDS.read(
    "HVALS key",
    "2.0.0",
    "Returns all values of a hash.",
    quick_if=quick_reads.is_small,
    estimate_reply=of_all,
)
def do_hvals(context: Context, words: Words) -> list[object]:
    return list(_visible(context.store, words).values())


@COMMANDS.read("HLEN key", "2.0.0", "Counts the fields of a hash.", access="", fast=True)
def do_hlen(context: Context, words: Words) -> int:
    value = _hash(context.store.peek(words[1]))
    return len(value) - (
        context.store.fields.count_due(value) if type(value) is ExpiringHash else 0
    )


@COMMANDS.read(
    "HEXISTS key field", "2.0.0", "Tells whether a hash has a field.", access="", fast=True
)
def do_hexists(context: Context, words: Words) -> int:
    return 1 if words[2] in _visible(context.store, words) else 0


@COMMANDS.read(
    "HSTRLEN key field", "3.2.0", "Counts the bytes of a field's value.", access="", fast=True
)
def do_hstrlen(context: Context, words: Words) -> int:
    value = _visible(context.store, words).get(words[2])
    if type(value) is str and value.isascii():
        return len(value)
    if type(value) is RawText:
        return value.size
    return 0 if value is None else StringView(shown(value)).size


@COMMANDS.write(
    "HDEL key field ...",
    "2.0.0",
    "Removes fields of a hash.",
    noop=has_none(_hash),
    grows=False,
    fast=True,
    key_flags="RW delete",
    repeatable=True,
    events=events.if_counted("hdel"),
)
def do_hdel(context: Context, words: Words) -> int:
    store = context.store
    value = store.edit(words[1], words)
    if value is None:
        return 0
    fields = _writable(store, value, words, 1)
    before = len(fields)
    for field in words[2:]:
        fields.pop(field, None)
    if not fields:
        store.delete(words[1])
    return before - len(fields)


def _number_at(store: Store, words: Words) -> object:
    """The value that HINCRBY adds to, or "0" if it is missing. Does not create the hash."""
    return _writable(store, store.edit(words[1], words), words, 2).get(words[2], "0")


def _as_word(value: object) -> object:
    return shown(value) if is_string(value) else value


@COMMANDS.write(
    "HINCRBY key field increment",
    "2.0.0",
    "Adds to an integer in a hash.",
    access="RW",
    fast=True,
    repeatable=True,
    events=events.always("hincrby"),
)
def do_hincrby(context: Context, words: Words) -> int:
    amount = integer(words[3])
    old = _number_at(context.store, words)
    value = integer(_as_word(old), "hash value is not an integer") + amount
    if not is_int64(value):
        raise CommandError("increment or decrement would overflow")
    stored = str(value) if type(old) is str else typed_integer(context.store, old, value)
    _made(context.store, words)[words[2]] = stored
    context.store.touch(words[1])
    return value


@COMMANDS.write(
    "HINCRBYFLOAT key field increment",
    "2.6.0",
    "Adds to a number in a hash.",
    access="RW",
    fast=True,
    argument_steps=500,
    repeatable=True,
    events=events.always("hincrbyfloat"),
)
def do_hincrbyfloat(context: Context, words: Words) -> str:
    amount = longdouble.parse(words[3], infinite="value is NaN or Infinity")
    old = _number_at(context.store, words)
    value = longdouble.add(longdouble.parse(_as_word(old), "hash value is not a float"), amount)
    stored, value = typed_fraction(context.store, old, words[3], value)
    _made(context.store, words)[words[2]] = stored
    context.store.touch(words[1])
    return value


@COMMANDS.read(
    "HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
    "2.8.0",
    "Iterates over a hash.",
    pages=True,
    complexity=ITERATION,
    price=costs.page,
)
def do_hscan(context: Context, words: Words) -> list[object]:
    store = context.store
    cursor = read_cursor(words[2], context.store.allows(rules.NEWER_ERRORS))
    value = hash_of(store.find(words[1]))
    if not value:
        return ["0", []]
    flag = NOVALUES if store.behaviour.knows_option(store, NOVALUES) else ""
    pattern, count, extra = read_scan(words, 3, flag)
    after, fields = store.scans.elements(words[1], value, cursor, count)
    if type(value) is ExpiringHash and store.fields.has_due(value):
        fields = [field for field in fields if not store.fields.is_due(value, field)]
    fields = matching(pattern, fields)
    return [str(after), list(fields) if extra is not None else _with_values(value, fields)]


def _with_values(value: dict[Any, Any], fields: Sequence[Any]) -> list[Any]:
    flat = []
    for field in fields:
        flat.append(field)
        flat.append(value[field])
    return flat


@COMMANDS.read(
    "HRANDFIELD key [count] [WITHVALUES]",
    "6.2.0",
    "Returns random fields.",
    price=costs.random_pick,
)
def do_hrandfield(context: Context, words: Words) -> object:
    count = count_of(words[2]) if len(words) > 2 else 1
    if len(words) > 4 or (len(words) == 4 and option(words[3]) != "WITHVALUES"):
        raise syntax_error()
    if len(words) == 4 and abs(count) > INT64_MAX // 2:
        raise CommandError(OUT_OF_RANGE)
    value = _unexpired(context.store, context.store.find(words[1]), words[:2])
    if len(words) == 2:
        return pick_key(context, value) if value else None
    fields = pick_keys(context, value, count)
    return Pairs(_with_values(value, fields)) if len(words) == 4 else fields
