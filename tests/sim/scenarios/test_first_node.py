"""A member without `-e` loses its disk. The e2e tests have calls that come late."""

import pytest

from tests.sim.cluster import Cluster, Node


def start_empty(cluster: Cluster, node: Node) -> None:
    cluster.wipe(node)
    cluster.start(node, join=[])


@pytest.mark.parametrize("down_seconds", [0.0, 7.3, 7.6, 7.9, 8.2])
def test_it_joins_again_however_long_it_was_down(cluster: Cluster, down_seconds: float) -> None:
    first = cluster.leader()
    cluster.client(first).call("set", "seat", "ann")
    cluster.kill(first)
    cluster.run(down_seconds)
    start_empty(cluster, first)
    cluster.wait_ready()
    assert cluster.client(first).call("set", "seat", "bob", "nx", "get") == "ann"


def test_it_waits_while_its_callers_have_no_leader(cluster: Cluster) -> None:
    first, second, _ = cluster.nodes
    cluster.client(first).call("set", "seat", "ann")
    cluster.kill(first, second)
    start_empty(cluster, first)
    cluster.run(10)
    assert first.raft is None
    assert "It will join when that has a leader" in first.log
    cluster.start(second)
    cluster.wait_ready()
    assert cluster.client(first).call("get", "seat") == "ann"
