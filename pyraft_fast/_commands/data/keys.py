"""Commands that work on keys of any type."""

from collections.abc import Callable
from datetime import date, datetime
from decimal import Decimal
from typing import Any, Final
from uuid import UUID

from pyraft_fast._commands.data import costs
from pyraft_fast._commands.data.picks import pick_key
from pyraft_fast._commands.data.strings import find_string
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._commands.documentation import ALL_KEYS, ITERATION, LINEAR
from pyraft_fast._commands.groups import not_in_groups
from pyraft_fast._commands.noop import no_keys
from pyraft_fast._commands.notifications import events
from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._store import rules
from pyraft_fast._store.codes import clone
from pyraft_fast._store.store import Context, Key, Store
from pyraft_fast._store.types import RedisList, RedisSet, SortedSet, Stream, TreeNode
from pyraft_fast._store.words import (
    Reply,
    Words,
    alone,
    arity_error,
    integer,
    matching,
    option,
    read_cursor,
    read_scan,
    subcommand_error,
    syntax_error,
    text,
)
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Status

COMMANDS: Final = Commands("generic")

_TRIES: Final = 100  # attempts to draw a key that has not expired
_EMBSTR_BYTES_MAX: Final = 44
_TAGGED_KINDS: Final = frozenset({Decimal, date, datetime, UUID})
_TYPE_NAMES: Final[dict[type, str]] = {
    str: "string", bytes: "string", int: "string", float: "string", RedisList: "list", list: "list",
    TreeNode: "tree", dict: "hash", RedisSet: "set", SortedSet: "zset", Stream: "stream",
}  # fmt: skip
_TYPE_REPLIES: Final[dict[type | None, Status]] = {
    kind: Status(name) for kind, name in _TYPE_NAMES.items()
}


def type_name(value: object) -> str:
    """Redis' name for the type of a stored value; `none` for None."""
    return _name_of(None if value is None else type(value))


def _name_of(kind: type | None) -> str:
    if kind is None:
        return "none"
    if kind in _TYPE_NAMES:
        return _TYPE_NAMES[kind]
    if kind in _TAGGED_KINDS and entry_allows(rules.TAGGED_SCALARS):
        return "string"
    for base in kind.__mro__:
        if base in _TYPE_NAMES:
            return _TYPE_NAMES[base]
    return kind.__name__


@COMMANDS.write(
    "UNLINK key ...",
    "4.0.0",
    "Removes keys.",
    noop=no_keys,
    grows=False,
    fast=True,
    key_flags="RM delete",
    is_use=False,
    events=events.deleted,
)
def do_unlink(context: Context, words: Words) -> int:
    return sum(context.store.unlink(key) for key in words[1:])


@COMMANDS.write(
    "DEL key ...",
    "1.0.0",
    "Removes keys.",
    noop=no_keys,
    grows=False,
    key_flags="RM delete",
    is_use=False,
    events=events.deleted,
)
def do_del(context: Context, words: Words) -> int:
    delete = context.store.delete
    if len(words) == 2:
        return 1 if delete(words[1]) else 0
    return sum(delete(key) for key in words[1:])


@COMMANDS.read("TOUCH key ...", "3.2.1", "Counts the keys that exist.", access="", fast=True)
@COMMANDS.read(
    "EXISTS key ...", "1.0.0", "Counts the keys that exist.", access="", fast=True, is_use=False
)
def do_exists(context: Context, words: Words) -> int:
    store = context.store
    count = 0
    for at in range(1, len(words)):
        if store.has(words[at]):
            count += 1
    return count


@COMMANDS.read(
    "TYPE key", "1.0.0", "Returns the type of a key.", access="", fast=True, is_use=False
)
def do_type(context: Context, words: Words) -> Status:
    kind = context.store.kind(words[1])
    return _TYPE_REPLIES.get(kind) or Status(_name_of(kind))


@COMMANDS.read(
    "KEYS pattern",
    "1.0.0",
    "Returns the keys that match a pattern.",
    acl="keyspace read dangerous",
    complexity=ALL_KEYS,
    price=costs.keyspace,
    keyspace="list",
    lists_names=True,
)
def do_keys(context: Context, words: Words) -> list[str]:
    keys = list(matching(words[1], context.store.live_keys()))
    return _as_texts(context.store, readable(context, keys))


def readable(context: Context, keys: list[Any]) -> list[Any]:
    """Leave out the keys that the user of the running command may not read."""
    scope = context.command_gate.scope
    return keys if scope is None else list(filter(scope.may_read, keys))


def _as_texts(store: Store, keys: list[Any]) -> list[Any]:
    """Clients expect only strings. A handler gets a key such as 7 as it has stored it."""
    if all(type(key) is str for key in keys) or not store.allows(rules.KEYS_AS_TEXTS):
        return keys
    if store.databases.enter(0).tracker.handler is not None:
        return keys
    return [key if isinstance(key, (str, bytes)) else str(key) for key in keys]


