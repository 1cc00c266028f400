"""Members are removed or replaced while clients write. They are told, and they stay out."""

import pytest

from tests.sim.bugs import named
from tests.sim.cluster import Cluster, Node
from tests.sim.scenarios.load import Load
from tests.support.samples import sample
from tests.unit.raft.invariants import Broken

REMOVED = "this node was removed from the cluster"
ROUND_TRIP_SECONDS = 0.001  # between a client and its node


def assert_out(cluster: Cluster, node: Node) -> None:
    """Assert that the node reports its removal, and refuses reads and writes at once."""
    cluster.run_until(lambda: node.role == "removed")
    assert node.nid not in node.voters and not node.is_ready
    client = cluster.client(node)
    cluster.run_until(lambda: not client.send("ping").error, 0.85)  # it may have just started
    for words in (("set", "key", "through it"), ("get", "key")):
        reply = client.send(*words)
        assert reply.error.startswith(f"CLUSTERDOWN {REMOVED}")
        assert reply.seconds <= ROUND_TRIP_SECONDS
    assert client.call("role")[3] == "removed"
    assert "cluster_my_role:removed" in client.call("cluster", "info")


def wait_voters(cluster: Cluster, nodes: list[Node]) -> None:
    wanted = sorted(node.nid for node in nodes)
    cluster.run_until(lambda: all(node.voters == wanted for node in nodes), what=f"voters {wanted}")


@pytest.mark.parametrize("asked", sample(1, ["itself", "another"]))
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_removal_fails_no_command_elsewhere(cluster: Cluster, role: str, asked: str) -> None:
    node = getattr(cluster, role)()
    rest = cluster.others(node)
    with Load(cluster, rest) as load:
        cluster.remove(node, via=node if asked == "itself" else rest[0])
        assert_out(cluster, node)
    wait_voters(cluster, rest)
    assert load.errors == []
    assert load.longest_gap_seconds < 0.1, "a leader hands over before it leaves"


def test_a_removed_member_stays_out_until_its_folder_is_emptied(cluster: Cluster) -> None:
    node, client = cluster.follower(), cluster.client()
    node.wants_out = True
    assert "nobody" in client.send("del_node", "nobody").error
    assert client.call("del_node", node.nid) == "OK"
    assert_out(cluster, node)
    assert_out(cluster, cluster.restart(node))
    assert node.log.count(REMOVED) == 2
    cluster.stop(node)
    client.call("set", "key", "without it")
    assert node.nid not in cluster.leader().addresses
    cluster.wipe(node)
    cluster.start(node)
    wait_voters(cluster, cluster.nodes)
    assert cluster.client(node).call("get", "key") == "without it"


@pytest.mark.long
def test_a_node_that_was_down_learns_of_its_removal(cluster: Cluster) -> None:
    node = cluster.follower()
    rest = cluster.others(node)
    with Load(cluster, rest):
        cluster.kill(node)
        cluster.remove(node)
        wait_voters(cluster, rest)
        assert_out(cluster, cluster.start(node))
        refusal = cluster.client().send("add_node", node.nid, node.addr).error
        assert "was removed from its cluster; stop it, empty" in refusal
        assert_out(cluster, cluster.restart(node, overwrite_peer=True))  # no flag lets it in
        wait_voters(cluster, rest)
        cluster.stop(node)
        cluster.wipe(node)
        cluster.start(node, join=rest[:1], overwrite_peer=False)
        wait_voters(cluster, cluster.nodes)
    assert cluster.client(node).call("get", "incr") == cluster.client().call("get", "incr")


@pytest.mark.long
def test_a_node_that_was_replaced_at_another_address_stays_out(cluster: Cluster) -> None:
    old = cluster.follower()
    rest = cluster.others(old)
    with Load(cluster, rest):
        cluster.kill(old)
        new = cluster.new_node(old.nid, overwrite_peer=True)
        new.wants_out = True  # its id leaves the cluster for a moment
        cluster.start(new, join=rest[:1])
        cluster.wait_ready()
        assert [node.addresses[old.nid] for node in rest] == [new.addr] * 2
        assert_out(cluster, cluster.start(old))
        wait_voters(cluster, [*rest, new])
    assert cluster.client(new).call("set", "key", "through the new one") == "OK"


def test_a_silent_member_is_removed_once_another_has_joined() -> None:
    with Cluster(replace_after_seconds=2) as cluster:
        dead = cluster.follower()
        cluster.kill(dead)
        died = cluster.now
        fourth = cluster.add()
        wait_voters(cluster, cluster.running())
        assert 1.95 < cluster.now - died < 3.1, "the leader checks once a second"
        assert f"node {dead.nid} at {dead.addr} was silent for 2 s" in cluster.leader().log
        assert_out(cluster, cluster.start(dead))
        assert REMOVED in dead.log
        assert cluster.client(fourth).call("set", "key", "value") == "OK"


def test_a_silent_member_stays_while_nothing_replaces_it() -> None:
    with Cluster(replace_after_seconds=2) as cluster:
        cluster.kill(cluster.follower())
        cluster.run(6)
        assert cluster.leader().voters == ["1", "2", "3"]


@pytest.mark.from_source
@pytest.mark.long
def test_the_simulator_catches_a_removal_without_a_replacement() -> None:
    with pytest.raises(Broken, match="a removal leaves"), named("replaced-while-thin").apply():
        test_a_silent_member_stays_while_nothing_replaces_it()


@pytest.mark.parametrize("change", ["remove", "demote"])
@pytest.mark.parametrize("is_new", [False, True])
def test_a_dead_voter_counts_neither_for_a_new_leader_nor_just_after_its_end(
    cluster: Cluster, change: str, is_new: bool
) -> None:
    leader, (dead, other) = cluster.leader(), cluster.followers()
    cluster.kill(dead)
    cluster.run(5 if is_new else 0.02)
    if is_new:
        cluster.client(leader).call("raft", "transfer", other.nid)
        leader, other = other, leader
    assert cluster.client(leader).send("raft", "node", change, other.nid).error
    assert cluster.client(leader).call("incr", "count") == 1


def test_a_removal_that_would_lose_the_majority_is_refused(cluster: Cluster) -> None:
    dead, alive = cluster.followers()
    cluster.kill(dead)
    cluster.run(1)
    refusal = cluster.client().send("raft", "node", "remove", alive.nid).error
    assert "only 1 of 2 voters would answer" in refusal
