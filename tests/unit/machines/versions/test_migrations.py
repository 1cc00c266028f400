"""Schemas and migrations, step by step."""

import importlib
import random
import sys
from dataclasses import dataclass, make_dataclass
from pathlib import Path
from typing import Any, Literal

import pytest

from pyraft_fast import converts
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._reading import waiting_read
from pyraft_fast.machines._versions.serving.conversion import END
from pyraft_fast.ready import TypedJob, TypedQueue
from pyraft_fast.testing import Cluster
from tests.support.manual import blocks
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.migrations import filled, step, switch, text
from tests.unit.machines.releases import release
from tests.unit.machines.seats import First, Second, Third


def record(*fields: Any) -> Any:
    return make_dataclass("Record", fields)


@pytest.mark.parametrize(
    ("old", "value", "new", "message"),
    [
        (record(("a", int, 0)), {}, record(("b", int, 0)), r"t\[\].a is stored, but no longer"),
        (record(), {}, record(("b", int)), r"t\[\].b is declared, but not stored"),
        (list[int], [], list[str], "stored as int, but declared as str"),
        (bytes, b"1", bytes | None, r"stored as bytes, but declared as bytes \| None"),
        (int, 1, int | None, ""),
        (Literal["a", "b"], "b", Literal["a"], "declared as 'a'"),
        (Literal["a", "b"], "a", Literal["a"], ""),
        (Literal["a", "b"], "a", str, ""),
        (record(), {}, record(("b", int, 0)), ""),
        (list[int], [], list[int | None], ""),
    ],
)
@pytest.mark.parametrize("version", [0, 2])
def test_changed_types_are_noticed(
    old: Any, value: Any, new: Any, message: str, version: int
) -> None:
    before = Bench(machine({"t": dict[str, old]})).migrate()
    before(lambda m: m.t.update(a=value))
    earlier = [before.lineage.newest.shape.kind] if version else []
    run = Bench(machine({"t": dict[str, new]}, version=version, earlier=earlier), before=before)
    if message:
        with pytest.raises(CommandError, match=message):
            run.migrate()
        assert run.lineage.entry.but(problem="", serial=0) == before.lineage.entry.but(serial=0)
    else:
        assert run.migrate().lineage.entry.schema == run.lineage.newest.schema


def test_fields_are_converted_or_dropped_but_never_forgotten() -> None:
    old = Bench(machine({"t": dict[str, int], "n": int})).migrate()
    old(lambda m: (m.t.update(a=1), setattr(m, "n", 5)))
    body = {"step": converts("label", source="n")(text)}
    with pytest.raises(CommandError, match=r"drops=\['t'\]"):
        Bench(machine({"label": str}, body, version=2), before=old).migrate()
    with pytest.raises(CommandError, match="lacks version 2"):
        Bench(machine({"label": str}, body, version=3, drops=["t"]), before=old).migrate()
    run = release(old, {"label": str}, body, drops=["t"]).migrate()
    left = {one.number: dict(one.data) for one in run.store.databases.others() if one.data}
    assert left.keys() == {"@computed", "@machines", "m"}
    assert left["m"] == {"@version": 2, "label": "<5>"}
    again = machine({"label": str}, {"step": converts("label")(text)}, version=3)
    with pytest.raises(CommandError, match="text does not fit the data"):
        Bench(again, before=run).migrate()


OldTicket, Ticket = record(("title", str), ("legacy", str, "")), record(("title", str))


def without_legacy(old: OldTicket) -> Ticket:
    return Ticket(old.title)


