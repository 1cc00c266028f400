"""The plan of a release, as a test gets it from its cluster."""

import json
from dataclasses import dataclass, field, make_dataclass
from datetime import date
from decimal import Decimal
from typing import Annotated, NamedTuple
from uuid import UUID

import pytest
from pydantic import Secret, SecretStr

from pyraft_fast import Machine, Stored, Timers, converts, read, write
from pyraft_fast._store.agreement import LEVEL, MACHINES
from pyraft_fast._tools.replay.forecast import machine_forecast
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._values.data.plain import encode
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.ready import Locks, TypedQueue
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Base, Bench, machine
from tests.unit.machines.releases import account, holding, release


def checked(bench):
    return machine_forecast(bench.store, bench.versions)


def following(before, fields, **options):
    return Bench(machine(fields, **options), before=before)


@dataclass
class OldSeat:
    price: float
    owner: str = ""


@dataclass
class Seat:
    price: int
    row: int = 0


class Euros(Machine, name="seats"):
    seats: dict[str, OldSeat]
    refunds: dict[str, float]

    @write
    def sell(self, id: str, price: float) -> None:
        self.seats[id] = OldSeat(price, "ann")
        self.refunds[id] = price

    @read
    def price(self, id: str) -> float:
        return self.seats[id].price


class Cents(Machine, name="seats", version=2, earlier=[Euros]):
    seats: dict[str, Seat]
    refunds: dict[str, int]

    @converts("seats")
    @staticmethod
    def seat_in_cents(old: OldSeat) -> Seat:
        return Seat(round(old.price * 100))

    @converts("refunds")
    @staticmethod
    def refund_in_cents(old: float) -> int:
        return round(old * 100)

    @read
    def price(self, id: str) -> int:
        return self.seats[id].price


@pytest.fixture
def cluster():
    with Cluster(Euros, nodes=1) as cluster:
        cluster[Euros].sell("a1", 9.5)
        yield cluster


def test_the_plan_shows_real_values_and_changes_nothing(cluster):
    found = cluster.plan(Cents)
    assert found["refused"] == []
    assert [" ".join(line.split()) for line in found["changes"]] == [
        "seats: version 1 -> 2",
        "refunds converted 1 item, such as 9.5 -> 950",
        "seats converted 1 item",
        'seats[].owner deleted 1 item, such as "ann"',
        "seats[].price converted 1 item, such as 9.5 -> 950",
        "seats[].row converted 1 item, such as 0",
        "price() changed callers of version 1 are refused",
        "sell() removed",
    ]
    assert json.loads(json.dumps(found))["plan"][-1]["verdicts"]["refunds"]["items"] == 1
    assert cluster[Euros].price("a1") == 9.5


def test_a_step_back_needs_a_converter_for_each_converted_field(cluster):
    class Half(Euros, name="seats", version=3, earlier=[Cents]):
        @converts("seats")
        @staticmethod
        def seat_in_euros(old: Seat) -> OldSeat:
            return OldSeat(old.price / 100)

    cluster.upgrade(Cents)
    assert "@converts('refunds')" in cluster.plan(Half)["refused"][0]
    with pytest.raises(CommandError, match=r"@converts\('refunds'\)"):
        cluster.upgrade(Half)


@pytest.mark.parametrize("does_convert", [False, True])
def test_a_migrate_may_take_a_step_back_if_it_really_writes_the_field(does_convert):
    def back(self, version: int) -> None:
        if does_convert:
            self.t["a"] //= 100

    def to_cents(old: int) -> int:
        return old * 100

    first = holding(int, 9)
    second = release(first, {"t": dict[str, int]}, {"step": converts("t")(to_cents)}).migrate()
    bases, earlier = (first.lineage.newest.shape.kind,), [second.lineage.newest.shape.kind]
    third = type("M", bases, {"migrate": back}, name="m", version=3, earlier=earlier)
    assert bool(checked(Bench(third, before=second))["refused"]) != does_convert


