"""Sort keys order values as Python does, and `SortedEntries` acts like a sorted set."""

import bisect
import math
import random
from datetime import UTC, date, time, timedelta, timezone
from decimal import Decimal, localcontext
from itertools import product
from typing import Any
from uuid import UUID

import pytest

from pyraft_fast._native._index import (
    SortedEntries,
    Total,
    entry_end,
    integer_end,
    integers_order,
    key_order,
    name_in,
    sort_key,
    uuid_order,
    with_summand,
)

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


@pytest.mark.parametrize(
    "name", ["", "a", "\0é\udc80", *("x" * n for n in (252, 253, 254, 255, 7000))], ids=len
)
def test_an_entry_ends_with_its_name(name: str) -> None:
    entry = sort_key(5) + entry_end(sort_key(-1), name)
    assert name_in(entry) == name_in(with_summand(entry, "-1.50")) == name


def test_a_sort_key_from_a_name_is_that_of_the_key() -> None:
    for number in (0, 7, 2**32 + 1, 10**15 - 1):
        end = integer_end(str(number))
        assert end[:-1] == sort_key(number)
        assert name_in(end) == name_in(with_summand(end, "1")) == str(number)
        assert integers_order(f"[7,{number}]", 2) == sort_key((7, number))
    assert not any(map(integer_end, ["", "07", "-1", "1.0", "1\0", "٣", str(10**15)]))
    for name in ("", "[7]", "[7,-1]", "[7,1.5]", "[7,1,2]", '[7,"1"]', "[7,1]\0", "[7,]"):
        assert integers_order(name, 2) is None

    rng = random.Random(1)
    edges = [2**bits + step for bits in range(128) for step in (-1, 0, 1, 2 ** max(bits - 53, 0))]
    for number in (*edges, 2**128 - 1, *(rng.getrandbits(128) for _ in range(500))):
        assert uuid_order(str(key := UUID(int=number))) == key_order(key)
    assert not any(map(uuid_order, ["", key.hex, "g" + str(key)[1:], str(key).replace("-", "0")]))


def draw_entry(rng: random.Random) -> bytes:
    """Entries share starts of many lengths, and some are the start of others."""
    start = rng.choice([b"", b"\xff", b"\xff\xff", b"paid" * 3, b"y" * 300])
    middle = bytes(rng.choices(b"\0\1a\xfe", k=rng.randrange(8)))
    return start + middle + b"x" * rng.choice([0, 0, 1, 40, 253, 600, 2000])


@pytest.mark.parametrize("deferred", [0, 1, 3000])
def test_sorted_entries_act_like_a_sorted_list(deferred: int) -> None:
    """The tree grows to four levels, and is then emptied."""
    rng, entries = random.Random(deferred), SortedEntries()
    model = [*dict.fromkeys(draw_entry(rng) for _ in range(deferred))]
    model += [b"z" + b"\0" * count for count in range(min(deferred, 40))]
    entries.defer()
    for entry in model:
        entries.add(entry)
    while entries.merge(50):
        continue
    model.sort()

    step = 0
    while (step := step + 1) < 2000 or model:
        entry = draw_entry(rng)
        is_removed = rng.random() < (0.2 if step < 2000 else 0.95)
        if is_removed and model and rng.random() < 0.9:
            entry = rng.choice(model)
        (entries.discard if is_removed else entries.add)(entry)
        at = bisect.bisect_left(model, entry)
        model[at : bisect.bisect_right(model, entry)] = [] if is_removed else [entry]
        assert (entries.size(), entry in entries) == (len(model), not is_removed)
        if step % 10 == 0:
            compare(rng, entries, model)


def compare(rng: random.Random, entries: SortedEntries, model: list[bytes]) -> None:
    first, end, limit = draw_entry(rng), draw_entry(rng), rng.choice([0, 1, 7, 10**6])
    end = rng.choice([end, first + b"\xff", first[:-1] + b"\xfe"])
    wanted = model[bisect.bisect_left(model, first) : bisect.bisect_left(model, end)]
    assert entries.count(first, end) == len(wanted)
    for reverse, ordered in enumerate((wanted, wanted[::-1])):
        assert entries.between(first, end, reverse, limit) == ordered[:limit]
        assert entries.nth(first, end, reverse, limit) == next(iter(ordered[limit:]), None)
    highest = model[-1] if model else b""
    assert entries.sequences() == 1 + highest.startswith(b"\xff") + highest.startswith(b"\xff\xff")


def test_the_sum_of_a_range_is_that_of_python_with_all_digits() -> None:
    rng, entries, model = random.Random(1), SortedEntries(), {}
    for step in range(6000):
        key = b"%04d" % rng.randrange(4000) + b"." * 20
        if key in model:
            entries.discard(with_summand(key, str(model.pop(key))))
        else:
            exponent = rng.choice([0, -2, -2, rng.randint(-100, 60) if step % 50 == 0 else 1])
            number = rng.randrange(10 ** rng.choice([1, 9, 10, 40]))
            model[key] = Decimal(f"{rng.choice('+-')}{number}E{exponent}")
            entries.add(with_summand(key, str(model[key])))
        if step % 40 == 0:
            first, end = (b"%04d" % rng.randrange(4000) for _ in range(2))
            entries.add_up(first, end, total := Total(), 1)
            with localcontext(prec=300):
                wanted = sum((one for at, one in model.items() if first <= at < end), Decimal())
            assert str(total.value(True)) == str(wanted)


@pytest.mark.parametrize(
    ("summand", "wanted"),
    [
        ("9" * 100, 10**100 - 1), ("1e-100", Decimal("1e-100")), ("-0", 0), ("9" * 101, None),
        ("1E+100", None), ("1E-101", None), ("1E+" + "9" * 18, None), ("-Infinity", None),
    ],
)  # fmt: skip
def test_a_summand_has_at_most_a_hundred_digits_on_either_side(summand: str, wanted: Any) -> None:
    total = Total()
    total.add(with_summand(b"a", summand))
    assert total.value(False) == wanted
