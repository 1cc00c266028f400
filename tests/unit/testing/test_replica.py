"""A test cluster runs real replicas, without their threads, files and endless timers."""

import os
import threading
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast import Machine, RaftException, Table, write
from pyraft_fast._server.replica.replica import Replica
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast.testing import Cluster

RATE = 2


class Desk(Machine):
    notes: Table[str, str]

    @write
    def put(self, name: str, seconds: float | None = None) -> int:
        self.notes[name] = "new"
        self.notes.expire(name, seconds)
        return len(self.notes)


def do_bill(node: Any, words: Any) -> int:
    node.data[words[1]] = RATE
    return RATE


def do_interrupt(node: Any, words: Any) -> None:
    raise KeyboardInterrupt


def test_nodes_agree_on_a_handler_that_is_added_while_one_is_cut(cluster: Cluster) -> None:
    with cluster.cut(3):
        cluster.handlers["bill"] = [do_bill, "we", 1, 1]
        assert cluster.command("bill", "a") == RATE
    for _ in range(3):
        cluster.change_leader()
        assert "bill" in cluster.node.store.agreement.commands


def test_nodes_restart_after_a_variable_of_a_handler_has_changed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = Cluster(handlers={"bill": [do_bill, "we", 1, 1]})
    cluster.command("bill", "a")
    monkeypatch.setitem(globals(), "RATE", 3)
    cluster.restart()
    for _ in range(3):
        cluster.pass_time(5)
        cluster.change_leader()
        assert cluster.command("bill", "b") == 3
    cluster.close()


def test_periodic_work_runs_once_however_much_time_passes(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    runs: list[Replica] = []
    monkeypatch.setattr(Replica, "second_passed", lambda self, peers: runs.append(self))
    cluster[Desk].put("a", 86_400)
    cluster.pass_time(365 * 86_400)
    assert len(runs) == 3
    assert cluster[Desk].put("b") == 1


def test_a_cluster_leaves_no_thread_and_no_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    threads = {*threading.enumerate()}
    with Cluster(Desk) as cluster:
        cluster[Desk].put("a")
        cluster.restart()
        cluster.pass_time(5)
        assert {*threading.enumerate()} <= threads
    assert not os.listdir()


def test_a_retried_call_outlives_a_restart(cluster: Cluster) -> None:
    with cluster.cut(2, 3):
        call = cluster.node.retrying(60)[Desk].put("a")
        cluster.restart()
    assert call.get() == 1


def test_an_interrupted_read_ends_the_test() -> None:
    cluster = Cluster(handlers={"stop": [do_interrupt, "r", 0, 0]})
    with pytest.raises(KeyboardInterrupt):
        cluster.command("stop")


def test_a_node_that_fails_ends_the_test() -> None:
    cluster = Cluster()
    cluster.leader.state.fail("on purpose", 1)
    with pytest.raises(RaftException, match="node 1 has failed: on purpose"):
        cluster.command("set", "k", "v")


@pytest.mark.parametrize("nodes", [1, 3])
def test_a_new_cluster_has_the_newest_level(nodes: int) -> None:
    with Cluster(nodes=nodes) as cluster:
        assert cluster.leader.node.store.level == LEVEL
