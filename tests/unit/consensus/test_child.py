"""Real consensus processes on loopback, driven by a serving side that only speaks the pipe."""

import contextlib
import os
import random
import shutil
import signal
import socket
from pathlib import Path

import pytest

from pyraft_fast._ipc import pipe
from pyraft_fast._storage.manifest import forget_log
from pyraft_fast._storage.names import NodeFile
from tests.e2e.cluster import Node
from tests.e2e.shim import Knob, Shim
from tests.support.platform import LINUX_ONLY
from tests.unit.consensus.fake_serving import FakeServing, leader_of, until
from tests.unit.consensus.nodes import PATIENT, Make, ask, make_cluster, put, voters

pytestmark = pytest.mark.process


@pytest.fixture
def one(make: Make) -> FakeServing:
    node = make("n1")
    node.start()
    until(lambda: leader_of([node]), node)
    return node


# One node


def test_one_node_founds_a_cluster_and_publishes_what_is_proposed(one: FakeServing) -> None:
    one.propose(["SET", "a", "1"], ["SET", "b", "2"])
    one.propose(["DEL", "a"])
    until(lambda: len(one.data) == 3, one)
    assert one.data == [["SET", "a", "1"], ["SET", "b", "2"], ["DEL", "a"]]
    assert one.pending == {}
    assert voters(one) == ["n1"]


@LINUX_ONLY
def test_all_its_threads_run_as_a_batch_under_load_only(one: FakeServing) -> None:
    def policies() -> set[int]:
        assert one.child is not None
        threads = [int(name) for name in os.listdir(f"/proc/{one.child.pid}/task")]
        assert len(threads) > 1
        found = set()
        for thread in threads:
            with contextlib.suppress(ProcessLookupError):  # the thread that prepares a segment ends
                found.add(os.sched_getscheduler(thread))
        return found

    def is_batch_under_load() -> bool:
        if not one.pending:
            one.propose(*[["SET", "a", "1"]] * 50)
        return policies() == {os.SCHED_BATCH}

    assert policies() == {os.SCHED_OTHER}
    until(is_batch_under_load, one)
    until(lambda: policies() == {os.SCHED_OTHER}, one)


def test_a_read_gets_an_index_that_covers_the_writes_before_it(one: FakeServing) -> None:
    put(one, "x", [one])
    written = one.applied  # A resent copy of the batch may still follow.
    one.read(7)
    until(lambda: 7 in one.reads, one)
    assert one.reads[7] >= written
    until(lambda: one.applied >= one.reads[7], one)


def test_a_killed_and_restarted_node_keeps_all_entries(one: FakeServing) -> None:
    for number in range(20):
        put(one, str(number), [one])
    before, ready = one.data, one.ready
    one.kill()
    one.reset()
    one.start()
    until(lambda: len(one.data) == 20 and leader_of([one]), one)
    assert one.data == before
    assert one.ready is not None
    assert ready is not None
    assert one.ready.incarnation == ready.incarnation
    assert one.ready.start > ready.start


def test_a_killed_consensus_process_resumes_under_a_running_serving_process(
    one: FakeServing,
) -> None:
    put(one, "a", [one])
    one.kill()
    one.start()
    until(lambda: leader_of([one]), one)
    put(one, "b", [one])
    assert one.data == [["SET", "a"], ["SET", "b"]]


def test_a_full_ring_loses_nothing(make: Make) -> None:
    node = make("n1", ring_bytes=1 << 16)
    node.start()
    until(lambda: leader_of([node]), node)
    node.is_taking = False
    for number in range(40):
        node.propose(["SET", str(number), "x" * 10_000])
    until(lambda: ask(node, [node], pipe.StatusRequest).value["commit"] >= 40, node)
    assert ask(node, [node], pipe.StatusRequest).value["published"] < 40
    node.is_taking = True
    until(lambda: len(node.data) == 40, node)
    assert [words[1] for words in node.data] == [str(number) for number in range(40)]


