"""Set commands.

The order of members depends only on the log, and random picks come from `context.random`, so SPOP
takes the same member on every node regardless of its hash seed. Removing the last member removes
the key.
"""

from collections.abc import Callable, Hashable, Iterable
from typing import Any, Final

from pyraft_fast._commands import effects
from pyraft_fast._commands.data import costs, quick_reads
from pyraft_fast._commands.data.picks import pick_places
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.documentation import ITERATION, LINEAR
from pyraft_fast._commands.noop import has_none
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.reply_size import of_all, of_first
from pyraft_fast._native._keyspace import PackedSet
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context
from pyraft_fast._store.types import RedisSet, SetReply
from pyraft_fast._store.words import (
    Words,
    count_of,
    integer,
    matching,
    option,
    positive,
    read_cursor,
    read_scan,
    syntax_error,
)
from pyraft_fast.errors import CommandError, WrongType

COMMANDS: Final = Commands("set")

_new_object: Final[Any] = object.__new__


def _set(value: object) -> RedisSet | None:
    """`value` as a set, or None. Raises WrongType."""
    if value is None or type(value) is RedisSet:
        return value
    raise WrongType


def _set_or_view(value: object) -> RedisSet | PackedSet | None:
    return value if type(value) is PackedSet else _set(value)


def _reply(members: list[Any]) -> SetReply:
    reply: SetReply = _new_object(SetReply)  # its constructor would run in the interpreter
    reply.items = tuple(members)
    return reply


def _members(value: RedisSet | PackedSet | None) -> list[Any]:
    """All members of a set, in a list that must not be changed."""
    return [] if value is None else value.members() if type(value) is PackedSet else value.items


def _lookup(value: RedisSet | PackedSet | None) -> Any:
    """Return an object that answers `in` for a set without the interpreter."""
    return () if value is None else value if type(value) is PackedSet else value.places


def _has_all(context: Context, words: Words) -> object:
    value = context.store.peek(words[1], words)
    if type(value) is not RedisSet and type(value) is not PackedSet:
        return NotImplemented
    members = _lookup(value)
    for at in range(2, len(words)):
        if words[at] not in members:
            return NotImplemented
    return 0


@COMMANDS.write(
    "SADD key member ...",
    "1.0.0",
    "Adds members to a set.",
    noop=_has_all,
    fast=True,
    key_flags="RW insert",
    repeatable=True,
    events=events.if_counted("sadd"),
)
def do_sadd(context: Context, words: Words) -> int:
    store = context.store
    key = words[1]
    value = _set_or_view(store.edit(key, words, RedisSet))
    if value is None:
        value = store.data[key] = RedisSet(words[2:])
        return len(value)
    added = 0
    for at in range(2, len(words)):
        added += value.insert(words[at])
    return added


@COMMANDS.write(
    "SREM key member ...",
    "1.0.0",
    "Removes members from a set.",
    noop=has_none(_set_or_view),
    grows=False,
    fast=True,
    key_flags="RW delete",
    repeatable=True,
    events=events.if_counted("srem"),
)
def do_srem(context: Context, words: Words) -> int:
    store = context.store
    value = _set_or_view(store.edit(words[1], words))
    if value is None:
        return 0
    removed = sum(value.take(member) for member in words[2:])
    if not value.items:
        store.delete(words[1])
    return removed


@COMMANDS.write(
    "SPOP key [count]",
    "1.0.0",
    "Removes random members.",
    needs_key=True,
    estimate_reply=of_first,
    grows=False,
    access="RW",
    fast=True,
    key_flags="RW delete",
    effects=effects.popped_members,
    events=events.if_returned("spop"),
)
def do_spop(context: Context, words: Words) -> object:
    store = context.store
    key = words[1]
    if len(words) > 2:
        return _pop_many(context, words)
    value = _set_or_view(store.edit(key))
    if value is None:
        return None
    size = len(value.items)
    if size == 0:  # a handler removed the last member itself
        return None
    if size == 1:
        store.delete(key)
        return value.items[0]
    return value.take_at(int(context.random.random() * size))


def _pop_many(context: Context, words: Words) -> SetReply:
    if len(words) > 3:
        raise syntax_error()
    count = positive(words[2])
    store = context.store
    value = _set_or_view(store.edit(words[1]))
    if value is None or count == 0:
        return _reply([])
    if count >= len(value):
        store.delete(words[1])
        return _reply(_members(value))
    random = context.random.random
    return _reply([value.take_at(int(random() * len(value.items))) for _ in range(count)])


