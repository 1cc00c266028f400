"""The sums of an index. The generated programs take them through releases and failovers."""

import random
from contextlib import suppress
from dataclasses import dataclass, field, make_dataclass
from decimal import Decimal
from typing import Any

import pytest

from pyraft_fast import Index, Machine, Table, write
from pyraft_fast.errors import CommandError, ConfigError, TryAgain
from tests.support.samples import sample
from tests.unit.machines.bench import Bench, Flight, machine


@dataclass
class Event:
    tenant: str
    day: int | None = 0
    cents: int | None = 0
    price: Decimal = Decimal()
    tags: list[int] = field(default_factory=list)
    weight: float = 0.0

    @property
    def doubled(self) -> int:
        return 2 * self.cents


def draw_price(rng: random.Random) -> Decimal:
    return Decimal(rng.choice(["1", "1.0", "-12.50", "3E+2", "0.001"]))


class Billing(Machine):
    events: Table[int, Event]
    by_tenant: Index[Event] = Index("events", "tenant", "day", sums=["cents", "price"])
    by_tag: Index[Event] = Index("events", "tags", sums="price")
    by_id: Index[Event] = Index.by_key("events", sums="cents")

    @write
    def play(self, seed: int, steps: int) -> None:
        rng = random.Random(seed)
        for _ in range(steps):
            self._change(rng)
            if rng.random() < 0.1:
                with suppress(LookupError):
                    self.other(Billing).fail(rng.getrandbits(60))
            if rng.random() < 0.1:
                self.compare(rng)
        self.compare(rng)

    @write
    def fail(self, seed: int) -> None:
        for _ in range(3):
            self._change(random.Random(seed := seed + 1))
            self.by_tenant.sum("price")
        raise LookupError

    def _change(self, rng: random.Random) -> None:
        key, day = rng.randrange(300), rng.choice([None, *range(9)])
        cents = rng.choice([None, -5, 7, 2**63 - 1])
        match rng.randrange(5) if key in self.events else 0:
            case 0:
                event = Event(rng.choice("ab"), day, cents, draw_price(rng), [key % 2, key % 3])
                self.events.set(key, event, keep_expiry=False)
            case 1:
                del self.events[key]
            case 2:
                self.events.expire(key, rng.randint(1, 4))
            case 3:
                self.events[key].price = draw_price(rng)
            case 4:
                self.events[key].cents, self.events[key].day = cents, day

    def compare(self, rng: random.Random) -> None:
        day, key = rng.randrange(9), rng.randrange(300)
        found = [
            self.by_tenant.sum("price"),
            self.by_tenant["a"].sum("price", low=day),
            self.by_tenant["b", None].sum("cents"),
            self.by_tag.sum("price", high=1),
            self.by_id.sum("cents", high=key),
        ]
        events, zero = [*self.events.values()], Decimal()
        later = [one for one in events if one.day is not None and one.day >= day]
        wanted = [
            sum((one.price for one in events), zero),
            sum((one.price for one in later if one.tenant == "a"), zero),
            sum(one.cents or 0 for one in events if (one.tenant, one.day) == ("b", None)),
            sum((one.price for one in events for tag in {*one.tags} if tag <= 1), zero),
            sum(one.cents or 0 for id, one in self.events.items() if id <= key),
        ]
        assert repr(found) == repr(wanted)


@pytest.mark.parametrize("seed", sample(1, range(20)))
def test_sums_are_those_of_a_loop_over_the_dict(seed: int) -> None:
    """Items expire, calls fail or are in flight, results are dropped, and the node restarts."""
    rng, bench = random.Random(seed), Bench(Billing)
    flight = Flight(bench)
    for turn in range(40):
        if turn % 15 == 14:
            flight = Flight(bench := Bench(Billing, before=bench))
        rng.choice([bench.store.begin, bench.store.begin_read])(turn * 500)
        flight.drop_stale(bench.store.entry_ms)
        flight.compute(["billing.play", rng.randrange(10**6), rng.choice([1, 10, 100])])
        if rng.random() < 0.1:
            flight.sent.pop()
        flight.apply(rng.choice([0, 1, 2]))
        bench.directly(lambda m: m.compare(rng))
        if turn % 4 == 0:
            flight.apply(40)


