"""Set commands.

The order of members depends only on the log, and random picks come from `node.random`, so SPOP
takes the same member on every node regardless of its hash seed. Removing the last member removes
the key.
"""

from __future__ import annotations

from itertools import islice
from typing import Any, Final

from pyraft_fast.errors import CommandError, WrongType
from pyraft_fast.worker.commands.picks import pick_places
from pyraft_fast.worker.data.store import Store
from pyraft_fast.worker.idle import has_none, missing, nothing
from pyraft_fast.worker.records import Commands
from pyraft_fast.worker.types import Members, RedisSet
from pyraft_fast.worker.weights import of_first
from pyraft_fast.worker.words import (
    Words,
    count_of,
    glob,
    integer,
    option,
    positive,
    read_cursor,
    read_scan,
    syntax_error,
)

COMMANDS: Final = Commands("set")


def _set(value: Any) -> RedisSet | None:
    """`value` as a set, or None. Raises WrongType."""
    if value is None or type(value) is RedisSet:
        return value
    raise WrongType


def _has_all(node: Any, words: Words) -> Any:
    value = node.store.find(words[1])
    if type(value) is RedisSet and (
        value.has(words[2]) if len(words) == 3 else value.has_all(words[2:])
    ):
        return 0
    return NotImplemented


@COMMANDS.write("SADD key member ...", "1.0.0", "Adds members to a set.", idle=_has_all)
def do_sadd(node: Any, words: Words) -> int:
    store: Store = node.store
    key = words[1]
    if key in store.deadlines:
        store.drop_due(key)
    value = store.lend(key)
    if type(value) is not RedisSet:
        if value is not None:
            raise WrongType
        value = store.data[key] = RedisSet(words[2:])
        return len(value)
    if len(words) == 3:
        return 1 if value.insert(words[2]) else 0
    before = len(value.items)
    for member in words[2:]:
        value.insert(member)
    return len(value.items) - before


@COMMANDS.write(
    "SREM key member ...", "1.0.0", "Removes members from a set.", idle=has_none(_set), grows=False
)
def do_srem(node: Any, words: Words) -> int:
    store: Store = node.store
    value = _set(store.find_for_write(words[1]))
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
    idle=missing(nothing),
    weigh=of_first,
    grows=False,
    access="RW",
)
def do_spop(node: Any, words: Words) -> Any:
    store: Store = node.store
    key = words[1]
    if len(words) > 2:
        return _pop_many(node, words)
    if key in store.deadlines:
        store.drop_due(key)
    value = store.lend(key)
    if type(value) is not RedisSet:
        return _set(value)
    size = len(value.items)
    if size == 0:  # a handler removed the last member itself
        return None
    if size == 1:
        store.delete(key)
        return value.items[0]
    return value.take_at(int(node.random.random() * size))


def _pop_many(node: Any, words: Words) -> Members:
    if len(words) > 3:
        raise syntax_error()
    count = positive(words[2])
    store: Store = node.store
    value = _set(store.find_for_write(words[1]))
    if value is None or count == 0:
        return Members(())
    if count >= len(value):
        store.delete(words[1])
        return Members(value.items)
    random = node.random.random
    return Members([value.take_at(int(random() * len(value.items))) for _ in range(count)])


@COMMANDS.read("SRANDMEMBER key [count]", "1.0.0", "Returns random members.")
def do_srandmember(node: Any, words: Words) -> Any:
    if len(words) > 3:
        raise syntax_error()
    count = count_of(words[2]) if len(words) == 3 else 1
    value = _set(node.store.find(words[1]))
    if len(words) == 2:
        return value.items[int(node.random.random() * len(value.items))] if value else None
    items = value.items if value is not None else []
    return [items[place] for place in pick_places(node, len(items), count)]


@COMMANDS.read("SISMEMBER key member", "1.0.0", "Tells whether a set has a member.", access="")
def do_sismember(node: Any, words: Words) -> int:
    value = _set(node.store.find(words[1]))
    return 1 if value is not None and words[2] in value else 0


@COMMANDS.read("SMISMEMBER key member ...", "6.2.0", "Tells which members a set has.")
def do_smismember(node: Any, words: Words) -> list[int]:
    value = _set(node.store.find(words[1])) or ()
    return [1 if member in value else 0 for member in words[2:]]


@COMMANDS.read("SMEMBERS key", "1.0.0", "Returns all members of a set.")
def do_smembers(node: Any, words: Words) -> Members:
    value = _set(node.store.find(words[1]))
    return Members(() if value is None else value.items)


