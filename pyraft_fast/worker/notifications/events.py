"""Keyspace notifications for Redis' commands.

Names and order match Redis 7 (https://redis.io/docs/latest/develop/use/keyspace-notifications/).
Each node publishes them as it applies an entry. The `Rule` in a command's spec derives its events
from the reply and from the keys before and after it.

Nothing here runs unless events are both configured and subscribed to. An error here never fails the
command, because a script would then behave differently on nodes with subscribers.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from pyraft_fast.protocol.replies import NIL_ARRAY
from pyraft_fast.settings import EVENTS
from pyraft_fast.worker.data.interfaces import Database, Key
from pyraft_fast.worker.effects import POPS
from pyraft_fast.worker.notifications.channels import Channels
from pyraft_fast.worker.spec import CommandSpec
from pyraft_fast.worker.types import RedisSet, SortedSet, Stream
from pyraft_fast.worker.waiting import Wait
from pyraft_fast.worker.words import Handler, Words, raw

logger = logging.getLogger(__name__)

# Classes of events, by their letters in the setting
GENERIC, STRING, LIST, SET, HASH, ZSET, STREAM, EXPIRED, EVICTED, NEW, MISS = "g$lshztxenm"

Event = tuple[str, str, Any] | tuple[str, str, Any, int | str]  # class, name, key, other database
_KINDS: Final = {
    "string": STRING, "bitmap": STRING, "hyperloglog": STRING, "list": LIST, "set": SET,
    "hash": HASH, "sorted-set": ZSET, "geo": ZSET, "stream": STREAM,
}  # fmt: skip
ENDS: Final = frozenset({"EX", "PX", "EXAT", "PXAT"})  # words that give a string a deadline
ZADD_OPTIONS: Final = frozenset({"NX", "XX", "GT", "LT", "CH", "INCR"})


class Look:
    """Compares a command's keys before and after it runs."""

    __slots__ = ("before", "deadline", "kind", "spec", "store", "was", "words")

    def __init__(self, spec: CommandSpec, store: Database, words: Words) -> None:
        data = store.data
        self.spec = spec
        self.kind = _KINDS.get(spec.group, GENERIC)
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


class Rule(NamedTuple):
    """Derives a write's events from its reply. `before` computes `Look.before`."""

    events: Callable[[Look, Any], Iterator[Event]]
    before: Callable[[Look], Any] | None = None


def _lives(store: Database, key: Key) -> bool:
    deadline = dict.get(store.deadlines, key)
    return deadline is None or not store.is_due(deadline)


def _differs(look: Look, reply: Any) -> bool:
    key = look.words[1]
    return key in look.store.data and _bytes(look.was.get(key)) != _bytes(look.store.data[key])


def _bytes(value: Any) -> bytes | None:
    """A bitmap can be stored in either of two forms."""
    return value if value is None or type(value) is bytes else raw(str(value))


def _writes_bits(look: Look, reply: Any) -> bool:
    """BITFIELD creates its key even if all of its writes fail."""
    return any(answer is not None for answer in reply) and _differs(look, reply)


def when(name: str, has_changed: Callable[[Look, Any], bool]) -> Rule:
    """The rule of a command that may change its first key."""

    def rule(look: Look, reply: Any) -> Iterator[Event]:
        if has_changed(look, reply):
            yield from look.changed(look.words[1], look.kind, name)
        else:
            yield from look.created(look.words[1])

    return Rule(rule)


def always(name: str) -> Rule:
    """For a command that always changes its first key."""
    return when(name, lambda look, reply: True)


def if_counted(name: str) -> Rule:
    """For a command that returns the number of changes."""
    return when(name, lambda look, reply: reply > 0)


def if_returned(name: str) -> Rule:
    """For a command that returns what it removed."""
    return when(name, lambda look, reply: isinstance(reply, str) or bool(reply))


set_range: Final = when("setrange", lambda look, reply: str(look.words[3]) != "")
set_bit: Final = when("setbit", _differs)
set_bits: Final = when("setbit", _writes_bits)


# Commands with rules of their own


@Rule
def set_expiring(look: Look, reply: Any) -> Iterator[Event]:
    """For SETEX and PSETEX."""
    yield from look.changed(look.words[1], STRING, "set")
    yield GENERIC, "expire", look.words[1]


@Rule
def set_several(look: Look, reply: Any) -> Iterator[Event]:
    """For MSET and MSETNX."""
    if reply == 0 and reply is not False:  # of MSETNX
        return
    known = set(look.was)
    for key in look.words[1::2]:
        if key not in known:
            known.add(key)
            yield NEW, "new", key
        yield STRING, "set", key


@Rule
def getex(look: Look, reply: Any) -> Iterator[Event]:
    """For GETEX."""
    key = look.words[1]
    if reply is None or len(look.words) == 2:
        return
    if not look.is_there(key):
        yield GENERIC, "del", key
    elif not ENDS.isdisjoint(_upper(look.words[2:])):
        yield GENERIC, "expire", key
    elif look.deadline is not None:
        yield GENERIC, "persist", key