def billing(value: Any = Event, **indexes: Any) -> Any:
    return machine({"t": dict[str, value]}, indexes)


def test_a_sum_has_the_type_of_its_field_and_all_digits() -> None:
    run = Bench(billing(by=Index("t", "tenant", sums=["cents", "price"])))
    assert repr(run(lambda m: (m.by.sum("cents"), m.by.sum("price")))) == "(0, Decimal('0'))"
    run(
        lambda m: m.t.update(
            a=Event("x", price=Decimal("1e30")), b=Event("x", price=Decimal("0.1"))
        )
    )
    assert run(lambda m: m.by["x"].sum("price")) == Decimal("1" + "0" * 30 + ".1")


def test_an_index_sums_a_dict_of_numbers_and_one_that_is_assigned() -> None:
    run = Bench(billing(int, by=Index.by_key("t", sums="")))
    run(lambda m: m.t.update(an=1, ann=2, anna=4))
    assert run(lambda m: [m.by["ann"].sum(""), m.by.sum("", high="ann"), m.by.sum("")]) == [2, 3, 7]
    assert run(lambda m: setattr(m, "t", {"a": 8, "b": 1}) or m.by.sum("")) == 9


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("weight", "only those of an int or a Decimal are exact"),
        ("tenant", "only those of an int or a Decimal are exact"),
        ("tags", "several values in one item"),
        ("cost", "Event has no field 'cost'"),
        (len, "takes names"),
    ],
)
def test_a_field_without_an_exact_sum_is_refused_at_the_start(name: Any, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        Bench(billing(by=Index("t", "tenant", sums=name)))


def test_a_sum_that_is_not_declared_says_how_to_declare_it() -> None:
    run = Bench(billing(by=Index("t", "tenant", sums="cents")))
    with pytest.raises(TypeError, match=r"by keeps no sum of 'price'.*sums=\['cents', 'price'\]"):
        run(lambda m: m.by.sum("price"))


@pytest.mark.parametrize("price", ["Infinity", "1e100", "1e-999999"])
def test_a_summand_past_the_limit_fails_only_the_sums_that_have_it(price: str) -> None:
    run = Bench(billing(by=Index("t", "tenant", sums="price")))
    run(lambda m: m.t.update(a=Event("x"), b=Event("x", price=Decimal(price)), c=Event("x")))
    with pytest.raises(CommandError, match=r"cannot add up price of m.t\['b'\], .* 100 digits"):
        run(lambda m: m.by["x"].sum("price"))
    assert run(lambda m: (m.by["y"].sum("price"), m.by.count())) == (0, 3)
    assert run(lambda m: setattr(m.t["b"], "price", 5) or m.by.sum("price")) == 5


def test_a_sum_does_not_overlook_an_item_whose_summand_is_unknown() -> None:
    wider = make_dataclass("Event", [("tenant", str), ("cents", int | str | None)])
    new = Bench(billing(wider))
    new(lambda m: m.t.update(a=wider("x", "many"), b=wider("y", None), c=wider("z", 2)))

    run = Bench(billing(by=Index("t", "tenant", sums="cents")), before=new)
    assert run(lambda m: (m.by.count(), m.by.sum("cents", low="y"))) == (3, 2)
    with pytest.raises(TryAgain, match="only another release"):
        run(lambda m: m.by.sum("cents"))

    run = Bench(billing(by=Index("t", "tenant", sums="doubled")), before=new)
    assert run(lambda m: (m.by.count(), m.by["z"].sum("doubled"))) == (3, 4)
    with pytest.raises(CommandError, match=r"would miss m.t\['b'\], for which Event.doubled"):
        run(lambda m: m.by["y"].sum("doubled"))