@COMMANDS.read("SRANDMEMBER key [count]", "1.0.0", "Returns random members.")
def do_srandmember(context: Context, words: Words) -> object:
    if len(words) > 3:
        raise syntax_error()
    count = count_of(words[2]) if len(words) == 3 else 1
    value = _set_or_view(context.store.peek(words[1]))
    if len(words) == 2:
        size = 0 if value is None else len(value.items)
        return (
            None if value is None or not size else value.items[int(context.random.random() * size)]
        )
    items = _members(value)
    return [items[place] for place in pick_places(context, len(items), count)]


@COMMANDS.read(
    "SISMEMBER key member", "1.0.0", "Tells whether a set has a member.", access="", fast=True
)
def do_sismember(context: Context, words: Words) -> int:
    return 1 if words[2] in _lookup(_set_or_view(context.store.peek(words[1], words))) else 0


@COMMANDS.read("SMISMEMBER key member ...", "6.2.0", "Tells which members a set has.", fast=True)
def do_smismember(context: Context, words: Words) -> list[int]:
    members = _lookup(_set_or_view(context.store.peek(words[1], words)))
    return [1 if words[at] in members else 0 for at in range(2, len(words))]


@COMMANDS.read(
    "SMEMBERS key",
    "1.0.0",
    "Returns all members of a set.",
    quick_if=quick_reads.is_small,
    estimate_reply=of_all,
)
def do_smembers(context: Context, words: Words) -> SetReply:
    return _reply(_members(_set_or_view(context.store.peek(words[1]))))


@COMMANDS.read("SCARD key", "1.0.0", "Counts the members of a set.", access="", fast=True)
def do_scard(context: Context, words: Words) -> int:
    value = _set_or_view(context.store.peek(words[1]))
    return 0 if value is None else len(value.items)


def _moves_nothing(context: Context, words: Words) -> object:
    store = context.store
    giver = _set_or_view(store.peek(words[1], words))
    if giver is None or store.kind(words[2]) not in (None, RedisSet):
        return NotImplemented
    return NotImplemented if words[3] in _lookup(giver) else 0


@COMMANDS.write(
    "SMOVE source destination member",
    "1.0.0",
    "Moves a member to another set.",
    needs_key=True,
    noop=_moves_nothing,
    grows=False,
    access="RW W",
    fast=True,
    key_flags="RW delete, RW insert",
    effects=effects.moved_member,
    events=events.moved_member,
)
def do_smove(context: Context, words: Words) -> int:
    store, source, target, member = context.store, words[1], words[2], words[3]
    giver = _set(store.find_for_write(source))
    if giver is None:
        return 0
    taker = _set(store.find_for_write(target))
    if source == target:
        return 1 if member in giver else 0
    if not giver.take(member):
        return 0
    if not giver.items:
        store.delete(source)
    if taker is None:
        taker = store.data[target] = RedisSet()
    taker.add(member)
    return 1


# A command can name the same large set a million times. Each set is used only once, so the work is
# bounded by the total number of members.


def _operands(find: Callable[[Hashable], object], keys: Words) -> list[RedisSet]:
    """The set at each distinct key; a missing key counts as empty. Raises WrongType."""
    sets = [_set(find(key)) for key in dict.fromkeys(keys)]
    return [RedisSet() if value is None else value for value in sets]


def _smallest_first(sets: list[RedisSet]) -> list[RedisSet]:
    return sorted(sets, key=_size)


def _size(value: RedisSet) -> int:
    """Like `len`, which runs in the interpreter for a set."""
    return len(value.items)


def _inter(sets: list[RedisSet]) -> list[Hashable]:
    """The intersection, in the order of the smallest set."""
    smallest, *others = _smallest_first(sets)
    kept = smallest.items
    for other in others:
        places = other.places
        kept = [member for member in kept if member in places]
        if not kept:
            break
    return kept


def _union(sets: list[RedisSet]) -> list[Hashable]:
    """The union, in order of first appearance."""
    first = sets[0].places
    added: dict[Any, None] = {}
    for other in sets[1:]:
        for member in other.items:
            if member not in first:
                added[member] = None
    return sets[0].items + list(added)


def _diff(first: RedisSet, others: list[RedisSet]) -> list[Hashable]:
    """The difference, in the order of the first set. Each step iterates over the smaller side."""
    kept = first.items
    gone: set[Any] = set()
    for other in others:
        places = other.places
        if len(places) < len(kept):
            gone.update(member for member in other.items if member in first.places)
        else:
            kept = [member for member in kept if member not in places]
    return [member for member in kept if member not in gone] if gone else kept


def _difference(find: Callable[[Hashable], object], keys: Words) -> tuple[RedisSet, list[Hashable]]:
    """Return the first set and the result of SDIFF. A later key may repeat the first."""
    (first,) = _operands(find, keys[:1])
    return first, _diff(first, _operands(find, keys[1:]))


