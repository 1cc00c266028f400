"""Reads, counts and removes ranges of a sorted set by rank, score or lexical order.

Every range is first converted to (start, stop) ranks, so the commands share the remaining code.
"""

import re
from bisect import bisect_left, bisect_right
from functools import partial
from math import inf
from typing import Any, Final

from pyraft_fast._commands.data import quick_reads
from pyraft_fast._commands.data.lists import clip
from pyraft_fast._commands.data.zsets import Ranked, ranks_of, zset_or_view
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.reply_size import of_ranks
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context, Key, Store
from pyraft_fast._store.types import Pairs
from pyraft_fast._store.words import (
    FLOAT_CHARS_MAX,
    Words,
    byte_text,
    integer,
    natural,
    number,
    option,
    syntax_error,
)
from pyraft_fast.errors import CommandError

COMMANDS: Final = Commands("sorted-set")

_NOT_FLOAT: Final = "min or max is not a float"
_DECIMAL: Final = re.compile(r"\s*[-+]?(\d+(\.\d*)?|\.\d+)([eE][-+]?\d+)?", re.ASCII)
_HEXADECIMAL: Final = re.compile(
    r"\s*[-+]?0x([\da-f]+(\.[\da-f]*)?|\.[\da-f]+)(p[-+]?\d+)?", re.ASCII | re.IGNORECASE
)
_NOT_LEX: Final = "min or max not valid string range item"


# These are not named tuples, which mypyc would build in the interpreter.
class _Bound:
    """One end of a range. An `open` bound excludes the value itself."""

    def __init__(self, value: Any, is_open: bool) -> None:
        self.value, self.open = value, is_open


class _RangeOptions:
    def __init__(self, by: str, backwards: bool, scores: bool, offset: int, most: int) -> None:
        self.by = by  # "RANK", "SCORE" or "LEX"
        self.backwards, self.scores, self.offset = backwards, scores, offset
        self.most = most  # negative: all


def _score_bound(word: object) -> _Bound:
    text = str(word)
    whole = natural(text)
    if whole >= 0:
        return _Bound(float(whole), False)
    if text.startswith("("):
        return _Bound(_loose_number(text[1:]), True)
    return _Bound(_loose_number(text), False)


def _loose_number(text: str) -> float:
    """Parse a score bound as Redis does: it ends at a NUL, empty is 0, and overflow is infinite."""
    if text == "+inf" or text == "-inf":  # the usual open ends
        return inf if text == "+inf" else -inf
    text = text.partition("\0")[0]
    if not text:
        return 0.0
    if len(text) > FLOAT_CHARS_MAX:
        raise CommandError(_NOT_FLOAT)
    try:
        return number(text.lstrip(" \t\n\v\f\r"), _NOT_FLOAT)
    except CommandError:
        if _DECIMAL.fullmatch(text):
            return float(text)
        if _HEXADECIMAL.fullmatch(text):  # it overflowed, or `number` would have accepted it
            return -inf if text.lstrip().startswith("-") else inf
        raise


def _lex_bound(word: object) -> _Bound:
    text = str(word)
    is_open = text.startswith("(")
    if is_open or text.startswith("["):
        return _Bound(byte_text(text[1:]), is_open)
    if text != "-" and text != "+":
        raise CommandError(_NOT_LEX)
    return _Bound(None, text == "+")


def _lex_places(store: Store, ranks: Any, low: _Bound, high: _Bound) -> tuple[int, int]:
    size = len(ranks)
    has_several_scores = size > 1 and ranks.place_of_score(ranks.flat(0, 1)[1], True) < size
    is_scored = has_several_scores and store.allows(rules.SCORED_LEX_RANGES)
    start = _lex_place(ranks, low, low.open, is_scored)
    return start, _lex_place(ranks, high, not high.open, is_scored)


def _lex_place(ranks: Any, bound: _Bound, above: bool, is_scored: bool) -> int:
    if bound.value is None:
        return len(ranks) if bound.open else 0
    if is_scored:
        return _place_among_scores(ranks, bound.value, above)
    place: int = ranks.place_of_key(bound.value, above)
    return place


