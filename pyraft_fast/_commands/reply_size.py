"""Estimates the reply size of commands that return stored data.

Once a write is in the log, neither its reply nor those of the reads around it can be delayed. So
serving asks for an estimate first, and holds back a client's commands while too many megabytes of
replies are due to it. An estimator changes nothing, and may raise CommandError.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from pyraft_fast._native._keyspace import PackedList, PackedSet, PackedSortedSet
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._store.store import Context
from pyraft_fast._store.types import RedisList, RedisSet, SortedSet
from pyraft_fast._store.words import Words, integer, option

_SAMPLES: Final = 4
_ELEMENT_BYTES: Final = 8  # protocol overhead per element


def element(value: object) -> int:
    """Estimate the bytes of one string."""
    if type(value) is str:
        return len(value) if value.isascii() else 3 * len(value)
    if type(value) is RawText:
        return value.size
    return len(value) if isinstance(value, (str, bytes)) else 0


def of_old(context: Context, words: Words) -> int:
    """For commands that return their key's string."""
    view = context.store.data.view(words[1])
    return 0 if view is None else int(view.size)


def of_old_and_new(context: Context, words: Words) -> int:
    """For commands that return the string they replace, which a similar write may set first."""
    return of_old(context, words) + element(words[2])


def of_each_key(context: Context, words: Words) -> int:
    """For commands that return the strings of all their keys."""
    return sum(element(context.store.get_raw(key)) for key in words[1:])


def of_fields(context: Context, words: Words) -> int:
    """For commands that return the named fields of a hash."""
    value = context.store.peek(words[1])
    return sum(element(value.get(field)) for field in words[2:]) if isinstance(value, dict) else 0


def of_all(context: Context, words: Words) -> int:
    """For commands that return a whole hash or set."""
    value = context.store.peek(words[1])
    if isinstance(value, dict):
        return _sampled(iter(value), len(value)) + _sampled(iter(value.values()), len(value))
    return _sampled(iter(value.items), len(value.items)) if type(value) is RedisSet else 0


def of_ranks(context: Context, words: Words) -> int:
    """For `key start stop [WITHSCORES]` on a list or a sorted set."""
    if len(words) > 4 and option(words[4]) != "WITHSCORES":
        return 0
    value = context.store.peek(words[1])
    is_sorted = isinstance(value, SortedSet)
    size = len(value if is_sorted else _list(value))
    count = len(range(size)[integer(words[2]) : integer(words[3]) + 1 or None])
    return _sampled(iter(value.members(0, _SAMPLES) if is_sorted else _list(value)), count)


def of_first(context: Context, words: Words) -> int:
    """For commands that pop from a set or from the head of a list."""
    value = context.store.peek(words[1])
    values = value.items if type(value) in (RedisSet, PackedSet) else _list(value)
    if len(words) == 2:  # an iterator over a long list takes microseconds to set up
        return element(values[0]) if values else 0
    return _some(iter(values), len(values), words)


def of_last(context: Context, words: Words) -> int:
    """For commands that pop from the tail of a list."""
    values = _list(context.store.peek(words[1]))
    if len(words) == 2:
        return element(values[-1]) if values else 0
    return _some(reversed(values), len(values), words)


def of_lowest(context: Context, words: Words) -> int:
    """For commands that pop the lowest members of a sorted set."""
    value = context.store.peek(words[1])
    if not isinstance(value, (SortedSet, PackedSortedSet)):
        return 0
    return _some(iter(value.members(0, _SAMPLES)), len(value), words)


def of_highest(context: Context, words: Words) -> int:
    """For commands that pop the highest members of a sorted set."""
    value = context.store.peek(words[1])
    if not isinstance(value, (SortedSet, PackedSortedSet)):
        return 0
    size = len(value)
    return _some(iter(value.members(max(0, size - _SAMPLES), size, True)), size, words)


def of_moved(context: Context, words: Words) -> int:
    """For commands that return one element from either end of a list."""
    values = _list(context.store.peek(words[1]))
    return max(element(values[0]), element(values[-1])) if values else 0


def _list(value: Any) -> Any:
    return value if isinstance(value, (RedisList, list, PackedList)) else ()


def _some(values: Iterator[object], size: int, words: Words) -> int:
    """Estimate `words[2]` elements from the first few, or one element if there is no count."""
    if len(words) == 2:
        return element(next(values, None))
    return _sampled(values, min(size, integer(words[2])))


def _sampled(values: Iterator[object], count: int) -> int:
    """Estimate `count` elements from the first few."""
    if count <= 0:
        return 0
    weights = [element(value) for value in islice(values, _SAMPLES)]
    return count * (sum(weights) // len(weights) + _ELEMENT_BYTES)
