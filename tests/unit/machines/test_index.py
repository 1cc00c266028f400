"""Ordered indexes."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Any

import pytest

from pyraft_fast import Index, Table
from pyraft_fast.errors import ConfigError, TryAgain
from pyraft_fast.machines import views
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.seats import Seat, Second


@dataclass
class Offer:
    row: int
    price: float | None
    tags: tuple[str, ...] = ()


def test_an_index_agrees_with_sorting_the_table() -> None:
    kind = machine({"t": Table[str, Offer]}, {"order": Index("t", "row", "price")})
    rng, run = random.Random(2), Bench(kind)

    def change(m: Any) -> None:
        key, price = rng.choice("abcdefghij"), rng.choice([None, 1.0, 2.0, 3.0])
        match rng.randrange(4) if key in m.t else 0:
            case 0:
                m.t[key] = Offer(rng.randrange(4), price)
            case 1:
                m.t[key].price = price
            case 2:
                m.t.expire(key, 1)
            case 3:
                del m.t[key]

    def command(m: Any) -> None:
        for _ in range(rng.randrange(4)):
            change(m)
        low, high, reverse = (rng.randrange(3), 2.0), rng.randrange(4), rng.random() < 0.5
        found = m.order.keys(low, high, reverse=reverse), m.order.count(low, high)
        first = m.order.items(limit=2)
        rows = sorted((one.row, one.price, key) for key, one in m.t.items() if one.price)
        keys = [row[2] for row in rows if low <= row and row[0] <= high]
        assert found == (keys[::-1] if reverse else keys, len(keys))
        assert first == [(row[2], m.t[row[2]]) for row in rows[:2]]

    for step in range(600):
        if step % 100 == 99:
            run = Bench(kind, before=run)
        rng.choice([run.store.begin, run.store.begin_read])(step * 400)
        run(command)
        with pytest.raises(ZeroDivisionError):
            run(lambda m: (change(m), m.order.count(), 1 / 0))


def test_a_read_does_not_stall_a_node_that_is_indexing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(views, "READ_ITEMS_MAX", 1)
    old = Bench(Second).migrate()
    old(lambda m: m.places.update(a=Seat(2), b=Seat(1)))
    run = Bench(Second, before=old)
    run.store.background_jobs.wake = list
    with pytest.raises(TryAgain, match="still indexing"):
        run.command("seats.dearest")
    while run.store.background_jobs.do_some():
        continue
    assert run.command("seats.dearest") == [{"cents": 2, "buyer": None}]


@pytest.mark.parametrize(
    ("index", "message"),
    [
        (Index("other", "row"), "no dict called 'other'"),
        (Index("t", "cost"), "Offer has no field 'cost'"),
        (Index("t", "tags"), "tags cannot be ordered"),
        (Index("t", len), "takes names"),
    ],
)
def test_a_wrong_index_is_refused_at_the_start(index: Any, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        Bench(machine({"t": dict[str, Offer]}, {"order": index}))