@COMMANDS.read(
    "DBSIZE",
    "1.0.0",
    "Counts the keys.",
    group="server",
    fast=True,
    acl="keyspace read",
    keyspace="count",
)
def do_dbsize(context: Context, words: Words) -> int:
    alone(words)
    return int(context.store.live_count())


@COMMANDS.read(
    "RANDOMKEY",
    "1.0.0",
    "Returns a random key.",
    price=costs.random_pick,
    keyspace="sample",
    lists_names=True,
)
def do_randomkey(context: Context, words: Words) -> object:
    alone(words)
    store = context.store
    for _ in range(_TRIES if store.data else 0):
        key = pick_key(context, store.data)
        if readable(context, [key]) and store.is_live(key):
            return _as_texts(store, [key])[0]
    # The database is empty, or nearly all keys have expired or belong to other users.
    keys = _as_texts(store, readable(context, store.live_keys()))
    return keys[int(context.random.random() * len(keys))] if keys else None


@COMMANDS.write(
    "RENAME key newkey",
    "1.0.0",
    "Renames a key.",
    grows=False,
    access="RW W",
    key_flags="RW delete, OW update",
    events=events.renamed,
)
def do_rename(context: Context, words: Words) -> bool:
    _rename(context.store, words[1], words[2], replace=True)
    return True


def _has_both(context: Context, words: Words) -> object:
    return 0 if context.store.has(words[1]) and context.store.has(words[2]) else NotImplemented


@COMMANDS.write(
    "RENAMENX key newkey",
    "1.0.0",
    "Renames a key if the new name is unused.",
    noop=_has_both,
    grows=False,
    access="RW W",
    fast=True,
    key_flags="RW delete, OW insert",
    events=events.renamed,
)
def do_renamenx(context: Context, words: Words) -> int:
    return 1 if _rename(context.store, words[1], words[2], replace=False) else 0


def _rename(store: Store, old: Key, new: Key, replace: bool) -> bool:
    if not store.has_for_write(old):
        raise CommandError("no such key")
    if old == new:
        return replace
    if store.has_for_write(new) and not replace:
        return False
    value, deadline = store.find_for_write(old), store.deadlines.get(old)
    store.delete(old)
    store.put_whole(new, value, deadline)
    store.tracker.stored.follow_key(old, store.tracker.stored, new)
    return True


@COMMANDS.write(
    "COPY source destination [DB index] [REPLACE]",
    "6.2.0",
    "Copies a key.",
    access="R W",
    key_flags="OW update",
    complexity=LINEAR,
    price=costs.all_elements(4),
    events=events.copied,
)
def do_copy(context: Context, words: Words) -> int:
    store = context.store
    number, replace, at = store.number, False, 3
    while at < len(words):
        word = option(words[at])
        if word == "REPLACE":
            replace = True
        elif word == "DB" and at + 1 < len(words):
            at += 1
            number = store.databases.find(words[at])
            store.behaviour.check_database(number)  # before any key is touched
        else:
            raise syntax_error()
        at += 1
    if words[1] == words[2] and number == store.number:
        raise _same()
    value = store.find_source(words[1])
    if value is None:
        return 0
    deadline = store.deadlines.get(words[1])

    def give(other: Store) -> bool:
        takes_enums = other.level >= rules.STORED_ENUMS
        return _give(other, words[2], lambda: clone(value, takes_enums), deadline, replace)

    return int(store.databases.change(number, "copy", give))


def _same() -> CommandError:
    return CommandError("source and destination objects are the same")


def _give(
    store: Store, key: Key, make: Callable[[], object], deadline: int | None, replace: bool
) -> bool:
    """Set a key and its deadline. Returns False if the key exists and `replace` is not set."""
    if store.has_for_write(key) and not replace:
        return False
    store.put_whole(key, make(), deadline)
    return True


@COMMANDS.write(
    "MOVE key db",
    "1.0.0",
    "Moves a key to another database.",
    level=2,
    grows=False,
    access="RW",
    fast=True,
    events=events.moved_key,
)
def do_move(context: Context, words: Words) -> int:
    store = context.store
    number = store.databases.find(words[2])
    if number == store.number:
        raise _same()
    value = store.find_for_write(words[1])
    if value is None:
        return 0
    deadline = store.deadlines.get(words[1])

    def give(other: Store) -> bool:
        return _give(other, words[1], lambda: value, deadline, False)

    if not store.databases.change(number, "move", give):
        return 0
    store.delete(words[1])
    target = store.databases.enter(number)
    store.tracker.stored.follow_key(words[1], target.tracker.stored, words[1])
    return 1


@COMMANDS.write(
    "SWAPDB index1 index2",
    "4.0.0",
    "Exchanges two databases.",
    group="server",
    level=2,
    grows=False,
    fast=True,
    acl="keyspace write dangerous",
    group_refusal=not_in_groups,
    keyspace="swap",
)
def do_swapdb(context: Context, words: Words) -> bool:
    databases = context.store.databases
    one = databases.find(words[1], invalid="invalid first DB index")
    other = databases.find(words[2], invalid="invalid second DB index")
    if one != other:
        databases.exchange(one, other)
    return True


