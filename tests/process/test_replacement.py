"""A dead node is removed once a new one replaces it, and learns of that when it returns."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from tests.process.cluster import PATIENT, Cluster, Node, eventually

FLAGS = ("--replace-after", "2", *PATIENT)  # the test reads the leader's log, so it must not change


def test_a_dead_node_is_replaced_and_learns_it(tmp_path: Path, nodes: Callable[..., Node]) -> None:
    cluster = Cluster(tmp_path, 3)
    try:
        cluster.start(*FLAGS)
        dead = cluster.follower()
        dead.kill()
        fourth = nodes("4").start("-e", cluster.leader().addr, *FLAGS)
        left = sorted({"1", "2", "3", "4"} - {dead.nid})
        eventually(lambda: fourth.info()["raft_voters"].split(",") == left, what=cluster.tails)
        assert f"node {dead.nid} at {dead.addr} was silent for 2 s" in cluster.leader().text()
        dead.start()
        eventually(lambda: dead.role() == "removed", what=dead.text)
        eventually(lambda: "was removed from the cluster" in dead.text(), what=dead.text)
        with fourth.client() as client:
            assert client.set("key", "value")
    finally:
        cluster.cleanup()
