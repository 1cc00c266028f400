"""A query finds what a loop over its dict would, or says what is wrong with it."""

from dataclasses import dataclass
from datetime import UTC, date, datetime
from math import inf, nan
from typing import Any
from uuid import UUID

import pytest

from pyraft_fast import Index, Machine, read
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast.errors import CommandError
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine

ANN, BOB = UUID(int=1), UUID(int=2)
NOON = datetime(2027, 5, 1, 12, tzinfo=UTC)


@dataclass
class Order:
    customer: UUID
    shipped: datetime | None

    @property
    def shipments(self) -> list[datetime]:
        return [self.shipped] if self.shipped else []


class Shop(Machine):
    orders: dict[str, Order]
    by_customer: Index[Order] = Index("orders", "customer", "shipped")
    by_shipped: Index[Order] = Index("orders", "shipped")
    only_shipped: Index[Order] = Index("orders", "shipments")
    visits: dict[tuple[str, datetime], int]
    by_visit: Index[int] = Index.by_key("visits")

    @read
    def of(self, customer: UUID) -> list[Order]:
        return self.by_customer[customer]  # type: ignore[return-value]


def shop(level: int = LEVEL, noon: datetime = NOON) -> Bench:
    run = Bench(Shop, level=level)
    orders = {"sent": Order(ANN, noon), "open": Order(ANN, None), "bob's": Order(BOB, None)}
    run(lambda m: (m.orders.update(orders), m.visits.update({("ann", noon): 1})))
    return run


def test_an_item_with_none_is_missing_only_from_a_range_of_that_field() -> None:
    run = shop()
    assert run(lambda m: (m.by_customer.keys(), m.by_shipped.count())) == (
        ["open", "sent", "bob's"],
        3,
    )
    assert run(lambda m: m.by_customer.keys(low=BOB)) == ["bob's"]
    assert run(lambda m: m.by_customer.get(BOB)) == Order(BOB, None)
    for bound in ("low", "high"):
        assert run(lambda m, bound=bound: m.by_shipped.keys(**{bound: NOON})) == ["sent"]
    assert run(lambda m: m.only_shipped.keys()) == ["sent"]


@dataclass
class Reading:
    sensor: str
    value: float | None


def readings(level: int = LEVEL) -> Bench:
    index: Index[Reading] = Index("t", "sensor", "value", unique=True)
    run = Bench(
        machine({"t": dict[str, Reading], "by": Index[Reading]}, {"by": index}), level=level
    )
    values = {"one": 1.0, "nan": nan, "low": -inf, "none": None, "nan too": nan}
    run(lambda m: m.t.update({key: Reading("a", value) for key, value in values.items()}))
    return run


def test_an_item_with_nan_is_missing_only_from_a_range_of_that_field() -> None:
    run, order = readings(), ["none", "nan", "nan too", "low", "one"]
    assert run(lambda m: (m.by.keys(), m.by["a"].count())) == (order, 5)
    assert run(lambda m: m.by["a"].keys(high=inf)) == ["low", "one"]
    assert run(lambda m: m.by["a", None].keys()) == ["none"]

    def paged(m: Any, reverse: bool) -> list[str]:
        pages = [m.by.page_items(limit=1, reverse=reverse)]
        while pages[-1].next:
            pages.append(m.by.page_items(after=pages[-1].next, limit=1, reverse=reverse))
        return [page.items[0][0] for page in pages]

    assert run(lambda m: (paged(m, False), paged(m, True))) == (order, order[::-1])
    assert run(lambda m: (setattr(m.t["nan"], "value", 2.0), m.by.keys()[-1])[1]) == "nan"


def test_a_handlers_entry_of_level_11_finds_no_nan() -> None:
    run = readings(11)
    run.store.tracker.is_applying = True
    assert run.directly(lambda m: (m.by["a"].keys(), m.by.count())) == (["none", "low", "one"], 2)


@pytest.mark.parametrize("method", ["values", "keys", "items", "count", "page", "page_items"])
@pytest.mark.parametrize("level", [12, LEVEL])
def test_bounds_need_their_names(method: str, level: int) -> None:
    run = shop(level)
    for given, named in [([ANN], {}), ([ANN, BOB], {}), ([ANN], {"high": BOB}), ([None, BOB], {})]:
        with pytest.raises(TypeError, match=r"write by_customer\[value\].values\(\)"):
            run(lambda m, given=given, named=named: getattr(m.by_customer, method)(*given, **named))


def test_a_handlers_entry_has_two_positional_bounds_only_below_level_13() -> None:
    old, new = shop(12), shop(13)
    old.store.tracker.is_applying = new.store.tracker.is_applying = True
    assert old.directly(lambda m: m.by_customer.keys(ANN, ANN)) == ["open", "sent"]
    assert old.directly(lambda m: m.by_customer.keys(ANN, high=ANN)) == ["open", "sent"]
    with pytest.raises(TypeError, match="no lone positional value"):
        old.directly(lambda m: m.by_customer.keys(ANN))
    with pytest.raises(TypeError, match="no positional values"):
        new.directly(lambda m: m.by_customer.keys(ANN, ANN))


def test_a_handlers_entry_of_level_11_keeps_its_results() -> None:
    run = shop(11)
    run.store.tracker.is_applying = True
    found = run.directly(lambda m: [m.by_customer.keys(ANN), m.by_customer.keys(None, ANN)])
    assert found == [["sent"], ["sent"]]
    assert run.directly(lambda m: m.by_shipped.count(low=NOON.replace(tzinfo=None))) == 1
    with pytest.raises(TypeError, match="over customer and shipped has another type"):
        run.directly(lambda m: m.by_customer["ann"].count())


@pytest.mark.parametrize(
    ("query", "types"),
    [
        (lambda m: m.by_customer[str(ANN)].count(), "str for customer, .* UUID"),
        (lambda m: m.by_customer[[ANN]].count(), "list for customer, .* UUID"),
        (lambda m: m.by_customer[ANN].count(low=date.min), "date for shipped, .* datetime"),
        (lambda m: m.by_shipped.count(high=datetime.max), "without a zone .* with a zone"),
        (lambda m: m.only_shipped.count(low=datetime.min), "without a zone .* with a zone"),
        (lambda m: m.by_visit["ann"].count(low=datetime.min), "without a zone .* with a zone"),
    ],
)
def test_a_bound_of_another_type_is_told_both_types(query: Any, types: str) -> None:
    with pytest.raises(TypeError, match=types):
        shop()(query)


def test_times_without_a_zone_can_be_compared_with_each_other() -> None:
    noon = NOON.replace(tzinfo=None)
    assert shop(noon=noon)(lambda m: m.by_shipped.keys(low=noon)) == ["sent"]


def test_a_selection_is_no_answer() -> None:
    with (
        Cluster(Shop, nodes=1) as cluster,
        pytest.raises((CommandError, TypeError), match="values"),
    ):
        cluster[Shop].of(ANN)
