"""Observers have no vote. They hold all data and serve clients, but no commit waits for them."""

from __future__ import annotations

from collections.abc import Callable

import pytest
import redis

from tests.process.cluster import Cluster, Node, eventually
from tests.process.released import released


def listed(cluster: Cluster) -> str:
    return ",".join(f"{node.nid}/{node.addr}" for node in cluster.nodes)


def test_an_observer_serves_and_counts_in_no_majority(
    three: Cluster, nodes: Callable[..., Node]
) -> None:
    observer = nodes("0").start("--observer", "-e", listed(three))
    eventually(lambda: observer.role() == "observer", what=observer.text)
    with observer.client() as client, three.leader().client() as leader:
        assert client.set("key", "by the observer")
        assert leader.get("key") == "by the observer"
        for number in range(50):
            leader.set("key", number)
            assert client.get("key") == str(number)  # linearizable on an observer too
        client.execute_command("client consistency lease")
        assert client.get("key") == "49"
        assert leader.execute_command("wait", 1, 100) == 1  # of three voters
    info = three.leader().info()
    assert info["raft_voters"] == "1,2,3"
    assert info["raft_observers"] == "0"
    assert "role=observer" in info["raft_peer0"]

    survivor = three.leader()
    one, other = (node for node in three.running() if node is not survivor)
    one.kill()
    with three.leader().client() as client:
        assert client.set("key", "two of three")
    other.kill()  # one voter and the observer are not a majority
    eventually(lambda: survivor.role() != "leader" and observer.role() == "observer")
    with observer.client() as client, pytest.raises(redis.RedisError):
        client.set("key", "lost")
    one.start()
    three.leader()
    observer.kill()
    with three.leader().client() as client:
        assert client.set("key", "without it")
    observer.start()  # with its files
    eventually(lambda: observer.role() == "observer", what=observer.text)


def test_a_node_is_added_as_observer_and_gets_its_vote_by_hand(
    three: Cluster, nodes: Callable[..., Node]
) -> None:
    """The node starts like any other, and the operator chooses its role."""
    fourth = nodes("4").start("-e", f"x/127.0.0.1:{nodes('x').port}")  # nothing listens there
    follower = three.follower()
    with follower.client() as client:
        eventually(fourth.answers)
        assert client.execute_command("raft node add", "4", fourth.addr, "observer")
        eventually(lambda: fourth.role() == "observer", what=fourth.text)
        eventually(lambda: client.execute_command("raft node promote", "4"))  # once caught up
        eventually(lambda: fourth.role() == "follower")
        eventually(lambda: three.leader().info()["raft_voters"] == "1,2,3,4", what=three.tails)
        assert client.execute_command("raft node demote", "4")
        eventually(lambda: fourth.role() == "observer")


def test_a_voter_that_is_started_as_observer_gives_its_vote_back(three: Cluster) -> None:
    node = three.follower()
    assert node.stop() == 0
    node.start(*node.flags, "--observer")
    eventually(lambda: node.role() == "observer", what=node.text)
    eventually(lambda: three.leader().info()["raft_observers"] == node.nid)


def test_nobody_founds_a_cluster_without_a_vote(node: Node) -> None:
    node.start("--observer")
    assert node.process is not None
    assert node.process.wait(60) != 0
    assert "a node without a vote cannot found a cluster" in node.text()


def test_a_leader_of_the_released_version_gives_an_observer_no_vote(
    nodes: Callable[..., Node],
) -> None:
    old = nodes("1")
    old.env = released()
    old.start()
    eventually(old.answers)
    observer = nodes("2").start("--observer", "-e", f"1/{old.addr}")
    eventually(lambda: "an older release does not support" in observer.text())
    assert old.info()["raft_voters"] == "1"
    assert old.stop() == 0
    old.env = {}
    old.start()  # it is upgraded
    eventually(lambda: observer.role() == "observer", what=observer.text)
    assert old.info()["raft_voters"] == "1"
