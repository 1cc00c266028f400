"""Numbers that other systems remember never go back when a backup is restored."""

import io
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from datetime import timedelta, timezone
from pathlib import Path
from typing import Any

import pytest
from msgspec.msgpack import decode

from pyraft_fast import Machine, Node, Timers, write
from pyraft_fast._server.process.restore import Backup, finish_adjusting, install_backup
from pyraft_fast._server.tasks.lease import TaskLock
from pyraft_fast._storage import snapshot
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._store.agreement import MACHINES as CATALOG
from pyraft_fast._store.agreement import Agreement, HandlerVersion
from pyraft_fast._store.codes import DATABASE
from pyraft_fast._store.kinds import Kinds
from pyraft_fast._store.timer_holds import clock_correction
from pyraft_fast._tools import recover
from pyraft_fast.errors import StartError
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._classes.timers import Timer
from pyraft_fast.machines._versions.catalog import catalog
from pyraft_fast.ready import Config, Locks, Queue
from pyraft_fast.ready.config import Value
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench
from tests.unit.ready.started import started


class Mail(Queue):
    """Has another name."""


class Doors(Locks):
    """Has other fingerprints, because of its extra field."""

    opened: int = 0


class Lookalike(Machine):
    entries: dict[str, Value]
    names: dict[int, str]
    version: int = 0

    @write
    def set(self) -> int:
        self.version += 1
        return self.version

    @write
    def remove(self) -> None: ...


MACHINES = (Locks, Doors, Config, Mail, TaskLock, Lookalike)


def back_up(node: Any, folder: Path) -> None:
    commands = {
        method.name: HandlerVersion(1, shape.codes(method)[0], False)
        for shape in map(shape_of, MACHINES)
        for method in shape.methods.values()
    }
    meta = snapshot.Meta(1, 1, 1, 0, b"", {}, 0, agreement=Agreement(2, commands).encode())
    snapshot.write_snapshot(str(folder / "backup"), meta, iter(node.store.dump_items()))


@contextmanager
def restored(folder: Path, has_classes: bool = True) -> Iterator[Any]:
    install_backup(Backup(str(folder / "backup")), str(folder), "new")
    with started(folder, *MACHINES) as node:
        kinds_of = node.machines.versions.kinds_of if has_classes else lambda *_: None
        finish_adjusting(str(folder), "new", kinds_of)
        with node.data_lock:
            store = node.store
            for item in snapshot.read_items(str(folder / NodeFile.LOAD.name_for("new"))):
                if item.code == DATABASE:
                    store = store.databases.load(item.key, item.value)
                else:
                    store.load_item(*item)
        yield node.sync


def forget_kinds(store: Any) -> None:
    """Make the catalog one of level 9."""
    entries = store.databases.enter(CATALOG).data
    for name in [*entries]:
        entries[name] = catalog.decode(entries[name]).but(kinds=None).encode()


def draw(calls: Any, name: str) -> list[int]:
    return [
        calls[Locks].take(name, "ann", 1000), calls[Config].set(name, "v"), calls[Mail].put(name),
        calls[Doors].take(name, "ann", 1000), calls[TaskLock].claim("ann", 1000, 0),
    ]  # fmt: skip


@pytest.mark.parametrize("was_used", [True, False])
def test_counters_rise_with_every_restore_of_a_backup(tmp_path: Path, was_used: bool) -> None:
    with started(tmp_path, *MACHINES) as node:
        if was_used:
            draw(node.sync, "a")
        back_up(node, tmp_path)
        before = draw(node.sync, "b")[: 5 if was_used else 3]
    for name in ("a", "b"):
        with restored(tmp_path) as calls:
            after = draw(calls, name)[: len(before)]
        assert all(old < new < 2**53 for old, new in zip(before, after, strict=True))
        before = after


@pytest.mark.parametrize("was_used", [True, False])
@pytest.mark.parametrize("has_kinds", [True, False])
def test_counters_rise_by_the_catalog_or_else_by_the_classes(tmp_path, was_used, has_kinds):
    with closing(Cluster(*MACHINES, nodes=1)) as cluster:
        node = cluster.node
        node.sync[Lookalike].set()
        if was_used:
            draw(node.sync, "a")
        cluster.upgrade()  # a test cluster records its classes only then
        node = cluster.node
        if not has_kinds:
            forget_kinds(node.store)
        node.checkpoint(str(tmp_path / "backup"))
    with restored(tmp_path, has_classes=not has_kinds) as calls:
        assert all(10**15 < number < 2**53 for number in draw(calls, "a"))
        assert calls[Lookalike].set() == 2


def test_a_restored_queue_skips_its_cancelled_jobs(tmp_path: Path) -> None:
    with closing(Cluster(*MACHINES, nodes=1)) as cluster:
        cluster[Mail].put_many([*"abcdef"])
        assert all(cluster[Mail].done_many([(2, 0), (3, 0), (6, 0)]))
        cluster.node.checkpoint(str(tmp_path / "backup"))
    with restored(tmp_path) as calls:
        assert calls[Mail].waiting() == 3
        new = calls[Mail].put("g")
        assert [job.id for job in calls[Mail].take_many(9)] == [1, 4, 5, new]


