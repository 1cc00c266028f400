"""Blocking and multi-key pops: BLPOP, BLMOVE, BZPOPMIN, LMPOP and their relatives.

A blocking command goes through the log only when it finds something to pop; see
`_commands.blocking`.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from pyraft_fast._commands import effects
from pyraft_fast._commands.blocking import Wait, elements, taking, timeout_of
from pyraft_fast._commands.data import lists
from pyraft_fast._commands.data.lists import Pop, pop_first, pop_left, pop_right
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.notifications import events
from pyraft_fast._store.store import Context, Key
from pyraft_fast._store.types import RedisList, SortedSet
from pyraft_fast._store.words import Handler, Words, integer, option, syntax_error
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import NIL_ARRAY, NilArray

COMMANDS: Final = Commands("list")


def _lowest(value: SortedSet, count: int) -> list[list[object]]:
    return [[*value.pop_at(0)] for _ in range(min(count, len(value.scores)))]


def _highest(value: SortedSet, count: int) -> list[list[object]]:
    return [[*value.pop_at(-1)] for _ in range(min(count, len(value.scores)))]


ENDS: Final[dict[str, Pop]] = {"LEFT": pop_left, "RIGHT": pop_right}
SCORES: Final[dict[str, Pop]] = {"MIN": _lowest, "MAX": _highest}
LISTS: Final[tuple[type, ...]] = (RedisList, list)
ZSETS: Final[tuple[type, ...]] = (SortedSet,)


def _waiting(kind: tuple[type, ...], keys: Words, seconds: float | None) -> Wait:
    """Wait for an element. As in Redis, a key that gets another type meanwhile is ignored."""
    wait = taking(keys, seconds)
    wait.room, wait.revise = _RULES[kind]
    return wait


def _capacity(kind: tuple[type, ...], key: Key, value: object) -> int:
    return elements(key, value) if isinstance(value, kind) else 0


def _without_other_types(
    kind: tuple[type, ...], words: Words, peek: Callable[[Key], object]
) -> Words | None:
    def fits(key: Key) -> bool:
        value = peek(key)
        return value is None or isinstance(value, kind)

    if option(words[0]) in ("BLMOVE", "BRPOPLPUSH"):
        return words if fits(words[1]) else None
    named = _parse_mpop(words, 2)[0] if _has_count(words) else _keys_before_timeout(words)
    keys = list(filter(fits, named))
    if not keys:
        return None
    if _has_count(words):
        return [*words[:2], str(len(keys)), *keys, *words[3 + len(named) :]]
    return [words[0], *keys, words[-1]]


_RULES: Final = {
    kind: (partial(_capacity, kind), partial(_without_other_types, kind)) for kind in (LISTS, ZSETS)
}


def _wait_if_empty(kind: tuple[type, ...], keys_of: Callable[[Words], Words]) -> Handler:
    """Build a `noop` function, which blocks without a log entry if none of the keys exists."""

    def answer(context: Context, words: Words) -> object:
        keys = keys_of(words)
        for key in keys:
            if context.store.has(key):
                return NotImplemented
        return _waiting(kind, keys, timeout_of(words[1 if _has_count(words) else -1]))

    return answer


def _has_count(words: Words) -> bool:
    return option(words[0]) in ("BLMPOP", "BZMPOP")


def _keys_before_timeout(words: Words) -> Words:
    return words[1:-1]


# Lists


def _push_back(words: Words, answer: Sequence[object]) -> list[list[object]]:
    """Put back an element whose client has gone."""
    push = "lpush" if option(words[0]) == "BLPOP" else "rpush"
    return [[push, answer[0], answer[1]]]


def _pop_or_wait(
    context: Context, words: Words, kind: tuple[type, ...], pop: Pop
) -> list[object] | Wait:
    """Answer the key and one element, which in a sorted set is a member with its score."""
    seconds = timeout_of(words[-1])
    found = pop_first(context.store, words[1:-1], kind, pop, 1)
    if found is None:
        return _waiting(kind, words[1:-1], seconds)
    key, (element,) = found
    return [key, element] if kind is LISTS else [key, *element]


@COMMANDS.write(
    "BLPOP key ... timeout",
    "2.0.0",
    "Removes the first element of a list, or waits for one.",
    level=2,
    noop=_wait_if_empty(LISTS, _keys_before_timeout),
    give_back=_push_back,
    grows=False,
    access="RW",
    key_flags="RW delete",
    effects=effects.popped_first,
    events=events.popped("lpop"),
)
def do_blpop(context: Context, words: Words) -> list[object] | Wait:
    return _pop_or_wait(context, words, LISTS, pop_left)


@COMMANDS.write(
    "BRPOP key ... timeout",
    "2.0.0",
    "Removes the last element of a list, or waits for one.",
    level=2,
    noop=_wait_if_empty(LISTS, _keys_before_timeout),
    give_back=_push_back,
    grows=False,
    access="RW",
    key_flags="RW delete",
    effects=effects.popped_first,
    events=events.popped("rpop"),
)
def do_brpop(context: Context, words: Words) -> list[object] | Wait:
    return _pop_or_wait(context, words, LISTS, pop_right)


def _wait_for_source(context: Context, words: Words) -> object:
    if context.store.has(words[1]):
        return NotImplemented
    return _waiting(LISTS, words[1:2], timeout_of(words[-1]))


def _waiting_to_move(words: Words, seconds: float | None) -> Wait:
    wait = _waiting(LISTS, words[1:2], seconds)
    wait.at_once = None  # as LMOVE answers; after a timeout it is the nil of arrays
    return wait


@COMMANDS.write(
    "BLMOVE source destination <LEFT|RIGHT> <LEFT|RIGHT> timeout",
    "6.2.0",
    "Moves an element, or waits for one.",
    level=2,
    noop=_wait_for_source,
    may_wait=True,
    access="RW W",
    key_flags="RW delete, RW insert",
    effects=effects.moved_element,
    events=events.moved_element,
)
def do_blmove(context: Context, words: Words) -> object:
    if option(words[3]) not in ENDS or option(words[4]) not in ENDS:
        raise syntax_error()
    seconds = timeout_of(words[5])
    moved = lists.do_lmove(context, words[:5])
    return _waiting_to_move(words, seconds) if moved is None else moved


@COMMANDS.write(
    "BRPOPLPUSH source destination timeout",
    "2.2.0",
    "Moves the last element, or waits.",
    level=2,
    noop=_wait_for_source,
    may_wait=True,
    access="RW W",
    key_flags="RW delete, RW insert",
    effects=effects.moved_element,
    events=events.moved_element,
)
def do_brpoplpush(context: Context, words: Words) -> object:
    seconds = timeout_of(words[3])
    moved = lists.do_rpoplpush(context, words[:3])
    return _waiting_to_move(words, seconds) if moved is None else moved


# Sorted sets


def _add_back(words: Words, answer: Sequence[object]) -> list[list[object]]:
    """Put back a member whose client has gone, unless it has got a new score since."""
    return [["zadd", answer[0], "nx", answer[2], answer[1]]]


@COMMANDS.write(
    "BZPOPMIN key ... timeout",
    "5.0.0",
    "Removes the member with the lowest score, or waits for one.",
    group="sorted-set",
    level=2,
    noop=_wait_if_empty(ZSETS, _keys_before_timeout),
    give_back=_add_back,
    grows=False,
    access="RW",
    fast=True,
    key_flags="RW delete",
    effects=effects.popped_first,
    events=events.popped("zpopmin"),
)
def do_bzpopmin(context: Context, words: Words) -> list[object] | Wait:
    return _pop_or_wait(context, words, ZSETS, _lowest)


@COMMANDS.write(
    "BZPOPMAX key ... timeout",
    "5.0.0",
    "Removes the member with the highest score, or waits for one.",
    group="sorted-set",
    level=2,
    noop=_wait_if_empty(ZSETS, _keys_before_timeout),
    give_back=_add_back,
    grows=False,
    access="RW",
    fast=True,
    key_flags="RW delete",
    effects=effects.popped_first,
    events=events.popped("zpopmax"),
)
def do_bzpopmax(context: Context, words: Words) -> list[object] | Wait:
    return _pop_or_wait(context, words, ZSETS, _highest)


# LMPOP, ZMPOP and their blocking forms


def _parse_mpop(words: Words, at: int) -> tuple[Words, str, int]:
    """Parse `numkeys key ... WHERE [COUNT count]` at `at` into (keys, where, count).

    As in Redis, a bad keyword is reported before a bad count that follows it.
    """
    count_keys = integer(words[at], "numkeys should be greater than 0")
    if count_keys <= 0:
        raise CommandError("numkeys should be greater than 0")
    end = at + 1 + count_keys
    if end >= len(words):
        raise syntax_error()
    where, count = option(words[end]), 0
    if where not in ENDS and where not in SCORES:
        raise syntax_error()
    for place in range(end + 1, len(words), 2):
        if count or option(words[place]) != "COUNT" or place + 1 == len(words):
            raise syntax_error()
        count = integer(words[place + 1], "count should be greater than 0")
        if count <= 0:
            raise CommandError("count should be greater than 0")
    return words[at + 1 : end], where, count or 1


def _mpop(
    context: Context, words: Words, kind: tuple[type, ...], ways: dict[str, Pop]
) -> list[object] | NilArray | Wait:
    """Pop from the first nonempty key. If there is none, the blocking forms return a `Wait`."""
    waits = _has_count(words)
    keys, where, count = _parse_mpop(words, 2 if waits else 1)
    if where not in ways:
        raise syntax_error()
    seconds = timeout_of(words[1]) if waits else None
    found = pop_first(context.store, keys, kind, ways[where], count)
    if found is not None:
        return found
    return _waiting(kind, keys, seconds) if waits else NIL_ARRAY


def _has_no_source(ways: dict[str, Pop], context: Context, words: Words) -> object:
    keys, where, _ = _parse_mpop(words, 1)
    is_empty = where in ways and not any(context.store.has(key) for key in keys)
    return NIL_ARRAY if is_empty else NotImplemented


@COMMANDS.write(
    "LMPOP numkeys key ... <LEFT|RIGHT> [COUNT count]",
    "7.0.0",
    "Removes elements of the first list that has some.",
    noop=partial(_has_no_source, ENDS),
    level=2,
    grows=False,
    access="RW",
    key_flags="RW delete",
    effects=effects.popped_several,
    events=events.popped_several,
)
def do_lmpop(context: Context, words: Words) -> list[object] | NilArray | Wait:
    return _mpop(context, words, LISTS, ENDS)


@COMMANDS.write(
    "ZMPOP numkeys key ... <MIN|MAX> [COUNT count]",
    "7.0.0",
    "Removes members of the first sorted set that has some.",
    noop=partial(_has_no_source, SCORES),
    group="sorted-set",
    level=2,
    grows=False,
    access="RW",
    key_flags="RW delete",
    effects=effects.popped_several,
    events=events.popped_several,
)
def do_zmpop(context: Context, words: Words) -> list[object] | NilArray | Wait:
    return _mpop(context, words, ZSETS, SCORES)


def _push_all_back(words: Words, answer: Any) -> list[list[Any]]:
    where = _parse_mpop(words, 2)[1]
    push = "lpush" if where == "LEFT" else "rpush"
    return [[push, answer[0], *reversed(answer[1])]]


def _add_all_back(words: Words, answer: Any) -> list[list[Any]]:
    pairs = (word for member, score in answer[1] for word in (score, member))
    return [["zadd", answer[0], "nx", *pairs]]


@COMMANDS.write(
    "BLMPOP timeout numkeys key ... <LEFT|RIGHT> [COUNT count]",
    "7.0.0",
    "Removes elements of the first list that has some, or waits.",
    level=2,
    noop=_wait_if_empty(LISTS, lambda words: _parse_mpop(words, 2)[0]),
    give_back=_push_all_back,
    grows=False,
    access="RW",
    key_flags="RW delete",
    effects=effects.popped_several,
    events=events.popped_several,
)
def do_blmpop(context: Context, words: Words) -> list[object] | NilArray | Wait:
    return _mpop(context, words, LISTS, ENDS)


@COMMANDS.write(
    "BZMPOP timeout numkeys key ... <MIN|MAX> [COUNT count]",
    "7.0.0",
    "Removes members of the first sorted set that has some, or waits.",
    group="sorted-set",
    level=2,
    noop=_wait_if_empty(ZSETS, lambda words: _parse_mpop(words, 2)[0]),
    give_back=_add_all_back,
    grows=False,
    access="RW",
    key_flags="RW delete",
    effects=effects.popped_several,
    events=events.popped_several,
)
def do_bzmpop(context: Context, words: Words) -> list[object] | NilArray | Wait:
    return _mpop(context, words, ZSETS, SCORES)
