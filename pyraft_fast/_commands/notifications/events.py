"""Keyspace notifications for Redis' commands.

Names and order match Redis 7 (https://redis.io/docs/latest/develop/use/keyspace-notifications/).
Each node publishes them as it applies an entry. The `Rule` in a command's spec derives its events
from the reply and from the keys before and after it.

Nothing here runs unless events are both configured and subscribed to. An error here never fails the
command, because a script would then behave differently on nodes with subscribers.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from pyraft_fast._base.event_classes import (
    EVICTED,
    GENERIC,
    HASH,
    LIST,
    NEW,
    SET,
    STREAM,
    STRING,
    ZSET,
)
from pyraft_fast._commands.effects import POPS
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._store.interfaces import Database, Key
from pyraft_fast._store.types import RedisSet, SortedSet, Stream
from pyraft_fast._store.words import Words, raw

Event = tuple[str, str, Any] | tuple[str, str, Any, int | str]  # class, name, key, other database
_KINDS: Final = {
    "string": STRING, "bitmap": STRING, "hyperloglog": STRING, "list": LIST, "set": SET,
    "hash": HASH, "sorted-set": ZSET, "geo": ZSET, "stream": STREAM,
}  # fmt: skip
ENDS: Final = frozenset({"EX", "PX", "EXAT", "PXAT"})  # words that give a string a deadline
ZADD_OPTIONS: Final = frozenset({"NX", "XX", "GT", "LT", "CH", "INCR"})


class KeyDiff:
    """Compares a command's keys before and after it runs."""

    __slots__ = ("before", "deadline", "kind", "spec", "store", "was", "words")

    def __init__(self, spec: CommandSpec, store: Database, words: Words) -> None:
        data = store.data
        self.spec = spec
        self.kind = _KINDS.get(spec.docs.group, GENERIC)
        self.store = store
        self.words: Words = words
        self.was = {  # any word may be a key
            word: data.get_unpacked(word)
            for word in words[1:]
            if type(word) is not RawText and word in data and _is_live(store, word)
        }
        self.deadline = store.deadlines.peek(words[1])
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
    """Derives a write's events from its reply. `before` computes `KeyDiff.before`."""

    events: Callable[[KeyDiff, Any], Iterator[Event]]
    before: Callable[[KeyDiff], Any] | None = None


def _is_live(store: Database, key: Key) -> bool:
    deadline = store.deadlines.peek(key)
    return deadline is None or not store.is_due(deadline)


def _differs(diff: KeyDiff, reply: object) -> bool:
    key = diff.words[1]
    return key in diff.store.data and _bytes(diff.was.get(key)) != _bytes(diff.store.data[key])


def _bytes(value: object) -> bytes | None:
    """A bitmap can be stored in either of two forms."""
    return value if value is None or type(value) is bytes else raw(str(value))


def _writes_bits(diff: KeyDiff, reply: list[int | None]) -> bool:
    """BITFIELD creates its key even if all of its writes fail."""
    return any(answer is not None for answer in reply) and _differs(diff, reply)


def when(name: str, has_changed: Callable[[KeyDiff, Any], bool]) -> Rule:
    """The rule of a command that may change its first key."""

    def rule(diff: KeyDiff, reply: object) -> Iterator[Event]:
        if has_changed(diff, reply):
            yield from diff.changed(diff.words[1], diff.kind, name)
        else:
            yield from diff.created(diff.words[1])

    return Rule(rule)


def always(name: str) -> Rule:
    """For a command that always changes its first key."""
    return when(name, lambda diff, reply: True)


def if_counted(name: str) -> Rule:
    """For a command that returns the number of changes."""
    return when(name, lambda diff, reply: reply > 0)


def if_returned(name: str) -> Rule:
    """For a command that returns what it removed."""
    return when(name, lambda diff, reply: isinstance(reply, str) or bool(reply))


set_range: Final = when("setrange", lambda diff, reply: str(diff.words[3]) != "")
set_bit: Final = when("setbit", _differs)
set_bits: Final = when("setbit", _writes_bits)


# Commands with rules of their own


@Rule
def set_expiring(diff: KeyDiff, reply: object) -> Iterator[Event]:
    """For SETEX and PSETEX."""
    yield from diff.changed(diff.words[1], STRING, "set")
    yield GENERIC, "expire", diff.words[1]


