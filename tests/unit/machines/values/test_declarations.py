"""A field or parameter means the same however its type is spelled."""

from collections import Counter
from dataclasses import dataclass
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any, Final, NewType, TypedDict

import pytest
from msgspec import Meta
from pydantic import BaseModel

from pyraft_fast import Index, Machine, Table, Timers, read, write
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.values.ways import form_of, stored

KEEP = sentinel("KEEP")
NOT_GIVEN = object()


@dataclass
class Cat:
    lives: int = 9


@dataclass
class Dog:
    tricks: int = 0


type Cats = dict[str, Cat]
type ByName[V] = dict[str, V]
type Sessions = Table[str, Cat]
type Votes = Counter[str]
type Digest = bytes


@pytest.mark.parametrize(
    "hint", [Cats, ByName[Cat], Final[Cats], NewType("Pets", dict[str, Cat]), Sessions]
)
def test_a_dict_is_a_table_however_it_is_spelled(hint: Any) -> None:
    indexes = {"by_lives": Index("t", "lives")}
    for body in ({}, indexes):
        run = Bench(machine({"t": hint}, body)).migrate()
        run(lambda m: setattr(m, "t", {"a": Cat(), "b": Cat(1)}))
        run(lambda m: m.t.expire("a", 60))
        assert [*run.store.databases.enter("m.t").data] == ["a", "b"]
    assert run(lambda m: m.by_lives.keys()) == ["b", "a"]


def test_an_aliased_counter_is_a_counter() -> None:
    run = Bench(machine({"t": Votes}))
    run(lambda m: m.t.update("aab"))
    assert run(lambda m: (m.t["z"], m.t.most_common(1))) == (0, [("a", 2)])


@pytest.mark.parametrize(
    ("hint", "body"),
    [
        (Final[dict[str, int]], {"t": {"a": 1}}),
        (Annotated[ByName[int], Meta(max_length=2)], {}),
        (NewType("Mixed", dict[int | str, int]), {}),
    ],
)
def test_an_aliased_dict_that_no_table_could_be_is_one_value(hint: Any, body: Any) -> None:
    assert [*shape_of(machine({"t": hint}, body)).fields] == ["t"]


def upgraded(run: Bench) -> Bench:
    run.store.agree(Agreement(LEVEL))
    return run.migrate()


@pytest.mark.parametrize("is_recorded", [False, True])
def test_an_aliased_dict_becomes_a_table_at_level_12(is_recorded: bool) -> None:
    run = Bench(machine({"t": Cats, "n": int}), level=11)
    if is_recorded:
        run.migrate()
    run(lambda m: (m.t.update(b=Cat(1), a=Cat(2)), setattr(m, "n", 5)))
    assert not run.store.databases.enter("m.t").data

    run.store.agree(Agreement(LEVEL))
    run(lambda m: setattr(m.t["a"], "lives", 3))  # before the leader has moved the items
    run.migrate()
    assert [*run.store.databases.enter("m").data] == ["n"]
    assert run(lambda m: ([*m.t.items()], m.n)) == ([("b", Cat(1)), ("a", Cat(3))], 5)

    spelled_out = Bench(machine({"t": dict[str, Cat], "n": int}), before=run).migrate()
    assert spelled_out(lambda m: len(m.t)) == 2


def test_the_items_of_an_aliased_dict_keep_the_fields_of_another_release() -> None:
    newer = dataclass(type("Cat", (Cat,), {"__annotations__": {"name": str}, "name": ""}))
    run = Bench(machine({"t": ByName[newer]}), level=11).migrate()
    run(lambda m: m.t.update(a=newer(name="Tom")))
    older = upgraded(Bench(machine({"t": Cats}), before=run, level=11).migrate())
    again = Bench(
        machine({"t": ByName[newer]}, accepts=["old values of t[].name"]), before=older
    ).migrate()
    assert again(lambda m: m.t["a"].name) == "Tom"


def test_a_value_that_does_not_fit_its_variables_default_can_still_be_read() -> None:
    class Pets[T = Cat | Dog](Machine, name="m"):
        t: dict[str, T]

        @read
        def ping(self) -> None: ...

    run = Bench(Pets, level=11).migrate()
    run(lambda m: m.t.update(old=Dog(3)))  # without the name of its class
    upgraded(run)(lambda m: m.t.update(new=Dog(3)))
    assert run(lambda m: m.t.copy()) == {"old": {"tricks": 3}, "new": Dog(3)}


