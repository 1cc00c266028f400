"""Members return at new addresses. Some tests are named after other projects' bug reports."""

import json

import pytest

from tests.sim.cluster import Cluster
from tests.sim.scenarios.load import Load
from tests.support.samples import sample


def wait_known(cluster: Cluster) -> None:
    """Wait until all nodes are ready, and know where the others are."""
    cluster.wait_ready()
    known = {node.nid: node.addr for node in cluster.running()}
    cluster.run_until(lambda: all(node.addresses == known for node in cluster.running()))


def test_rqlite_818_a_member_resumes_at_another_address(cluster: Cluster) -> None:
    """The node started an election and could not join, and the cluster dialled its old address."""
    leader, node = cluster.leader(), cluster.follower()
    term, client = leader.host.term, cluster.client(leader)
    cluster.stop(node)
    client.call("set", "key", "while away")
    cluster.move(node)
    cluster.start(node)  # its files identify it, so it needs no flag
    wait_known(cluster)
    assert json.loads(client.call("raft", "info"))["peers"][node.nid]["addr"] == node.addr
    assert f"addr={node.addr}," in client.call("info", "raft")
    assert cluster.client(node).call("getset", "key", "from there") == "while away"
    assert leader.host.term == term


@pytest.mark.parametrize("role, end", sample(1, [("follower", "stop"), ("leader", "kill")]))
def test_a_member_moves_under_load(cluster: Cluster, role: str, end: str) -> None:
    node = getattr(cluster, role)()
    with Load(cluster, cluster.nodes):
        getattr(cluster, end)(node)
        cluster.move(node)
        cluster.start(node)
        wait_known(cluster)


@pytest.mark.parametrize("role", ["follower", "leader"])
def test_a_member_moves_away_from_a_frozen_process(cluster: Cluster, role: str) -> None:
    node = getattr(cluster, role)()
    cluster.simulation.network.abandon(node.child.process)
    cluster.kill(node)
    cluster.move(node)
    cluster.start(node)
    wait_known(cluster)


@pytest.mark.parametrize("size", [1, 3])
def test_rqlite_695_and_1293_all_nodes_restart_at_new_addresses(size: int) -> None:
    """The former leader dialled dead addresses (695), or one node was never reached (1293)."""
    with Cluster(size) as cluster:
        cluster.client().call("set", "key", "value")
        for node in cluster.nodes:
            cluster.kill(node)
            cluster.move(node)
        for node in cluster.nodes:
            cluster.start(node, join=cluster.others(node))
        wait_known(cluster)
        assert all(cluster.client(node).call("get", "key") == "value" for node in cluster.nodes)


def test_a_member_that_moved_without_its_files_needs_the_flag_o(cluster: Cluster) -> None:
    node = cluster.follower()
    old, node.may_fail = node.addr, True
    cluster.client().call("set", "key", "value")
    cluster.kill(node)
    cluster.wipe(node)
    cluster.move(node)
    cluster.start(node)
    assert f"is taken by {old}; start with -o" in cluster.run_until(lambda: node.fatal)
    assert cluster.leader().addresses[node.nid] == old
    node.wants_out = True  # the old incarnation does
    cluster.wipe(node)
    cluster.start(node, overwrite_peer=True)
    wait_known(cluster)
    assert cluster.client(node).call("get", "key") == "value"
