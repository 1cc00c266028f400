"""Numbers that other systems remember never go back when a backup is restored."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest
from msgspec.msgpack import decode

from pyraft_fast import Machine, Timers, write
from pyraft_fast._commands.state.agreement import MACHINES as CATALOG
from pyraft_fast._commands.state.agreement import Agreement, Meaning
from pyraft_fast._commands.state.codes import DATABASE
from pyraft_fast._server.process.restore import put_beside
from pyraft_fast._server.tasks.lease import TaskLock
from pyraft_fast._storage import snapshot
from pyraft_fast._storage.names import NodeFile
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._versions.catalog import CatalogEntry
from pyraft_fast.machines._versions.schema import schema_of
from pyraft_fast.ready import Config, Locks, Queue
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench
from tests.unit.ready.started import started


class Mail(Queue):
    """Has another name."""


class Doors(Locks):
    """Has other fingerprints, because of its extra field."""

    opened: int = 0


class Lookalike(Machine):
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
        method.name: Meaning(1, shape.codes(method)[0], False)
        for shape in map(shape_of, MACHINES)
        for method in shape.methods.values()
    }
    meta = snapshot.Meta(1, 1, 1, 0, b"", {}, 0, agreement=Agreement(2, commands).encode())
    snapshot.write_snapshot(str(folder / "backup"), meta, iter(node.store.dump_items()))


@contextmanager
def restored(folder: Path) -> Iterator[Any]:
    put_beside(str(folder / "backup"), str(folder), "new")
    with started(folder, *MACHINES) as node:
        with node.data_lock:
            store = node.store
            for item in snapshot.read_items(str(folder / NodeFile.LOAD.name_for("new"))):
                if item.code == DATABASE:
                    store = store.databases.load(item.key, item.value)
                else:
                    store.load_item(*item)
        yield node.sync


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
def test_counters_rise_if_only_the_catalog_names_machines(tmp_path: Path, was_used: bool) -> None:
    with closing(Cluster(*MACHINES, nodes=1)) as cluster:
        node = cluster.node
        node.sync[Lookalike].set()
        if was_used:
            draw(node.sync, "a")
        for kind in MACHINES:  # as a real leader does; a test cluster keeps no catalog
            entry = CatalogEntry(version=1, schema=schema_of(shape_of(kind)))
            node.store.databases.enter(CATALOG).data[kind.machine_name] = entry.encode()
        node.checkpoint(str(tmp_path / "backup"))
    with restored(tmp_path) as calls:
        assert all(10**15 < number < 2**53 for number in draw(calls, "a"))
        assert calls[Lookalike].set() == 2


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


class Alarm(Machine):
    timers: Timers

    @write
    def ring(self) -> None: ...


def test_a_restored_timer_keeps_the_correction_of_its_clock(tmp_path: Path) -> None:
    run = Bench(Alarm).migrate()
    run.store.now_ms = 10**12
    run(lambda m: (m.timers.after(5, key="a").ring(), m.timers.at(m.now, key="b").ring()))
    agreement = Agreement(5, {}, 7_200_000).encode()
    meta = snapshot.Meta(1, 1, 1, 10**12, b"", {}, 0, agreement=agreement)
    snapshot.write_snapshot(str(tmp_path / "backup"), meta, iter(run.store.dump_items()))
    put_beside(str(tmp_path / "backup"), str(tmp_path), "new")
    items = snapshot.read_items(str(tmp_path / NodeFile.LOAD.name_for("new")))
    timers = [decode(item.value) for item in items if item.key in ("a", "b")]
    found = [(timer["due"].timestamp() - 10**9, timer["clock"]) for timer in timers]
    assert found == [(7205, ""), (0, "")]
