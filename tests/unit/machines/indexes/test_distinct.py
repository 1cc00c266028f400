"""`distinct` lists what a loop over the dict would find, and reads one item for each value."""

import random
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from enum import Enum
from typing import Any

import pytest

from pyraft_fast import Index, Machine, Table, read, write
from pyraft_fast.testing import Cluster
from tests.support.work import lines_run
from tests.unit.machines.bench import Bench

NOON = datetime(2027, 5, 1, 12, tzinfo=UTC)
TENANTS = ["", "a", "a\0", "ab", "b", None]


class State(Enum):
    OPEN = 1
    PAID = 2


@dataclass
class Order:
    tenant: str | None
    state: State | None = None
    cents: int = 1
    at: datetime = NOON
    tags: tuple[str, ...] = ()

    @property
    def is_large(self) -> bool:
        return self.cents > 2


class Shop(Machine):
    orders: Table[int, Order]
    by_tenant: Index[Order] = Index("orders", "tenant", "state", sums="cents")
    by_time: Index[Order] = Index("orders", "at")
    by_tag: Index[Order] = Index("orders", "tags")
    by_size: Index[Order] = Index("orders", "is_large")
    stock: dict[tuple[str, int], int]
    by_shelf: Index[int] = Index.by_key("stock")
    prices: dict[str, int]
    by_name: Index[int] = Index.by_key("prices")
    by_price: Index[int] = Index("prices")

    @write
    def add(self, tenant: str, cents: int, seconds: float | None = None) -> None:
        self.orders[cents] = Order(tenant, cents=cents)
        self.orders.expire(cents, seconds)

    @read
    def totals(self) -> dict[str, int]:
        return {name: self.by_tenant[name].sum("cents") for name in self.by_tenant.distinct()}


def ordered(values: Any) -> list[Any]:
    return sorted({*values}, key=lambda one: (one is not None, getattr(one, "value", one)))


def compare(m: Shop) -> None:
    orders = [*m.orders.values()]
    tenants = ordered(one.tenant for one in orders)
    assert m.by_tenant.distinct() == tenants
    assert m.by_tenant.distinct(reverse=True, limit=3) == tenants[::-1][:3]
    assert m.by_tenant.distinct(low="a", high="ab") == [t for t in tenants if t and t <= "ab"]
    for tenant in TENANTS:
        states = ordered(one.state for one in orders if one.tenant == tenant)
        assert m.by_tenant[tenant].distinct() == states
    assert m.by_time.distinct() == ordered(one.at for one in orders)
    assert m.by_tag.distinct() == ordered(tag for one in orders for tag in one.tags)
    assert m.by_size.distinct() == ordered(one.is_large for one in orders)
    assert m.by_shelf.distinct() == ordered(shelf for shelf, _ in m.stock)
    assert m.by_shelf["a"].distinct() == ordered(at for shelf, at in m.stock if shelf == "a")
    assert m.by_name.distinct() == sorted(m.prices)
    assert m.by_price.distinct() == ordered(m.prices.values())


@pytest.mark.parametrize("seed", range(3))
def test_the_values_follow_stored_and_uncommitted_changes(seed: int) -> None:
    rng, run = random.Random(seed), Bench(Shop)

    def change(m: Shop) -> None:
        for _ in range(rng.randrange(4)):
            at, tags = NOON + timedelta(rng.randrange(3)), rng.sample("xyz", rng.randrange(3))
            state = rng.choice([*State, None])
            order = Order(rng.choice(TENANTS), state, rng.randrange(5), at, (*tags,))
            m.orders[rng.randrange(12)] = order
            m.orders.pop(rng.randrange(24), None)
            m.orders.get(rng.randrange(12), order).tenant = rng.choice(TENANTS)
            m.stock[rng.choice(["a", "ab"]), rng.randrange(-2, 9)] = 1
            m.prices[rng.choice(["a", "ab", "b"])] = rng.randrange(3)
        compare(m)

    for _ in range(40):
        run(change)
        run.directly(compare)


def test_one_read_sums_all_tenants_without_their_expired_items() -> None:
    with Cluster(Shop, nodes=1) as cluster:
        for arguments in [("acme", 1), ("acme", 2), ("globex", 4), ("initech", 8, 60)]:
            cluster[Shop].add(*arguments)
        assert cluster[Shop].totals() == {"acme": 3, "globex": 4, "initech": 8}
        cluster.pass_time(61)
        assert cluster[Shop].totals() == {"acme": 3, "globex": 4}


def test_the_cost_does_not_depend_on_the_number_of_items() -> None:
    def cost(count: int) -> int:
        run = Bench(Shop)
        run(lambda m: m.orders.update({at: Order("ab"[at % 2]) for at in range(count)}))
        assert run.directly(lambda m: m.by_tenant.distinct()) == ["a", "b"]
        return lines_run(lambda: run.directly(lambda m: m.by_tenant.distinct()))

    assert 0 < cost(500) == cost(4)


def test_a_subscript_must_leave_a_field() -> None:
    with pytest.raises(TypeError, match="no field is left"):
        Bench(Shop)(lambda m: m.by_time[NOON].distinct())