def test_a_change_inside_a_frozendict_is_stored_before_the_level_rises() -> None:
    pets = frozendict[str, Cat]
    run = Bench(machine({"t": dict[str, pets], "one": pets}), level=11).migrate()
    run(lambda m: (m.t.update(a=frozendict(tom=Cat())), setattr(m, "one", frozendict(tom=Cat()))))
    run(lambda m: [setattr(some["tom"], "lives", 1) for some in (*m.t.values(), m.one)])
    assert run(lambda m: (m.t["a"]["tom"], m.one["tom"])) == (Cat(1), Cat(1))

    run.store.tracker.is_applying = True  # a handler's write must do as in release 0.11
    run.directly(lambda m: setattr(m.t["a"]["tom"], "lives", 2))
    assert run.directly(lambda m: m.t["a"]["tom"]) == Cat(1)


def test_a_final_field_follows_its_class() -> None:
    def release(limit: int) -> Any:
        hints = {"LIMIT": Final[int], "BARE": Final, "seen": Final[list[int]]}
        return machine(hints, {"LIMIT": limit, "BARE": limit, "seen": []})

    run = Bench(release(100)).migrate()
    run(lambda m: m.seen.append(m.LIMIT))
    later = Bench(release(10), before=run).migrate()
    assert later(lambda m: (m.LIMIT, m.BARE, m.seen)) == (10, 10, [100])


class Event[T](BaseModel):
    body: T


class Log[T](Machine):
    @read
    def join(self, events: list[Event[T]], more: T) -> str:
        return repr(events[0].body + more)

    @read
    def add[N: (int, Decimal)](self, first: N, second: N) -> str:
        return repr(first + second)


class Payments(Log[Decimal]):
    @read
    def digests(self, alias: Digest, optional: bytes | None, buffer: bytearray) -> str:
        return repr([alias, optional, bytes(buffer)])


def test_a_redis_clients_words_get_the_types_behind_aliases_and_variables() -> None:
    with Cluster(Payments, nodes=1) as cluster:
        assert cluster.send("payments.join", '[{"body":"10"}]', "5") == "Decimal('15')"
        assert cluster.send("payments.add", "10", "5") == "15"
        assert cluster.send("payments.digests", *["abcd"] * 3) == repr([b"abcd"] * 3)
        assert cluster[Payments].digests(b"\xff", None, bytearray(1)) == repr(
            [b"\xff", None, b"\0"]
        )


class Tenant(Machine):
    city: str | None = "Bonn"
    timers: Timers[Tenant]

    @write
    def change(
        self, city: str | KEEP | None = KEEP, cat: Cat = NOT_GIVEN, *, seats: int = 1
    ) -> tuple[str | None, bool]:
        if city is not KEEP:
            self.city = city
        return self.city, cat is NOT_GIVEN

    @write
    def change_later(self) -> None:
        self.timers.after(1).change(seats=2)
        self.other(Tenant).change(KEEP, seats=2)

    @read
    def waiting(self) -> int:
        return len(self.timers)


def test_a_sentinel_may_be_a_parameters_default() -> None:
    with Cluster(Tenant, nodes=1) as cluster:
        tenant = cluster[Tenant]
        assert tenant.change(seats=2) == tenant.change(KEEP) == ("Bonn", True)
        tenant.change_later()
        cluster.pass_time(2)
        assert (tenant.waiting(), tenant.change(cat=Cat())) == (0, ("Bonn", False))
        assert tenant.change(None, seats=2) == (None, True)


def test_a_sentinel_in_the_state_is_refused_with_advice_that_works() -> None:
    with pytest.raises(ConfigError, match="KEEP can only be a parameter's default: use None or an"):
        form_of(str | KEEP)
    keep = Enum("Keep", "KEEP")
    assert stored(str | keep, keep.KEEP) is keep.KEEP


class Marks(TypedDict, extra_items=Annotated[Decimal, Meta(description="points")]):
    name: str


class Report(Marks):
    year: int


def test_extra_items_are_inherited_and_checked() -> None:
    report = {"name": "ann", "year": 7, "maths": Decimal("1.5")}
    assert stored(Report, report) == report
    run = Bench(machine({"t": dict[str, Report]}))
    with pytest.raises(CommandError, match="expected decimal"):
        run(lambda m: m.t.update(a=report | {"art": [1]}))