def test_a_migration_starts_only_from_a_version_that_it_names():
    def to_cents(old: int) -> int:
        return old * 100

    first = holding(int, 9)
    body, earlier = {"step": converts("t")(to_cents)}, [first.lineage.newest.shape.kind]
    second = release(first, {"t": dict[str, int]}, body).migrate()
    third = Bench(machine({"t": dict[str, int]}, body, version=3, earlier=earlier), before=second)
    with pytest.raises(CommandError, match="the data have version 2, but this migration starts"):
        third.migrate()


def test_migrate_reads_the_default_that_was_in_effect_in_a_field_that_it_drops():
    def migrate(self, version: int) -> None:
        self.rate = self.vat

    first = Bench(machine({"vat": int}, {"vat": 19})).migrate()
    edited = Bench(machine({"vat": int}, {"vat": 7}), before=first).migrate()
    body = {"vat": 7, "rate": 0, "migrate": migrate}
    second = release(edited, {"vat": int, "rate": int}, body, drops=["vat"]).migrate()
    assert second(lambda m: (m.rate, m.vat)) == (19, 7)


def test_the_records_in_a_ready_made_machine_are_compared():
    def mail(*fields):
        class Mail(TypedQueue[make_dataclass("Letter", fields)]): ...

        return Mail

    with Cluster(old := mail(("to", str, "")), nodes=1) as cluster:
        cluster[old].put({"to": "ann"})
        (question,) = cluster.plan(mail(("recipients", list[str], field(default_factory=list))))[
            "refused"
        ]
    assert "removes mail.jobs[].body.to and adds" in question


def test_a_class_that_was_recorded_before_is_compared_like_any_other():
    first = account(("email", str, ""))
    both = account(("email", str, ""), ("address", str, ""))
    bench = following(holding(first, first(1)), {"t": dict[str, both]}).migrate()
    moved = {"t": dict[str, account(("address", str, ""))]}
    bench = following(bench, moved, drops=["t[].email"]).migrate()
    with pytest.raises(CommandError, match=r"address is stored, but no longer declared. If it was"):
        following(bench, {"t": dict[str, first]}).migrate()


def test_a_new_field_that_migrate_fills_must_still_say_that_it_is_no_renamed_one():
    def plan_with(floors):
        old, body = account(("level", str, "")), {"migrate": lambda m, _: m.floors.update(a=3)}
        fields = {"t": dict[str, account()], "floors": floors}
        return checked(release(holding(old, old(1, "3")), fields, body))

    assert 'Stored(name="floors")' in plan_with(dict[str, int])["refused"][0]
    found = plan_with(Annotated[dict[str, int], Stored(name="floors")])
    assert not found["refused"]
    assert found["plan"][-1]["verdicts"]["floors"]["fate"] == "set by migrate"


def test_a_renamed_machine_gets_the_line_that_keeps_its_data():
    class Jobs(Base):
        t: dict[str, int]

    before = holding(int, 1)
    renamed = Bench(Jobs, before=before)
    assert renamed.versions.standing()["machines_unclaimed"] == "m"
    assert 'class New(Machine, name="m")' in checked(renamed)["refused"][0]
    with pytest.raises(TryAgain, match="lacks the machine m"):
        renamed.command("jobs.ping")
    assert not [*renamed.versions.retirements()]

    # A release without either class shows that the old machine is not wanted.
    between = Bench(Locks, before=before)
    between.store.databases.enter(MACHINES).data["locks"] = CatalogEntry(1).encode()
    assert not [*between.versions.retirements(offered={"m"})]
    for words in between.versions.retirements():
        between.versions.apply(None, words)
    assert not checked(Bench(Jobs, before=between))["refused"]
    assert checked(Bench(Jobs, before=following(between, {"t": dict[str, int]}).migrate()))[
        "refused"
    ]


