"""Observers have no vote. They hold all data and serve clients, but no commit waits for them."""

import pytest

from tests.sim.bugs import named
from tests.sim.cluster import Cluster, Node
from tests.unit.raft.invariants import Broken


@pytest.fixture
def observer(cluster: Cluster) -> Node:
    node = cluster.add("0", observer=True)
    cluster.wait_ready()
    assert node.role == "observer"
    return node


def test_an_observer_takes_writes_and_reads_current_data(cluster: Cluster, observer: Node) -> None:
    client, leader = cluster.client(observer), cluster.client()
    assert client.call("set", "key", "by the observer") == "OK"
    assert leader.call("get", "key") == "by the observer"
    for level in ("linearizable", "lease"):
        client.call("client", "consistency", level)
        for number in range(10):
            leader.call("set", "key", number)
            assert client.call("get", "key") == str(number)
    assert leader.call("wait", 1, 100) == 1  # of three voters
    info = leader.info()
    assert (info["raft_voters"], info["raft_observers"]) == ("1,2,3", "0")
    assert "role=observer" in info["raft_peer0"]


def test_an_observer_counts_in_no_majority(cluster: Cluster, observer: Node) -> None:
    survivor = cluster.leader()
    one, other = cluster.others(survivor, observer)
    cluster.kill(one)
    assert cluster.client().call("set", "key", "two of three") == "OK"
    cluster.kill(other)
    cluster.run_until(lambda: survivor.role != "leader")
    assert cluster.client(observer).send("set", "key", "lost").error
    assert observer.role == "observer"
    cluster.start(one)
    cluster.kill(observer)
    assert cluster.client().call("set", "key", "without it") == "OK"
    cluster.wait_ready(cluster.start(observer))
    assert observer.role == "observer"


def test_an_operator_adds_promotes_and_demotes_an_observer(cluster: Cluster) -> None:
    client = cluster.client(cluster.follower())
    fourth = cluster.start(cluster.new_node(), join=[cluster.new_node()])  # which never starts
    cluster.run(0.1)
    assert client.call("raft", "node", "add", "4", fourth.addr, "observer") == "OK"
    cluster.run_until(lambda: fourth.role == "observer" and fourth.is_ready)
    assert client.call("raft", "node", "promote", "4") == "OK"
    cluster.run_until(lambda: fourth.role == "follower")
    assert cluster.leader().voters == ["1", "2", "3", "4"]
    assert client.call("raft", "node", "demote", "4") == "OK"
    cluster.run_until(lambda: fourth.role == "observer")


def test_a_promotion_just_after_a_restart_stands(cluster: Cluster, observer: Node) -> None:
    cluster.wait_ready(cluster.restart(observer))
    observer.was_promoted = True
    client = cluster.client(cluster.leader())
    cluster.run_until(lambda: not client.send("raft", "node", "promote", observer.nid).error)
    cluster.run(5)
    assert observer.role == "follower"


def test_a_voter_that_restarts_as_an_observer_gives_up_its_vote(cluster: Cluster) -> None:
    node = cluster.restart(cluster.follower(), observer=True)
    cluster.run_until(lambda: node.role == "observer")
    assert cluster.client().info()["raft_observers"] == node.nid
    assert f"send RAFT NODE PROMOTE {node.nid}" in node.log
    cluster.wait_ready(cluster.restart(node, observer=False))
    cluster.client().call("raft", "node", "promote", node.nid)
    cluster.run_until(lambda: node.role == "follower")


def test_the_only_voter_keeps_its_vote_at_a_new_address_and_warns_of_the_flag() -> None:
    with Cluster(1) as cluster:
        (node,) = cluster.nodes
        cluster.stop(node)
        cluster.move(node)
        cluster.start(node, observer=True)
        cluster.run_until(lambda: node.addresses == {node.nid: node.addr})
        assert node.role == "leader"
        assert "it will give up its vote at a later start" in node.log


@pytest.mark.from_source
@pytest.mark.long
def test_the_simulator_catches_an_observer_that_gets_a_vote() -> None:
    bug = named("observer-gets-a-vote")
    with pytest.raises(Broken, match="an observer has no vote"), bug.apply(), Cluster() as cluster:
        cluster.add(observer=True)
        cluster.run(1)
