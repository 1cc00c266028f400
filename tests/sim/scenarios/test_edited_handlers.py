"""Nodes that start with an edited handler keep the results of the earlier one."""

from __future__ import annotations

import pytest

from pyraft_fast import RaftNode
from pyraft_fast._development import SOURCES_VARIABLE
from tests.sim.cluster import Cluster


def by_one(node: RaftNode) -> None:
    node.worker.handler["visit"] = [lambda node, words: node.call("incrby", "n", 1), "we", 0, 0]


def by_ten(node: RaftNode) -> None:
    node.worker.handler["visit"] = [lambda node, words: node.call("incrby", "n", 10), "we", 0, 0]


def visit_after_edit(cluster: Cluster) -> int:
    cluster.prepare = by_ten
    for node in cluster.nodes:
        cluster.start(node)
    cluster.wait_ready()
    cluster.run(2)  # the nodes agree on the new handler
    return cluster.client().call("visit")


def test_a_stop_waits_for_the_snapshot_that_covers_a_handler() -> None:
    with Cluster(1, prepare=by_one) as cluster:
        node = cluster.leader()
        cluster.client().call("visit")
        node.service.saving.ask()
        cluster.stop(node)
        assert visit_after_edit(cluster) == 11


def test_nodes_under_dev_may_all_be_killed_before_an_edit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(SOURCES_VARIABLE, "")
    with Cluster(prepare=by_one) as cluster:
        cluster.client().call("visit")
        cluster.run(2)
        cluster.kill(*cluster.nodes)
        assert visit_after_edit(cluster) == 11