def test_a_new_field_that_has_values_is_refused_and_its_advice_deletes_them():
    before = holding(account(), {"cents": 1})
    before.store.databases.enter("m.t").data["a"] = encode({"cents": 1, "is_admin": True})
    fields = {"t": dict[str, account(("is_admin", bool, False))]}
    found = checked(following(before, fields))
    assert "1 item with a value already, such as true" in found["changes"][1]
    assert "drops=['t[].is_admin']" in found["refused"][0]
    assert not checked(following(before, fields, accepts=["old values of t[].is_admin"]))["refused"]

    cleaned = following(before, {"t": dict[str, account()]}, drops=["t[].is_admin"]).migrate()
    assert checked(following(cleaned, fields))["refused"] == []
    assert following(cleaned, fields).migrate()(lambda m: m.t["a"].is_admin) is False


@pytest.mark.parametrize("level", [10, LEVEL])
@pytest.mark.parametrize(
    ("name", "kind"),
    [("password", str), ("password", Annotated[str, Stored(name="pw")]), ("pin", SecretStr)],
)
def test_the_plan_shows_no_secret_even_after_its_class_is_gone(name, kind, level):
    old = account((name, kind, None))
    before = Bench(machine({"t": dict[str, old]}), level=level).migrate()
    before(lambda m: m.t.update(a=old(1, SecretStr("hunter2") if name == "pin" else "hunter2")))
    without = {"t": dict[str, account()]}
    later = following(before, without).migrate()
    for bench in following(before, without), following(before, {}), following(later, without):
        shown = json.dumps(checked(bench))
        assert "1 item" in shown
        assert "hunter2" not in shown


@pytest.mark.parametrize("value", [4111, 4111.5, [4111], date(4111, 1, 1)])
def test_the_plan_shows_no_secret_of_any_type(value):
    kind = Secret[list[int] if isinstance(value, list) else type(value)]
    old = account(("number", kind, None))
    before = holding(old, old(1, kind(value)))
    shown = json.dumps(checked(following(before, {"t": dict[str, account()]})))
    assert "(redacted)" in shown and "4111" not in shown


def test_the_error_of_a_migration_quotes_no_secret():
    first = machine({"t": dict[str, SecretStr]})

    class Converting(Base, name="m", version=2, earlier=[first]):
        t: dict[str, int]

        @converts("t")
        @staticmethod
        def as_number(old: SecretStr) -> int:
            return int(old.get_secret_value())

    class Migrating(Base, name="m", version=2, earlier=[first]):
        t: dict[str, SecretStr]

        def migrate(self, version: int) -> None:
            int(self.t["a"].get_secret_value())

    for kind in Converting, Migrating:
        before = Bench(first).migrate()
        before(lambda m: m.t.update(a=SecretStr("hunter2")))
        shown = json.dumps(checked(Bench(kind, before=before)))
        assert "ValueError at test_verdicts.py:" in shown and "hunter2" not in shown


def test_the_log_hides_a_record_whose_secret_has_no_name():
    class Card(NamedTuple):
        owner: str
        number: Secret[int]

    class Cards(Base):
        @write
        def add(self, label: str, card: Card) -> None: ...

    secrets = Bench(Cards).versions.lineages["cards"].newest.secrets
    assert "cards.add 2" in secrets and "cards.add 1" not in secrets


def test_the_plan_lists_what_migrate_deletes_and_does_to_other_machines():
    class Other(Base):
        n: dict[str, int]

    def migrate(self, version: int) -> None:
        del self.t["a"]
        self.other(Other).n["a"] *= 100

    first = machine({"t": dict[str, int]})
    before = Bench(first, Other).migrate()
    before(lambda m: (m.t.update(a=1, b=2), m.other(Other).n.update(a=9)))
    second = machine({"t": dict[str, int]}, {"migrate": migrate}, version=2, earlier=[first])
    shown = " ".join(" ".join(checked(Bench(second, Other, before=before))["changes"]).split())
    assert "t set by migrate deletes 1 of 2 items" in shown
    assert "n set by migrate 1 item, such as 9 -> 900" in shown


