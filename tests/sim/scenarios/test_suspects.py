"""A handler or script that differs on a minority is suspended, and costs no node."""

from __future__ import annotations

from typing import Any

import pytest

from pyraft_fast import RaftNode
from tests.sim.cluster import Cluster, Node

ODD: set[str] = set()  # the nodes on which the next call has another result


def do_stamp(node: Any, words: Any) -> None:
    """The key is no argument, since the simulator compares the values of those."""
    node.data[f"key {words[1]}"] = "odd" if node.nid in ODD else "usual"


def prepare(node: RaftNode) -> None:
    node.worker.handler.update(seen=[do_stamp, "we", 1, 1], heard=[do_stamp, "we", 1, 1])


def repairs(node: Node) -> dict[str, Any]:
    return node.host.store.databases.repairs.info()


def differ(cluster: Cluster, node: Node, name: str) -> list[str]:
    """Have a handler differ on a node, and return what is suspended after the repair."""
    leader = cluster.leader()
    count = repairs(leader)["repairs_uncleared"]
    cluster.simulation.diverging.struck = cluster.now
    ODD.add(node.nid)
    cluster.client(leader).call(name, count)
    cluster.run_until(lambda: repairs(leader)["repairs_uncleared"] > count)
    ODD.clear()
    cluster.run(0.1)
    cluster.wait_ready()
    assert cluster.client(node).call("get", f"key {count}") == "usual"
    return repairs(leader)["commands_suspended"]


@pytest.mark.parametrize("second", [0, 1])
def test_a_handler_is_suspended_when_it_differs_again(second: int) -> None:
    with Cluster(prepare=prepare) as cluster:
        nodes = cluster.followers()
        assert differ(cluster, nodes[0], "seen") == []
        assert differ(cluster, nodes[second], "seen") == ["seen"]
        assert "'seen' was suspended" in repairs(nodes[0])["last_repair"]
        assert "is suspended" in cluster.client().send("seen", "key").error
        cluster.client().call("raft.repair", "resume")
        cluster.client().call("seen", "key")


def test_different_handlers_do_not_cost_a_node_either() -> None:
    with Cluster(prepare=prepare) as cluster:
        node = cluster.follower()
        assert differ(cluster, node, "seen") == differ(cluster, node, "heard") == []
        assert differ(cluster, node, "heard") == ["heard"]


def test_a_value_that_no_snapshot_takes_does_not_hold_up_a_repair() -> None:
    def slip(node: Any, words: Any) -> None:
        node.data.setdefault("sailings", {str(at): {"day": 1} for at in range(1100)})
        if words[1:]:
            node.data["sailings"]["50"]["stops"] = {"a set"}

    def own(node: Any, words: Any) -> None:
        node.data["own"] = node.nid

    def prepare(node: RaftNode) -> None:
        node.worker.handler.update(slip=[slip, "we", 0, 1], own=[own, "we", 0, 0])

    with Cluster(prepare=prepare) as cluster:
        leader = cluster.leader()
        cluster.client(leader).call("slip")
        cluster.client(leader).call("slip", "now")
        cluster.simulation.diverging.struck = cluster.now
        cluster.client(leader).send("own")
        cluster.run_until(lambda: repairs(leader)["repairs_uncleared"] > 0)
        cluster.run(0.1)
        cluster.wait_ready()
        for node in cluster.nodes:
            assert node.host.store.data["sailings"]["50"] == {"day": 1, "stops": "['a set']"}
