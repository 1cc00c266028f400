"""Nodes found a cluster or join one. Some tests are named after other projects' bug reports."""

import pytest

from pyraft_fast._config.address import parse_ensemble
from tests.sim.cluster import Cluster, Node
from tests.sim.scenarios.load import Load

NOWHERE = [("9", "10.0.9.9:5000")]  # a member list that leads to no node


def start_waiting(cluster: Cluster) -> Node:
    """Start a node that finds no cluster, and so waits to be added."""
    node = cluster.new_node()
    node.ensemble = NOWHERE
    cluster.start(node)
    cluster.run_until(lambda: NOWHERE[0][1] in node.log, what="it says whom it awaits")
    return node


def test_pysyncobj_77_a_node_that_lists_no_peers_serves_alone() -> None:
    """A user started one node of a cluster, and its counter silently stayed at 0."""
    with Cluster(1) as cluster:
        client = cluster.client()
        assert [client.call("incr", "n") for _ in range(3)] == [1, 2, 3]
        assert client.call("get", "n") == "3"
        assert client.info()["raft_voters"] == "1"


def test_pysyncobj_77_a_node_whose_peers_are_away_says_so() -> None:
    with Cluster(0) as cluster:
        node = start_waiting(cluster)
        assert cluster.client(node).send("incr", "n").error.startswith("LOADING no leader")
        assert node.role == "joining" and not node.is_ready


def test_nodes_that_are_listed_without_ids_found_one_cluster() -> None:
    with Cluster(0) as cluster:
        nodes = [cluster.new_node() for _ in range(3)]
        for node in nodes:
            node.ensemble = parse_ensemble(",".join(o.addr for o in cluster.others(node))).items()
            cluster.start(node)
        cluster.wait_ready()
        assert [node.voters for node in nodes] == [["1", "2", "3"]] * 3
        cluster.client(nodes[0]).call("set", "key", "value")
        assert cluster.client(nodes[2]).call("get", "key") == "value"


def test_pysyncobj_51_a_cluster_of_one_answers_every_write_while_it_grows() -> None:
    """Adding a node to a cluster of one got stuck."""
    with Cluster(1) as cluster:
        with Load(cluster, [cluster.leader()]) as load:
            second = cluster.add()
            cluster.wait_ready()
        assert load.errors == []
        count = int(cluster.client().call("get", "incr"))
        assert cluster.client(second).call("incr", "incr") == count + 1


def test_pysyncobj_50_and_185_a_node_joins_through_any_one_member() -> None:
    """A node had to be announced before its launch (50), and had to list all its peers (185)."""
    with Cluster(2) as cluster:
        cluster.client().call("set", "key", "value")
        third = cluster.start(cluster.new_node(), join=[cluster.follower()])
        cluster.wait_ready()
        assert third.addresses == {node.nid: node.addr for node in cluster.nodes}
        assert "learner" in third.log, "it has no vote at first"
        assert cluster.client(third).call("getset", "key", "through it") == "value"


def test_add_node_lets_a_waiting_node_in() -> None:
    with Cluster(1) as cluster:
        client = cluster.client()
        client.call("set", "key", "value")
        assert "does not answer" in client.send("add_node", "2", "10.0.0.2:5000").error
        node = start_waiting(cluster)
        assert "is 2, not 3" in client.send("add_node", "3", node.addr).error
        assert client.call("add_node", "2", node.addr) == "OK"
        assert "member already" in client.send("add_node", "2", node.addr).error
        cluster.wait_ready()
        assert cluster.client(node).call("get", "key") == "value"


def test_a_program_adds_and_removes_a_member() -> None:
    with Cluster(1) as cluster:
        program, node = cluster.leader().host, start_waiting(cluster)
        assert cluster.wait(program.engine.requests.change("add", "2", node.addr)) is True
        cluster.wait_ready()
        assert {nid: peer.addr for nid, peer in program.peers.items()} == {"2": node.addr}
        node.wants_out = True
        assert cluster.wait(program.engine.requests.change("remove", "2")) is True
        cluster.run_until(lambda: not program.peers and node.role == "removed")
        assert cluster.wait(program.request_async("set", "key", "alone")) is True


def test_a_node_with_the_id_of_a_member_is_refused_and_told_what_to_do(cluster: Cluster) -> None:
    member = cluster.follower()
    impostor = cluster.new_node(member.nid)
    impostor.may_fail = True
    cluster.start(impostor, join=[cluster.leader()])
    cluster.run_until(lambda: impostor.fatal)
    assert f"node id {member.nid} is taken by {member.addr}; start with -o" in impostor.fatal
    assert cluster.leader().addresses[member.nid] == member.addr


def test_a_voter_that_lost_its_files_returns_as_a_new_node(cluster: Cluster) -> None:
    node = cluster.follower()
    incarnation = node.raft.incarnation
    cluster.client().call("set", "key", "value")
    cluster.kill(node)
    cluster.wipe(node)
    cluster.start(node)
    cluster.wait_ready()
    assert node.raft.incarnation != incarnation
    assert cluster.client(node).call("getset", "key", "new") == "value"


def test_an_observer_does_not_found_a_cluster() -> None:
    with Cluster(0) as cluster:
        node = cluster.new_node(observer=True)
        node.may_fail = True
        cluster.start(node)
        cluster.run_until(lambda: node.fatal)
        assert "a node without a vote cannot found a cluster" in node.fatal


@pytest.mark.parametrize("is_taken", [False, True])
def test_a_node_that_advertises_a_wrong_address_is_kept_out_and_told_why(is_taken: bool) -> None:
    with Cluster(2) as cluster:
        node = cluster.new_node()
        node.addr = cluster.follower().addr if is_taken else NOWHERE[0][1]
        cluster.start(node, join=[cluster.leader()])
        advice = "start node 3 with -a set to the address at which others reach it"
        cluster.run_until(lambda: advice in node.log)
        assert list(cluster.leader().addresses) == ["1", "2"]
