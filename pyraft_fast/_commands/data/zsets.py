"""Sorted set writes and single-member lookups. Ranges are in `zrange`.

Equal scores are ordered by the members' bytes, so insertion order never matters. Removing the last
member removes the key.
"""

from typing import Any, Final

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data import costs
from pyraft_fast._commands.data.picks import pick_places
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.documentation import ITERATION
from pyraft_fast._commands.noop import has_none
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.reply_size import of_highest, of_lowest
from pyraft_fast._native._keyspace import PackedSortedSet
from pyraft_fast._native._resp import float_digits
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.types import Pairs, SortedSet
from pyraft_fast._store.words import (
    INT64_MAX,
    OUT_OF_RANGE,
    Words,
    arity_error,
    count_of,
    matching,
    number,
    option,
    positive,
    read_cursor,
    read_scan,
    syntax_error,
)
from pyraft_fast.errors import CommandError, WrongType
from pyraft_fast.protocol.replies import NIL_ARRAY

COMMANDS: Final = Commands("sorted-set")

Ranked = SortedSet | PackedSortedSet

_ZADD_OPTIONS: Final = frozenset({"NX", "XX", "GT", "LT", "CH", "INCR"})
_NO_OPTIONS: Final[set[str]] = set()
# mypyc looks an imported name up at each use.
_SORTED_SET: Final[Any] = SortedSet
_PACKED_SORTED_SET: Final[Any] = PackedSortedSet


def zset(value: object) -> SortedSet | None:
    """`value` as a sorted set, or None. Raises WrongType."""
    if value is None or type(value) is SortedSet:
        return value
    raise WrongType


def zset_or_view(value: Any) -> Ranked | None:
    """Like `zset`, for a value that may be a view."""
    if value is None or type(value) is _SORTED_SET or type(value) is _PACKED_SORTED_SET:
        found: Ranked | None = value
        return found
    raise WrongType


def ranks_of(value: Any) -> Any:
    """The compiled object that answers for a set's order. `SortedSet` only forwards to it."""
    return value.entries if type(value) is _SORTED_SET else value


def keeps_all_scores(context: Context, words: Words) -> object:
    """Answer a ZADD that adds no member and changes no score."""
    has_options = len(words) != 4 or option(words[2]) in _ZADD_OPTIONS
    options, first = _zadd_options(words) if has_options else (_NO_OPTIONS, 2)
    value = zset_or_view(context.store.peek(words[1], words))
    is_increment = "INCR" in options
    for at in range(first, len(words), 2):
        score = number(words[at])
        old = None if value is None else score_of(value, words[at + 1])
        if is_increment and old is not None:
            score += old
        if score != score or (_allowed(options, old, score) and (is_increment or old != score)):
            return NotImplemented
    return None if is_increment else 0


def score_of(value: Any, member: Any) -> Any:
    """Like `value.score`, which runs in the interpreter for an unpacked set."""
    return value.scores.get(member) if type(value) is _SORTED_SET else value.score(member)


@COMMANDS.write(
    "ZADD key [NX|XX] [GT|LT] [CH] [INCR] score member ...",
    "1.2.0",
    "Adds members.",
    noop=keeps_all_scores,
    fast=True,
    repeatable=True,
    events=events.added_scores,
)
def do_zadd(context: Context, words: Words) -> int | float | None:
    store = context.store
    key = words[1]
    if len(words) != 4 or option(words[2]) in _ZADD_OPTIONS:
        return _zadd_with_options(store, words)
    score = number(words[2])
    value = zset_or_view(store.edit(key, words, SortedSet))
    if value is None:
        value = SortedSet()
        if store.level >= rules.WHOLE_ZADD:
            value.add(words[3], score)  # raises if a program has passed something other than text
            store.data[key] = value
            return 1
        store.data[key] = value
    return 1 if value.add(words[3], score) else 0


def _zadd_options(words: Words) -> tuple[set[str], int]:
    """The options of ZADD, and the index of the first score."""
    at = 2
    options: set[str] = set()
    while at < len(words) and option(words[at]) in _ZADD_OPTIONS:
        options.add(option(words[at]))
        at += 1
    if (len(words) - at) % 2 or at == len(words):
        raise syntax_error()
    if "NX" in options and "XX" in options:
        raise CommandError("XX and NX options at the same time are not compatible")
    if ("GT" in options) + ("LT" in options) + ("NX" in options) > 1:
        raise CommandError("GT, LT, and/or NX options at the same time are not compatible")
    if "INCR" in options and len(words) - at > 2:
        raise CommandError("INCR option supports a single increment-element pair")
    return options, at