def _place_among_scores(ranks: Any, key: str, above: bool) -> int:
    """As in Redis, the result is meaningful only if the names are in the order of the scores."""

    def name_at(rank: int) -> str:
        return byte_text(ranks.members(rank, rank + 1)[0])

    if above:
        return bisect_right(range(len(ranks)), key, key=name_at)
    return bisect_left(range(len(ranks)), key, key=name_at)


def _read_options(words: Words, by: str, backwards: bool, modern: bool) -> _RangeOptions:
    """Parse the words after min and max. `modern` allows ZRANGE's BYSCORE, BYLEX and REV."""
    scores, offset, count, chosen, turned = False, 0, -1, not modern, not modern
    at = 4
    while at < len(words):
        name = option(words[at])
        if name == "WITHSCORES":
            scores = True
        elif name == "LIMIT" and at + 2 < len(words):
            offset, count = integer(words[at + 1]), integer(words[at + 2])
            at += 2
        elif not chosen and name in ("BYSCORE", "BYLEX"):
            by, chosen = name[2:], True
        elif not turned and name == "REV":
            backwards = turned = True
        else:
            raise syntax_error()
        at += 1

    if count != -1 and by == "RANK":
        raise CommandError(
            "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
        )
    if scores and by == "LEX":
        raise CommandError("syntax error, WITHSCORES not supported in combination with BYLEX")
    return _RangeOptions(by, backwards, scores, offset, count)


def _range(
    context: Context, words: Words, by: str, backwards: bool, modern: bool = False
) -> list[Any]:
    options = _read_options(words, by, backwards, modern)
    low, high = words[2], words[3]
    if options.by == "RANK":
        return _by_rank(context, words[1], integer(low), integer(high), options)
    if options.backwards:
        low, high = high, low
    lowest, highest = _read_bound(options.by, low), _read_bound(options.by, high)
    value = zset_or_view(context.store.peek(words[1]))
    if value is None or options.offset < 0:
        return []
    start, stop = _places(options.by, context.store, value, lowest, highest)
    if start >= stop:
        return []
    if options.backwards:
        stop -= options.offset
        start = start if options.most < 0 else max(start, stop - options.most)
    else:
        start += options.offset
        stop = stop if options.most < 0 else min(stop, start + options.most)
    return _shown(value, start, stop, options)


def _by_rank(
    context: Context, key: Key, first: int, last: int, options: _RangeOptions
) -> list[Any]:
    value = zset_or_view(context.store.peek(key))
    if value is None:
        return []
    size = len(value.scores)
    start, stop = clip(first, last, size)
    if options.backwards:
        start, stop = size - stop, size - start
    return _shown(value, start, stop, options)


def _shown(value: Ranked, start: int, stop: int, options: _RangeOptions) -> list[Any]:
    if start >= stop:
        return []
    if options.scores:
        return Pairs(ranks_of(value).flat(start, stop, options.backwards))
    members: list[Any] = ranks_of(value).members(start, stop, options.backwards)
    return members


def _read_bound(by: str, word: object) -> _Bound:
    return _score_bound(word) if by == "SCORE" else _lex_bound(word)


def _places(by: str, store: Store, value: Ranked, low: _Bound, high: _Bound) -> tuple[int, int]:
    ranks = ranks_of(value)
    if by == "LEX":
        return _lex_places(store, ranks, low, high)
    start = ranks.place_of_score(low.value, low.open)
    return start, ranks.place_of_score(high.value, not high.open)


@COMMANDS.read(
    "ZRANGE key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
    "1.2.0",
    "Returns a range.",
    estimate_reply=of_ranks,
    quick_if=quick_reads.has_few_ranks,
)
def do_zrange(context: Context, words: Words) -> Any:
    return _range(context, words, "RANK", backwards=False, modern=True)


@COMMANDS.read(
    "ZREVRANGE key start stop [WITHSCORES]",
    "1.2.0",
    "Returns a range in reverse.",
    estimate_reply=of_ranks,
    quick_if=quick_reads.has_few_ranks,
)
def do_zrevrange(context: Context, words: Words) -> list[Any]:
    return _range(context, words, "RANK", backwards=True)


@COMMANDS.read(
    "ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]",
    "1.0.5",
    "Returns a range by score.",
    quick_if=quick_reads.is_small,
)
def do_zrangebyscore(context: Context, words: Words) -> list[Any]:
    return _range(context, words, "SCORE", backwards=False)


