"""Keyspace notifications for Redis' commands.

Names and order match Redis 7 (https://redis.io/docs/latest/develop/use/keyspace-notifications/).
Each node publishes them as it applies an entry. A command's rule in `RULES` derives its events from
the reply and from the keys before and after it.

Nothing here runs unless events are both configured and subscribed to. An error here never fails the
command, because a script would then behave differently on nodes with subscribers.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyraft_fast.protocol.replies import NIL_ARRAY
from pyraft_fast.settings import EVENTS
from pyraft_fast.worker.notifications.channels import Channels
from pyraft_fast.worker.records import OURS
from pyraft_fast.worker.types import RedisSet, SortedSet, Stream
from pyraft_fast.worker.waiting import Wait
from pyraft_fast.worker.words import Handler, Words, raw

if TYPE_CHECKING:
    from pyraft_fast.worker.data.store import Key, Store

logger = logging.getLogger(__name__)

# Classes of events, by their letters in the setting
GENERIC, STRING, LIST, SET, HASH, ZSET, STREAM, EXPIRED, EVICTED, NEW, MISS = "g$lshztxenm"

Event = tuple[str, str, Any] | tuple[str, str, Any, int | str]  # class, name, key, other database
ENDS: Final = frozenset({"EX", "PX", "EXAT", "PXAT"})  # words that give a string a deadline
ZADD_OPTIONS: Final = frozenset({"NX", "XX", "GT", "LT", "CH", "INCR"})


class Look:
    """Compares a command's keys before and after it runs."""

    __slots__ = ("before", "deadline", "store", "was", "words")

    def __init__(self, store: Store, words: Words) -> None:
        data = store.data
        self.store = store
        self.words: Words = words
        self.was = {  # any word may be a key
            word: data.look(word) for word in words[1:] if word in data and _lives(store, word)
        }
        self.deadline = dict.get(store.deadlines, words[1])
        self.before: Any = None  # extra state for the rule

    def is_there(self, key: Key) -> bool:
        """Whether a key exists after the command."""
        return key in self.store.data

    def created(self, key: Key) -> Iterator[Event]:
        """The `new` event, if the command created the key."""
        if key not in self.was and self.is_there(key):
            yield NEW, "new", key

    def changed(self, key: Key, kind: str, name: str) -> Iterator[Event]:
        """The event of a changed key, plus those for its creation or removal."""
        if key in self.was or self.is_there(key):
            yield from self.created(key)
            yield kind, name, key
            yield from self.ended(key)

    def ended(self, key: Key) -> Iterator[Event]:
        """The `del` event, if the command removed the key."""
        if not self.is_there(key):
            yield GENERIC, "del", key

    def stored(self, key: Key, kind: str, name: str) -> Iterator[Event]:
        """The events for storing a result. An empty result removes the key."""
        if self.is_there(key):
            yield from self.changed(key, kind, name)
        elif key in self.was:
            yield GENERIC, "del", key


Rule = Callable[[Look, Any], Iterator[Event]]


def _lives(store: Store, key: Key) -> bool:
    deadline = dict.get(store.deadlines, key)
    return deadline is None or not store.is_due(deadline)


# Tests for whether a single-key command changed its key


def _always(look: Look, reply: Any) -> bool:
    return True


def _counts(look: Look, reply: Any) -> bool:
    """For commands that return the number of changes."""
    return bool(reply > 0)


def _gives(look: Look, reply: Any) -> bool:
    """For commands that return what they removed."""
    return reply is not None and (isinstance(reply, str) or len(reply) > 0)


def _differs(look: Look, reply: Any) -> bool:
    key = look.words[1]
    return key in look.store.data and _bytes(look.was.get(key)) != _bytes(look.store.data[key])


def _bytes(value: Any) -> bytes | None:
    """A bitmap can be stored in either of two forms."""
    return value if value is None or type(value) is bytes else raw(str(value))


def _writes_bits(look: Look, reply: Any) -> bool:
    """BITFIELD creates its key even if all of its writes fail."""
    return any(answer is not None for answer in reply) and _differs(look, reply)


def _one(kind: str, name: str, has_changed: Callable[[Look, Any], bool] = _always) -> Rule:
    """The rule of a command that changes its first key."""

    def rule(look: Look, reply: Any) -> Iterator[Event]:
        if has_changed(look, reply):
            yield from look.changed(look.words[1], kind, name)
        else:
            yield from look.created(look.words[1])

    return rule


# Commands with rules of their own


def _set(look: Look, reply: Any) -> Iterator[Event]:
    key, options = look.words[1], _upper(look.words[3:])
    if ("NX" in options and key in look.was) or ("XX" in options and key not in look.was):
        return
    yield from look.changed(key, STRING, "set")
    if not ENDS.isdisjoint(options):
        yield GENERIC, "expire", key