def _is_async(words: Words) -> bool:
    if len(words) > 2 or (len(words) == 2 and option(words[1]) not in ("SYNC", "ASYNC")):
        raise syntax_error()
    return option(words[-1]) == "ASYNC"


@COMMANDS.write(
    "FLUSHDB [ASYNC|SYNC]",
    "1.0.0",
    "Removes every key.",
    group="server",
    grows=False,
    acl="keyspace write dangerous",
    complexity=ALL_KEYS,
    keyspace="flush",
)
def do_flushdb(context: Context, words: Words) -> bool:
    context.store.flush(_is_async(words))
    return True


@COMMANDS.write(
    "FLUSHALL [ASYNC|SYNC]",
    "1.0.0",
    "Removes every key of all databases.",
    group="server",
    grows=False,
    acl="keyspace write dangerous",
    complexity=ALL_KEYS,
    keyspace="flush",
)
def do_flushall(context: Context, words: Words) -> bool:
    context.store.databases.flush(_is_async(words))
    return True


@COMMANDS.read(
    "SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]",
    "2.8.0",
    "Iterates over keys.",
    pages=True,
    complexity=ITERATION,
    price=costs.page,
    keyspace="page",
    lists_names=True,
)
def do_scan(context: Context, words: Words) -> list[object]:
    store = context.store
    is_newer = context.store.allows(rules.NEWER_ERRORS)
    cursor = read_cursor(words[1], is_newer)
    pattern, count, kind = read_scan(words, 2, "TYPE", is_newer)
    after, keys = store.scans.keys(cursor, count)
    found = [key for key in readable(context, list(matching(pattern, keys))) if store.has(key)]
    if kind is not None:
        found = [key for key in found if _name_of(store.kind(key)) == kind]
    return [str(after), _as_texts(store, found)]


OBJECT: Final = (
    sub("ENCODING key", "Returns the encoding that Redis would use."),
    sub("FREQ key", "Returns how often a key is used."),
    sub("IDLETIME key", "Returns the seconds since a key was used."),
    sub("REFCOUNT key", "Returns 1."),
    sub("HELP", "Lists the subcommands.", acl="keyspace"),
)  # fmt: skip


@COMMANDS.read(
    "OBJECT <ENCODING|FREQ|IDLETIME|REFCOUNT|HELP> [key]",
    "2.2.3",
    "Inspects a key.",
    access="",
    acl="",
    is_use=False,
    subcommands=OBJECT,
)
def do_object(context: Context, words: Words) -> Reply:
    name = option(words[1])
    if name == "HELP" and len(words) == 2:
        return [Status("OBJECT ENCODING|FREQ|IDLETIME|REFCOUNT <key>")]
    if name not in ("ENCODING", "FREQ", "IDLETIME", "REFCOUNT", "HELP"):
        raise subcommand_error("object", words[1])
    if len(words) != 3 or name == "HELP":
        raise arity_error(f"object|{name.lower()}")
    if not context.store.has(words[2]):
        return None

    changes = context.store.changes
    admits_unknown = context.store.allows(rules.UNKNOWN_IDLE_TIMES)
    if name in ("IDLETIME", "FREQ") and changes.lacks_limit and admits_unknown:
        raise CommandError(
            "the use of keys is tracked only if maxmemory is set too. Send CONFIG SET maxmemory "
            "1000gb, or any other limit, and ask again later"
        )
    if name == "IDLETIME":
        seconds = changes.idle_seconds(words[2], context.store.number)
        if seconds is not None or not admits_unknown:
            return seconds or 0
        raise CommandError(
            "idle time is tracked only under an LRU policy. Send CONFIG SET maxmemory-policy "
            "volatile-lru, which also lets a node that reaches maxmemory evict keys that have a TTL"
        )
    if name == "FREQ":
        count = changes.count_uses(words[2], context.store.number)
        if count is not None:
            return count
        raise CommandError(
            "An LFU maxmemory policy is not selected, access frequency not tracked. Please note "
            "that when switching between policies at runtime LRU and LFU data will take some "
            "time to adjust."
        )

    if name == "ENCODING":
        return _encoding(context.store, words[2])
    return 1  # REFCOUNT


def _encoding(store: Store, key: Key) -> str:
    """The Redis encoding that comes closest to how the value is stored."""
    kind = _name_of(store.kind(key))
    if kind != "string":
        return {"list": "quicklist", "zset": "skiplist", "stream": "stream"}.get(kind, "hashtable")
    view = find_string(store, key)
    if view.size > _EMBSTR_BYTES_MAX:
        return "raw"
    try:
        integer(text(view.part(0, view.size)))
    except CommandError:
        return "embstr"
    return "int"