@pytest.mark.parametrize("is_dict", [True, False])
def test_removing_a_field_of_a_record_never_deletes_the_records(is_dict: bool) -> None:
    def migrated(body: Any = (), **options: Any) -> Any:
        fields = {"t": dict[str, Ticket] if is_dict else Ticket}
        kind = machine(fields, body, version=2, earlier=[old.lineage.newest.shape.kind], **options)
        return Bench(kind, before=old).migrate()(lambda m: m.t.get("a") if is_dict else m.t)

    def discard(self: Any, version: int) -> None:
        self.t.clear() if is_dict else setattr(self, "t", Ticket("new"))

    old = Bench(machine({"t": dict[str, OldTicket] if is_dict else OldTicket})).migrate()
    old(lambda m: setattr(m, "t", {"a": OldTicket("jam")} if is_dict else OldTicket("jam")))
    path = "t[].legacy" if is_dict else "t.legacy"
    assert migrated() == migrated(drops=[path]) == Ticket("jam")
    with pytest.raises(CommandError, match=r"would delete all of t, not just t(\[\])?.legacy"):
        migrated(drops=["t"])
    assert migrated({"step": converts("t")(without_legacy)}) == Ticket("jam")
    assert migrated({"migrate": discard}) == (None if is_dict else Ticket("new"))


@pytest.mark.parametrize("new", [OldTicket, int, record(("other", int))])
def test_drops_still_empties_a_dict_of_the_same_or_an_unrelated_type(new: Any) -> None:
    old = Bench(machine({"t": dict[str, OldTicket]})).migrate()
    old(lambda m: m.t.update(a=OldTicket("jam")))
    run = release(old, {"t": dict[str, new]}, drops=["t"]).migrate()
    assert run(lambda m: len(m.t)) == 0


