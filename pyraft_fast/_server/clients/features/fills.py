"""Foresees how many blocked clients a write can serve, before it has run.

In Redis, the LPOP of the pipeline `RPUSH jobs a`, `LPOP jobs` finds nothing if a worker is blocked
on that key. Here both commands would be in the log before the worker is woken. So the dispatcher
has the worker's attempt proposed between them (`Waits.serve_ahead`). A number that is too high
costs attempts that find nothing, and their clients keep their places.
"""

import sys
from collections.abc import Callable, Container
from typing import Final, NamedTuple

from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._store.words import Words
from pyraft_fast.errors import CommandError


class Fill(NamedTuple):
    """An awaited key to which a write in flight may add so many elements."""

    target: int
    key: object
    elements: int


def _one(words: Words) -> int:
    return 1


def _each_argument(words: Words) -> int:
    return len(words) - 2


def _each_pair(words: Words) -> int:
    return len(words) // 2 - 1


def _any_number(words: Words) -> int:
    return sys.maxsize


# The built-in commands that can fill an empty list or sorted set, or add to a stream. Each has the
# position of that key, and the most elements that it adds.
FILLS: Final[dict[str, tuple[int, Callable[[Words], int]]]] = {
    **dict.fromkeys(("lpush", "rpush"), (1, _each_argument)),
    **dict.fromkeys(("zadd", "geoadd"), (1, _each_pair)),
    **dict.fromkeys(("xadd", "zincrby"), (1, _one)),
    **dict.fromkeys(("lmove", "rpoplpush", "blmove", "brpoplpush"), (2, _one)),
    **dict.fromkeys(("rename", "renamenx", "copy"), (2, _any_number)),
    **dict.fromkeys(("zunionstore", "zinterstore", "zdiffstore"), (1, _any_number)),
    **dict.fromkeys(("zrangestore", "restore"), (1, _any_number)),
    "sort": (-1, _any_number),
}


def fills_of(command: BoundCommand, words: Words, awaited: Container[object]) -> list[Fill]:
    """Foresee a write in FILLS. A script or handler may add one element to each key it names."""
    if not command.runs_program:
        place, count = FILLS[command.name]
        key = words[place]
        return [Fill(command.target, key, count(words))] if key in awaited else []
    try:
        return [
            Fill(command.target, key, 1) for key in command.spec.keys.of(words) if key in awaited
        ]
    except CommandError:
        return []
