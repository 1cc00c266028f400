"""Changes to a program whose data or log are of levels 2 to 4."""

from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from pyraft_fast import Index, read, write
from pyraft_fast._commands.upgrades import MIGRATE
from pyraft_fast._legacy.server.versions import ReplayingVersions
from pyraft_fast._store.agreement import LEVEL_MIN, Agreement, read_agreement
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._versions.catalog import CatalogEntry
from pyraft_fast.machines._versions.conversion import END
from pyraft_fast.machines._versions.steps import step_words
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.migrations import filled, step, switch
from tests.unit.machines.releases import account, release
from tests.unit.machines.seats import First, OldSeat, Second
from tests.unit.server.lone_versions import versions_of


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


@pytest.mark.parametrize(("level", "kept"), [(2, True), (3, 1)])
def test_redis_clients_keep_their_answers_until_the_upgrade(level: int, kept: Any) -> None:
    def pair(self: Any) -> tuple[int, bool]:
        return len(self.t), True

    run = Bench(machine({"t": dict[str, int]}, {"pair": read(pair)}), level=level)
    run(lambda m: m.t.update(a=1))
    entries: list[list[Any]] = []
    owner: Any = SimpleNamespace(
        write_ahead=lambda words, *_: entries.append(words),
        propose_agreement=lambda *commands: entries.append(commands[-1]),
        send_note=None,
    )
    versions = versions_of(run.node, owner, ReplayingVersions)
    versions.announcer.set_current(True)
    versions.chooser.find_foreign()
    versions.lead(True, False)
    run.node.store.agree(read_agreement(entries[0][2]))
    for entry in entries[1:]:
        run.versions.apply(run.node, entry)
    run.node.store.agree(Agreement(LEVEL_MIN))
    run.migrate()
    assert repr(run.command("m.pair")) == repr((1, kept))
    assert repr(run.command("m.pair@1")) == "(1, 1)"
    run.node.store.agree(Agreement(LEVEL_MIN + 1))
    assert repr(run.command("m.pair")) == "(1, 1)"