@Rule
def set_several(diff: KeyDiff, reply: object) -> Iterator[Event]:
    """For MSET and MSETNX."""
    if reply == 0 and reply is not False:  # of MSETNX
        return
    known = set(diff.was)
    for key in diff.words[1::2]:
        if key not in known:
            known.add(key)
            yield NEW, "new", key
        yield STRING, "set", key


@Rule
def getex(diff: KeyDiff, reply: object) -> Iterator[Event]:
    """For GETEX."""
    key = diff.words[1]
    if reply is None or len(diff.words) == 2:
        return
    if not diff.is_there(key):
        yield GENERIC, "del", key
    elif not ENDS.isdisjoint(_upper(diff.words[2:])):
        yield GENERIC, "expire", key
    elif diff.deadline is not None:
        yield GENERIC, "persist", key


@Rule
def deleted(diff: KeyDiff, reply: object) -> Iterator[Event]:
    """For a command that deletes its keys."""
    for key in dict.fromkeys(diff.words[1:]):
        if key in diff.was:
            yield GENERIC, "del", key


@Rule
def removed(diff: KeyDiff, reply: object) -> Iterator[Event]:
    """For a command that returns whether it has deleted its key."""
    if reply:
        yield GENERIC, "del", diff.words[1]


@Rule
def evicted(diff: KeyDiff, reply: object) -> Iterator[Event]:
    """For RAFT.EVICT."""
    for key in dict.fromkeys(diff.words[2:]):
        if key in diff.was and not diff.is_there(key):
            yield EVICTED, "evicted", key


@Rule
def expire(diff: KeyDiff, reply: object) -> Iterator[Event]:
    """For EXPIRE and its relatives."""
    key = diff.words[1]
    if reply:
        yield GENERIC, "expire" if diff.is_there(key) else "del", key


@Rule
def renamed(diff: KeyDiff, reply: object) -> Iterator[Event]:
    """For RENAME and RENAMENX."""
    source, target = diff.words[1:3]
    if source != target and not (reply == 0 and reply is not False):
        yield NEW, "new", target
        yield GENERIC, "rename_from", source
        yield GENERIC, "rename_to", target


@Rule
def copied(diff: KeyDiff, reply: object) -> Iterator[Event]:
    """For COPY."""
    if reply:
        options = _upper(diff.words)
        where = int(options[options.index("DB", 3) + 1]) if "DB" in options[3:] else None
        target = diff.store.number if where is None else where
        yield NEW, "new", diff.words[2], target
        yield GENERIC, "copy_to", diff.words[2], target


@Rule
def restored(diff: KeyDiff, reply: object) -> Iterator[Event]:
    """For RESTORE."""
    key = diff.words[1]
    if diff.is_there(key):
        yield NEW, "new", key
        yield GENERIC, "restore", key
    elif key in diff.was:
        yield GENERIC, "del", key


@Rule
def moved_key(diff: KeyDiff, reply: object) -> Iterator[Event]:
    """For MOVE."""
    if reply:
        key, target = diff.words[1], int(diff.words[2])
        yield NEW, "new", key, target
        yield GENERIC, "move_from", key
        yield GENERIC, "move_to", key, target


def stores(name: str, place: int = 1) -> Rule:
    """The rule of a command that stores its result."""
    return Rule(lambda diff, reply: diff.stored(diff.words[place], diff.kind, name))


def may_store(kind: str, name: str) -> Rule:
    """The rule of a command with an optional STORE or STOREDIST."""

    def rule(diff: KeyDiff, reply: object) -> Iterator[Event]:
        options = _upper(diff.words[:-1])  # the last word may be a key of that name
        for word in ("STORE", "STOREDIST"):
            if word in options[2:]:
                place = len(options) - options[::-1].index(word)
                yield from diff.stored(diff.words[place], kind, name)
                return

    return Rule(rule)


@Rule
def moved_element(diff: KeyDiff, reply: object) -> Iterator[Event]:
    """LMOVE and its relatives."""
    if reply is None:
        return
    source, target, *ends = diff.words[1:5]
    taken, given = ("r", "l") if "rpoplpush" in str(diff.words[0]).lower() else _sides(ends)
    yield from diff.created(target)
    yield LIST, f"{given}push", target
    yield LIST, f"{taken}pop", source
    yield from diff.ended(source)


