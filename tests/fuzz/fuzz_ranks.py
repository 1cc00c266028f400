"""Fuzz sorted lists against their twin: python -m tests.fuzz.fuzz_ranks --count N

Lists have up to a few thousand entries, with few or many scores. Changes come in bursts that split
and join runs. The seed decides everything. The exit status is 1 if they differ.
"""

import sys
from collections.abc import Callable
from math import inf
from random import Random
from typing import Any

from pyraft_fast._native._ranks import Ranks
from tests.fuzz.command import run
from tests.support.twins import ranks_twin

SIZES = (0, 1, 2, 3, 5, 191, 192, 193, 255, 256, 257, 384, 385, 1000, 3000)
SCORES = (0.0, -0.0, 1.0, 1.5, -1.0, 5e-324, -5e-324, 1e308, inf, -inf)
TAILS = ("", "é", "e", "\udc80", "\udcff", "\U0001f600", "\uffee", "\0", "ü" * 9)
BURSTS = (1, 1, 2, 30, 300, 700)

Call = tuple[Any, ...]


def random_score(rng: Random, few: bool) -> float:
    if few or rng.random() < 0.1:
        return rng.choice(SCORES)
    return rng.choice((rng.randrange(-3, 50), rng.uniform(-9, 9), rng.randrange(10**6))) * 1.0


def random_member(rng: Random) -> str:
    return f"{rng.choice(('', 'm', 'é'))}{rng.randrange(3000)}{rng.choice(TAILS)}"


def random_place(rng: Random, size: int) -> int:
    return rng.choice((0, -1, size - 1, size, -size, -size - 1, rng.randint(-size, size)))


def burst(rng: Random, pairs: list[tuple[str, float]], few: bool) -> list[Call]:
    """Calls of one kind in a row; `pairs` is what the list holds."""
    size, count = len(pairs), rng.choice(BURSTS)
    kind = rng.choice(("add", "up", "down", "remove", "move", "low", "high", "pop", "delete"))
    if kind == "add":
        return [("add", random_member(rng), random_score(rng, few)) for _ in range(count)]
    if kind in ("up", "down"):
        sign = 1 if kind == "up" else -1
        return [("add", random_member(rng), sign * 1e7 + sign * step) for step in range(count)]
    if kind == "remove":
        start = rng.randint(0, max(0, size - count))
        gone = rng.choice((rng.sample(pairs, min(size, count)), pairs[start : start + count]))
        return [("remove", *pair) for pair in gone]
    if kind == "move":
        moved = rng.sample(pairs, min(size, count))
        return [("move", *pair, random_score(rng, few)) for pair in moved]
    if kind == "pop":
        return [("pop_at", random_place(rng, size)) for _ in range(min(count, 9))]
    if kind == "delete":
        edges = (rng.randrange(70), 192, size, random_place(rng, size))
        ends = [sorted(rng.choices(edges, k=2)) for _ in range(rng.randrange(1, 6))]
        return [("delete", rng.choice((start, rng.randrange(70))), stop) for start, stop in ends]
    return [("pop_at", 0 if kind == "low" else -1)] * count


def questions(rng: Random, pairs: list[tuple[str, float]], few: bool) -> list[Call]:
    """Return calls that change nothing."""
    size, above = len(pairs), rng.random() < 0.5
    member, score = rng.choice(pairs) if pairs else ("none", 0.0)
    start, stop = random_place(rng, size), random_place(rng, size)
    asked: list[Call] = [
        ("place", member, score),
        ("place", random_member(rng), score),
        ("place_of_score", rng.choice((score, random_score(rng, few))), above),
        ("pairs", start, stop, above),
        ("members", start, stop, above),
        ("flat", start, stop, above),
        ("__getitem__", start),
        ("__len__",),
        ("remove", random_member(rng), score),
        ("move", member + "?", score, 1.0),
    ]
    if len({own for _, own in pairs}) < 2:
        key = rng.choice((member, random_member(rng)))
        text = key.encode("utf-8", "surrogateescape").decode("latin-1")
        asked.append(("place_of_key", text, above))
    return asked


def outcome(function: Callable[..., Any], *args: Any) -> str:
    """Return the result, with signed zeros kept apart, or the error's class."""
    try:
        return repr(function(*args))
    except (ValueError, IndexError) as error:
        return type(error).__name__


def compare(ours: Ranks, twin: ranks_twin.Ranks, calls: list[Call]) -> str:
    for name, *args in calls:
        got, wanted = (outcome(getattr(one, name), *args) for one in (ours, twin))
        if got != wanted:
            return f"{name}{args} is {got[:300]}, not {wanted[:300]}"
    return ""


def difference(rng: Random) -> str:
    """Compare one random history of a list; "" when both agree."""
    few = rng.random() < 0.4
    alike = few and rng.random() < 0.3
    items = [(random_member(rng), random_score(rng, few)) for _ in range(rng.choice(SIZES))]
    if alike:
        items = [(member, 7.0) for member, _ in items]
    ours, twin = Ranks(items), ranks_twin.Ranks(items)
    for _ in range(rng.randrange(1, 12)):
        calls = burst(rng, twin.pairs(0, len(twin)), few)
        if alike:
            calls = [call if call[0] != "add" else (*call[:2], 7.0) for call in calls]
        found = compare(ours, twin, calls)
        found = found or compare(ours, twin, questions(rng, twin.pairs(0, len(twin)), few))
        if found:
            return found
        if rng.random() < 0.2:
            ours = ours.copy()
        if repr(list(ours)) != repr(list(twin)):
            return f"after {calls[-1:]} the lists differ"
    return ""


if __name__ == "__main__":
    sys.exit(run(__doc__, difference, 1_000))