def _zadd_with_options(store: Store, words: Words) -> int | float | None:
    options, at = _zadd_options(words)
    pairs = [(words[i + 1], number(words[i])) for i in range(at, len(words), 2)]
    value = zset_or_view(store.edit(words[1], words, SortedSet))
    if value is None:
        if "XX" in options:
            return None if "INCR" in options else 0
        value = SortedSet()

    added = changed = 0
    result: float | None = None
    for member, amount in pairs:
        old = score_of(value, member)
        score = amount + old if "INCR" in options and old is not None else amount
        if score != score:
            raise CommandError("resulting score is not a number (NaN)")
        if not _allowed(options, old, score):
            continue
        result = score
        changed += old != score
        added += value.add(member, score)

    if len(value):
        store.data[words[1]] = value
    if "INCR" in options:
        return result
    return changed if "CH" in options else added


def _allowed(options: set[str], old: float | None, score: float) -> bool:
    if old is None:
        return "XX" not in options
    return not (
        "NX" in options or ("GT" in options and score <= old) or ("LT" in options and score >= old)
    )


@COMMANDS.write(
    "ZINCRBY key increment member",
    "1.2.0",
    "Adds to a score.",
    access="RW",
    fast=True,
    repeatable=True,
    events=events.added_scores,
)
def do_zincrby(context: Context, words: Words) -> float:
    store, key, member = context.store, words[1], words[3]
    if option(words[2]) in _ZADD_OPTIONS:  # Redis parses it as ZADD with INCR
        raise syntax_error()
    amount = number(words[2])
    value = zset_or_view(store.edit(key, words, SortedSet))
    if value is None or (type(value) is SortedSet and not value.scores):
        value = SortedSet()
    score = amount + (score_of(value, member) or 0.0)
    if score != score:
        raise CommandError("resulting score is not a number (NaN)")
    value.add(member, score)
    store.data[key] = value
    return score


def _scores(value: Any) -> Any:
    found = zset_or_view(value)
    return {} if found is None else found.scores


@COMMANDS.write(
    "ZREM key member ...",
    "1.2.0",
    "Removes members.",
    noop=has_none(_scores),
    grows=False,
    fast=True,
    key_flags="RW delete",
    repeatable=True,
    events=events.if_counted("zrem"),
)
def do_zrem(context: Context, words: Words) -> int:
    store = context.store
    value = zset_or_view(store.edit(words[1], words))
    if value is None:
        return 0
    removed = sum(value.discard(member) for member in words[2:])
    if not value.scores:
        store.delete(words[1])
    return removed


@COMMANDS.read("ZSCORE key member", "1.2.0", "Returns a score.", fast=True)
def do_zscore(context: Context, words: Words) -> float | None:
    value = zset_or_view(context.store.peek(words[1], words))
    return None if value is None else score_of(value, words[2])


@COMMANDS.read("ZMSCORE key member ...", "6.2.0", "Returns scores.", fast=True)
def do_zmscore(context: Context, words: Words) -> list[float | None]:
    return scores_of(context.store, words, len(words))


def scores_of(store: Store, words: Words, stop: int) -> list[Any]:
    """The score or None for each word after the key, up to `stop`. Raises WrongType."""
    value = zset_or_view(store.peek(words[1], words))
    return [None if value is None else score_of(value, words[at]) for at in range(2, stop)]


@COMMANDS.read("ZCARD key", "1.2.0", "Counts the members.", access="", fast=True)
def do_zcard(context: Context, words: Words) -> int:
    value = zset_or_view(context.store.peek(words[1]))
    return 0 if value is None else len(value.scores)


def _rank(store: Store, words: Words, from_highest: bool) -> object:
    has_option = len(words) > 3
    if len(words) > 4:
        raise arity_error(str(words[0]).lower())
    if has_option and option(words[3]) != "WITHSCORE":
        raise syntax_error()
    value = zset_or_view(store.peek(words[1], words))
    score = None if value is None else score_of(value, words[2])
    if score is None:
        return NIL_ARRAY if has_option else None
    ranks = ranks_of(value)
    rank: int = ranks.place(words[2], score)
    rank = len(ranks) - 1 - rank if from_highest else rank
    return [rank, score] if has_option else rank


