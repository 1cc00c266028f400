"""Events while a snapshot is loading, and what happens to waiting commands when the node stops."""

import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._native import _entry
from pyraft_fast._server.replica import log as log_subsystem
from pyraft_fast._server.replica import turn
from pyraft_fast._server.snapshots import loader
from pyraft_fast._storage.snapshot import Meta, verify_snapshot, write_snapshot
from pyraft_fast._store.agreement import LEVEL_MIN, Agreement
from pyraft_fast._store.codes import LIST, PLAIN
from pyraft_fast.errors import Loading, Uncertain
from tests.unit.server.fake import (
    INCARNATION,
    FakeLog,
    FakeNode,
    eventually,
    first_level_log,
    running,
    service,
)

AGREED = Agreement(LEVEL_MIN).encode()
INDEX = 40  # of the snapshot
TWO = [["1", "127.0.0.1:1", INCARNATION, "voter"], ["2", "127.0.0.1:2", 88, "voter"]]


@pytest.fixture
def file(tmp_path: Path) -> str:
    """A snapshot with more keys than are loaded in one slice."""
    path = str(tmp_path / f"raft_1_1_{INDEX}.dat")
    meta = Meta(9, INDEX, 1, 1, b"", {}, 2000, agreement=AGREED)
    write_snapshot(path, meta, [(f"key:{number}", PLAIN, "v", None) for number in range(2000)])
    return path


@pytest.fixture
def may_end(monkeypatch: pytest.MonkeyPatch) -> threading.Event:
    """Make loads yield slice after slice, and not finish until the returned event is set."""
    event = threading.Event()

    def slow(*arguments: Any) -> Iterator[None]:
        slices = loader.load_in_steps(*arguments)
        next(slices)
        while not event.wait(0.001):
            yield
        yield from slices

    monkeypatch.setattr(loader, "SLICE_SECONDS", 0.0)
    monkeypatch.setattr(turn, "SLICE_SECONDS", 60.0)  # one drain reaches the snapshot, however slow
    monkeypatch.setattr(log_subsystem, "load_in_steps", slow)
    return event


def install(node: FakeNode, file: str, *before: list[str]) -> None:
    """Publish some entries with a snapshot right after them, and drain the ring once."""

    def come() -> None:
        log, consensus = node.log, node.consensus()
        for words in before:
            log.append_commands(words)
        consensus.pump()
        log.records += [b""] * (INDEX - len(log.records))
        consensus.name(file, INDEX, 1)
        service(node).replica.turn.drain()
        assert service(node).replica.state.is_loading

    node.in_loop(come)


@pytest.mark.from_source
def test_keys_keep_their_order_and_deadlines(tmp_path: Path, may_end: threading.Event) -> None:
    """Strings without a deadline are loaded in bulk, and other keys one by one."""
    path, due = str(tmp_path / f"raft_1_1_{INDEX}.dat"), 2**45
    kinds = [(PLAIN, "text", None), (PLAIN, "text", due), (LIST, ["a", "b"], None)]
    items = [(f"key:{n}", *kinds[n % 7 % 3 if n < 500 else 0]) for n in range(1500)]
    write_snapshot(path, Meta(9, INDEX, 1, 1, b"", {}, len(items), agreement=AGREED), items)
    with running(tmp_path / "node") as node:
        install(node, path)
        may_end.set()
        eventually(lambda: node.engine.status.applied_index == INDEX)
        assert list(node.data.items()) == [(key, value) for key, _, value, _ in items]
        assert dict(node.store.deadlines) == {key: due for key, *_, deadline in items if deadline}


@pytest.mark.from_source
def test_no_snapshot_is_written_of_half_loaded_data(
    tmp_path: Path, file: str, may_end: threading.Event
) -> None:
    with running(tmp_path / "node", log_max=3) as node:
        install(node, file, ["SET", "a", "1"], ["SET", "b", "1"], ["SET", "c", "1"])
        assert not service(node).replica.log.saving.writer.busy
        may_end.set()
        eventually(lambda: node.engine.status.applied_index == INDEX)
        assert len(node.data) == 2000


@pytest.mark.from_source
def test_a_snapshot_that_is_requested_during_a_load_waits_for_all_the_data(
    tmp_path: Path, file: str, may_end: threading.Event
) -> None:
    with running(tmp_path / "node") as node:
        install(node, file, ["SET", "a", "1"])
        saved = node.engine.requests.checkpoint(None)
        node.in_loop(may_end.set)  # in the loop, so that the request comes first
        meta = verify_snapshot(saved.get())
        assert (meta.index, meta.keys) == (INDEX, 2000)