def test_a_step_back_from_a_migrate_runs_once_it_follows_the_advice(cluster):
    class Total(Cents, name="seats", version=3, earlier=[Cents]):
        revenue: int = 0

        def migrate(self, version: int) -> None:
            self.revenue = sum(seat.price for seat in self.seats.values())

    def back(**body):
        options = {"name": "seats", "version": 4, "earlier": [Total], "drops": ["revenue"]}
        return type("Back", (Cents,), body, **options)

    cluster.upgrade(Total)
    assert "or an empty one" in cluster.plan(back())["refused"][0]
    cluster.upgrade(fourth := back(migrate=lambda self, version: None))
    assert cluster[fourth].price("a1") == 950


def test_a_step_back_is_asked_about_a_migration_whose_code_was_deleted():
    cleaned = machine({"t": dict[str, int]}, version=2)
    before = Bench(cleaned).migrate()
    before(lambda m: m.t.update(a=950))
    back = type(
        "M", (machine({"t": dict[str, float]}),), {}, name="m", version=3, earlier=[cleaned]
    )
    assert "Convert them back" in checked(Bench(back, before=before))["refused"][0]


def test_a_new_field_cannot_take_the_position_of_one_that_was_rolled_back():
    def with_point(before, *names, **options):
        return following(before, {"t": dict[str, namedtuple_of(*names)]}, **options)

    def namedtuple_of(*names):
        point = NamedTuple("Point", [(name, int) for name in names])
        point.__new__.__defaults__ = (0,) * (len(names) - 1)
        point._field_defaults = dict.fromkeys(names[1:], 0)
        return point

    second = with_point(with_point(None, "x").migrate(), "x", "z").migrate()
    second(lambda m: m.t.update(a=(1, 3)))
    first = with_point(second, "x").migrate()
    with pytest.raises(CommandError, match=r"would read the data of the removed t\[\]\[1\].z"):
        with_point(first, "x", "w").migrate()
    assert with_point(first, "x", "z", "w", accepts=["old values of t[][1].z"]).migrate()(
        lambda m: m.t["a"]
    ) == (1, 3, 0)


def test_a_rollback_is_refused_for_simple_values_that_it_cannot_read():
    wide = following(holding(int, 1), {"t": dict[str, float]}).migrate()
    wide(lambda m: m.t.update(b=1.5))
    (refusal,) = checked(following(wide, {"t": dict[str, int]}))["refused"]
    assert "t['b'] cannot be read" in refusal


@pytest.mark.parametrize(
    ("old", "new", "complaint"),
    [
        ({"return": list[str]}, {"return": list[int]}, "returns another type"),
        ({"a": float}, {"a": int}, "takes another type for a"),
        ({"a": int, "return": account()}, {"a": float, "return": account(("n", int, 0))}, ""),
    ],
)
def test_a_command_that_serves_the_old_version_must_keep_its_types(old, new, complaint):
    def body(annotations):
        def ask(self, a): ...

        ask.__annotations__ = {"a": int} | annotations
        return {"ask": read(ask)}

    before = Bench(machine({"n": int}, body(old))).migrate()
    refused = checked(release(before, {"n": int}, body(new), since=1))["refused"]
    assert [complaint in text and "since=2" in text for text in refused] == [True] * bool(complaint)
    assert not checked(release(before, {"n": int}, body(new)))["refused"]


@pytest.mark.parametrize("value", [Decimal("1.50"), date(2027, 1, 1), UUID(int=7)], ids=str)
def test_a_timers_argument_cannot_become_ambiguous_while_it_waits(value):
    def shop(kind):
        def charge(self, fee) -> None: ...

        charge.__annotations__ = {"fee": kind}
        return machine({"timers": Timers}, {"charge": write(charge)})

    def waiting(kind):
        bench = Bench(shop(kind)).migrate()
        bench(lambda m: m.timers.after(5).charge(value))
        return bench

    narrow, wide = type(value), type(value) | str
    with pytest.raises(CommandError, match="a timer for charge: argument 1"):
        Bench(shop(wide), before=waiting(narrow)).migrate()
    Bench(shop(narrow | None), before=waiting(narrow)).migrate()
    Bench(shop(wide), before=Bench(shop(narrow)).migrate()).migrate()
