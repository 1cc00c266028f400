"""An operation inside a loop costs the same, however much the command has done before.

We count the lines of Python that run, and the values that compiled code compares.
"""

from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from itertools import islice
from typing import Any

import pytest

from pyraft_fast import Index, Machine, Table, Timers, read, write
from tests.support.samples import sample
from tests.support.work import lines_run
from tests.unit.machines.bench import Bench, Flight

SMALL = 30
GROWTH_MAX = 14  # for ten times the steps; a loop whose steps grow too shows 30 to 100
NOON = datetime(2100, 1, 1, 12, tzinfo=UTC)


@dataclass
class Row:
    number: int
    group: int
    tags: list[int]

    @property
    def double(self) -> int:
        return 2 * self.number


def row(number: int) -> Row:
    return Row(number, number // 3, [number, -number])


class Shop(Machine):
    rows: Table[int, Row]
    by_number: Index[Row] = Index("rows", "number", unique=True)
    by_group: Index[Row] = Index("rows", "group", "number")
    by_tag: Index[Row] = Index("rows", "tags")
    by_key: Index[Row] = Index.by_key("rows")
    others: Table[int, Row]
    by_double: Index[Row] = Index("others", "double")
    numbers: Table[int, int]
    by_value: Index[int] = Index("numbers")
    prices: Table[Decimal, int]
    counts: Counter[int]
    lists: defaultdict[int, list[int]]
    timers: Timers

    @write
    def nothing(self) -> None: ...

    @write
    def move(self, key: int) -> None:
        self.rows[key].group += 1

    @read
    def size(self) -> int:
        return len(self.rows) + self.by_number.count()

    @write
    def step(self, name: str, key: int) -> None:
        WRITES[name](self, key)
        look(self, key)


def look(m: Any, key: int) -> None:
    """Use everything that has to know of the command's changes."""
    for table in (m.rows, m.numbers, m.timers):
        len(table), next(iter(table), None), next(reversed(table), None)
    for index in (m.by_number, m.by_tag, m.by_double, m.by_value):
        index.keys(limit=1), index.keys(limit=1, reverse=True)
    m.by_group.count()


Step = Callable[[Any, int], object]
READS: dict[str, Step] = {
    "getitem": lambda m, key: (m.rows[key], m.others[key], m.counts[key], m.lists[key]),
    "get": lambda m, key: (m.rows.get(key), key in m.rows, m.prices.get(Decimal(f"{key}.00"))),
    "len": lambda m, key: (bool(m.rows), len(m.rows.keys()), len(m.counts)),
    "first": lambda m, key: ([*islice(m.rows.values(), 2)], next(reversed(m.rows.items()))),
    "positions": lambda m, key: (m.rows.values()[0], m.rows.items()[-1]),
    "views": lambda m, key: (key in m.rows.keys(), (key, 0) in m.rows.items()),  # noqa: SIM118
    "seconds_left": lambda m, key: m.rows.seconds_left(key),
    "index get": lambda m, key: (m.by_number.get(key), m.by_double.get(2 * key)),
    "index values": lambda m, key: (m.by_group[key // 3].values(), m.by_tag[key].items()),
    "index first": lambda m, key: (m.by_key.values(limit=2, offset=1), bool(m.by_group[key])),
    "index count": lambda m, key: (m.rows[key], m.by_number.count(low=key), m.by_tag.count()),
    "index page": lambda m, key: m.by_key.page(after=m.by_key.page(limit=1).next, limit=2),
    "index where": lambda m, key: m.by_group[key // 3].page_items(where=lambda one: one.tags),
    "timers": lambda m, key: (m.timers.get(key), key in m.timers, len(m.timers)),
    "other": lambda m, key: m.other(Shop).size(),
}
WRITES: dict[str, Step] = {
    "insert": lambda m, key: m.rows.update({key + 10**6: row(key + 10**6)}),
    "replace": lambda m, key: m.rows.set(key, row(key + 10**6), keep_expiry=True),
    "in place": lambda m, key: setattr(m.by_number.get(key), "number", key + 10**6),
    "in a list": lambda m, key: m.rows[key].tags.append(7),
    "in a property": lambda m, key: setattr(m.others[key], "number", key + 10**6),
    "numbers": lambda m, key: (
        m.numbers.set(key, -key, keep_expiry=False),
        m.numbers.update({key + 10**6: key}),
    ),
    "setdefault": lambda m, key: m.rows.setdefault(key + 10**6, row(key + 10**6)),
    "pop": lambda m, key: m.rows.pop(key),
    "popitem": lambda m, key: m.rows.popitem(),
    "pop first": lambda m, key: m.rows.pop(next(iter(m.rows))),
    "pop by index": lambda m, key: m.rows.pop(m.by_number.keys(limit=1)[0]),
    "move to end": lambda m, key: m.rows.update({key: m.rows.pop(key)}),
    "add and clear": lambda m, key: (m.numbers.update({-key: 1}), m.numbers.clear()),
    "expire": lambda m, key: m.rows.expire(key, 100),
    "spellings": lambda m, key: m.prices.update({Decimal(f"{key}.50"): 1}),
    "containers": lambda m, key: (m.counts.update([key]), m.lists[-key].append(len(m.counts))),
    "timers set": lambda m, key: (m.timers.after(5).nothing(), m.timers.at(NOON).nothing()),
    "timers cancel": lambda m, key: m.timers.cancel(key),
    "other write": lambda m, key: m.other(Shop).move(key),
}


def filled(size: int, has_expiry: bool) -> Bench:
    """Has the keys from 0 to `size`. With expiry, as many before them are still to be removed."""

    def fill(m: Any) -> None:
        for key in range(-size if has_expiry else 0, size + 1):
            m.rows[key], m.others[key], m.numbers[key] = row(key), row(key), key
            m.prices[Decimal(key)] = m.counts[key] = 1
            m.timers.after(1000, key=key).nothing()
            for table in (m.rows, m.others, m.numbers) if has_expiry else ():
                table.expire(key, 1 if key < 0 else 1000)

    bench = Bench(Shop)
    bench(fill)
    bench(lambda m: (look(m, 0), m.prices.get(Decimal("0.5"))))  # builds the indexes
    bench.store.begin_read(2000)
    return bench


def check_growth(work: Callable[[int], tuple[int, ...]]) -> None:
    for small, large in zip(work(SMALL), work(10 * SMALL), strict=True):
        assert large <= GROWTH_MAX * small


def work_of_loop(step: Step, size: int, has_expiry: bool, is_write: bool) -> tuple[int, int]:
    bench, comparisons = filled(size, has_expiry), []

    def loop(m: Any) -> None:
        for key in range(size):
            step(m, key)
            if is_write:
                look(m, key)
        followers = [table.own_changes for table in (m.rows, m.others) if table.own_changes]
        comparisons.extend(follower.watch.comparisons for follower in followers)

    return lines_run(lambda: (bench if is_write else bench.directly)(loop)), sum(comparisons)


@pytest.mark.parametrize("has_expiry", sample(1, [True, False]))
@pytest.mark.parametrize("name", READS)
def test_a_loop_in_a_read_is_linear(name: str, has_expiry: bool) -> None:
    check_growth(lambda size: work_of_loop(READS[name], size, has_expiry, False))


@pytest.mark.parametrize("has_expiry", sample(1, [False, True]))
@pytest.mark.parametrize("name", [*READS, *WRITES])
def test_a_loop_in_a_write_is_linear(name: str, has_expiry: bool) -> None:
    check_growth(lambda size: work_of_loop({**READS, **WRITES}[name], size, has_expiry, True))


@pytest.mark.parametrize("name", sample(4, WRITES))
def test_calls_cost_the_same_however_many_are_in_flight(name: str) -> None:
    def work(size: int) -> tuple[int]:
        flight = Flight(filled(size, has_expiry=False))

        def send() -> None:
            for key in range(size):
                flight.compute(["shop.step", name, key])
                flight.apply(key % 2)

        return (lines_run(send),)

    check_growth(work)


def test_a_query_computes_nothing_for_values_that_the_command_keeps() -> None:
    def work(size: int) -> tuple[int]:
        kept: list[Row] = []

        def step(m: Any, key: int) -> None:
            kept.extend(m.by_group[key // 3].values() + m.by_double[2 * key].values())

        return work_of_loop(step, size, False, False)[:1]

    check_growth(work)
