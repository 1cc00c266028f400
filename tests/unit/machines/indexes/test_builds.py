"""A node builds complete indexes and sums of a table, whatever the log changes meanwhile.

A leader makes random writes. A follower stores them before, between and after the steps of its
work. The oracle is a loop over the follower's table.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, make_dataclass
from decimal import Decimal
from random import Random
from typing import Any

import pytest

from pyraft_fast import Index, Machine, Table, Timers, write
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast.errors import Duplicate
from pyraft_fast.machines._versions.comparing.evidence import Inspection
from pyraft_fast.machines._versions.serving.conversion import TableConverter
from tests.support.samples import sample
from tests.unit.machines.bench import Bench, machine

KEYS = 12
SEEDS = sample(3, range(60))


@dataclass
class Order:
    customer: str
    cents: int
    tags: list[str]
    code: int | None

    @property
    def is_large(self) -> bool:
        return self.cents > 1


class Shop(Machine):
    orders: Table[int, Order]
    by_customer: Index[Order] = Index("orders", "customer", sums="cents")
    by_tag: Index[Order] = Index("orders", "tags")
    by_code: Index[Order] = Index("orders", "code", unique=True)
    by_id: Index[Order] = Index.by_key("orders", sums="cents")
    # With an indexed property, a node remembers more of each item. So that has its own table.
    archive: dict[int, Order]
    by_size: Index[Order] = Index("archive", "is_large")
    prices: dict[Decimal, int]
    by_price: Index[int] = Index("prices")
    timers: Timers

    @write
    def remind(self) -> None: ...

    @write
    def cancel(self) -> None: ...


def change(m: Any, rng: Random) -> None:
    """Change one item of each table. Values are few, so items often come back as they were."""
    key = rng.randrange(KEYS)
    order = Order(
        rng.choice("aab"), rng.choice([1, 1, 2]), ["x", "y"][: key % 3], rng.choice([key, key, 0])
    )
    price = Decimal(f"{key}.{'0' * rng.randrange(3)}")
    roll = rng.randrange(100)
    if roll < 50:
        m.orders.set(key, order, keep_expiry=False)
        m.archive[key] = Order(order.customer, order.cents, [], None)
        m.prices[price] = order.cents
        later = m.timers.at(m.now.replace(2100, 1, order.cents, 0, 0, 0, 0), key=key)
        (later.remind if order.customer == "a" else later.cancel)()
    elif roll < 85:
        for table in (m.orders, m.archive):
            table.pop(key, None)
        m.prices.pop(price, None)
        m.timers.cancel(key)
    elif roll == 99:
        for table in (m.orders, m.archive, m.prices):
            table.clear()
    elif key in m.orders and roll < 92:
        m.orders.expire(key, 1)
    elif key in m.orders:
        m.orders[key].cents = order.cents


class Replay:
    """A leader with some items, and a follower that has just loaded them."""

    def __init__(self, rng: Random) -> None:
        self.rng = rng
        self.leader = Bench(Shop).migrate()
        self.write(2 * KEYS)
        self.follower = Bench(Shop, before=self.leader)
        self.leader.followers.append(self.follower)

    def write(self, count: int) -> None:
        for _ in range(count):
            time_ms = self.leader.store.now_ms + self.rng.randrange(300)
            for bench in (self.leader, *self.leader.followers):
                bench.store.begin(time_ms)
            with suppress(Duplicate):
                self.leader(lambda m: change(m, self.rng))

    def interleave(self, step: Callable[[], object]) -> None:
        """Write before each step, including the first, and after the last, which returns false."""
        while True:
            self.write(self.rng.randrange(5))
            if not step():
                break
        self.write(self.rng.randrange(5))


def compare_with_loops(m: Any) -> None:
    def ordered(table: Any, field: Callable[[Any], Any]) -> list[Any]:
        return sorted(table, key=lambda key: (field(table[key]), key))

    orders = dict(m.orders.items())
    assert m.by_customer.keys() == ordered(orders, lambda order: order.customer)
    assert m.by_code.keys() == ordered(orders, lambda order: order.code)
    assert m.by_id.keys() == sorted(orders)
    assert m.by_tag["y"].keys() == sorted(key for key in orders if "y" in orders[key].tags)
    assert m.by_id.sum("cents") == sum(order.cents for order in orders.values())
    assert m.by_customer["a"].sum("cents") == sum(
        order.cents for order in orders.values() if order.customer == "a"
    )
    assert m.by_size.keys() == ordered(m.archive, lambda order: order.is_large)
    assert m.by_price.keys() == ordered(m.prices, int)
    assert [key for key in range(KEYS) if Decimal(key) in m.prices] == sorted(m.prices)
    assert m.timers.by_due.keys() == ordered(m.timers, lambda timer: timer.due)
    assert m.timers.by_command.keys() == ordered(m.timers, lambda timer: timer.command)
    due = m.timers.earliest(2**45, KEYS)
    assert [key for key, *_ in due] == m.timers.by_due.keys()


@pytest.mark.parametrize("seed", SEEDS)
def test_indexes_have_every_item_that_was_written_during_their_build(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = Random(seed)
    monkeypatch.setattr(thresholds, "cleared_items_min", 4)
    for _ in range(8):
        monkeypatch.setattr(thresholds, "index_step_items", rng.choice([1, 3, 8, 100]))
        replay = Replay(rng)
        follower = replay.follower
        follower.lineage.start_indexes()
        replay.interleave(follower.store.background_jobs.do_some)
        follower.directly(compare_with_loops)

        # If the follower now takes over, its unique index must know every code.
        for code in follower.directly(lambda m: [order.code for order in m.orders.values()]):
            with pytest.raises(Duplicate):
                follower(lambda m, code=code: m.orders.update({KEYS: Order("c", 1, [], code)}))


@pytest.mark.parametrize("seed", SEEDS)
def test_a_conversion_has_the_last_value_of_every_item(seed: int) -> None:
    replay = Replay(Random(seed))
    table = replay.follower.lineage.newest.tables["orders"]
    converter = TableConverter(table, lambda name, stored: (name, stored), table.store_name)
    converter.follow()
    sent = {}

    def step() -> bool:
        sent.update(converter.take() for _ in range(3) if converter.left)
        return converter.left > 0

    replay.interleave(step)
    converter.begin_switch()
    converted = sent | converter.values
    assert [converted[name] for name in table.data] == list(table.data.items())


@pytest.mark.parametrize("seed", SEEDS)
def test_an_inspection_checks_the_last_value_of_every_item(seed: int) -> None:
    rng = Random(seed)
    replay = Replay(rng)
    table = replay.follower.lineage.newest.tables["orders"]
    passed = {}

    def check(name: str) -> str:
        if rng.random() < 0.2:
            return "not yet"
        passed[name] = table.data[name]
        return ""

    inspection = Inspection(table, check)
    replay.interleave(lambda: inspection.first_problem(()))
    while inspection.first_problem(()):
        continue
    assert [passed[name] for name in table.data] == list(table.data.values())


def invoices(**defaults: int) -> Any:
    fields = [("net", int), *((name, int, value) for name, value in defaults.items())]
    indexes = {f"by_{name}": Index("t", name) for name in defaults}
    return machine({"t": dict[str, make_dataclass("Invoice", fields)]}, indexes)


def replaying_a_first_default() -> Bench:
    """A node whose class has `vat = 7` replays the entry in which a release has added `vat = 19`.

    It has built its indexes from a snapshot that is older than both releases.
    """
    first = Bench(invoices()).migrate()
    first(lambda m: m.t.update(a={"net": 100}))
    second, third = Bench(invoices(vat=19), before=first), Bench(invoices(vat=7), before=first)
    third.versions.examine()
    assert third.directly(lambda m: m.by_vat.count()) == 1
    third.versions.apply(third.node, next(iter(second.versions.local_entries(second.lineage))))
    return third


def test_an_index_follows_a_default_that_the_log_brings_after_its_build() -> None:
    run = replaying_a_first_default()
    assert run.directly(lambda m: (m.t["a"].vat, m.by_vat[19].keys())) == (19, ["a"])
    assert run.directly(lambda m: m.by_vat[7].keys()) == []


def test_an_undone_handler_leaves_no_entry_of_an_item_that_lacks_a_default() -> None:
    run = replaying_a_first_default()
    assert run.directly(lambda m: m.by_vat.count()) == 1
    run.store.journal.begin()
    for vat in (1, 2):
        run.directly(lambda m, vat=vat: setattr(m.t["a"], "vat", vat))
    run.store.undo()
    assert run.directly(lambda m: (m.by_vat.keys(), m.by_vat[19].count())) == (["a"], 1)
