"""A node without a majority says so in time, and says whether the command may have happened."""

import pytest

from pyraft_fast.errors import ClusterDown, Uncertain
from tests.sim.cluster import Cluster, Node
from tests.support.samples import sample

ANSWER_SECONDS = 2.5  # docs/guarantees.md
LEADERLESS_SECONDS = 1.8  # Jedis gives up after 2 s
ELECTION_SECONDS_MAX = 0.6
HEARTBEAT_SECONDS = 0.05
ROUND_TRIP_SECONDS = 0.001  # between a client and its node


def isolate(cluster: Cluster, role: str, fault: str) -> Node:
    node = cluster.leader() if role == "leader" else cluster.follower()
    cluster.client(node).call("set", "before", "1")
    if fault == "cut":
        cluster.cut(node)
    else:
        getattr(cluster, fault)(*cluster.others(node))
    return node


@pytest.mark.parametrize("fault", sample(2, ["pause", "cut", "kill"]))
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_node_that_loses_its_majority_answers_in_time(
    cluster: Cluster, role: str, fault: str
) -> None:
    node = isolate(cluster, role, fault)
    asked = [("set", "during", "2"), ("get", "before"), ("ping",), ("info", "raft")]
    write, read, ping, info = (cluster.client(node).send(*words) for words in asked)
    assert write.error.startswith(("UNCERTAIN", "CLUSTERDOWN"))
    assert read.error.startswith("CLUSTERDOWN")
    assert max(write.seconds, read.seconds) <= ANSWER_SECONDS
    assert ping.result() == "PONG" and "raft_role" in info.result()
    assert max(ping.seconds, info.seconds) <= ROUND_TRIP_SECONDS


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_node_without_a_leader_refuses_sooner_and_recovers(cluster: Cluster, role: str) -> None:
    node = isolate(cluster, role, "pause")
    cluster.run_until(lambda: node.host.leader is None, ELECTION_SECONDS_MAX + HEARTBEAT_SECONDS)
    for words in (("set", "during", "2"), ("get", "before")):
        reply = cluster.client(node).send(*words)
        assert reply.error.startswith("CLUSTERDOWN")
        assert 1.0 < reply.seconds <= LEADERLESS_SECONDS  # long enough to outlast a failover
    assert node.role == "candidate"
    cluster.resume()
    assert cluster.client(node).call("set", "after", "3") == "OK"
    for each in cluster.nodes:
        assert cluster.client(each).call("mget", "before", "during", "after") == ["1", None, "3"]


def test_each_command_of_a_pipeline_is_answered_in_time(cluster: Cluster) -> None:
    client = cluster.client(isolate(cluster, "leader", "cut"))
    replies = [client.send(word, "n") for word in ("get", "incr", "get", "incr", "incr", "get")]
    assert all(reply.error for reply in replies)
    assert max(reply.seconds for reply in replies) <= ANSWER_SECONDS


@pytest.mark.parametrize("word, error", [("incr", Uncertain), ("get", ClusterDown)])
def test_a_call_of_the_program_is_answered_in_time(
    cluster: Cluster, word: str, error: type[Exception]
) -> None:
    leader = isolate(cluster, "leader", "cut")
    began = cluster.now
    with pytest.raises(error):
        cluster.request(leader, word, "n")
    assert cluster.now - began <= ANSWER_SECONDS


def test_a_write_is_answered_in_time_while_a_needed_disk_hangs(cluster: Cluster) -> None:
    cluster.kill(cluster.follower())
    cluster.leader().disk_delay = (4.0, 4.0)
    reply = cluster.client().send("incr", "n")
    assert reply.error.startswith("UNCERTAIN")
    assert reply.seconds <= ANSWER_SECONDS


def test_a_write_is_answered_in_time_while_consensus_is_paused(cluster: Cluster) -> None:
    node = cluster.follower()
    cluster.pause(node, which="consensus")
    reply = cluster.client(node).send("incr", "n")
    assert reply.error.startswith("UNCERTAIN")
    assert reply.seconds <= ANSWER_SECONDS
    cluster.resume()
    cluster.run_until(lambda: cluster.client().call("get", "n") == "1")


OTHER_COMMANDS = (
    "blpop queue 1", "watch key", "publish channel text", "subscribe channel", "script load return",
    "eval return 0", "eval_ro return 0", "setnx before 2", "acl setuser ann", "wait 1 1000",
    "config set notify-keyspace-events KEA", "raft transfer", "raft node remove nobody",
    "raft node add 4 10.0.0.4:5000", "raft shutdown all", "raft.clock",
    "pubsub numsub channel", "sentinel failover mymaster", "checkpoint",
)  # fmt: skip


@pytest.mark.parametrize("digests", sample(1, ["sampled", "all"]))
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_every_kind_of_command_is_answered_in_time(role: str, digests: str) -> None:
    with Cluster(digests=digests) as cluster:
        node = isolate(cluster, role, "cut")
        replies = {line: cluster.client(node).send(*line.split()) for line in OTHER_COMMANDS}
        transaction = cluster.client(node)
        for line in ("multi", "incr n", "exec"):
            replies[line] = transaction.send(*line.split())
        assert not {line for line, reply in replies.items() if reply.seconds > ANSWER_SECONDS}
        assert not any(reply.error.startswith("ERR unknown") for reply in replies.values())


def test_a_node_that_starts_without_a_leader_refuses_data_but_can_be_inspected(
    cluster: Cluster,
) -> None:
    cluster.client().call("set", "key", "value")
    cluster.run(1)
    cluster.kill(*cluster.nodes)
    node = cluster.start(cluster.nodes[0])
    read, ping = (cluster.client(node).send(*words) for words in (("get", "key"), ("ping",)))
    assert ping.result() == "PONG" and ping.seconds == pytest.approx(0.8, abs=0.06)
    assert read.error.startswith("LOADING no leader") and read.seconds == pytest.approx(
        1.6, abs=0.06
    )


@pytest.mark.parametrize("lead_seconds", sample(1, [5, 5.3, 5.6]))
def test_downtime_counts_after_machines_have_booted_one_by_one(
    cluster: Cluster, lead_seconds: float
) -> None:
    last, (early, late) = cluster.leader(), cluster.followers()
    cluster.client().call("set", "key", "value", "ex", 15)
    cluster.run(1)
    cluster.kill(early)
    cluster.client(last).call("set", "other", "value")  # so that the later node must lead
    for node in cluster.nodes:
        node.lose_power()
    cluster.run(20)
    cluster.start(early)
    cluster.run(lead_seconds)
    cluster.start(late)
    cluster.wait_ready(early, late)
    assert cluster.client(late).call("get", "key") is None


@pytest.mark.parametrize("is_restarted", [False, True])
def test_downtime_counts_if_only_the_next_leader_has_rebooted(
    cluster: Cluster, is_restarted: bool
) -> None:
    leader, (voter, other) = cluster.leader(), cluster.followers()
    cluster.client().call("set", "key", "value", "ex", 15)
    cluster.run(1)
    cluster.kill(voter)
    cluster.client(leader).call("set", "other", "value")  # so that it must lead again
    leader.lose_power()
    cluster.kill(other)
    if not is_restarted:
        cluster.start(voter)
    cluster.run(20)
    for node in (voter, leader) if is_restarted else (leader,):
        cluster.start(node)
    cluster.wait_ready(voter, leader)
    assert cluster.client(leader).call("get", "key") is None
    assert abs(int(cluster.client(leader).info()["raft_clock_off_ms"])) < 1000