def test_an_entry_larger_than_the_ring_comes_through(make: Make) -> None:
    node = make("n1", ring_bytes=1 << 16, segment_bytes=1 << 20)
    node.start()
    until(lambda: leader_of([node]), node)
    value = "y" * 3_000_000
    node.propose(["SET", value])
    until(lambda: node.data, node)
    assert node.data == [["SET", value]]


def test_a_snapshot_lets_the_log_go_and_is_found_at_restart(one: FakeServing) -> None:
    for number in range(30):
        put(one, str(number), [one])
    path = one.snapshot()
    put(one, "after", [one])
    one.kill()
    one.reset()
    one.start()
    until(lambda: len(one.data) == 31, one)
    assert one.ready is not None
    assert one.ready.snapshot_path == path
    assert one.snapshots_loaded == [one.ready.snapshot_index]


def test_shutdown_ends_in_order_with_status_0(one: FakeServing) -> None:
    put(one, "x", [one])
    one.send(pipe.Shutdown())
    until(lambda: one.is_gone, one)
    assert one.child is not None
    assert one.child.wait(10) == 0


@pytest.mark.parametrize(("fsync", "warns"), [("always", False), ("never", True)])
def test_a_hanging_disk_at_shutdown_causes_a_warning_only_if_writes_are_at_risk(
    make: Make, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fsync: str, warns: bool
) -> None:
    node, shimmed = make("n1", fsync=fsync), Node("n1", tmp_path / "n1")
    shim = Shim(shimmed, tmp_path / "shim")
    for name, value in shimmed.env.items():
        monkeypatch.setenv(name, value)
    node.start()
    until(lambda: leader_of([node]), node)
    put(node, "x", [node])
    shim.set(Knob.SYNC_MS, 600_000)
    node.send(pipe.Shutdown())
    until(lambda: node.is_gone, node)
    assert node.child is not None and node.child.wait(10) == 0
    assert ["could lose recent writes" in text for text in node.warnings] == [True] * warns


def test_the_consensus_process_ends_with_its_pipe_and_ignores_signals(one: FakeServing) -> None:
    assert one.child is not None
    os.kill(one.child.pid, signal.SIGTERM)
    os.kill(one.child.pid, signal.SIGINT)
    put(one, "still here", [one])
    one.child.pipe.close()
    assert one.child.wait(10) != 0


def test_status_has_what_info_shows(one: FakeServing) -> None:
    put(one, "x", [one])
    value = ask(one, [one], pipe.StatusRequest).value
    assert value["role"] == "leader"
    assert value["voters"] == ["n1"]
    assert value["wal"]["fsyncs"] > 0
    assert value["commit"] >= one.applied


def test_bad_settings_are_fatal_with_status_2(make: Make) -> None:
    node = make("n1", fsync="sometimes")
    node.start()
    until(lambda: node.fatal, node)
    assert node.fatal is not None
    assert node.fatal.exit_status == 2
    assert "sometimes" in node.fatal.text
    assert node.child is not None
    assert node.child.wait(10) == pipe.EXIT_FATAL


def test_a_damaged_log_is_fatal_and_named(one: FakeServing) -> None:
    for number in range(50):
        put(one, "x" * 2000 + str(number), [one])
    one.kill()
    log = next(one.folder.glob("*.wal"))
    raw = bytearray(log.read_bytes())
    at = raw.find(b"x" * 2000 + b"7")
    raw[at] ^= 1
    log.write_bytes(raw)
    one.reset()
    one.start()
    until(lambda: one.fatal, one)
    assert one.fatal is not None
    assert log.name in one.fatal.text


def test_only_the_newest_snapshots_stay(one: FakeServing) -> None:
    paths = []
    for number in range(5):
        before = one.applied
        one.propose(["set", str(number)])
        until(lambda before=before: one.applied > before, one)
        paths.append(one.snapshot())
    until(lambda: sorted(str(p) for p in one.folder.glob("*.dat")) == sorted(paths[-2:]), one)