@COMMANDS.read("SCARD key", "1.0.0", "Counts the members of a set.", access="")
def do_scard(node: Any, words: Words) -> int:
    value = _set(node.store.find(words[1]))
    return 0 if value is None else len(value)


@COMMANDS.write(
    "SMOVE source destination member",
    "1.0.0",
    "Moves a member to another set.",
    grows=False,
    access="RW W",
)
def do_smove(node: Any, words: Words) -> int:
    store, source, target, member = node.store, words[1], words[2], words[3]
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


def _operands(find: Any, keys: Words) -> list[RedisSet]:
    """The set at each distinct key; a missing key counts as empty. Raises WrongType."""
    return [_set(find(key)) or RedisSet() for key in dict.fromkeys(keys)]


def _inter(sets: list[RedisSet]) -> list[Any]:
    """The intersection, in the order of the smallest set."""
    smallest, *others = sorted(sets, key=len)
    kept = smallest.items
    for other in others:
        places = other.places
        kept = [member for member in kept if member in places]
        if not kept:
            break
    return kept


def _union(sets: list[RedisSet]) -> RedisSet:
    """The union, in order of first appearance."""
    result = sets[0].copy()
    for other in sets[1:]:
        result.add_all(other.items)
    return result


def _diff(first: RedisSet, others: list[RedisSet]) -> list[Any]:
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


def _difference(find: Any, keys: Words) -> tuple[RedisSet, list[Any]]:
    """Return the first set and the result of SDIFF. A later key may repeat the first."""
    (first,) = _operands(find, keys[:1])
    return first, _diff(first, _operands(find, keys[1:]))


@COMMANDS.read("SINTER key ...", "1.0.0", "Returns the intersection of sets.")
def do_sinter(node: Any, words: Words) -> Members:
    return Members(_inter(_operands(node.store.find, words[1:])))


@COMMANDS.read("SUNION key ...", "1.0.0", "Returns the union of sets.")
def do_sunion(node: Any, words: Words) -> Members:
    return Members(_union(_operands(node.store.find, words[1:])).items)


@COMMANDS.read("SDIFF key ...", "1.0.0", "Returns the difference of sets.")
def do_sdiff(node: Any, words: Words) -> Members:
    return Members(_difference(node.store.find, words[1:])[1])


def _part(whole: RedisSet, members: list[Any]) -> RedisSet:
    """Build a subset of `whole`. Copying is faster if it has all the members."""
    return whole.copy() if len(members) == len(whole.items) else RedisSet(members)


@COMMANDS.write(
    "SINTERSTORE destination key ...", "1.0.0", "Stores an intersection of sets.", access="W R"
)
def do_sinterstore(node: Any, words: Words) -> int:
    store: Store = node.store
    sets = _operands(store.find_for_write, words[2:])
    return store.put_result(words[1], _part(min(sets, key=len), _inter(sets)))


@COMMANDS.write("SUNIONSTORE destination key ...", "1.0.0", "Stores a union of sets.", access="W R")
def do_sunionstore(node: Any, words: Words) -> int:
    store: Store = node.store
    return store.put_result(words[1], _union(_operands(store.find_for_write, words[2:])))


@COMMANDS.write(
    "SDIFFSTORE destination key ...", "1.0.0", "Stores a difference of sets.", access="W R"
)
def do_sdiffstore(node: Any, words: Words) -> int:
    store: Store = node.store
    return store.put_result(words[1], _part(*_difference(store.find_for_write, words[2:])))


@COMMANDS.read("SINTERCARD numkeys key ... [LIMIT limit]", "7.0.0", "Counts the common members.")
def do_sintercard(node: Any, words: Words) -> int:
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
    smallest, *others = sorted(_operands(node.store.find, words[2 : 2 + keys_count]), key=len)
    shared = (member for member in smallest.items if all(other.has(member) for other in others))
    return sum(1 for _ in islice(shared, limit or None))


@COMMANDS.read(
    "SSCAN key cursor [MATCH pattern] [COUNT count]", "2.8.0", "Iterates over a set.", pages=True
)
def do_sscan(node: Any, words: Words) -> list[Any]:
    store: Store = node.store
    cursor = read_cursor(words[2])
    value = _set(store.find(words[1]))
    if value is None:
        return ["0", []]
    pattern, count, _ = read_scan(words, 3)
    after, members = store.scans.elements(words[1], value, cursor, count)
    matches = glob(pattern)
    return [str(after), [member for member in members if matches(member)]]