def _sides(words: Words) -> list[str]:
    return ["l" if word == "LEFT" else "r" for word in _upper(words)]


def popped(name: str) -> Rule:
    """The rule of a command whose reply names the key that it popped from."""

    def rule(diff: KeyDiff, reply: Sequence[Key] | None) -> Iterator[Event]:
        if reply:
            yield from diff.changed(reply[0], diff.kind, name)

    return Rule(rule)


@Rule
def popped_several(diff: KeyDiff, reply: Sequence[Key] | None) -> Iterator[Event]:
    """Like `popped`, with the direction after the keys."""
    if reply:
        count_at = diff.spec.keys.count_at
        end = diff.words[count_at + int(diff.words[count_at]) + 1]
        yield from diff.changed(reply[0], diff.kind, POPS[str(end).upper()])


def _move_member(diff: KeyDiff, reply: object) -> Iterator[Event]:
    source, target = diff.words[1:3]
    if reply and source != target:
        yield from diff.changed(source, SET, "srem")
        yield from diff.created(target)
        if not diff.before:
            yield SET, "sadd", target


def _add_scores(diff: KeyDiff, reply: object) -> Iterator[Event]:
    if _scores(diff) != diff.before:
        name = str(diff.words[0]).lower()
        adds = name == "zincrby" or (name == "zadd" and "INCR" in _zadd_options(diff.words))
        yield from diff.changed(diff.words[1], ZSET, "zincr" if adds else "zadd")


def _zadd_options(words: Words) -> list[str]:
    options = []
    for word in _upper(words[2:]):
        if word not in ZADD_OPTIONS:
            break
        options.append(word)
    return options


def _scores(diff: KeyDiff) -> dict[str, float | None]:
    """The scores of all members that the command may name."""
    value = diff.store.data.get_unpacked(diff.words[1])
    if type(value) is not SortedSet:
        return {}
    return {word: value.scores.get(word) for word in diff.words[2:]}


class _StreamState(NamedTuple):
    """The state of a stream before a command."""

    length: int
    consumers: dict[str, int]  # how many, by group


def _seen(diff: KeyDiff, key: Key) -> _StreamState:
    value = diff.store.data.get_unpacked(key)
    if type(value) is not Stream:
        return _StreamState(0, {})
    return _StreamState(
        len(value), {name: len(group.consumers) for name, group in value.groups.items()}
    )


def _streams(diff: KeyDiff) -> dict[Key, _StreamState]:
    """All streams that the command names."""
    return {key: _seen(diff, key) for key in diff.spec.keys.of(diff.words)}


def _add_entry(diff: KeyDiff, reply: object) -> Iterator[Event]:
    if reply is not None:
        key = diff.words[1]
        yield from diff.created(key)
        yield STREAM, "xadd", key
        if _seen(diff, key).length <= diff.before[key].length:
            yield STREAM, "xtrim", key


def _new_consumers(diff: KeyDiff, reply: object) -> Iterator[Event]:
    """A consumer is created by its first request."""
    for key, before in diff.before.items():
        now = _seen(diff, key).consumers
        if any(count > before.consumers.get(name, 0) for name, count in now.items()):
            yield STREAM, "xgroup-createconsumer", key


def _change_group(diff: KeyDiff, reply: object) -> Iterator[Event]:
    verb = str(diff.words[1]).lower()
    if verb == "help":
        return
    key, group = diff.words[2:4]
    before, now = diff.before[key].consumers, _seen(diff, key).consumers
    if verb in ("create", "setid") or before.get(group) != now.get(group):
        yield from diff.created(key)
        yield STREAM, f"xgroup-{verb}", key


def _has_member(diff: KeyDiff) -> bool:
    """Whether the destination of SMOVE already has the member."""
    target = diff.was.get(diff.words[2])
    return type(target) is RedisSet and diff.words[3] in target


def _upper(words: Words) -> list[str]:
    return [str(word).upper() for word in words]


moved_member: Final = Rule(_move_member, _has_member)
added_scores: Final = Rule(_add_scores, _scores)
added_entry: Final = Rule(_add_entry, _streams)
changed_group: Final = Rule(_change_group, _streams)
new_consumers: Final = Rule(_new_consumers, _streams)
