"""Commands that build sorted sets from others: union, intersection, difference and ZRANGESTORE.

Members of plain sets have a score of 1. Scores are added from the smallest set to the largest, as
in Redis, because the order affects the last digit of a sum.
"""

from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._commands.data import costs
from pyraft_fast._commands.data.sets import count_shared
from pyraft_fast._commands.data.zrange import do_zrange
from pyraft_fast._commands.data.zsets import zset
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.documentation import LOG_LINEAR
from pyraft_fast._commands.notifications import events
from pyraft_fast._native._ranks import Ranks
from pyraft_fast._store.store import Context, Key, Store
from pyraft_fast._store.types import Pairs, RedisSet, SortedSet
from pyraft_fast._store.words import Words, integer, number, option, positive, syntax_error
from pyraft_fast.errors import CommandError, WrongType

COMMANDS: Final = Commands("sorted-set")

REPEATED_MAX: Final = 1_000_000  # members of sets that a command repeats: about half a second

_STORE_OPTIONS: Final = ("WEIGHTS", "AGGREGATE")
_READ_OPTIONS: Final = ("WEIGHTS", "AGGREGATE", "WITHSCORES")


class _Operand:
    """A sorted set, or a plain set whose members all have the score 1. Raises WrongType."""

    def __init__(self, value: object) -> None:
        self.entries: dict[Any, Any] = {}  # by member: its score, or its place in a plain set
        self.plain_members: list[Any] | None = None
        if type(value) is SortedSet:
            self.entries = value.scores
        elif type(value) is RedisSet:
            self.entries, self.plain_members = value.places, value.items
        elif value is not None:
            raise WrongType

    def scores(self) -> dict[Any, Any]:
        """All members with their scores, in a dict that must not be changed."""
        return (
            self.entries if self.plain_members is None else dict.fromkeys(self.plain_members, 1.0)
        )


class _Options:
    def __init__(self, count: int) -> None:
        self.weights = [1.0] * count
        self.aggregate = "SUM"
        self.has_scores = False
        self.limit = 0  # 0 means no limit

    def read(self, rest: Words, allowed: tuple[str, ...]) -> None:
        """Parse the words that follow the keys."""
        at, count = 0, len(self.weights)
        while at < len(rest):
            name, left = option(rest[at]), len(rest) - at - 1
            if name not in allowed:
                raise syntax_error()
            if name == "WEIGHTS" and left >= count:
                given = rest[at + 1 : at + 1 + count]
                self.weights = [number(word, "weight value is not a float") for word in given]
                at += count
            elif name == "AGGREGATE" and left and option(rest[at + 1]) in ("SUM", "MIN", "MAX"):
                self.aggregate = option(rest[at + 1])
                at += 1
            elif name == "LIMIT" and left:
                self.limit = positive(rest[at + 1], "LIMIT can't be negative")
                at += 1
            elif name == "WITHSCORES":
                self.has_scores = True
            else:
                raise syntax_error()
            at += 1


def _aggregated(aggregate: str, one: float, other: float) -> float:
    if aggregate == "SUM":
        return _zero_for_nan(one + other)
    return other if (other < one if aggregate == "MIN" else other > one) else one


def _zero_for_nan(score: float) -> float:
    """Redis takes inf - inf and 0 * inf for 0."""
    return score if score == score else 0.0


def _read_keys(words: Words, at: int) -> tuple[Words, Words]:
    """Split the words into keys and options. Word `at` is the number of keys."""
    count = integer(words[at])
    if count < 1:
        name = str(words[0]).lower()
        raise CommandError(f"at least 1 input key is needed for '{name}' command")
    if count > len(words) - at - 1:
        raise syntax_error()
    return words[at + 1 : at + 1 + count], words[at + 1 + count :]


def _union(sources: list[tuple[_Operand, float]], aggregate: str) -> dict[Any, Any]:
    result: dict[Any, Any] = {}
    for operand, weight in sources:
        for member, score in operand.scores().items():
            weighted = _zero_for_nan(weight * float(score))
            old = result.get(member)
            result[member] = weighted if old is None else _aggregated(aggregate, old, weighted)
    return result


def _inter(sources: list[tuple[_Operand, float]], aggregate: str) -> dict[Any, Any]:
    smallest, first_weight = sources[0]
    others = sources[1:]
    result: dict[Any, Any] = {}
    for member, score in smallest.scores().items():
        total = _zero_for_nan(first_weight * float(score))
        for operand, weight in others:
            entry = operand.entries.get(member)
            if entry is None:
                break
            other = float(entry) if operand.plain_members is None else 1.0
            total = _aggregated(aggregate, total, weight * other)
        else:
            result[member] = total
    return result


def _operands(find: Callable[[Key], object], keys: Words) -> dict[Any, _Operand]:
    """The set at each distinct key."""
    return {key: _Operand(find(key)) for key in dict.fromkeys(keys)}


def _size(operand: _Operand) -> int:
    return len(operand.entries)


def _size_of_source(source: Any) -> int:
    return _size(source[0])


def _combined(
    find: Callable[[Key], object], words: Words, at: int, is_union: bool
) -> tuple[dict[Any, Any], bool]:
    """Compute the union or intersection, and tell whether WITHSCORES was given.

    A short command can name the same large set many times, so repeats are limited.
    """
    keys, rest = _read_keys(words, at)
    known = _operands(find, keys)
    options = _Options(len(keys))
    options.read(rest, _STORE_OPTIONS if at == 2 else _READ_OPTIONS)
    if len(known) < len(keys):
        again = sum(_size(known[key]) for key in keys) - sum(map(_size, known.values()))
        if again > REPEATED_MAX:
            raise CommandError(
                f"sets that are named again have {again} members in all, "
                f"more than {REPEATED_MAX}: name each once, with WEIGHTS"
            )
    sources = [(known[keys[place]], weight) for place, weight in enumerate(options.weights)]
    sources.sort(key=_size_of_source)
    aggregate = options.aggregate
    scores = _union(sources, aggregate) if is_union else _inter(sources, aggregate)
    return scores, options.has_scores


