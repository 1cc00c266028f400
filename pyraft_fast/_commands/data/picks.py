"""Picks random elements.

Write handlers and scripts can call these commands, and must get the same result on every node.
Elements are therefore drawn by their position in an order that all nodes share.
"""

from collections.abc import Callable
from typing import Any

from pyraft_fast._base.limits import ARGC_MAX
from pyraft_fast._native._elements import draw_keys, keys_at
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import OUT_OF_RANGE
from pyraft_fast.errors import CommandError


def pick_places(context: Context, size: int, count: int) -> list[int]:
    """Draw `count` random positions among `size` elements.

    A positive `count` gives at most that many distinct positions. A negative one allows repeats.
    """
    return _places(context.random.random, size, count)


def _places(random: Callable[[], float], size: int, count: int) -> list[int]:
    if not size:
        return []
    if count < 0:
        if -count > ARGC_MAX:
            raise CommandError(OUT_OF_RANGE)
        return [int(random() * size) for _ in range(-count)]
    if count >= size:
        return list(range(size))
    moved: dict[int, int] = {}  # a shuffle that only records the positions it draws
    found = []
    for at in range(count):
        drawn = at + int(random() * (size - at))
        found.append(moved.get(drawn, drawn))
        moved[drawn] = moved.get(at, at)
    return found


def pick_keys(context: Context, elements: dict[Any, Any], count: int) -> list[Any]:
    """Random keys of a dict; `count` is as for `pick_places`.

    Finding a key by its rank takes a pass over the dict once a key has been deleted. A read that
    runs on this node alone does not have to match the others, so it skips that pass.
    """
    random = context.random.random
    if abs(count) <= ARGC_MAX and not context.store.watches.runs_replicated():
        drawn = draw_keys(elements, abs(count), count < 0, random)
        if drawn is not None:
            return drawn
    return keys_at(elements, _places(random, len(elements), count))


def pick_key(context: Context, elements: dict[Any, Any]) -> Any:
    """One random key of a dict that is not empty."""
    return pick_keys(context, elements, -1)[0]