@Rule
def deleted(look: Look, reply: Any) -> Iterator[Event]:
    """For a command that deletes its keys."""
    for key in dict.fromkeys(look.words[1:]):
        if key in look.was:
            yield GENERIC, "del", key


@Rule
def removed(look: Look, reply: Any) -> Iterator[Event]:
    """For a command that returns whether it has deleted its key."""
    if reply:
        yield GENERIC, "del", look.words[1]


@Rule
def evicted(look: Look, reply: Any) -> Iterator[Event]:
    """For RAFT.EVICT."""
    for key in dict.fromkeys(look.words[2:]):
        if key in look.was and not look.is_there(key):
            yield EVICTED, "evicted", key


@Rule
def expire(look: Look, reply: Any) -> Iterator[Event]:
    """For EXPIRE and its relatives."""
    key = look.words[1]
    if reply:
        yield GENERIC, "expire" if look.is_there(key) else "del", key


@Rule
def renamed(look: Look, reply: Any) -> Iterator[Event]:
    """For RENAME and RENAMENX."""
    source, target = look.words[1:3]
    if source != target and not (reply == 0 and reply is not False):
        yield NEW, "new", target
        yield GENERIC, "rename_from", source
        yield GENERIC, "rename_to", target


@Rule
def copied(look: Look, reply: Any) -> Iterator[Event]:
    """For COPY."""
    if reply:
        options = _upper(look.words)
        where = int(options[options.index("DB", 3) + 1]) if "DB" in options[3:] else None
        target = look.store.number if where is None else where
        yield NEW, "new", look.words[2], target
        yield GENERIC, "copy_to", look.words[2], target


@Rule
def restored(look: Look, reply: Any) -> Iterator[Event]:
    """For RESTORE."""
    key = look.words[1]
    if look.is_there(key):
        yield NEW, "new", key
        yield GENERIC, "restore", key
    elif key in look.was:
        yield GENERIC, "del", key


@Rule
def moved_key(look: Look, reply: Any) -> Iterator[Event]:
    """For MOVE."""
    if reply:
        key, target = look.words[1], int(look.words[2])
        yield NEW, "new", key, target
        yield GENERIC, "move_from", key
        yield GENERIC, "move_to", key, target


def stores(name: str, place: int = 1) -> Rule:
    """The rule of a command that stores its result."""
    return Rule(lambda look, reply: look.stored(look.words[place], look.kind, name))


def may_store(kind: str, name: str) -> Rule:
    """The rule of a command with an optional STORE or STOREDIST."""

    def rule(look: Look, reply: Any) -> Iterator[Event]:
        options = _upper(look.words[:-1])  # the last word may be a key of that name
        for word in ("STORE", "STOREDIST"):
            if word in options[2:]:
                place = len(options) - options[::-1].index(word)
                yield from look.stored(look.words[place], kind, name)
                return

    return Rule(rule)


@Rule
def moved_element(look: Look, reply: Any) -> Iterator[Event]:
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


def popped(name: str) -> Rule:
    """The rule of a command whose reply names the key that it popped from."""

    def rule(look: Look, reply: Any) -> Iterator[Event]:
        if reply:
            yield from look.changed(reply[0], look.kind, name)

    return Rule(rule)


@Rule
def popped_several(look: Look, reply: Any) -> Iterator[Event]:
    """Like `popped`, with the direction after the keys."""
    if reply:
        count_at = look.spec.keys.count_at
        end = look.words[count_at + int(look.words[count_at]) + 1]
        yield from look.changed(reply[0], look.kind, POPS[str(end).upper()])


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
    return {key: _seen(look, key) for key in look.spec.keys.of(look.words)}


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


moved_member: Final = Rule(_move_member, _has_member)
added_scores: Final = Rule(_add_scores, _scores)
added_entry: Final = Rule(_add_entry, _streams)
changed_group: Final = Rule(_change_group, _streams)
new_consumers: Final = Rule(_new_consumers, _streams)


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

    def telling(self, spec: CommandSpec, function: Handler) -> Handler:
        """Wrap a write so that it publishes its events."""
        rule: Rule | None = spec.events
        if rule is None:
            return function

        def run(node: Any, words: Words) -> Any:
            try:
                look = Look(spec, node.store, words)
                look.before = None if rule.before is None else rule.before(look)
            except Exception:  # bad arguments: the handler reports them
                return function(node, words)
            reply = function(node, words)
            if not isinstance(reply, Wait):
                try:
                    self._tell_all(
                        rule.events(look, None if reply is NIL_ARRAY else reply), node.store
                    )
                except Exception:
                    logger.exception("cannot determine the events of command %r", spec.name)
            return reply

        return run

    def _tell_all(self, events: Iterator[Event], store: Database) -> None:
        for kind, name, key, *other in events:
            self.tell(other[0] if other else store.number, kind, name, key)

    def telling_misses(self, spec: CommandSpec, function: Handler) -> Handler:
        """Wrap a read so that it publishes `keymiss` events."""
        if MISS not in self._wanted or not spec.is_built_in:
            return function
        keys_of = spec.keys.of

        def run(node: Any, words: Words) -> Any:
            reply = function(node, words)
            for key in keys_of(words):
                if not node.store.has(key):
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
