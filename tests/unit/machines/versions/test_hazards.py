"""Changes to a program, and unlucky timings, that must not cost any data."""

import time
from dataclasses import make_dataclass
from itertools import islice
from types import SimpleNamespace
from typing import Any, NamedTuple, NewType

import pytest

from pyraft_fast import Index, Table, converts
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._changes import state_of
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.machines._versions.jobs.driver import MigrationDriver
from pyraft_fast.machines._versions.jobs.job_context import JobContext
from pyraft_fast.machines._versions.migrating.migration import Migration
from pyraft_fast.machines._versions.serving.conversion import END
from tests.support.thresholds import using
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.migrations import filled, step, switch, text
from tests.unit.machines.releases import release
from tests.unit.machines.seats import First, OldSeat, Second

Cents = NewType("Cents", int)
Owned = make_dataclass("Owned", [("owner", str, "")])
Bought = make_dataclass("Bought", [("buyer", str, "")])


class Hold(NamedTuple):
    is_paid: bool


@pytest.mark.parametrize(
    ("fields", "body"),
    [
        ({"t": dict[str, Bought]}, {}),
        ({"t": dict[str, str]}, {"step": converts("t", source="u")(text)}),
    ],
)
def test_a_table_that_fills_after_the_rehearsal_stops_the_switch(fields: Any, body: Any) -> None:
    old = machine({"t": dict[str, Owned], "u": dict[str, int]})
    run = Bench(machine(fields, body, version=2, earlier=[old]), before=Bench(old).migrate())
    entries = run.versions.local_entries()
    words = next(entries)
    run(lambda m: m.t.update(a=Owned("ann")))
    run.versions.apply(run.node, words)
    assert run.lineage.version == 1
    assert run(lambda m: m.t["a"]) == Owned("ann")


def test_reading_a_field_in_migrate_does_not_carry_it_over() -> None:
    def migrate(self: Any, version: int) -> None:
        self.n = len(self.seat.buyer)

    old = Bench(machine({"seat": Owned})).migrate()
    old(lambda m: setattr(m, "seat", Owned("ann")))
    new = machine({"seat": Bought, "n": int}, {"migrate": migrate}, version=2)
    with pytest.raises(CommandError, match=r"seat\.owner is stored"):
        Bench(new, before=old).migrate()


def test_an_inherited_migrate_runs_once() -> None:
    class InCents(First, name="seats", version=2, earlier=[First]):
        def migrate(self, version: int) -> None:
            self.seats["s1"].euros *= 100

    for earlier in (InCents, First):
        later = type("Later", (InCents,), {}, name="seats", version=3, earlier=[earlier])
        assert Bench(later, before=filled()).migrate()(lambda m: m.seats["s1"].euros) == 100


def test_the_converter_of_a_base_class_runs_although_earlier_leaves_it_out() -> None:
    def to_cents(old: OldSeat) -> OldSeat:
        return OldSeat(old.euros * 100)

    def release(base: Any, version: int, **body: Any) -> Any:
        return type("Seats", (base,), body, name="seats", version=version, earlier=[First])

    in_cents = release(First, 2, step=converts("seats")(to_cents))
    for body in ({}, {"step": converts("seats")(to_cents)}):  # with its own, it jumps on purpose
        run = Bench(release(in_cents, 3, **body), before=filled()).migrate()
        assert run(lambda m: m.seats["s1"].euros) == 100


def test_a_new_type_is_not_stored_like_its_base() -> None:
    def label(old: Cents) -> str:
        return text(old)

    def converting(function: Any) -> Any:
        return release(old, {"t": dict[str, str]}, {"step": converts("t")(function)})

    old = Bench(machine({"t": dict[str, Cents]})).migrate()
    old(lambda m: m.t.update(a=5))
    with pytest.raises(CommandError, match="stored as NewType of int, but declared as int"):
        converting(text).migrate()
    assert Bench(machine({"t": dict[str, int]}), before=old).migrate()(lambda m: m.t["a"]) == 5
    assert converting(label).migrate()(lambda m: m.t["a"]) == "<5>"


