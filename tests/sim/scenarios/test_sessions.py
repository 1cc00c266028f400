"""Writes that are sent again take effect once: a node's batches, and a client's RAFT.ONCE."""

import pytest

from tests.sim.cluster import Client, Cluster


def once(client: Client, number: int, until_ms: int) -> int:
    return client.call("raft.once", "session", number, until_ms, "incr", "n")


@pytest.mark.parametrize("fault", ["kill", "pause", "cut"])
def test_writes_in_flight_survive_the_leader_once_and_in_order(
    cluster: Cluster, fault: str
) -> None:
    leader, client = cluster.leader(), cluster.client(cluster.follower())
    replies = []
    for number in range(50):
        replies.append(client.send("incr", "n"))
        cluster.run(0.0005)
        if number == 25:
            getattr(cluster, fault)(leader)
    assert [reply.result() for reply in replies] == list(range(1, 51))
    assert client.call("get", "n") == "50"


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_only_writes_in_flight_are_in_doubt_when_consensus_dies(
    cluster: Cluster, role: str
) -> None:
    node = getattr(cluster, role)()
    client, replies = cluster.client(node), []
    for number in range(50):
        replies.append(client.send("rpush", "list", number))
        cluster.run(0.0005)
        if number == 25:
            node.kill_child()
    doubtful = {number for number, reply in enumerate(replies) if reply.error}
    assert {replies[number].error.split()[0] for number in doubtful} == {"UNCERTAIN"}
    assert doubtful <= set(range(10, 27))
    stored = list(map(int, client.call("lrange", "list", 0, -1)))
    assert stored == sorted(set(stored)) and set(range(50)) - set(stored) <= doubtful


def test_a_write_whose_reply_was_lost_counts_once_at_another_node(cluster: Cluster) -> None:
    leader, other = cluster.client(), cluster.client(cluster.follower())
    until_ms = leader.call("raft.clock") + 10_000
    log = leader.node.raft.log
    last = log.last
    leader.send("raft.once", "session", 1, until_ms, "incr", "n")
    cluster.run_until(lambda: log.last > last)
    cluster.pause(leader.node, which="serving")
    cluster.run_until(lambda: log.commit > last)
    cluster.kill(leader.node)
    assert other.call("get", "n") == "1"
    assert [once(other, 1, until_ms), once(other, 2, until_ms)] == [1, 2]


def test_a_session_survives_a_restart_of_all_nodes_from_snapshots(cluster: Cluster) -> None:
    until_ms = cluster.client().call("raft.clock") + 600_000
    assert once(cluster.client(), 5, until_ms) == 1
    cluster.run(0.1)
    for node in cluster.nodes:
        cluster.client(node).call("checkpoint")
    cluster.kill(*cluster.nodes)
    for node in cluster.nodes:
        cluster.start(node)
    cluster.wait_ready()
    assert [once(cluster.client(node), 5, until_ms) for node in cluster.nodes] == [1, 1, 1]
    assert once(cluster.client(), 6, until_ms) == 2


def test_a_write_that_a_paused_node_holds_past_its_deadline_never_happens(cluster: Cluster) -> None:
    client = cluster.client(cluster.follower())
    until_ms = client.call("raft.clock") + 1000
    cluster.pause(client.node)
    reply = client.send("raft.once", "session", 1, until_ms, "incr", "n")
    cluster.run(1.1)
    cluster.resume()
    assert reply.error.startswith("TOOLATE") and "it did not happen" in reply.error
    assert cluster.client().call("get", "n") is None