@COMMANDS.read(
    "ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]",
    "2.2.0",
    "Returns a range by score, in reverse.",
    quick_if=quick_reads.is_small,
)
def do_zrevrangebyscore(context: Context, words: Words) -> list[Any]:
    return _range(context, words, "SCORE", backwards=True)


@COMMANDS.read(
    "ZRANGEBYLEX key min max [LIMIT offset count]",
    "2.8.9",
    "Returns a lexical range.",
    quick_if=quick_reads.is_small,
)
def do_zrangebylex(context: Context, words: Words) -> list[Any]:
    return _range(context, words, "LEX", backwards=False)


@COMMANDS.read(
    "ZREVRANGEBYLEX key max min [LIMIT offset count]",
    "2.8.9",
    "Returns a lexical range in reverse.",
    quick_if=quick_reads.is_small,
)
def do_zrevrangebylex(context: Context, words: Words) -> list[Any]:
    return _range(context, words, "LEX", backwards=True)


def _count(context: Context, words: Words, by: str) -> int:
    low, high = _read_bound(by, words[2]), _read_bound(by, words[3])
    value = zset_or_view(context.store.peek(words[1]))
    if value is None:
        return 0
    start, stop = _places(by, context.store, value, low, high)
    return int(max(0, stop - start))


@COMMANDS.read("ZCOUNT key min max", "2.0.0", "Counts the members in a range of scores.", fast=True)
def do_zcount(context: Context, words: Words) -> int:
    return _count(context, words, "SCORE")


@COMMANDS.read(
    "ZLEXCOUNT key min max", "2.8.9", "Counts the members in a lexical range.", fast=True
)
def do_zlexcount(context: Context, words: Words) -> int:
    return _count(context, words, "LEX")


def _remove(store: Store, key: Key, value: Ranked, start: int, stop: int) -> int:
    if start >= stop:
        return 0
    removed = value.delete(start, stop)
    if not value.scores:
        store.delete(key)
    return removed


def _has_no_ranks(context: Context, words: Words) -> object:
    first, last = integer(words[2]), integer(words[3])
    value = zset_or_view(context.store.peek(words[1]))
    start, stop = clip(first, last, 0 if value is None else len(value))
    return 0 if start >= stop else NotImplemented


def _has_none_by(by: str, context: Context, words: Words) -> object:
    return NotImplemented if _count(context, words, by) else 0


@COMMANDS.write(
    "ZREMRANGEBYRANK key start stop",
    "2.0.0",
    "Removes a range of ranks.",
    noop=_has_no_ranks,
    grows=False,
    key_flags="RW delete",
    repeatable=True,
    events=events.if_counted("zremrangebyrank"),
)
def do_zremrangebyrank(context: Context, words: Words) -> int:
    first, last = integer(words[2]), integer(words[3])
    value = zset_or_view(context.store.edit(words[1]))
    if value is None:
        return 0
    return _remove(context.store, words[1], value, *clip(first, last, len(value)))


def _remove_by(context: Context, words: Words, by: str) -> int:
    low, high = _read_bound(by, words[2]), _read_bound(by, words[3])
    value = zset_or_view(context.store.edit(words[1]))
    if value is None:
        return 0
    return _remove(context.store, words[1], value, *_places(by, context.store, value, low, high))


@COMMANDS.write(
    "ZREMRANGEBYSCORE key min max",
    "1.2.0",
    "Removes a range of scores.",
    noop=partial(_has_none_by, "SCORE"),
    grows=False,
    key_flags="RW delete",
    repeatable=True,
    events=events.if_counted("zremrangebyscore"),
)
def do_zremrangebyscore(context: Context, words: Words) -> int:
    return _remove_by(context, words, "SCORE")


@COMMANDS.write(
    "ZREMRANGEBYLEX key min max",
    "2.8.9",
    "Removes a lexical range.",
    noop=partial(_has_none_by, "LEX"),
    grows=False,
    key_flags="RW delete",
    repeatable=True,
    events=events.if_counted("zremrangebylex"),
)
def do_zremrangebylex(context: Context, words: Words) -> int:
    return _remove_by(context, words, "LEX")
