"""What each read level guarantees, how long it lasts, and what none may return."""

import pytest

from pyraft_fast.errors import Unavailable
from tests.sim.cluster import Client, Cluster, Node, Reply
from tests.sim.scenarios.load import Load
from tests.support.samples import sample

LEASE_SECONDS = 0.216  # with the default timeouts
ROUND_TRIP_SECONDS = 0.001  # between a client and its node
AGE_SECONDS = 0.2
CURRENT = ("linearizable", "lease", "max-age 200")  # never older than AGE_SECONDS


def reader(cluster: Cluster, node: Node, level: str) -> Client:
    client = cluster.client(node)
    assert client.call("client", "consistency", *level.split()) == "OK"
    return client


def is_refused(reply: Reply) -> bool:
    return reply.error.startswith(("CLUSTERDOWN", "TRYAGAIN"))


def read_until_one_waits(cluster: Cluster, client: Client) -> Reply:
    """Read `k` every millisecond while the node answers at once. Return the read that waits."""
    while True:
        reply = client.send("get", "k")
        cluster.run(ROUND_TRIP_SECONDS)
        if not reply.done():
            return reply
        assert reply.result() == "1"
        assert cluster.now < 10, "the node never stops answering"


def test_every_node_reads_what_any_node_wrote(cluster: Cluster) -> None:
    levels = ("lease", "linearizable")
    readers = [reader(cluster, node, level) for node in cluster.nodes for level in levels]
    writers = [cluster.client(node) for node in cluster.nodes]
    for number in range(30):
        writers[number % 3].call("set", "k", number)
        replies = [client.send("get", "k") for client in readers]
        assert [reply.result() for reply in replies] == [str(number)] * 6
    assert [client.info()["raft_reads_lease"] for client in writers] == ["30"] * 3


def test_a_connection_shows_and_resets_its_level(cluster: Cluster) -> None:
    client = reader(cluster, cluster.leader(), "MAX-AGE 500")
    assert client.call("client", "consistency") == "max-age 500"
    assert "consistency=max-age:500" in client.call("client", "list")
    client.call("reset")
    assert client.call("client", "consistency") == "linearizable"
    refusal = client.send("client", "consistency", "eventual").error
    assert "reads are linearizable, lease, local" in refusal


def test_a_lease_lasts_216_ms_from_the_last_heartbeat_that_was_answered() -> None:
    with Cluster(reads="lease") as cluster:
        leader = cluster.leader()
        lease, linearizable = cluster.client(leader), reader(cluster, leader, "linearizable")
        lease.call("set", "k", "1")
        cluster.run(1)
        heard = cluster.simulation.checks.steps.heard  # when followers last got a heartbeat
        before = max(heard.values())
        cluster.run_until(lambda: max(heard.values()) > before)
        cluster.run(0.005)  # both answer it
        cluster.pause(*cluster.followers())
        asked = linearizable.send("get", "k")
        late = read_until_one_waits(cluster, lease)
        assert late.sent - max(heard.values()) == pytest.approx(LEASE_SECONDS, abs=0.002)
        assert is_refused(late) and is_refused(asked)
        cluster.resume()
        assert lease.call("get", "k") == "1"


def test_a_follower_reads_by_lease_while_the_other_is_paused(cluster: Cluster) -> None:
    alive, paused = cluster.followers()
    writer, lease = cluster.client(), reader(cluster, alive, "lease")
    cluster.pause(paused)
    for value in "12":
        writer.call("set", "k", value)
        assert lease.call("get", "k") == value
    assert lease.info()["raft_reads_lease"] == "2"


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_local_reads_need_no_majority(cluster: Cluster, role: str) -> None:
    node = getattr(cluster, role)()
    local, linearizable = reader(cluster, node, "local"), cluster.client(node)
    linearizable.call("set", "k", "1")
    cluster.pause(*cluster.others(node))
    asked = linearizable.send("get", "k")
    assert local.send("get", "k").seconds <= ROUND_TRIP_SECONDS
    assert is_refused(asked)
    assert local.call("get", "k") == "1"


def test_a_read_of_bounded_age_works_without_a_leader_for_that_long() -> None:
    with Cluster(reads="max-age:500") as cluster:
        node = cluster.follower()
        client = cluster.client(node)
        client.call("set", "k", "1")
        cluster.run(1)
        first = client.send("get", "k")  # starts a round, because the last one is too old
        assert first.result() == "1"
        cluster.pause(*cluster.others(node))
        late = read_until_one_waits(cluster, client)
        assert late.sent - first.sent == pytest.approx(0.5, abs=2 * ROUND_TRIP_SECONDS)
        assert late.error.startswith("CLUSTERDOWN no majority confirmed a read index in time")
        cluster.resume()
        assert client.call("get", "k") == "1"


@pytest.mark.parametrize("which", ["both", "consensus", "serving"])
def test_a_leader_that_was_paused_gives_no_old_value(cluster: Cluster, which: str) -> None:
    old, writer = cluster.leader(), cluster.client(cluster.follower())
    writer.call("set", "k", "old")
    early, late = ([reader(cluster, old, level) for level in CURRENT] for _ in range(2))
    assert {client.call("get", "k") for client in early + late} == {"old"}
    cluster.pause(old, which=which)
    writer.call("set", "k", "new")
    cluster.run(AGE_SECONDS)
    replies = [client.send("get", "k") for client in early * 2]
    cluster.run(0.01)
    cluster.resume()
    replies += [client.send("get", "k") for client in late]
    assert [reply.result() for reply in replies] == ["new"] * 9


def test_a_leader_that_is_cut_off_gives_no_old_value(cluster: Cluster) -> None:
    """It may still think that it leads when the others have elected a new leader."""
    old, writer = cluster.leader(), cluster.client(cluster.follower())
    writer.call("set", "k", "old")
    busy = [reader(cluster, old, level) for level in CURRENT]
    assert {client.call("get", "k") for client in busy} == {"old"}
    cluster.cut(old)
    write = writer.send("set", "k", "new")
    replies = []
    while not write.done() or cluster.now < write.arrived + 0.5:
        for level in CURRENT:
            replies.append((level, reader(cluster, old, level).send("get", "k")))
        cluster.run(0.02)
    cluster.heal()
    for level, reply in replies:
        if reply.sent > write.arrived + (AGE_SECONDS if "age" in level else 0):
            assert is_refused(reply) or reply.result() == "new"
    cluster.wait_ready()
    assert {client.call("get", "k") for client in busy} == {"new"}


@pytest.mark.parametrize("fault", sample(1, ["consensus", "both", "kill"]))
def test_histories_of_lease_reads_are_linearizable(fault: str) -> None:
    with Cluster(reads="lease", log_max=50) as cluster:
        leader = cluster.leader()
        with Load(cluster, cluster.nodes):
            if fault == "kill":
                cluster.kill(leader)
            else:
                cluster.pause(leader, which=fault)
            cluster.run(0.8)
            cluster.resume()
            leader.start()  # unless it runs
        assert all(node.info["reads_lease"] > 0 for node in cluster.nodes)


def test_catch_up_makes_a_local_read_current_or_fails() -> None:
    with Cluster(reads="local") as cluster:
        node, writer = cluster.follower(), cluster.client()
        cluster.cut(node)
        writer.call("set", "k", "1")
        assert cluster.request(node, "get", "k") is None
        with pytest.raises(Unavailable):
            cluster.wait(node.host.catch_up())
        cluster.heal()
        cluster.wait_ready()
        writer.call("set", "k", "2")
        cluster.wait(node.host.catch_up())
        assert cluster.request(node, "get", "k") == "2"
