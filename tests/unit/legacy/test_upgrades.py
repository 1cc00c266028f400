"""Changes to a program whose data or log are of levels 2 to 4."""

from typing import Any

import msgspec
import pytest

from pyraft_fast import Index, write
from pyraft_fast._commands.upgrades import MIGRATE
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.machines._versions.serving.conversion import END
from pyraft_fast.machines._versions.serving.steps import step_words
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.migrations import filled, step, switch
from tests.unit.machines.releases import account, release
from tests.unit.machines.seats import First, OldSeat, Second


def test_an_added_index_does_not_undo_the_log_of_level_2() -> None:
    class Indexed(First, name="seats", version=1):
        by_price: Index[OldSeat] = Index("seats", "euros")

    run = Bench(Indexed, level=2)
    for _ in range(2):
        run.command("seats.add", "a", 5)
    assert run(lambda m: m.seats["a"]) == OldSeat(10)
    with pytest.raises(TryAgain):  # converters cannot run at this level
        Bench(Second, before=run, level=2).command("seats.add", "a", 5)


def test_a_reply_that_undoes_a_write_in_the_previous_release_does_so_at_level_2() -> None:
    def tag(self: Any) -> set[int | None]:
        self.t["a"] = 1
        return {1, None}

    kind = machine({"t": dict[str, int]}, {"tag": write(tag)})
    run = Bench(kind, level=2)
    with pytest.raises(TypeError):
        run.command("m.tag")
    assert not run(lambda m: len(m.t))
    assert Bench(kind).command("m.tag") == [None, 1]


def test_values_from_level_3_are_completed_before_the_next_migration() -> None:
    first, second = account(), account(("currency", str, "EUR"))
    old = Bench(machine({"t": dict[str, first]}), level=3)
    old(lambda m: m.t.update(a=first(5)))
    old = Bench(machine({"t": dict[str, second]}), before=old, level=3)
    old(lambda m: setattr(m.t["a"], "cents", 6))
    assert msgspec.msgpack.decode(old(lambda m: m.t.data["a"])) == {"cents": 6}
    entry = CatalogEntry(1, old.lineage.newest.schema)  # level 3 records nothing else
    old.versions.apply(old.node, step_words(old.lineage, MIGRATE, "note", entry.encode()))
    run = release(old, {"t": dict[str, account(("currency", str, "USD"))]}).migrate()
    assert run(lambda m: m.t["a"].currency) == "EUR"


def test_an_item_that_cannot_be_converted_holds_up_only_itself() -> None:
    run = Bench(Second, before=filled(4), level=4)
    run(lambda m: m.seats.update(odd=OldSeat(-1)))  # after the rehearsal
    switch(run)
    step(run, "convert", "places", END)
    assert run.command("seats.cents", "s2") == [200]
    with pytest.raises(CommandError, match=r"to_cents cannot convert seats.places\['odd'\]"):
        run.command("seats.cents", "odd")
    run(lambda m: m.places.__delitem__("odd"))
    assert not run.migrate().lineage.entry.converting