def test_a_step_that_would_fail_stays_out_of_the_log() -> None:
    run = Bench(Second, before=filled())
    run(lambda m: m.seats.update(odd=OldSeat(-1)))
    switch(run)

    def propose(words: list[Any], on_dropped: Any) -> None:
        run.versions.apply(run.node, words)
        assert run.lineage.entry.converting["places"] == words[-1]

    cluster: Any = SimpleNamespace(propose=propose, machine_offers=dict, loop=time)
    context = JobContext(run.lineage, cluster, run.versions.executor)
    with pytest.raises(CommandError, match="a negative price"):
        list(islice(MigrationDriver(context, list, list)._due(), 100))


def test_a_job_does_not_wait_for_a_step_that_was_dropped() -> None:
    run = Bench(Second, before=filled())
    drops: list[Any] = []
    cluster: Any = SimpleNamespace(
        propose=lambda _, on_dropped: drops.append(on_dropped), loop=time
    )
    context = JobContext(run.lineage, cluster, run.versions.executor)
    context.begin_job()
    job = context.submit("discard")
    next(job)
    drops[0]()
    with pytest.raises(TryAgain):
        next(job)


def test_a_note_does_not_move_the_cursor_back() -> None:
    run = Bench(Second, before=filled())
    switch(run)
    noted = run.lineage.entry.but(problem="it failed on the leader")
    step(run, "convert", "places", END)
    step(run, "note", noted.encode())
    assert run.command("seats.cents", "s1") == [100]


def test_a_rebuild_that_was_called_off_replaces_nothing() -> None:
    run = Bench(Second, before=filled())
    step(run, "note", run.lineage.entry.but(is_frozen=True).encode())
    step(run, "load", "seats.seats", [])
    step(run, "note", run.lineage.entry.but(is_frozen=False).encode())
    step(run, "replace", CatalogEntry(2).encode(), {})
    assert run.command("seats.cents", "s1") == [100]


def test_using_an_index_in_migrate_counts_as_walking_the_table() -> None:
    class Counted(First, name="seats", version=2, earlier=[First]):
        by_price: Index[OldSeat] = Index("seats", "euros")
        cheap: int = 0

        def migrate(self, version: int) -> None:
            self.cheap = self.by_price.count(high=9)

    run = Bench(Counted, before=filled())
    with using({"migrated_items_max": 100}):
        assert not Migration(run.lineage, run.lineage.newest, run.versions.executor).rehearse()
    assert run.migrate()(lambda m: m.cheap) == 10


@pytest.mark.parametrize(
    ("kind", "value", "change", "left"),
    [
        (str, "held", lambda old: "paid", None),
        (str, "held", lambda old: old, None),
        (bool, False, lambda old: True, None),
        (Hold, Hold(False), lambda old: Hold(True), None),
        (Owned, Owned(), lambda old: old, None),
        (list[int], [1], lambda old: [2], None),
        (str, "held", lambda old: old + "!", None),
        (float, 1.0, lambda old: old - 1, 9),
        (list[int], [1], lambda old: old.__iadd__([2]), 9),
        (set[int], {1}, lambda old: old.__ior__({2}), 9),
    ],
)
def test_an_item_that_an_old_entry_reads_and_then_replaces_no_longer_expires(
    kind: Any, value: Any, change: Any, left: int | None
) -> None:
    run = Bench(machine({"t": Table[str, kind]}), level=11)
    run(lambda m: (m.t.update(a=value), m.t.expire("a", 9)))
    run.store.tracker.is_applying = True
    run.directly(lambda m: m.t.update(a=change(m.t["a"])))
    assert run.directly(lambda m: m.t.seconds_left("a")) == left


@pytest.mark.parametrize("is_lazy", [False, True])
def test_readers_of_changes_get_packed_strings_as_strings(is_lazy: bool) -> None:
    kind, wide = machine({"t": dict[str, str], "note": str}), "a" * 100 + "\N{ROCKET}"
    run = Bench(kind)
    run(lambda m: (m.t.update(a=wide), setattr(m, "note", wide)))
    whole = run.node.machines.reading(kind, run.node.machines.feed.whole)()
    assert state_of(whole, is_lazy) == {"t": {"a": wide}, "note": wide}