def _setex(look: Look, reply: Any) -> Iterator[Event]:
    yield from look.changed(look.words[1], STRING, "set")
    yield GENERIC, "expire", look.words[1]


def _mset(look: Look, reply: Any) -> Iterator[Event]:
    if reply == 0 and reply is not False:  # of MSETNX
        return
    known = set(look.was)
    for key in look.words[1::2]:
        if key not in known:
            known.add(key)
            yield NEW, "new", key
        yield STRING, "set", key


def _getex(look: Look, reply: Any) -> Iterator[Event]:
    key = look.words[1]
    if reply is None or len(look.words) == 2:
        return
    if not look.is_there(key):
        yield GENERIC, "del", key
    elif not ENDS.isdisjoint(_upper(look.words[2:])):
        yield GENERIC, "expire", key
    elif look.deadline is not None:
        yield GENERIC, "persist", key


def _delete(look: Look, reply: Any) -> Iterator[Event]:
    for key in dict.fromkeys(look.words[1:]):
        if key in look.was:
            yield GENERIC, "del", key


def _evict(look: Look, reply: Any) -> Iterator[Event]:
    for key in dict.fromkeys(look.words[2:]):
        if key in look.was and not look.is_there(key):
            yield EVICTED, "evicted", key


def _expire(look: Look, reply: Any) -> Iterator[Event]:
    key = look.words[1]
    if reply:
        yield GENERIC, "expire" if look.is_there(key) else "del", key


def _rename(look: Look, reply: Any) -> Iterator[Event]:
    source, target = look.words[1:3]
    if source != target and not (reply == 0 and reply is not False):
        yield NEW, "new", target
        yield GENERIC, "rename_from", source
        yield GENERIC, "rename_to", target


def _copy(look: Look, reply: Any) -> Iterator[Event]:
    if reply:
        options = _upper(look.words)
        where = int(options[options.index("DB", 3) + 1]) if "DB" in options[3:] else None
        target = look.store.number if where is None else where
        yield NEW, "new", look.words[2], target
        yield GENERIC, "copy_to", look.words[2], target


def _restore(look: Look, reply: Any) -> Iterator[Event]:
    key = look.words[1]
    if look.is_there(key):
        yield NEW, "new", key
        yield GENERIC, "restore", key
    elif key in look.was:
        yield GENERIC, "del", key


def _move_key(look: Look, reply: Any) -> Iterator[Event]:
    if reply:
        key, target = look.words[1], int(look.words[2])
        yield NEW, "new", key, target
        yield GENERIC, "move_from", key
        yield GENERIC, "move_to", key, target


def _stores(kind: str, name: str, place: int = 1) -> Rule:
    """The rule of a command that stores its result."""
    return lambda look, reply: look.stored(look.words[place], kind, name)


def _may_store(kind: str, name: str) -> Rule:
    """The rule of a command with an optional STORE or STOREDIST."""

    def rule(look: Look, reply: Any) -> Iterator[Event]:
        options = _upper(look.words[:-1])  # the last word may be a key of that name
        for word in ("STORE", "STOREDIST"):
            if word in options[2:]:
                place = len(options) - options[::-1].index(word)
                yield from look.stored(look.words[place], kind, name)
                return

    return rule


def _move_element(look: Look, reply: Any) -> Iterator[Event]:
    """LMOVE and its relatives."""
    if reply is None:
        return
    source, target, *ends = look.words[1:5]
    taken, given = ("r", "l") if "rpoplpush" in str(look.words[0]).lower() else _sides(ends)
    yield from look.created(target)
    yield LIST, f"{given}push", target
    yield LIST, f"{taken}pop", source
    yield from look.ended(source)


def _sides(words: Words) -> list[str]:
    return ["l" if word == "LEFT" else "r" for word in _upper(words)]


def _pop_first(kind: str, name: str) -> Rule:
    """The rule of a command whose reply names the key that it popped from."""

    def rule(look: Look, reply: Any) -> Iterator[Event]:
        if reply:
            yield from look.changed(reply[0], kind, name)

    return rule


def _pop_many(kind: str, names: dict[str, str], count_at: int) -> Rule:
    """Like `_pop_first`, with the direction after the keys. `count_at` locates numkeys."""

    def rule(look: Look, reply: Any) -> Iterator[Event]:
        if reply:
            end = look.words[count_at + int(look.words[count_at]) + 1]
            yield from look.changed(reply[0], kind, names[str(end).upper()])

    return rule


def _move_member(look: Look, reply: Any) -> Iterator[Event]:
    source, target = look.words[1:3]
    if reply and source != target:
        yield from look.changed(source, SET, "srem")
        yield from look.created(target)
        if not look.before:
            yield SET, "sadd", target


