"""Fuzz snapshot items against their twin: python -m tests.fuzz.fuzz_items --count N

Most items can be encoded, and some are slightly invalid. Chunks are small enough to hit every
boundary case. The seed decides everything. The exit status is 1 if they differ.
"""

import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from random import Random
from typing import Any

from pyraft_fast._native._entry import Chunks
from pyraft_fast.errors import RaftException
from tests.fuzz.command import run
from tests.fuzz.fuzz_entry import random_value
from tests.support.twins import items_twin

ODD = ({1}, 2**64, -(2**63) - 1, "\ud800", {1.5: 1}, {"a": [{2}]}, object, deque([1, "a"]))
SIZES = (31, 32, 255, 256, 65535, 65536)


def taken(
    items: Iterable[Any], bytes_max: int, item_bytes_max: int = items_twin.ITEM_BYTES_MAX
) -> Iterator[tuple[int, bytes]]:
    """Chunks one by one, as a snapshot takes them."""
    chunks = Chunks(items, bytes_max, item_bytes_max=item_bytes_max)
    count, payload = chunks.take()
    while count:
        yield count, payload
        count, payload = chunks.take()


def outcome(
    function: Callable[..., Iterator[tuple[int, bytes]]], items: Iterable[Any], *bounds: int
) -> tuple[list[tuple[int, bytes]], tuple[type, str] | None]:
    """Return the chunks, and the error that follows them, if any."""
    found: list[tuple[int, bytes]] = []
    try:
        for chunk in function(items, *bounds):
            found.append(chunk)
    except RaftException as error:
        return found, (type(error), str(error))
    return found, None


def random_part(rng: Random) -> Any:
    kind = rng.random()
    if kind < 0.02:
        return rng.choice(ODD)
    if kind < 0.1:
        return rng.choice(("x", "é", b"\0")) * rng.choice(SIZES)
    if kind < 0.12:
        return deep(rng)
    return random_value(rng)


def deep(rng: Random) -> Any:
    value: Any = 1
    for _ in range(rng.randrange(29, 35)):
        value = [value]
    return value


def random_item(rng: Random) -> tuple[Any, Any, Any, Any]:
    key = random_part(rng) if rng.random() < 0.1 else f"key:{rng.randrange(1000)}"
    code = random_part(rng) if rng.random() < 0.05 else rng.randrange(8)
    value = random_part(rng) if rng.random() < 0.5 else "v" * rng.randrange(80)
    deadline = random_part(rng) if rng.random() < 0.05 else rng.choice((None, 1 << 40))
    return key, code, value, deadline


def difference(rng: Random) -> str:
    """Compare the chunks of one random list; "" when both agree."""
    items: Any = [random_item(rng) for _ in range(rng.choice((0, 1, 2, 5, 20)))]
    bytes_max = rng.choice((0, 5, rng.randrange(100), rng.randrange(2000), 1 << 20))
    bounds = [bytes_max]
    if rng.random() < 0.5:
        bounds.append(rng.choice((rng.randrange(400), rng.randrange(5000))))
    got, wanted = (outcome(make, items, *bounds) for make in (taken, items_twin.chunks))
    return "" if alike(got, wanted) else f"Chunks({items}, {bounds}) are {got}, not {wanted}"


def alike(got: Any, wanted: Any) -> bool:
    """Return whether both outcomes match, apart from how much precedes an error.

    The compiled encoder may emit parts of a value before it reaches an element that cannot be
    encoded, while the twin fails before emitting any. If both the key and the value are bad, the
    two may blame different ones.
    """
    (chunks, error), (others, other) = got, wanted
    if error is None or other is None:
        return bool(got == wanted)
    shorter = min(len(chunks), len(others))
    return bool(chunks[:shorter] == others[:shorter] and error[0] is other[0])


if __name__ == "__main__":
    sys.exit(run(__doc__, difference, 100_000))
