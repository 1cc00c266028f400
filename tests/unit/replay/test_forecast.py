"""`versions --program` names the changes that a release would make to the data."""

from dataclasses import field
from enum import Enum
from uuid import UUID, uuid4

import pytest

from pyraft_fast import Index, converts
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._tools.replay.forecast import forecast
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._versions.releases import release as releases
from pyraft_fast.machines._versions.serving import completion
from tests.support.spies import spy
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import account, holding, release, renting


def test_a_migration_that_drops_a_field_of_a_record_says_so() -> None:
    old = account(("fax", str, ""))
    new = release(holding(old, old(1, "555")), {"t": dict[str, account()]}, drops=["t[].fax"])
    found = forecast(new.store, new.versions, {})
    assert found["changes"][:2] == [
        "m: version 1 -> 2",
        '  t[].fax   deleted   1 item, such as "555"',
    ]
    assert found["refused"] == []


@pytest.mark.parametrize(
    ("members", "verdict"),
    [
        ("BOOKED CANCELLED", "has other names   CANCELED to CANCELLED"),
        ("BOOKED ARRIVED CANCELLED", "would be misread   1 item"),
    ],
)
def test_a_member_that_gets_another_name_is_listed(members, verdict) -> None:
    old, new = Enum("State", "BOOKED CANCELED"), Enum("State", members)
    bench = Bench(machine({"t": dict[str, new]}), before=holding(old, old.CANCELED))
    assert verdict in forecast(bench.store, bench.versions, {})["changes"][1]


def test_a_generated_default_that_holds_up_reads_is_announced() -> None:
    def costs(default):
        old, new = account(), account(("id", UUID | None, default))
        bench = Bench(machine({"t": dict[str, new]}), before=holding(old, old(1)))
        return "".join(forecast(bench.store, bench.versions, {})["costs"])

    assert costs(field(default_factory=uuid4)).count("generated default") == 1
    assert "generated default" not in costs(None)


def test_the_work_of_filling_grows_only_with_the_items(monkeypatch) -> None:
    def fetches(count):
        ids = ("id", UUID, field(default_factory=uuid4))
        old, new = account(ids), account(ids, ("note", str, ""))
        before = Bench(machine({"t": dict[str, old]})).migrate()
        before(lambda m: m.t.update({str(number): old(number) for number in range(count)}))
        bench, seen = Bench(machine({"t": dict[str, new]}), before=before), []
        monkeypatch.setattr(releases, "get_untracked", spy(dict.get, seen))
        assert forecast(bench.store, bench.versions, {})["refused"] == []
        return len(seen)

    monkeypatch.setattr(completion, "PAGE_NAMES", 10)
    assert 0 < fetches(400) <= 4 * fetches(100)


@pytest.mark.parametrize(("since", "count"), [(1, 1), (None, 0)])
def test_an_argument_that_would_become_another_member_is_reported(since, count) -> None:
    before = Bench(renting("VIOLIN CELLO")).migrate()
    bench = Bench(renting("VIOLIN VIOLA CELLO", since, version=2), before=before)
    refused = forecast(bench.store, bench.versions, {})["refused"]
    assert "".join(refused).count("has CELLO sent as 2, but declared as 3") == count


def test_a_factory_cannot_replace_a_default_that_is_not_stored_yet() -> None:
    def refusals(before, default):
        bench = Bench(machine({"t": dict[str, account(("vat", int, default))]}), before=before)
        return " ".join(forecast(bench.store, bench.versions, {})["refused"])

    def second():
        kind = machine({"t": dict[str, account(("vat", int, 19))]})
        return Bench(kind, before=holding(account(), account()(1)))

    unfilled = second()
    unfilled.versions.apply(None, next(unfilled.versions.local_entries(unfilled.lineage)))
    assert "would lose the default" in refusals(unfilled, field(default_factory=lambda: 7))
    assert not refusals(unfilled, 7)
    assert not refusals(second().migrate(), field(default_factory=lambda: 7))


def test_the_new_class_does_not_read_what_an_earlier_one_fills() -> None:
    token = "token", UUID, field(default_factory=uuid4)
    first, new = account(("price", float)), account(("price", int), token)
    old = account(("price", float), ("note", str, ""))

    def convert(value):
        return new(1, round(value.price))

    convert.__annotations__ = {"value": old}
    body, earlier = {"step": converts("t")(convert)}, machine({"t": dict[str, old]})
    kind = machine({"t": dict[str, new]}, body, version=2, earlier=[earlier])
    bench = Bench(kind, before=holding(first, first(1, 2.5)))
    assert not forecast(bench.store, bench.versions, {})["refused"]


@pytest.mark.parametrize("place", ["set", "dict", "table"])
def test_keys_that_a_release_no_longer_tells_apart_are_not_merged_in_silence(place) -> None:
    def start(is_compared, before=None, level=13):
        key = account(("label", str, field(compare=is_compared)), frozen=True)
        hints = {"set": dict[str, set[key]], "dict": dict[str, dict[key, int]]}
        return key, Bench(
            machine({"t": hints.get(place, dict[key, int])}), before=before, level=level
        )

    key, first = start(True, level=12)
    both = {key(1, "gold"): 3, key(1, "black"): 8}
    stored = {"set": {"a": {*both}}, "dict": {"a": both}, "table": both}[place]
    first.migrate()(lambda m: m.t.update(stored))
    assert not forecast(first.store, first.versions, {})["refused"]
    _, refused = start(False, Bench(first.lineage.newest.shape.kind, before=first).migrate())
    with pytest.raises(CommandError, match="from 'by all fields' to 'by all fields but label'"):
        refused.migrate()

    # A catalog of release 0.12 does not record that, so only the data can tell.
    key, second = start(False, first)
    [refusal] = forecast(second.store, second.versions, {})["refused"]
    assert "cannot use 1 of the values in m.t" in refusal
    if place == "table":
        for ambiguous in (lambda m: key(1, "red") in m.t, lambda m: m.t.copy()):
            with pytest.raises(CommandError, match=r"m\.t has several keys that are equal"):
                second(ambiguous)
        second(lambda m: m.t.pop(next(iter(m.t))))
        assert second(lambda m: m.t[key(1, "red")]) == 8
    else:
        with pytest.raises(TryAgain, match="does not compare"):
            second(lambda m: m.t["a"])


@pytest.mark.parametrize(("default", "count"), [(None, 1), ("", 0)])
def test_a_new_default_that_does_not_fit_its_type_is_reported(default, count) -> None:
    kind = machine({"t": dict[str, account(("note", str, default))]})
    bench = Bench(kind, before=holding(account(), account()(1)))
    refused = forecast(bench.store, bench.versions, {})["refused"]
    assert ["$.note" in refusal for refusal in refused] == [True] * count


@pytest.mark.parametrize("count", [2, thresholds.migrated_items_max + 1])
def test_duplicates_that_a_converter_makes_refuse_the_migration(count: int) -> None:
    kind = account()

    def at_least_one(old: kind) -> kind:
        return kind(max(old.cents, 1))

    fields, index = {"t": dict[int, kind]}, {"by": Index("t", "cents", unique=True)}
    old = Bench(machine(fields, index)).migrate()
    old(lambda m: m.t.update({number: kind(number) for number in range(count)}))
    new = release(old, fields, index | {"step": converts("t")(at_least_one)})
    [refusal] = forecast(new.store, new.versions, {})["refused"]
    assert "m.by is unique, but the items 0 and 1" in refusal
    assert new(lambda m: m.by[1].keys()) == [1]