def _add_scores(look: Look, reply: Any) -> Iterator[Event]:
    if _scores(look) != look.before:
        name = str(look.words[0]).lower()
        adds = name == "zincrby" or (name == "zadd" and "INCR" in _zadd_options(look.words))
        yield from look.changed(look.words[1], ZSET, "zincr" if adds else "zadd")


def _zadd_options(words: Words) -> list[str]:
    options = []
    for word in _upper(words[2:]):
        if word not in ZADD_OPTIONS:
            break
        options.append(word)
    return options


def _scores(look: Look) -> dict[Any, Any]:
    """The scores of all members that the command may name."""
    value = look.store.data.look(look.words[1])
    if type(value) is not SortedSet:
        return {}
    return {word: value.scores.get(word) for word in look.words[2:]}


class _Seen(NamedTuple):
    """The state of a stream before a command."""

    length: int
    consumers: dict[str, int]  # how many, by group


def _seen(look: Look, key: Key) -> _Seen:
    value = look.store.data.look(key)
    if type(value) is not Stream:
        return _Seen(0, {})
    return _Seen(len(value), {name: len(one.consumers) for name, one in value.groups.items()})


def _streams(look: Look) -> dict[Key, _Seen]:
    """All streams that the command names."""
    name = str(look.words[0]).lower()
    return {key: _seen(look, key) for key in OURS[name].keys.of(look.words)}


def _add_entry(look: Look, reply: Any) -> Iterator[Event]:
    if reply is not None:
        key = look.words[1]
        yield from look.created(key)
        yield STREAM, "xadd", key
        if _seen(look, key).length <= look.before[key].length:
            yield STREAM, "xtrim", key


def _new_consumers(look: Look, reply: Any) -> Iterator[Event]:
    """A consumer is created by its first request."""
    for key, before in look.before.items():
        now = _seen(look, key).consumers
        if any(count > before.consumers.get(name, 0) for name, count in now.items()):
            yield STREAM, "xgroup-createconsumer", key


def _change_group(look: Look, reply: Any) -> Iterator[Event]:
    verb = str(look.words[1]).lower()
    if verb == "help":
        return
    key, group = look.words[2:4]
    before, now = look.before[key].consumers, _seen(look, key).consumers
    if verb in ("create", "setid") or before.get(group) != now.get(group):
        yield from look.created(key)
        yield STREAM, f"xgroup-{verb}", key


def _has_member(look: Look) -> bool:
    """Whether the destination of SMOVE already has the member."""
    target = look.was.get(look.words[2])
    return type(target) is RedisSet and look.words[3] in target


def _upper(words: Words) -> list[str]:
    return [str(word).upper() for word in words]


