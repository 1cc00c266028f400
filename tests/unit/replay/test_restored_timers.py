"""A restore does not silently run the timers that have come due since its moment."""

from pathlib import Path

import pytest

from pyraft_fast import Machine, Timers, write
from pyraft_fast._storage import snapshot
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.codes import DATABASE
from pyraft_fast._tools.data.archive import backup_name
from pyraft_fast.machines._classes.machine import EPOCH
from tests.e2e.command_line import command
from tests.unit.machines.bench import Bench

HELD, WILL_RUN = "RAFT.TIMER RELEASE", "repeat this command with --hold-timers"


class Desk(Machine):
    notes: dict[str, list[str]]
    timers: Timers

    @write
    def note(self) -> None:
        self.notes["a"] = ["b"]


def backup(folder: Path, has_timer: bool) -> Path:
    run, path = Bench(Desk).migrate(), folder / backup_name(f"{7:016x}", 10, 0)
    run(lambda desk: desk.timers.at(EPOCH, key="k").note() if has_timer else desk.note())
    meta = snapshot.Meta(7, 10, 1, 1000, b"", {}, 0, agreement=Agreement(LEVEL).encode())
    snapshot.write_snapshot(str(path), meta, iter(run.store.dump_items()))
    return path


def restored(source: Path, folder: Path, *flags: object) -> tuple[Bench, str]:
    status, said = command("restore", source, "-i", "1", "--dir", folder, *flags)
    assert status == 0, said
    run = Bench(Desk)
    store = run.store
    for item in snapshot.read_items(str(folder / NodeFile.LOAD.name_for("1"))):
        if item[1] == DATABASE:
            store = run.store.databases.load(item[0], item[2])
        else:
            store.load_item(*item)
    return run, said


def test_a_restore_to_an_earlier_moment_holds_the_timers(tmp_path: Path) -> None:
    backup(tmp_path, True)
    run, said = restored(tmp_path, tmp_path / "new", "--before-index", 11)
    assert "1 timer." in said and HELD in said
    assert run.command("desk.timers", "k", 0) == 0
    run.command(*HELD.lower().split())
    assert run.command("desk.timers", "k", 0) == 1


def test_the_restore_of_a_backup_says_how_to_hold_its_timers(tmp_path: Path) -> None:
    path = backup(tmp_path, True)
    run, said = restored(path, tmp_path / "new")
    assert WILL_RUN in said and run.command("desk.timers", "k", 0) == 1
    run, said = restored(path, tmp_path / "new", "--hold-timers")
    assert HELD in said and run.command("desk.timers", "k", 0) == 0


@pytest.mark.parametrize("flags", [[], ["--hold-timers"]])
def test_nothing_is_held_without_timers(tmp_path: Path, flags: list[str]) -> None:
    run, said = restored(backup(tmp_path, False), tmp_path / "new", *flags)
    assert "TIMER" not in said and not run.command("raft.timers")[0]["all_held"]


def test_restore_takes_the_nodes_folder_and_id_from_its_variables(tmp_path, monkeypatch) -> None:
    """Otherwise the node would find an empty folder, and begin a cluster without data."""
    monkeypatch.setenv("PYRAFT_FAST_DIR", str(tmp_path / "new"))
    monkeypatch.setenv("PYRAFT_FAST_NODE_ID", "7")
    assert command("restore", backup(tmp_path, False))[0] == 0
    assert (tmp_path / "new" / NodeFile.LOAD.name_for("7")).exists()