@COMMANDS.read(
    "SINTER key ...",
    "1.0.0",
    "Returns the intersection of sets.",
    complexity=LINEAR,
    price=costs.intersection,
)
def do_sinter(context: Context, words: Words) -> SetReply:
    return _reply(_inter(_operands(context.store.find, words[1:])))


@COMMANDS.read(
    "SUNION key ...",
    "1.0.0",
    "Returns the union of sets.",
    complexity=LINEAR,
    price=costs.all_elements(4),
)
def do_sunion(context: Context, words: Words) -> SetReply:
    return _reply(_union(_operands(context.store.find, words[1:])))


@COMMANDS.read(
    "SDIFF key ...",
    "1.0.0",
    "Returns the difference of sets.",
    complexity=LINEAR,
    price=costs.difference,
)
def do_sdiff(context: Context, words: Words) -> SetReply:
    return _reply(_difference(context.store.find, words[1:])[1])


def _made_from(source: RedisSet, members: list[Hashable]) -> RedisSet:
    """Build a set of distinct members. They are a part of `source`, or begin with all of it."""
    made: RedisSet = _new_object(RedisSet)
    places = source.places.copy() if len(members) >= len(source.items) else {}
    for at in range(len(places), len(members)):
        places[members[at]] = at
    made.items, made.places = members.copy(), places
    return made


@COMMANDS.write(
    "SINTERSTORE destination key ...",
    "1.0.0",
    "Stores an intersection of sets.",
    access="W R",
    complexity=LINEAR,
    price=costs.intersection,
    events=events.stores("sinterstore"),
)
def do_sinterstore(context: Context, words: Words) -> int:
    store = context.store
    sets = _operands(store.find_source, words[2:])
    return store.put_result(words[1], _made_from(min(sets, key=_size), _inter(sets)))


@COMMANDS.write(
    "SUNIONSTORE destination key ...",
    "1.0.0",
    "Stores a union of sets.",
    access="W R",
    key_flags="OW update",
    complexity=LINEAR,
    price=costs.all_elements(4),
    events=events.stores("sunionstore"),
)
def do_sunionstore(context: Context, words: Words) -> int:
    store = context.store
    sets = _operands(store.find_source, words[2:])
    return store.put_result(words[1], _made_from(sets[0], _union(sets)))


@COMMANDS.write(
    "SDIFFSTORE destination key ...",
    "1.0.0",
    "Stores a difference of sets.",
    access="W R",
    key_flags="OW update",
    complexity=LINEAR,
    price=costs.difference,
    events=events.stores("sdiffstore"),
)
def do_sdiffstore(context: Context, words: Words) -> int:
    store = context.store
    return store.put_result(words[1], _made_from(*_difference(store.find_source, words[2:])))


@COMMANDS.read(
    "SINTERCARD numkeys key ... [LIMIT limit]",
    "7.0.0",
    "Counts the common members.",
    complexity=LINEAR,
    price=costs.intersection,
)
def do_sintercard(context: Context, words: Words) -> int:
    keys_count = integer(words[1], "numkeys should be greater than 0")
    if keys_count <= 0:
        raise CommandError("numkeys should be greater than 0")
    if keys_count > len(words) - 2:
        raise CommandError("Number of keys can't be greater than number of args")
    limit = 0
    rest = words[2 + keys_count :]
    for at in range(0, len(rest), 2):
        if option(rest[at]) != "LIMIT" or at + 1 >= len(rest):
            raise syntax_error()
        limit = positive(rest[at + 1], "LIMIT can't be negative")
    sets = _smallest_first(_operands(context.store.find, words[2 : 2 + keys_count]))
    return count_shared(sets[0].items, [other.places for other in sets[1:]], limit)


def count_shared(members: Iterable[Any], others: list[dict[Any, Any]], limit: int) -> int:
    """Count the members that are in all `others`, and stop at `limit` unless that is 0."""
    count = 0
    for member in members:
        if all(member in other for other in others):
            count += 1
            if count == limit:
                break
    return count


@COMMANDS.read(
    "SSCAN key cursor [MATCH pattern] [COUNT count]",
    "2.8.0",
    "Iterates over a set.",
    pages=True,
    complexity=ITERATION,
    price=costs.page,
)
def do_sscan(context: Context, words: Words) -> list[object]:
    store = context.store
    is_newer = context.store.allows(rules.NEWER_ERRORS)
    cursor = read_cursor(words[2], is_newer)
    value = _set(store.find(words[1]))
    if value is None:
        return ["0", []]
    pattern, count, _ = read_scan(words, 3, "", is_newer)
    after, members = store.scans.elements(words[1], value, cursor, count)
    return [str(after), list(matching(pattern, members))]