LOOKS: Final[dict[str, Callable[[Look], Any]]] = {
    "smove": _has_member, "zadd": _scores, "zincrby": _scores, "geoadd": _scores,
    **dict.fromkeys(("xadd", "xgroup", "xreadgroup", "xclaim", "xautoclaim"), _streams),
}  # fmt: skip
_ENDS_OF_LISTS: Final = {"LEFT": "lpop", "RIGHT": "rpop"}
_ENDS_OF_ZSETS: Final = {"MIN": "zpopmin", "MAX": "zpopmax"}
RULES: Final[dict[str, Rule]] = {
    **dict.fromkeys(("del", "unlink"), _delete),
    "raft.evict": _evict,
    **dict.fromkeys(("expire", "pexpire", "expireat", "pexpireat"), _expire),
    "persist": _one(GENERIC, "persist", _counts),
    **dict.fromkeys(("rename", "renamenx"), _rename),
    "copy": _copy,
    **dict.fromkeys(("restore", "restore-asking"), _restore),
    "move": _move_key,
    "sort": _may_store(LIST, "sortstore"),
    "set": _set,
    **dict.fromkeys(("setex", "psetex"), _setex),
    "setnx": _one(STRING, "set", _counts),
    "getset": _one(STRING, "set"),
    **dict.fromkeys(("mset", "msetnx"), _mset),
    "getdel": lambda look, reply: _delete(look, reply),
    "getex": _getex,
    "append": _one(STRING, "append"),
    "setrange": _one(STRING, "setrange", lambda look, reply: str(look.words[3]) != ""),
    **dict.fromkeys(("incr", "decr", "incrby", "decrby"), _one(STRING, "incrby")),
    "incrbyfloat": _one(STRING, "incrbyfloat"),
    "setbit": _one(STRING, "setbit", _differs),
    "bitfield": _one(STRING, "setbit", _writes_bits),
    "bitop": _stores(STRING, "set", 2),
    "pfadd": _one(STRING, "pfadd", _counts),
    "pfmerge": _one(STRING, "pfadd"),
    **{name: _one(LIST, name) for name in ("lpush", "rpush", "lset", "ltrim")},
    "lpushx": _one(LIST, "lpush", _counts),
    "rpushx": _one(LIST, "rpush", _counts),
    **{name: _one(LIST, name, _counts) for name in ("linsert", "lrem")},
    **{name: _one(LIST, name, _gives) for name in ("lpop", "rpop")},
    **dict.fromkeys(("lmove", "rpoplpush", "blmove", "brpoplpush"), _move_element),
    "blpop": _pop_first(LIST, "lpop"),
    "brpop": _pop_first(LIST, "rpop"),
    "lmpop": _pop_many(LIST, _ENDS_OF_LISTS, 1),
    "blmpop": _pop_many(LIST, _ENDS_OF_LISTS, 2),
    **{name: _one(SET, name, _counts) for name in ("sadd", "srem")},
    "spop": _one(SET, "spop", _gives),
    "smove": _move_member,
    **{name: _stores(SET, name) for name in ("sinterstore", "sunionstore", "sdiffstore")},
    **dict.fromkeys(("hset", "hmset"), _one(HASH, "hset")),
    "hsetnx": _one(HASH, "hset", _counts),
    "hdel": _one(HASH, "hdel", _counts),
    **{name: _one(HASH, name) for name in ("hincrby", "hincrbyfloat")},
    **dict.fromkeys(("zadd", "zincrby", "geoadd"), _add_scores),
    "zrem": _one(ZSET, "zrem", _counts),
    **{
        name: _one(ZSET, name, _counts)
        for name in ("zremrangebyscore", "zremrangebyrank", "zremrangebylex")
    },
    **{name: _one(ZSET, name, _gives) for name in ("zpopmin", "zpopmax")},
    "bzpopmin": _pop_first(ZSET, "zpopmin"),
    "bzpopmax": _pop_first(ZSET, "zpopmax"),
    "zmpop": _pop_many(ZSET, _ENDS_OF_ZSETS, 1),
    "bzmpop": _pop_many(ZSET, _ENDS_OF_ZSETS, 2),
    **{
        name: _stores(ZSET, name)
        for name in ("zunionstore", "zinterstore", "zdiffstore", "zrangestore", "geosearchstore")
    },
    **dict.fromkeys(("georadius", "georadiusbymember"), _may_store(ZSET, "georadiusstore")),
    "xadd": _add_entry,
    **{name: _one(STREAM, name, _counts) for name in ("xdel", "xtrim")},
    "xsetid": _one(STREAM, "xsetid"),
    "xgroup": _change_group,
    **dict.fromkeys(("xreadgroup", "xclaim", "xautoclaim"), _new_consumers),
    "xack": lambda look, reply: iter(()),
}


class Events:
    """The notifications of one node."""

    def __init__(self, channels: Channels) -> None:
        self._channels = channels
        self._wanted = ""  # the letters of the setting, each class by itself

    def choose(self, letters: str) -> None:
        """Set the enabled event classes, as letters of `notify-keyspace-events`."""
        self._wanted = letters.replace("A", EVENTS)

    @property
    def is_heard(self) -> bool:
        """Whether events are enabled and have subscribers."""
        return bool(self._wanted) and self._channels.hears_events

    def telling(self, name: str, function: Handler) -> Handler:
        """Wrap a write handler so that it publishes its events."""
        rule, ours = RULES.get(name), OURS.get(name)
        if rule is None or ours is None or ours.function is not function:
            return function
        look_first = LOOKS.get(name)

        def run(node: Any, words: Words) -> Any:
            try:
                look = Look(node.store, words)
                look.before = None if look_first is None else look_first(look)
            except Exception:  # bad arguments: the handler reports them
                return function(node, words)
            reply = function(node, words)
            if not isinstance(reply, Wait):
                try:
                    self._tell_all(rule(look, None if reply is NIL_ARRAY else reply), node.store)
                except Exception:
                    logger.exception("cannot determine the events of command %r", name)
            return reply

        return run

    def _tell_all(self, events: Iterator[Event], store: Store) -> None:
        for kind, name, key, *other in events:
            self.tell(other[0] if other else store.number, kind, name, key)

    def telling_misses(self, name: str, function: Handler) -> Handler:
        """Wrap a read handler so that it publishes `keymiss` events."""
        ours = OURS.get(name)
        if MISS not in self._wanted or ours is None or ours.function is not function:
            return function
        keys_of = ours.keys.of

        def run(node: Any, words: Words) -> Any:
            reply = function(node, words)
            for key in keys_of(words):
                if node.store.find(key) is None:
                    self.tell(node.store.number, MISS, "keymiss", key)
            return reply

        return run

    def tell(self, database: int | str, kind: str, name: str, key: Key) -> None:
        """Publish an event if its class is enabled."""
        if kind not in self._wanted:
            return
        if "K" in self._wanted:
            self._channels.publish(f"__keyspace@{database}__:{key}", name)
        if "E" in self._wanted:
            self._channels.publish(f"__keyevent@{database}__:{name}", str(key))