@COMMANDS.read(
    "ZRANK key member [WITHSCORE]",
    "2.0.0",
    "Returns a member's rank from the lowest score.",
    fast=True,
)
def do_zrank(context: Context, words: Words) -> object:
    return _rank(context.store, words, False)


@COMMANDS.read(
    "ZREVRANK key member [WITHSCORE]",
    "2.0.0",
    "Returns a member's rank from the highest score.",
    fast=True,
)
def do_zrevrank(context: Context, words: Words) -> object:
    return _rank(context.store, words, True)


@COMMANDS.write(
    "ZPOPMIN key [count]",
    "5.0.0",
    "Removes the members with the lowest scores.",
    needs_key=True,
    estimate_reply=of_lowest,
    grows=False,
    access="RW",
    fast=True,
    key_flags="RW delete",
    repeatable=True,
    events=events.if_returned("zpopmin"),
)
def do_zpopmin(context: Context, words: Words) -> list[object]:
    return _pop(context.store, words, 0)


@COMMANDS.write(
    "ZPOPMAX key [count]",
    "5.0.0",
    "Removes the members with the highest scores.",
    needs_key=True,
    estimate_reply=of_highest,
    grows=False,
    access="RW",
    fast=True,
    key_flags="RW delete",
    repeatable=True,
    events=events.if_returned("zpopmax"),
)
def do_zpopmax(context: Context, words: Words) -> list[object]:
    return _pop(context.store, words, -1)


def _pop(store: Store, words: Words, place: int) -> list[object]:
    """Pop from one end; [member, score] without a count, pairs with one."""
    if len(words) > 3:
        raise syntax_error()
    count = 1 if len(words) == 2 else positive(words[2])
    key = words[1]
    value = zset_or_view(store.edit(key))
    if not value:
        return []
    if len(words) == 2:
        reply: list[object] = list(value.pop_at(place))
    else:
        reply = Pairs()
        for _ in range(min(count, len(value))):
            reply += value.pop_at(place)
    if not value.scores:
        store.delete(key)
    return reply


@COMMANDS.read("ZRANDMEMBER key [count] [WITHSCORES]", "6.2.0", "Returns random members.")
def do_zrandmember(context: Context, words: Words) -> object:
    count = count_of(words[2]) if len(words) > 2 else 1
    if len(words) > 4 or (len(words) == 4 and option(words[3]) != "WITHSCORES"):
        raise syntax_error()
    if len(words) == 4 and abs(count) > INT64_MAX // 2:
        raise CommandError(OUT_OF_RANGE)
    value = zset_or_view(context.store.peek(words[1]))
    if value is None or not value.scores:
        return None if len(words) == 2 else Pairs() if len(words) == 4 else []
    ranks = ranks_of(value)
    places = pick_places(context, len(ranks), count if len(words) > 2 else -1)
    flat = _flat_at(ranks, places)
    return flat[0] if len(words) == 2 else flat[::2] if len(words) == 3 else Pairs(flat)


def _flat_at(ranks: Any, places: list[int]) -> list[Any]:
    """The members at these ranks, each followed by its score."""
    found: list[Any] = []
    lists_all = len(places) > 1 + len(ranks) // thresholds.random_rank_share
    flat: list[Any] = ranks.flat(0, len(ranks)) if lists_all else []
    for place in places:
        found += flat[2 * place : 2 * place + 2] if lists_all else ranks.flat(place, place + 1)
    return found


@COMMANDS.read(
    "ZSCAN key cursor [MATCH pattern] [COUNT count]",
    "2.8.0",
    "Iterates over members.",
    pages=True,
    complexity=ITERATION,
    price=costs.page,
)
def do_zscan(context: Context, words: Words) -> list[object]:
    store = context.store
    is_newer = context.store.allows(rules.NEWER_ERRORS)
    cursor = read_cursor(words[2], is_newer)
    value = zset(store.find(words[1]))
    if value is None:
        return ["0", []]
    pattern, count, _ = read_scan(words, 3, "", is_newer)
    after, members = store.scans.elements(words[1], value, cursor, count)
    scores = value.scores
    reply: list[Any] = []
    for member in matching(pattern, members):
        reply.append(member)
        reply.append(float_digits(scores[member]))  # a string even in RESP3
    return [str(after), reply]
