"""Sort keys order values as Python does, and `SortedEntries` acts like a sorted set."""

import bisect
import math
import random
from datetime import UTC, date, time, timedelta, timezone
from decimal import Decimal
from itertools import product
from typing import Any

import pytest

from pyraft_fast._native._index import SortedEntries, entry_end, name_in, sort_key

WHOLE = [0, 1, 255, 2**53 - 1, 2**53, 2**53 + 1, 2**63 - 1, 2**128 - 1, 2**128, 10**400]
FLOATS = [0.0, 5e-324, 0.1, 1.0, 2.0**53, 2.0**128, 1.7e308, math.inf]
DECIMALS = ["0.1", "0.10", "1e-999", "1e400", "1e999", "0." + "3" * 40, "0." + "3" * 41, "Infinity"]
NUMBERS = [*WHOLE, *FLOATS, *map(Decimal, [*DECIMALS, f"{2**60}.5", f"{2**60}.1", 2**60])]
EAST = timezone(timedelta(hours=2))
ORDERS = [
    [True, *NUMBERS, *(n.copy_negate() if type(n) is Decimal else -n for n in NUMBERS)],
    ["", "\0", "\0\0", "\0a", "\1", "a", "a\0", "a\1", "é", "\udc80", "\uffff", "😀"],
    [b"", b"\0", b"\0\xff", b"\0\1", b"\xff", b"\xff\0"],
    [date.min, date(1970, 1, 1), date.max],
    [timedelta.min, -timedelta.resolution, timedelta(), timedelta.max],
    [time(1, tzinfo=EAST), time(0, tzinfo=UTC), time(2, tzinfo=EAST)],
    [("a", 2), ("a", 10), ("a\0", 1), ("b", -1)],
]


@pytest.mark.parametrize("values", ORDERS)
def test_sort_keys_compare_like_their_values(values: list[Any]) -> None:
    for one, other in product(values, repeat=2):
        first, second = sort_key(one), sort_key(other)
        assert (first < second, first == second) == (one < other, one == other), (one, other)
        assert first == second or not second.startswith(first)


@pytest.mark.parametrize("name", ["", "a", "\0é\udc80", "x" * 254, "x" * 255, "x" * 7000], ids=len)
def test_an_entry_ends_with_its_name(name: str) -> None:
    assert name_in(sort_key(5) + entry_end(sort_key(-1), name)) == name


@pytest.mark.parametrize("seed", range(3))
def test_sorted_entries_act_like_a_sorted_list(seed: int) -> None:
    rng, entries, model = random.Random(seed), SortedEntries(), []

    def draw() -> bytes:
        return rng.randbytes(1) + b"x" * rng.choice([0, 1, 40, 200, 2000])

    for step in range(3000):
        entry, at = draw(), rng.randrange(len(model) + 1)
        if rng.random() < (0.3 if step < 2000 else 0.9):
            entry = model[at] if at < len(model) else entry
            entries.discard(entry)
            model = [one for one in model if one != entry]
        else:
            entries.add(entry)
            if entry not in model:
                bisect.insort(model, entry)
        first, end, limit = draw(), draw(), rng.choice([0, 1, 7, 10**6])
        wanted = model[bisect.bisect_left(model, first) : bisect.bisect_left(model, end)]
        assert (entries.size, first in entries) == (len(model), first in model)
        assert entries.count(first, end) == len(wanted)
        assert entries.between(first, end, False, limit) == wanted[:limit]
        assert entries.between(first, end, True, limit) == wanted[::-1][:limit]


@pytest.mark.parametrize("sampled", [0, 1, 300])
def test_deferred_entries_end_up_in_order(sampled: int) -> None:
    rng, entries = random.Random(sampled), SortedEntries()
    wanted = [rng.randbytes(8) + b"x" * rng.choice([0, 40, 2000]) for _ in range(2000)]
    for at, entry in enumerate(wanted):
        if at == sampled:
            entries.defer()
        entries.add(entry)
    while entries.merge():
        continue
    entries.discard(wanted.pop())
    assert entries.between(b"", b"\xff" * 9, False, 10**6) == sorted(wanted)
    assert entries.size == entries.count(b"", b"\xff" * 9) == len(wanted)
