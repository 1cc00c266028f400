"""Indexes and the order of keys follow long commands, and the calls in flight before them."""

import random
from contextlib import suppress
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

import pytest
from pydantic import BaseModel, ConfigDict

from pyraft_fast import Index, Machine, Table, write
from pyraft_fast._native._index import SortedEntries
from pyraft_fast.machines._indexes.layers import TOP, Layer
from tests.support.samples import sample
from tests.unit.machines.bench import Bench, Flight, machine


@pytest.mark.parametrize("seed", sample(2, range(20)))
def test_two_layers_act_like_a_sorted_set(seed: int) -> None:
    """The oracle is one plain set that gets the changes of both layers."""
    rng, entries = random.Random(seed), SortedEntries()
    everything = [b"%04d" % number + b"." * 60 for number in range(1000)]
    model = set(rng.sample(everything, 900))
    for entry in model:
        entries.add(entry)
    top: Any = entries
    for _ in range(2):
        top, below = Layer(top), set(model)
        for _ in range(6):
            start, is_added = rng.choice([0, rng.randrange(1000)]), rng.random() < 0.2
            for entry in everything[start : start + rng.randrange(300) : rng.choice([1, 1, 2])]:
                top.put(entry.decode(), [entry] * (entry in below), [entry] * is_added)
                (model.add if is_added else model.discard)(entry)
    for _ in range(200):
        first, end = rng.choice([b"", rng.choice(everything)]), rng.choice([TOP, *everything[::99]])
        reverse, limit = rng.random() < 0.5, rng.choice([0, 1, 5, 100, 2000])
        wanted = sorted((entry for entry in model if first <= entry < end), reverse=reverse)
        assert top.between(first, end, reverse, limit) == wanted[:limit]
        assert top.count(first, end) == len(wanted)
        assert (first in top) == (first in model)


@dataclass(slots=True)
class Place:
    floor: int


@dataclass
class Part:
    rank: int
    place: Place
    tags: list[int] = field(default_factory=list)

    @property
    def weight(self) -> int:
        return sum(self.tags) + self.place.floor


class CheckedPart(BaseModel):
    model_config = ConfigDict(validate_assignment=True)
    rank: int
    place: Place
    tags: list[int] = []


def fields_of(part: Any, name: str) -> set[int]:
    if name == "by_tag":
        return set(part.tags)
    return {part.place.floor if name == "by_floor" else getattr(part, name.removeprefix("by_"))}


class Depot(Machine):
    parts: Table[int, Part]
    by_rank: Index[Part] = Index("parts", "rank")
    by_floor: Index[Part] = Index("parts", "place.floor")
    by_tag: Index[Part] = Index("parts", "tags")
    prices: Table[Decimal, int]
    KEYS, INDEXES, KIND = 90, ("by_rank", "by_floor", "by_tag"), Part

    @write
    def play(self, seed: int, steps: int) -> list[Any]:
        """Change things at random, and return what the table and its indexes have said."""
        rng, kept, seen = random.Random(seed), [], []
        for _ in range(steps):
            self._step(rng, kept)
            if rng.random() < 0.5:
                seen.append(self._ask(rng))
        for name in self.INDEXES:  # only now, because it fetches every item again
            keys = getattr(self, name).keys()
            items = self.parts.items()
            assert keys == [
                key
                for _, key in sorted(
                    (value, key) for key, part in items for value in fields_of(part, name)
                )
            ]
        assert len(self.parts) == len([*self.parts])
        return [seen, [*self.parts], [*reversed(self.parts)], [*map(str, self.prices)]]

    @write
    def fail(self, seed: int) -> None:
        rng = random.Random(seed)
        for _ in range(3):
            self._step(rng, [])
            self._ask(rng)
        raise LookupError

    def _ask(self, rng: random.Random) -> list[Any]:
        index, reverse = getattr(self, rng.choice(self.INDEXES)), rng.random() < 0.5
        first = next(reversed(self.parts) if reverse else iter(self.parts), None)
        page = index.page_items(limit=2, reverse=reverse)
        count = index.count(low=rng.randrange(5)) if rng.random() < 0.3 else None
        return [[key for key, _ in page.items], page.next, count, first, len(self.parts)]

    def _step(self, rng: random.Random, kept: list[Any]) -> None:
        key, number = rng.randrange(self.KEYS), rng.randrange(9)
        match rng.randrange(11) if key in self.parts else 0:
            case 0:
                self.parts[key] = self.KIND(rank=number, place=Place(number % 3), tags=[number])
                self.parts.expire(key, None)
            case 1:
                del self.parts[key]
            case 2:
                self.parts[key] = self.parts.pop(key)
            case 3:
                self.parts.expire(key, 1 + number)
            case 4:
                _change(self.parts[key], number)
            case 5 | 6:
                part = self.parts[key]
                kept.append(rng.choice([part, part.place, part.tags, vars(part)]))
            case 7 | 8 if kept:
                _change(kept.pop() if number < 4 else rng.choice(kept), number)
            case 9:
                with suppress(LookupError):
                    self.other(type(self)).fail(rng.getrandbits(60))
            case _:
                price = Decimal(f"{key % 4}." + "0" * number)
                if self.prices.pop(price, None) is None:
                    self.prices[price] = 1


