"""The stored values decide on a change that suits only some, and a change without loss is small."""

from decimal import Decimal
from enum import Enum, StrEnum
from typing import NotRequired, TypedDict

import pytest

from pyraft_fast import Index, converts, read, write
from pyraft_fast._store.results import store_change
from pyraft_fast._tools.replay.forecast import machine_forecast
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._versions.comparing import evidence
from pyraft_fast.machines._versions.jobs.local import LocalHost
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import account, holding, release

State = StrEnum("State", "OPEN PAID")
LARGE = 1_767_225_600_123_456_789


class Lenient(StrEnum):
    OPEN = "open"

    @classmethod
    def _missing_(cls, value):
        return cls.OPEN


class MayLack(TypedDict):
    phone: NotRequired[str]


class Has(TypedDict):
    phone: str


def following(before, kind, **options):
    return Bench(machine({"t": dict[str, kind]}, **options), before=before)


@pytest.mark.parametrize("is_migration", [False, True])
@pytest.mark.parametrize(
    ("old", "new", "good", "bad", "message"),
    [
        (int, float, 2**60, LARGE, "would round"),
        (list[int], list[float], [7], [7, LARGE], "would round"),
        (str, State, "paid", "lost", "cannot be read"),
        (str, Lenient, "open", "lost", "a member for each stored value"),
        (MayLack, Has, {"phone": "1"}, {}, "has no default any more"),
    ],
)
def test_one_value_that_does_not_fit_refuses_the_release(
    old, new, good, bad, message, is_migration
):
    before = holding(old, good)

    def deployed():
        return release(before, {"t": dict[str, new]}) if is_migration else following(before, new)

    assert deployed().migrate()(lambda m: m.t["a"]) == good
    before(lambda m: m.t.update(b=bad))
    with pytest.raises(CommandError, match=message) as refusal:
        deployed().migrate()
    assert "t['b']" in str(refusal.value)


def test_migrate_may_replace_the_values_that_do_not_fit():
    before = holding(str, "lost")
    for key, is_refused in ("b", True), ("a", False):
        body = {"migrate": lambda m, version, key=key: m.t.update({key: State.OPEN})}
        bench = release(before, {"t": dict[str, State]}, body)
        assert bool(machine_forecast(bench.store, bench.versions)["refused"]) == is_refused


def test_a_node_follows_the_writes_of_a_rollout_and_reads_each_item_once(monkeypatch):
    before, fetched = holding(str, "paid"), []
    before(lambda m: m.t.update({str(number): "open" for number in range(50)}))
    noting = evidence.noting
    monkeypatch.setattr(evidence, "noting", lambda: fetched.append(1) or noting())
    bench = following(before, State)
    executor = bench.versions.executor

    for stored, fetches in ("paid", 51), ("lost", 52), ("open", 53):
        executor.store([store_change("m.t", {"a": stored}, {}, ())])  # the old release's write
        bench.versions.examine()
        assert (bool(bench.versions.conflicts()), len(fetched)) == (stored == "lost", fetches)
    assert not bench.migrate().lineage.newest.tables["t"].watchers


def test_only_operators_are_told_which_item_does_not_fit():
    bench = following(holding(str, "ann@example.org"), State)
    bench.versions.examine()
    with pytest.raises(TryAgain, match="`pyraft-fast status` has the details") as refusal:
        bench.command("m.ping")
    (details,) = bench.versions.conflicts()
    for quoted in "t['a']", "ann@example.org":
        assert quoted in details and quoted not in str(refusal.value)

    # Later writes do not change the text, which the node would log again.
    bench.versions.executor.store([store_change("m.t", {"b": "other"}, {}, ())])
    bench.versions.examine()
    assert bench.versions.conflicts() == [details]


def test_an_old_default_that_is_no_member_gives_way():
    before = Bench(machine({"s": str}, {"s": ""})).migrate()
    after = Bench(machine({"s": State}, {"s": State.OPEN}), before=before).migrate()
    assert after(lambda m: m.s) is State.OPEN