def test_the_restored_state_keeps_its_meaning(tmp_path: Path) -> None:
    with started(tmp_path, *MACHINES) as node:
        for name in "abc":
            draw(node.sync, name)
        taken = node.sync[Mail].take(1000)
        node.sync[Lookalike].set()
        back_up(node, tmp_path)
        seen = node.sync[Config].set("a", "lost")
    with restored(tmp_path) as calls:
        assert calls[Config].newer(seen).values == dict.fromkeys("abc", "v")
        assert calls[Locks].take("a", "bob") is None
        new = calls[Mail].put("d")
        assert calls[Mail].waiting() == 3
        assert [calls[Mail].take().id for _ in range(3)] == [2, 3, new]
        assert calls[Mail].done(taken.id, taken.attempt)
        assert calls[Lookalike].set() == 2


def test_a_start_without_the_classes_of_an_old_backup_must_be_a_drill(tmp_path: Path) -> None:
    with closing(Cluster(Mail, nodes=1)) as cluster:
        cluster[Mail].put("a")
        forget_kinds(cluster.node.store)
        cluster.node.checkpoint(str(tmp_path / "backup"))
    install_backup(Backup(str(tmp_path / "backup")), str(tmp_path), "new")
    for _ in range(2):
        with pytest.raises(StartError, match=r"this program lacks them: mail\. "):
            finish_adjusting(str(tmp_path), "new", lambda *_: None)
    finish_adjusting(str(tmp_path), "new", lambda *_: None, is_drill=True)

    # Once the cluster is founded, it is too late for the program.
    Path(NodeFile.LOAD.path(str(tmp_path), "new")).unlink()
    finish_adjusting(str(tmp_path), "new", lambda *_: None)
    with pytest.raises(StartError, match="mail may issue numbers a second time") as refusal:
        finish_adjusting(str(tmp_path), "new", lambda *_: Kinds("Queue"))
    Path(str(refusal.value).rpartition("delete ")[2]).unlink()
    finish_adjusting(str(tmp_path), "new", lambda *_: Kinds("Queue"))


class Alarm(Machine):
    timers: Timers
    history: dict[str, Timer]

    @write
    def ring(self) -> None: ...


def set_alarms(alarm: Alarm) -> None:
    alarm.timers.after(5, key="delay").ring()
    alarm.timers.at(alarm.now, key="date").ring()
    alarm.timers.after(5, key="moved").ring()
    alarm.timers["moved"].due = alarm.now.astimezone(timezone(timedelta(hours=1)))
    alarm.history["record"] = replace(alarm.timers["delay"])


@pytest.mark.parametrize("has_kinds", [True, False])
def test_only_timers_keep_the_correction_of_their_clock(tmp_path: Path, has_kinds: bool) -> None:
    run = Bench(Alarm).migrate()
    run(set_alarms)
    if not has_kinds:
        forget_kinds(run.store)
    agreement = Agreement(5, {}, 7_200_000).encode()
    meta = snapshot.Meta(1, 1, 1, 10**12, b"", {}, 0, agreement=agreement)
    snapshot.write_snapshot(str(tmp_path / "backup"), meta, iter(run.store.dump_items()))
    install_backup(Backup(str(tmp_path / "backup")), str(tmp_path), "new")

    note = Path(NodeFile.UNADJUSTED.path(str(tmp_path), "new"))
    assert note.exists() != has_kinds
    for text in [] if has_kinds else [note.read_bytes()] * 2:  # as if the first start was killed
        note.write_bytes(text)
        finish_adjusting(str(tmp_path), "new", lambda *_: Kinds(timers=["timers"]))

    expected = {"delay": 7200, "date": 0, "moved": 7200, "record": 0}
    assert expected == {
        item.key: clock_correction(decode(item.value)["clock"], 0).total_seconds()
        for item in snapshot.read_items(NodeFile.LOAD.path(str(tmp_path), "new"))
        if item.key in expected
    }


def test_counters_rise_with_a_recovery(tmp_path: Path) -> None:
    def node_in(folder: str) -> Node:
        return Node("1", "127.0.0.1:0", folder=str(tmp_path / folder), machines=MACHINES)

    with node_in("lost") as node:
        draw(node.sync, "a")
        node.sync[Mail].done(node.sync[Mail].put_many(["cancelled", "b"])[0], 0)
        node.sync[Locks].take("short", "ann", 0.01)
        node.sync[Lookalike].set()
    shutil.copytree(tmp_path / "lost", tmp_path / "behind")
    with node_in("lost") as node:
        before = draw(node.sync, "c")

    assert recover.run(["--dir", str(tmp_path / "behind"), "--yes"], io.StringIO()) == 0
    with node_in("behind") as node:
        calls = node.sync
        assert calls[Config].newer(before[1]).values == {"a": "v"}
        after = draw(calls, "d")
        assert all(old < new < 2**53 for old, new in zip(before, after, strict=True))
        assert calls[Locks].take("a", "bob") is None
        assert calls[Locks].take("a", "ann") > before[0]
        assert calls[Locks].take("short", "bob", wait=5)  # its lease has kept its deadline
        assert [job.body for job in calls[Mail].take_many(9)] == ["a", "b", "d"]
        assert calls[Lookalike].set() == 2
    with node_in("behind") as node:  # a replay gives the same numbers
        assert node.sync[Mail].put("e") == after[2] + 1
