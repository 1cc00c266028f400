"""Commands that build sorted sets from others: union, intersection, difference and ZRANGESTORE.

Members of plain sets have a score of 1. Scores are added from the smallest set to the largest, as
in Redis, because the order affects the last digit of a sum.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping
from itertools import islice
from typing import Any, Final, NamedTuple

from pyraft_fast._commands.data import costs
from pyraft_fast._commands.data.zrange import do_zrange
from pyraft_fast._commands.data.zsets import zset
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.spec import LOG_LINEAR, Commands
from pyraft_fast._store.store import Context, Key
from pyraft_fast._store.types import Pairs, RedisSet, SortedSet
from pyraft_fast._store.words import Words, integer, number, option, positive, syntax_error
from pyraft_fast.errors import CommandError, WrongType

COMMANDS: Final = Commands("sorted-set")

Scores = Mapping[Any, float]
Aggregate = Callable[[float, float], float]

REPEATED_MAX: Final = 1_000_000  # members of sets that a command repeats: about half a second


class _ScoredSet(Mapping[Any, float]):
    """A plain set, viewed as members with a score of 1."""

    __slots__ = ("_members",)

    def __init__(self, members: RedisSet) -> None:
        self._members = members

    def __getitem__(self, member: Hashable) -> float:
        if member in self._members.places:
            return 1.0
        raise KeyError(member)

    def __iter__(self) -> Iterator[Hashable]:
        return iter(self._members.items)

    def __len__(self) -> int:
        return len(self._members.items)


class _Source(NamedTuple):
    scores: Scores
    weight: float


class _CombineOptions(NamedTuple):
    weights: list[float]
    aggregate: Aggregate
    has_scores: bool
    limit: int  # 0 means no limit


def _sum(one: float, other: float) -> float:
    total = one + other
    return total if total == total else 0.0  # inf - inf


def _min(one: float, other: float) -> float:
    return other if other < one else one


def _max(one: float, other: float) -> float:
    return other if other > one else one


_AGGREGATES: Final[dict[str, Aggregate]] = {"SUM": _sum, "MIN": _min, "MAX": _max}


def _scores(value: object) -> Scores:
    """A stored value as a mapping from members to scores. Raises WrongType."""
    if value is None:
        return {}
    if type(value) is SortedSet:
        return value.scores
    if type(value) is RedisSet:
        return _ScoredSet(value)
    raise WrongType


def _read_keys(words: Words, at: int) -> tuple[Words, Words]:
    """Split the words into keys and options. Word `at` is the number of keys."""
    count = integer(words[at])
    if count < 1:
        name = str(words[0]).lower()
        raise CommandError(f"at least 1 input key is needed for '{name}' command")
    if count > len(words) - at - 1:
        raise syntax_error()
    return words[at + 1 : at + 1 + count], words[at + 1 + count :]


def _read_options(rest: Words, count: int, allowed: frozenset[str]) -> _CombineOptions:
    """Parse the options that follow `count` keys."""
    weights, has_scores, limit = [1.0] * count, False, 0
    aggregate: Aggregate = _sum
    at = 0
    while at < len(rest):
        name, left = option(rest[at]), len(rest) - at - 1
        if name not in allowed:
            raise syntax_error()
        if name == "WEIGHTS" and left >= count:
            given = rest[at + 1 : at + 1 + count]
            weights = [number(word, "weight value is not a float") for word in given]
            at += count
        elif name == "AGGREGATE" and left and option(rest[at + 1]) in _AGGREGATES:
            aggregate = _AGGREGATES[option(rest[at + 1])]
            at += 1
        elif name == "LIMIT" and left:
            limit = positive(rest[at + 1], "LIMIT can't be negative")
            at += 1
        elif name == "WITHSCORES":
            has_scores = True
        else:
            raise syntax_error()
        at += 1
    return _CombineOptions(weights, aggregate, has_scores, limit)


def _union(sources: list[_Source], aggregate: Aggregate) -> dict[str, float]:
    result: dict[Any, float] = {}
    for scores, weight in sources:
        for member, score in scores.items():
            weighted = weight * score
            if weighted != weighted:  # 0 * inf
                weighted = 0.0
            old = result.get(member)
            result[member] = weighted if old is None else aggregate(old, weighted)
    return result


def _inter(sources: list[_Source], aggregate: Aggregate) -> dict[str, float]:
    (smallest, first_weight), *others = sources
    result: dict[Any, float] = {}
    for member, score in smallest.items():
        total = first_weight * score
        if total != total:
            total = 0.0
        for scores, weight in others:
            other = scores.get(member)
            if other is None:
                break
            total = aggregate(total, weight * other)
        else:
            result[member] = total
    return result


def _operands(find: Callable[[Key], object], keys: Words) -> dict[Key, Scores]:
    """The members and scores at each distinct key."""
    return {key: _scores(find(key)) for key in dict.fromkeys(keys)}


def _combined(
    find: Callable[[Key], object],
    words: Words,
    at: int,
    combine: Callable[..., dict[str, float]],
) -> tuple[SortedSet, bool]:
    """Compute the union or intersection, and tell whether WITHSCORES was given.

    A short command can name the same large set many times, so repeats are limited.
    """
    keys, rest = _read_keys(words, at)
    known = _operands(find, keys)
    allowed = _STORE_OPTIONS if at == 2 else _READ_OPTIONS
    options = _read_options(rest, len(keys), allowed)
    if len(known) < len(keys):
        again = sum(len(known[key]) for key in keys) - sum(map(len, known.values()))
        if again > REPEATED_MAX:
            raise CommandError(
                f"sets that are named again have {again} members in all, "
                f"more than {REPEATED_MAX}: name each once, with WEIGHTS"
            )
    sources = [_Source(known[key], w) for key, w in zip(keys, options.weights, strict=True)]
    sources.sort(key=lambda source: len(source.scores))
    return SortedSet(combine(sources, options.aggregate).items()), options.has_scores


_STORE_OPTIONS: Final = frozenset({"WEIGHTS", "AGGREGATE"})
_READ_OPTIONS: Final = _STORE_OPTIONS | {"WITHSCORES"}


def _difference(
    find: Callable[[Key], object], words: Words, at: int, allowed: frozenset[str]
) -> tuple[SortedSet, bool]:
    keys, rest = _read_keys(words, at)
    known = _operands(find, keys)
    options = _read_options(rest, len(keys), allowed)
    first, others = known[keys[0]], [known[key] for key in dict.fromkeys(keys[1:])]
    kept = dict(first)
    for other in others:  # iterate over the smaller side
        if len(other) < len(kept):
            for member in other:
                kept.pop(member, None)
        else:
            kept = {member: score for member, score in kept.items() if member not in other}
    return SortedSet(kept.items()), options.has_scores


def _reply(result: SortedSet, has_scores: bool) -> Pairs | list[str]:
    if has_scores:
        return Pairs.of_flat(result.flat(0, len(result)))
    return result.members(0, len(result))


@COMMANDS.read(
    "ZUNION numkeys key ... [WEIGHTS weight ...] [AGGREGATE <SUM|MIN|MAX>] [WITHSCORES]",
    "6.2.0",
    "Returns the union of sets.",
    complexity=LOG_LINEAR,
    price=costs.all_elements(40),
)
def do_zunion(context: Context, words: Words) -> Pairs | list[str]:
    return _reply(*_combined(context.store.find, words, 1, _union))


@COMMANDS.read(
    "ZINTER numkeys key ... [WEIGHTS weight ...] [AGGREGATE <SUM|MIN|MAX>] [WITHSCORES]",
    "6.2.0",
    "Returns the intersection of sets.",
    complexity=LOG_LINEAR,
    price=costs.intersection,
)
def do_zinter(context: Context, words: Words) -> Pairs | list[str]:
    return _reply(*_combined(context.store.find, words, 1, _inter))


@COMMANDS.read(
    "ZDIFF numkeys key ... [WITHSCORES]",
    "6.2.0",
    "Returns the difference of sets.",
    complexity=LOG_LINEAR,
    price=costs.difference,
)
def do_zdiff(context: Context, words: Words) -> Pairs | list[str]:
    return _reply(*_difference(context.store.find, words, 1, frozenset({"WITHSCORES"})))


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
    return store.put_result(words[1], _combined(store.find_source, words, 2, _union)[0])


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
    return store.put_result(words[1], _combined(store.find_source, words, 2, _inter)[0])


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
    return store.put_result(words[1], _difference(store.find_source, words, 2, frozenset())[0])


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
    limit = _read_options(rest, len(keys), frozenset({"LIMIT"})).limit
    smallest, *others = sorted(known.values(), key=len)
    shared = (member for member in smallest if all(member in other for other in others))
    return sum(1 for _ in islice(shared, limit or None))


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
    source = zset(store.find(words[2])) or SortedSet()
    return store.put_result(words[1], SortedSet((name, source.scores[name]) for name in members))