@pytest.mark.parametrize(
    ("old", "new", "value", "read"),
    [
        (int, Decimal, LARGE, Decimal(LARGE)),
        (int | None, Decimal | None, -3, Decimal(-3)),
        (list[int], tuple[Decimal, ...], [1, 2], (Decimal(1), Decimal(2))),
        (str, State, "paid", State.PAID),
        (dict[str, int], frozendict[str, int], {"a": 1}, frozendict(a=1)),
    ],
)
@pytest.mark.parametrize("is_field", [False, True])
def test_a_change_that_loses_nothing_needs_no_migration_and_can_be_undone(
    old, new, value, read, is_field
):
    kinds = [account(("x", kind)) if is_field else kind for kind in (old, new)]
    values = [
        kind(1, one) if is_field else one for kind, one in zip(kinds, (value, read), strict=True)
    ]
    bench = following(holding(kinds[0], values[0]), kinds[1])
    for key in "bc":  # in the rollout, and after it
        bench(lambda m, key=key: m.t.update({key: m.t["a"]}))
        assert repr(bench.migrate()(lambda m, key=key: m.t[key])) == repr(values[1])
    back = following(bench, kinds[0]).migrate()
    assert repr(back(lambda m: [*m.t.values()])) == repr([values[0]] * 3)


def test_an_index_sorts_old_ints_among_new_decimals_whose_places_stay():
    def priced(kind):
        return machine({"t": dict[str, account(("price", kind))]}, {"by": Index("t", "price")})

    before = Bench(priced(int)).migrate()
    before(lambda m: m.t.update(a={"cents": 1, "price": 10}, b={"cents": 1, "price": 2}))
    bench = Bench(priced(Decimal), before=before).migrate()
    prices = [Decimal(text) for text in ("-0", "2.50", "3.0", "1E+2", str(10**30))]
    bench(lambda m: m.t.update({str(price): {"cents": 1, "price": price} for price in prices}))
    found = bench(lambda m: [str(one.price) for one in m.by.values()])
    assert found == ["-0", "2", "2.50", "3.0", "10", "1E+2", str(10**30)]
    with pytest.raises(CommandError, match="cannot be read"):
        Bench(priced(int), before=bench).migrate()


def test_a_migration_must_assign_a_single_value_whose_default_it_changes():
    def assigning(m, version):
        m.fee = 200

    before = Bench(machine({"fee": int}, {"fee": 2})).migrate()
    for body in {}, {"migrate": lambda m, version: None}:
        with pytest.raises(CommandError, match=r"`self\.fee = \.\.\.` in `migrate`"):
            release(before, {"fee": int}, {"fee": 200, **body}).migrate()
    advised = release(before, {"fee": int}, {"fee": 200, "migrate": assigning})
    assert advised.migrate()(lambda m: m.fee) == 200

    edited = Bench(machine({"fee": int}, {"fee": 3}), before=before)
    changes = machine_forecast(edited.store, edited.versions)["changes"]
    assert changes[-1].split() == ["fee", "keeps", "its", "default", "stays", "2"]


def test_a_converter_cannot_carry_a_member_over_by_its_number():
    old, new = Enum("State", "NEW PAID"), Enum("State", "NEW HELD PAID")

    def cast(state: old) -> new:
        return new(state.value)

    with pytest.raises(CommandError, match=r"PAID: 2> has become <State.HELD"):
        release(
            holding(old, old.PAID), {"t": dict[str, new]}, {"step": converts("t")(cast)}
        ).migrate()


def test_the_plan_says_what_a_migration_costs_and_how_far_it_is():
    def exact(old: int) -> str:
        return str(old)

    def commands(since):
        return {"put": write(since=since)(lambda self: None), "get": read(lambda self: None)}

    before = Bench(machine({"t": dict[str, int]}, commands(1))).migrate()
    before(lambda m: m.t.update({str(number): number for number in range(6000)}))
    body = commands(2) | {"step": converts("t")(exact)}
    bench, reports = release(before, {"t": dict[str, str]}, body, since=1), []
    assert bench.lineage.waiting_commands() == ["put"]
    assert bench.versions.standing()["machines_waiting"] == "m waits for its migration to version 2"

    found = machine_forecast(bench.store, bench.versions, lambda *report: reports.append(report))
    assert found["costs"] == [
        "m: from the first upgraded node until the switch, the new release's calls of put() get "
        "TRYAGAIN",
        "m: from the switch on, version 1's calls of put() are refused",
        "m.t: 6,000 items to rewrite, with about 826 kB more memory on every node",
    ]
    assert {("rehearsing m", 0, 0), ("comparing t", 5000, 6000)} < {*reports}


def test_calls_are_reported_as_waiting_after_the_last_node_has_the_release():
    before = holding(int, 1)
    bench = release(before, {"t": dict[str, int]})
    bench.versions.attach(LocalHost())
    bench.versions.is_driven = False
    bench.versions.drive(leads=False)
    standing = bench.versions.standing()
    assert (standing["machines_waiting"], standing["calls_waiting"]) == ("", "m: ping")
    assert not bench.migrate().versions.standing()["calls_waiting"]