def test_a_snapshot_without_its_log_is_refused(one: FakeServing) -> None:
    put(one, "x", [one])
    one.snapshot()
    one.kill()
    for log in one.folder.glob("*.wal"):
        log.unlink()
    one.reset()
    one.start()
    until(lambda: one.fatal, one)
    assert one.fatal is not None
    assert "no log" in one.fatal.text


def test_a_snapshot_to_load_founds_a_new_cluster(one: FakeServing) -> None:
    put(one, "kept", [one])
    old = one.ready
    backup = Path(one.snapshot())
    one.kill()
    for log in one.folder.glob("*.wal"):
        log.unlink()
    shutil.copy(backup, one.folder / NodeFile.LOAD.name_for("n1"))
    forget_log(str(one.folder), "n1")
    one.reset()
    one.settings["load"] = "some bytes"
    one.start()
    until(lambda: leader_of([one]), one)
    put(one, "new", [one])
    assert one.data == [["SET", "kept"], ["SET", "new"]]
    assert one.ready is not None
    assert old is not None
    assert one.ready.cluster != old.cluster
    assert not (one.folder / NodeFile.LOAD.name_for("n1")).exists()
    assert Path(f"{backup}.kept").exists(), "it is of another cluster, and somebody's backup"


def test_garbage_on_the_peer_port_does_not_hurt(one: FakeServing) -> None:
    rng = random.Random(5)
    for size in (1, 11, 12, 100, 70_000):
        with socket.create_connection(one.listener.getsockname()) as stranger:
            stranger.sendall(rng.randbytes(size))
    put(one, "unhurt", [one])


# Three nodes


def test_three_nodes_found_one_cluster_and_agree(make: Make) -> None:
    nodes = make_cluster(make)
    for node in nodes:
        for number in range(5):
            node.propose(["SET", f"{node.nid}-{number}"])
    until(lambda: all(len(n.data) == 15 for n in nodes), *nodes)
    assert nodes[0].data == nodes[1].data == nodes[2].data
    for node in nodes:
        mine = [words[1] for words in node.data if words[1].startswith(node.nid)]
        assert mine == [f"{node.nid}-{number}" for number in range(5)]


def test_the_others_elect_a_leader_when_it_is_killed_and_it_rejoins(make: Make) -> None:
    nodes = make_cluster(make)
    put(nodes[0], "before", nodes)
    until(lambda: leader_of(nodes), *nodes)
    old = leader_of(nodes)
    assert old is not None
    old.kill()
    until(lambda: leader_of(nodes), *nodes)
    new = leader_of(nodes)
    assert new is not None
    put(new, "meanwhile", nodes)
    old.start()
    until(lambda: leader_of(nodes) and len(old.data) == 2, *nodes)
    put(old, "after", nodes)
    assert all(n.data == [["SET", w] for w in ("before", "meanwhile", "after")] for n in nodes)


def await_votes(nodes: list[FakeServing]) -> None:
    """Wait until all nodes may vote. A handover fails for an election timeout after their start."""
    until(
        lambda: not any(ask(n, nodes, pipe.StatusRequest).value["vote_hold_ms"] for n in nodes),
        *nodes,
    )


def test_shutdown_of_the_leader_hands_over(make: Make) -> None:
    nodes = make_cluster(make, **PATIENT)
    await_votes(nodes)
    old = leader_of(nodes)
    assert old is not None
    term = old.role.term
    old.send(pipe.Shutdown())
    until(lambda: old.is_gone, *nodes)
    assert old.child is not None
    assert old.child.wait(10) == 0
    old.kill()
    rest = [n for n in nodes if n is not old]
    until(lambda: leader_of(rest), *rest)
    assert rest[0].role.term == term + 1
    put(rest[0], "x", rest)