@pytest.mark.from_source
def test_a_load_is_given_up_for_the_snapshot_of_a_restarted_consensus_process(
    tmp_path: Path, file: str, may_end: threading.Event
) -> None:
    newer = str(tmp_path / f"raft_1_2_{INDEX + 1}.dat")
    write_snapshot(
        newer, Meta(9, INDEX + 1, 1, 1, b"", {}, 1, agreement=AGREED), [("only", PLAIN, "v", None)]
    )
    slow = [(f"key:{number}", LIST, ["a"], None) for number in range(2000)]  # not loaded in bulk
    write_snapshot(file, Meta(9, INDEX, 1, 1, b"", {}, len(slow)), slow)
    with running(tmp_path / "node") as node:
        install(node, file)
        replica = service(node).replica
        node.in_loop(lambda: replica.log.loader.load(newer, replica.link.process))
        may_end.set()
        eventually(lambda: not replica.state.is_loading)
        for _ in range(10):  # turns in which the first load would finish
            node.in_loop(list)
        assert (node.engine.status.applied_index, dict(node.data)) == (INDEX + 1, {"only": "v"})


def test_no_snapshot_is_written_of_an_entry_that_failed(tmp_path: Path) -> None:
    with running(tmp_path, first_level_log(), log_max=3) as node:

        def come() -> None:
            for words in (["SET", "a", "1"], ["SET", "a", "2"], ["SET", "a", "3"], ["NONE"]):
                node.log.append_commands(words)
            node.consensus().pump()
            service(node).replica.turn.drain()

        node.in_loop(come)
        assert "no handler 'none'" in node.failures[0][0]
        assert not service(node).replica.log.saving.writer.busy


def test_an_older_snapshot_does_not_reduce_the_command_count_after_a_newer_one_is_loaded(
    tmp_path: Path, file: str
) -> None:
    """The first snapshot is started before the second is loaded, and finishes after that."""
    with running(tmp_path / "node") as node:

        def come() -> None:
            log, consensus = node.log, node.consensus()
            for _ in range(5):
                log.append_commands(["INCR", "n"])
            consensus.pump()
            service(node).replica.turn.drain()
            service(node).replica.log.saving.write([])
            log.records += [b""] * (INDEX - len(log.records))
            consensus.name(file, INDEX, 1)
            for _ in range(3):
                log.append_commands(["INCR", "n"])
            consensus.pump()
            service(node).replica.turn.drain()

        node.in_loop(come)
        eventually(lambda: node.log.snapshots)
        eventually(lambda: node.engine.status.applied_index == INDEX + 3)
        assert node.in_loop(lambda: service(node).replica.log.applier.commands) == 3


@pytest.mark.from_source
def test_a_node_that_fails_while_it_loads_serves_nothing_when_it_has(
    tmp_path: Path, file: str, may_end: threading.Event
) -> None:
    with running(tmp_path / "node") as node, node.client() as client:
        install(node, file)
        node.in_loop(lambda: node.consensus().events.fatal(3, "the log is damaged"))
        may_end.set()
        eventually(lambda: node.engine.status.applied_index == INDEX)
        assert client.ask("GET key:1").startswith("-LOADING")
        assert node.failures == [("the log is damaged", 3)]


@pytest.mark.from_source
def test_a_load_does_not_hold_up_a_read_for_its_whole_duration(
    tmp_path: Path, file: str, may_end: threading.Event
) -> None:
    with running(tmp_path / "node", reads="local") as node:
        install(node, file)
        held_up = node.engine.calls.submit(["GET", "key:1"])
        with pytest.raises(Loading):
            held_up.get(5)
        assert node.engine.status.applied_index == 0
        may_end.set()
        eventually(lambda: node.engine.status.applied_index == INDEX)
        assert node.engine.calls.submit(["GET", "key:1"]).get(5) == "v"


def test_an_answer_on_hold_is_given_up_when_the_node_stops(tmp_path: Path) -> None:
    log = FakeLog()
    log.append(_entry.packb([9, TWO, [], []]), 0, kind=_entry.KIND_CONFIG)
    with running(tmp_path, log, digests="all") as node:
        write: Any = node.engine.calls.submit(["SET", "k", "1"])
        eventually(lambda: node.engine.status.applied_index == 2)
        assert not write.done()  # no peer confirms that it has the same data
    with pytest.raises(Uncertain):
        write.get(0)