def _difference(
    find: Callable[[Key], object], words: Words, at: int
) -> tuple[dict[Any, Any], bool]:
    keys, rest = _read_keys(words, at)
    known = _operands(find, keys)
    options = _Options(0)
    options.read(rest, () if at == 2 else ("WITHSCORES",))
    kept = known[keys[0]].scores().copy()
    for key in dict.fromkeys(keys[1:]):
        other = known[key].entries
        if len(other) < len(kept):  # iterate over the smaller side
            for member in other:
                kept.pop(member, None)
        else:
            kept = {member: score for member, score in kept.items() if member not in other}
    return kept, options.has_scores


def _reply(result: tuple[dict[Any, Any], bool]) -> list[Any]:
    scores, has_scores = result
    ranks = Ranks(scores.items())
    return Pairs(ranks.flat(0, len(scores))) if has_scores else ranks.members(0, len(scores))


def _store(store: Store, key: Key, scores: dict[Any, Any]) -> int:
    return store.put_result(key, SortedSet(scores))


@COMMANDS.read(
    "ZUNION numkeys key ... [WEIGHTS weight ...] [AGGREGATE <SUM|MIN|MAX>] [WITHSCORES]",
    "6.2.0",
    "Returns the union of sets.",
    complexity=LOG_LINEAR,
    price=costs.all_elements(40),
)
def do_zunion(context: Context, words: Words) -> list[Any]:
    return _reply(_combined(context.store.find, words, 1, is_union=True))


@COMMANDS.read(
    "ZINTER numkeys key ... [WEIGHTS weight ...] [AGGREGATE <SUM|MIN|MAX>] [WITHSCORES]",
    "6.2.0",
    "Returns the intersection of sets.",
    complexity=LOG_LINEAR,
    price=costs.intersection,
)
def do_zinter(context: Context, words: Words) -> list[Any]:
    return _reply(_combined(context.store.find, words, 1, is_union=False))


@COMMANDS.read(
    "ZDIFF numkeys key ... [WITHSCORES]",
    "6.2.0",
    "Returns the difference of sets.",
    complexity=LOG_LINEAR,
    price=costs.difference,
)
def do_zdiff(context: Context, words: Words) -> list[Any]:
    return _reply(_difference(context.store.find, words, 1))


@COMMANDS.write(
    "ZUNIONSTORE destination numkeys key ... [WEIGHTS weight ...] [AGGREGATE <SUM|MIN|MAX>]",
    "2.0.0",
    "Stores a union of sorted sets.",
    level=2,
    access="W R",
    key_flags="OW update",
    complexity=LOG_LINEAR,
    price=costs.all_elements(40),
    events=events.stores("zunionstore"),
)
def do_zunionstore(context: Context, words: Words) -> int:
    store = context.store
    return _store(store, words[1], _combined(store.find_source, words, 2, is_union=True)[0])


@COMMANDS.write(
    "ZINTERSTORE destination numkeys key ... [WEIGHTS weight ...] [AGGREGATE <SUM|MIN|MAX>]",
    "2.0.0",
    "Stores an intersection of sorted sets.",
    level=2,
    access="W R",
    key_flags="OW update",
    complexity=LOG_LINEAR,
    price=costs.intersection,
    events=events.stores("zinterstore"),
)
def do_zinterstore(context: Context, words: Words) -> int:
    store = context.store
    return _store(store, words[1], _combined(store.find_source, words, 2, is_union=False)[0])


@COMMANDS.write(
    "ZDIFFSTORE destination numkeys key ...",
    "6.2.0",
    "Stores a difference of sorted sets.",
    level=2,
    access="W R",
    key_flags="OW update",
    complexity=LOG_LINEAR,
    price=costs.difference,
    events=events.stores("zdiffstore"),
)
def do_zdiffstore(context: Context, words: Words) -> int:
    store = context.store
    return _store(store, words[1], _difference(store.find_source, words, 2)[0])


@COMMANDS.read(
    "ZINTERCARD numkeys key ... [LIMIT limit]",
    "7.0.0",
    "Counts the common members.",
    complexity=LOG_LINEAR,
    price=costs.intersection,
)
def do_zintercard(context: Context, words: Words) -> int:
    keys, rest = _read_keys(words, 1)
    known = _operands(context.store.find, keys)
    options = _Options(0)
    options.read(rest, ("LIMIT",))
    smallest, *others = sorted(known.values(), key=_size)
    return count_shared(smallest.entries, [other.entries for other in others], options.limit)


@COMMANDS.write(
    "ZRANGESTORE destination source min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]",
    "6.2.0",
    "Stores a range of a sorted set.",
    level=2,
    access="W R",
    key_flags="OW update",
    complexity=LOG_LINEAR,
    price=costs.stored,
    events=events.stores("zrangestore"),
)
def do_zrangestore(context: Context, words: Words) -> int:
    if any(option(word) == "WITHSCORES" for word in words[5:]):
        raise syntax_error()
    store = context.store
    members = do_zrange(context, words[1:])
    source = zset(store.find(words[2]))
    scores = {} if source is None else source.scores
    return _store(store, words[1], {member: scores[member] for member in members})
