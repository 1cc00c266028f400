"""A handler or script that differs on a minority is suspended, and costs no node."""

from typing import Any

import pytest

from pyraft_fast import RaftNode
from pyraft_fast._server.upgrades import negotiator
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast._store.repairs import RESUME
from tests.sim.cluster import Cluster, Node
from tests.sim.level_11 import level_11
from tests.support.samples import sample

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


@pytest.mark.parametrize("second", sample(1, [0, 1]))
def test_a_handler_is_suspended_when_it_differs_again(second: int) -> None:
    with Cluster(prepare=prepare) as cluster:
        nodes = cluster.followers()
        assert differ(cluster, nodes[0], "seen") == []
        assert differ(cluster, nodes[second], "seen") == ["seen"]
        assert "'seen' was suspended" in repairs(nodes[0])["last_repair"]
        assert "is suspended" in cluster.client().send("seen", "key").error
        cluster.client().call("raft.repair", "resume")
        cluster.client().call("seen", "key")


def suspend(cluster: Cluster, odd: Node) -> None:
    differ(cluster, odd, "seen")
    assert differ(cluster, odd, "seen") == ["seen"]


def runs_after_restart(cluster: Cluster, node: Node) -> bool:
    cluster.stop(node)
    cluster.start(node)
    cluster.wait_ready()
    cluster.run(3)
    return not cluster.client().send("seen", "key").error


@pytest.mark.parametrize("order", [1, -1])
def test_a_suspension_ends_with_the_last_restart_of_a_rollout(order: int) -> None:
    with Cluster(prepare=prepare) as cluster:
        odd, follower = cluster.followers()
        others = [follower, cluster.leader()][::order]
        suspend(cluster, odd)
        assert [runs_after_restart(cluster, node) for node in others] == [False, True]


def test_a_restart_of_the_odd_node_gives_a_handler_one_more_chance() -> None:
    with Cluster(prepare=prepare) as cluster:
        odd, leader = cluster.follower(), cluster.leader()
        suspend(cluster, odd)
        first = leader.host.store.databases.repairs.suspensions()["seen"]
        assert runs_after_restart(cluster, odd)

        assert differ(cluster, odd, "seen") == ["seen"]
        leader.service.link.propose_control([RESUME, "seen", first.encode()])  # a late repetition
        cluster.run(3)
        assert repairs(leader)["commands_suspended"] == ["seen"]


def test_a_node_that_is_merely_down_does_not_end_a_suspension() -> None:
    with Cluster(prepare=prepare) as cluster:
        odd, other = cluster.followers()
        suspend(cluster, odd)
        cluster.kill(odd, other)
        cluster.start(other)
        cluster.run(5)
        if cluster.leader() is not other:  # It has never heard of the odd node's start.
            cluster.client(cluster.leader()).call("raft", "transfer", other.nid)
        cluster.run(15)
        assert repairs(other)["commands_suspended"] == ["seen"]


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

    with level_11() as patch, Cluster(prepare=prepare) as cluster:  # later levels refuse the value
        cluster.client().call("slip")
        cluster.client().call("slip", "now")
        leader = cluster.leader()
        patch.setattr(negotiator, "LEVEL", LEVEL)  # handlers are compared only from level 13
        cluster.run_until(lambda: leader.host.store.level == LEVEL)
        cluster.simulation.diverging.struck = cluster.now
        cluster.client(leader).send("own")
        cluster.run_until(lambda: repairs(leader)["repairs_uncleared"] > 0)
        cluster.run(0.1)
        cluster.wait_ready()
        for node in cluster.nodes:
            assert node.host.store.data["sailings"]["50"] == {"day": 1, "stops": "['a set']"}