def _change(thing: Any, number: int) -> None:
    if isinstance(thing, list):
        thing[number % 3 :] = [number]
    elif isinstance(thing, dict):
        thing["rank"] = number
    elif isinstance(thing, Place):
        thing.floor = number
    elif number % 2:
        thing.rank = number
    else:
        thing.place = Place(number)


class WeighedDepot(Depot, name="depot"):
    by_weight: Index[Part] = Index("parts", "weight")
    INDEXES = ("by_rank", "by_weight")


class CheckedDepot(Depot, name="depot"):
    parts: Table[int, CheckedPart]  # type: ignore[assignment]
    KIND = CheckedPart  # type: ignore[assignment]


@pytest.mark.parametrize("kind", [Depot, WeighedDepot, CheckedDepot])
@pytest.mark.parametrize("seed", sample(1, range(30)))
def test_calls_behind_others_in_flight_act_as_if_those_were_stored(kind: Any, seed: int) -> None:
    """The oracle is a second machine that applies each result before it computes the next."""
    rng, benches = random.Random(seed), (Bench(kind), Bench(kind))
    together, alone = map(Flight, benches)
    for turn in range(30):
        for bench in benches:
            bench.store.begin_read(turn * 500)  # items expire, and stay in the store
        words = ["depot.play", rng.randrange(10**6), rng.choice([1, 3, 10, 100])]
        answer = together.compute(words)
        assert type(answer) is list and answer == alone.compute(words)
        alone.apply(1)
        together.apply(rng.choice([0, 0, 1, 2]))
    together.apply(30)
    stored = [bench.directly(lambda m: (m.by_rank.items(), [*m.parts])) for bench in benches]
    assert stored[0] == stored[1]


def test_dropped_results_leave_no_trace_in_an_index() -> None:
    """The oracle is a second machine that never computed the dropped call."""
    flight, fresh = Flight(Bench(Depot)), Flight(Bench(Depot))
    for seed in range(3):
        flight.compute(["depot.play", seed, 20])
    flight.sent.pop()
    for seed in range(2):
        fresh.compute(["depot.play", seed, 20])
    assert flight.compute(["depot.play", 7, 20]) == fresh.compute(["depot.play", 7, 20])


@pytest.mark.parametrize("backwards", [False, True])
def test_a_loop_sees_the_keys_as_they_were_when_it_began(backwards: bool) -> None:
    def loop(m: Any) -> list[int]:
        m.t.update(dict.fromkeys(range(50, 150), 1))
        keys = reversed(m.t) if backwards else iter(m.t)
        for key in (10, 100):
            m.t[key] = m.t.pop(key)
        m.t[200] = 1
        assert [*m.t][-3:] == [10, 100, 200]
        return [*keys]

    run = Bench(machine({"t": dict[int, int]}))
    run(lambda m: m.t.update(dict.fromkeys(range(50), 1)))
    assert run(loop) == sorted(range(150), reverse=backwards)


@pytest.mark.parametrize("kind", [Depot, WeighedDepot, CheckedDepot])
@pytest.mark.parametrize("queries", [0, 10, 70])
def test_an_index_sees_a_change_to_a_value_that_was_kept_for_long(kind: Any, queries: int) -> None:
    def change(m: Any) -> None:
        m.by_rank.count(), m.parts[9]
        for number, pick in enumerate([vars, lambda one: one.place, lambda one: one.tags, id]):
            thing = m.parts[0] if pick is id else pick(m.parts[0])
            for name in kind.INDEXES * queries:
                getattr(m, name).count()
            for step in (1, 3, 2):
                _change(thing, 10 * number + step)
                for name in kind.INDEXES:
                    index = getattr(m, name)
                    ranks = [rank for rank in range(100) if 0 in index[rank].keys()]  # noqa: SIM118
                    assert {*ranks} == fields_of(m.parts.held["0"], name)  # without fetching it

    run = Bench(kind)
    run(lambda m: m.parts.update({key: kind.KIND(rank=99, place=Place(0)) for key in (0, 9)}))
    run(change)