@pytest.mark.parametrize("level", [4, LEVEL])
def test_each_item_is_converted_once_between_commands_and_restarts(level: int) -> None:
    """The oracle is a plain dict of cents. An item that was converted twice, or not at all, would
    have another amount."""
    rng, old = random.Random(5), filled(level)
    old(lambda m: m.seats.expire("s0", 60))
    model = {f"s{number}": 100 * number for number in range(300)}
    run = Bench(Second, before=old, level=level)
    switch(run)
    for part in range(1, 17):
        for id in (f"s{rng.randrange(1, 400)}" for _ in range(20)):
            if rng.random() < 0.3:
                run(lambda m, id=id: m.places.pop(id, None))
                model.pop(id, None)
            else:
                run.command("seats.add", id, 1)
                model[id] = model.get(id, 0) + 1
        run = Bench(Second, before=run, level=level) if part % 3 == 0 else run
        step(
            run,
            *(("convert", "places", END * part // 16) if level == 4 else ("move", "places", 19)),
        )
        assert run(lambda m: [(id, one.cents) for id, one in m.places.items()]) == [*model.items()]
        assert run(lambda m: [one.cents for one in m.by_price.values()]) == sorted(model.values())
    assert not run.lineage.entry.converting
    assert run(lambda m: m.places.seconds_left("s0")) == 60


def test_an_index_follows_a_write_to_an_item_that_is_not_moved_yet() -> None:
    run = Bench(Second, before=filled())
    switch(run)
    assert run(lambda m: m.by_price.keys(low=700, high=701)) == ["s7"]
    run(lambda m: setattr(m.places["s7"], "cents", 5))
    assert run(lambda m: [m.by_price.keys(low=700, high=701), m.by_price.keys(low=5, high=6)]) == [
        [],
        ["s7"],
    ]


def test_a_caller_gets_its_own_meaning_or_is_refused() -> None:
    run = Bench(Third, before=filled())
    with pytest.raises(TryAgain, match="seats has version 1"):
        run.command("seats.add@3", "s1", 1)
    assert run.command("seats.cents@1", "s1") == [100]
    run.migrate()  # two releases at once
    for words in (["seats.add@2", "s1", 950], ["seats.fill", 0, 1], ["seats.dearest"]):
        with pytest.raises(CommandError, match="seats has version 3; upgrade the caller"):
            run.command(*words)
    assert run.command("seats.cents@1", "s1") == [100]


def test_other_machines_reach_only_the_class_in_charge() -> None:
    run = Bench(machine({}), Second, before=filled())
    assert run(lambda m: m.other(First)).__class__ is First
    with pytest.raises(TryAgain, match="calls version 2 of seats, which has version 1"):
        run(lambda m: m.other(Second).seats)
    for words in run.versions.local_entries(run.versions.lineages["seats"]):
        run.versions.apply(run.node, words)
    assert run(lambda m: m.other(Second)).__class__ is Second
    with pytest.raises(TryAgain, match="calls version 1 of seats, which has version 2"):
        run(lambda m: m.other(First))


def test_conditions_wait_for_the_switch_and_followers_for_the_last_item() -> None:
    run = Bench(Second, before=filled())
    until = waiting_read(run.lineage, lambda m: m.places["s1"].cents, None, None)
    whole = run.node.machines.reading(Second, lambda m: len(m.places))
    assert isinstance(until(), Wait)
    run.store.tracker.listeners.ask(dict.fromkeys(until().keys))
    switch(run)
    assert run.store.tracker.listeners.take_hits()
    assert until() == 100
    with pytest.raises(TryAgain):
        whole()
    run.migrate()
    assert whole() == 300


def test_the_releases_of_the_manual(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    first, *_, second, back = [code for code in blocks("changing.md", "python") if "def " in code]
    releases = {"v1": first, "v2": second, "v3": back}
    for name, code in releases.items():
        (tmp_path / f"{name}.py").write_text(code)
    monkeypatch.syspath_prepend(tmp_path)
    try:
        v1, v2, v3 = map(importlib.import_module, releases)

        class Seats(v2.Seats, version=3, since=2, earlier=[v2.Seats]):
            revenue: int = 0

            def migrate(self, version: int) -> None:
                self.revenue = sum(seat.cents for seat in self.seats.values())

        with Cluster(v1.Seats) as cluster:
            cluster[v1.Seats].offer("a", 950)
            assert not cluster.plan(v2.Seats)["refused"]
            cluster.upgrade(v2.Seats)
            cluster[v2.Seats].offer("b", 250)
            assert cluster[v2.Seats].price("a") == 950
            assert Bench(Seats, before=cluster.node).migrate()(lambda m: m.revenue) == 1200
            cluster.upgrade(v3.Seats)
            seats = Bench(v3.Seats, before=cluster.node)(lambda m: [*m.seats.values()])
            assert seats == [v1.Seat(9.5), v1.Seat(2.5)]
    finally:
        for name in releases:
            sys.modules.pop(name, None)


@dataclass
class OldLetter:
    to: str


@dataclass
class Letter:
    to: list[str]


def test_the_bodies_of_a_typed_queue_are_converted() -> None:
    class OldMail(TypedQueue[OldLetter], name="mail"): ...

    class Mail(TypedQueue[Letter], version=2, earlier=[OldMail]):
        @converts("jobs")
        @staticmethod
        def convert_job(old: TypedJob[OldLetter]) -> TypedJob[Letter]:
            return TypedJob(old.id, Letter(to=[old.body.to]), old.attempts, old.attempt)

        @converts("failed")
        @staticmethod
        def convert_failed(old: TypedJob[OldLetter]) -> TypedJob[Letter]:
            return TypedJob(old.id, Letter(to=[old.body.to]), old.attempts, old.attempt)

    with Cluster(OldMail) as cluster:
        cluster[OldMail].put_many([OldLetter(name) for name in ("ann", "bob", "cy")])
        assert cluster[OldMail].done(2, 0)  # the gap in the ids must survive too
        cluster.upgrade(Mail)
        assert cluster[Mail].waiting() == 2
        assert [job.body for job in cluster[Mail].take_many(3)] == [Letter(["ann"]), Letter(["cy"])]


def test_a_migration_that_adds_a_required_field_is_also_told_of_converters() -> None:
    old, new = record(("euros", float)), record(("cents", int))
    before = Bench(machine({"t": dict[str, old]})).migrate()
    before(lambda m: m.t.update(a=old(2.5)))
    with pytest.raises(CommandError, match=r"or compute it with a @converts\('t'\)"):
        Bench(machine({"t": dict[str, new]}, version=2), before=before).migrate()
