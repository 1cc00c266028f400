"""Leaders that stop, die or hand over, and followers that have fallen far behind."""

from random import Random
from statistics import median

import pytest

from pyraft_fast._base.limits import APPEND_BYTES_MAX, INFLIGHT_BYTES_MAX, KIB, MIB
from tests.sim.cluster import Cluster
from tests.sim.scenarios.load import Load

ELECTION_SECONDS_MIN = 0.3  # the default of --election-ms
HEARTBEAT_SECONDS = 0.05


def failover_seconds(seed: int) -> float:
    with Cluster(seed=seed) as cluster:
        client = cluster.client(cluster.follower())
        assert client.call("incr", "n") == 1
        cluster.kill(cluster.leader())
        reply = client.send("incr", "n")
        assert reply.result() == 2
        return reply.seconds


@pytest.mark.long
def test_writes_resume_within_a_second_of_a_kill_and_typically_after_400_ms() -> None:
    """Election timeouts are random, so this takes several seeds."""
    seconds = [failover_seconds(seed) for seed in range(1, 16)]
    assert max(seconds) < 1.0
    assert round(median(seconds), 1) == 0.4
    assert min(seconds) > ELECTION_SECONDS_MIN - HEARTBEAT_SECONDS


def test_clients_of_followers_see_no_error_when_the_leader_is_killed(cluster: Cluster) -> None:
    leader = cluster.leader()
    with Load(cluster, cluster.followers()) as load:
        cluster.kill(leader)
    assert load.errors == []
    assert load.longest_gap_seconds < 1.0
    count = cluster.client().call("get", "incr")
    assert cluster.client(cluster.start(leader)).call("get", "incr") == count


def test_a_leader_that_is_stopped_hands_over_at_once(cluster: Cluster) -> None:
    leader = cluster.leader()
    with Load(cluster, cluster.followers()) as load:
        cluster.stop(leader)
    assert load.errors == []
    assert load.longest_gap_seconds < 2 * HEARTBEAT_SECONDS


def test_any_node_can_transfer_the_leadership(cluster: Cluster) -> None:
    old, (named, other) = cluster.leader(), cluster.followers()
    with Load(cluster, cluster.nodes) as load:
        assert cluster.client(other).call("raft", "transfer", named.nid) == "OK"
        assert cluster.leader() is named
        load.progress()
        assert cluster.client(old).call("raft", "transfer") == "OK"
        assert cluster.leader() is not named
        assert "nobody" in cluster.client(old).send("raft", "transfer", "nobody").error
    assert load.errors == []
    assert load.longest_gap_seconds < 2 * HEARTBEAT_SECONDS


def test_a_slow_handler_causes_no_election(cluster: Cluster) -> None:
    leader, follower = cluster.leader(), cluster.follower()
    term = leader.host.term
    cluster.pause(leader, which="serving")
    cluster.run(5)
    assert cluster.client(follower).send("set", "key", "value").seconds < HEARTBEAT_SECONDS
    cluster.resume()
    assert cluster.client(leader).call("get", "key") == "value"
    assert {node.host.term for node in cluster.nodes} == {term}


def test_a_value_larger_than_the_ring_reaches_every_node(cluster: Cluster) -> None:
    leader = cluster.leader()
    term = leader.host.term
    value = Random(1).randbytes(leader.ring_bytes // 2 + KIB).hex()
    client = cluster.client(cluster.follower())
    assert client.call("set", "large", value) == "OK"
    assert all(cluster.client(node).call("get", "large") == value for node in cluster.nodes)
    assert client.call("set", "small", "after it") == "OK"
    assert {node.host.term for node in cluster.nodes} == {term}


@pytest.mark.long
def test_a_paused_follower_slows_nobody_and_costs_a_bounded_window(cluster: Cluster) -> None:
    leader, follower = cluster.leader(), cluster.follower()
    client, count = cluster.client(leader), 2 * INFLIGHT_BYTES_MAX // MIB

    def peer() -> dict[str, str]:
        lines = [line for name, line in client.info().items() if name.startswith("raft_peer")]
        found = [dict(pair.split("=", 1) for pair in line.split(",")) for line in lines]
        return next(fields for fields in found if fields["nid"] == follower.nid)

    cluster.pause(follower)
    for _ in range(count):
        assert client.send("set", "key", "v" * MIB).seconds < HEARTBEAT_SECONDS
    cluster.run_until(lambda: int(peer().get("lag", 0)) >= count, 1.1)  # reported every second
    assert int(peer()["inflight_bytes"]) < INFLIGHT_BYTES_MAX + APPEND_BYTES_MAX + KIB
    assert int(peer()["queued_bytes"]) < INFLIGHT_BYTES_MAX + 2 * APPEND_BYTES_MAX
    cluster.resume()
    cluster.run_until(lambda: peer()["lag"] == "0")
    assert cluster.leader() is leader


@pytest.mark.long
def test_a_follower_that_fell_behind_the_log_gets_a_snapshot() -> None:
    with Cluster(log_max=300) as cluster:
        absent, client = cluster.follower(), cluster.client()
        client.call("rpush", "list", "a", "b")
        client.call("set", "expires", "x", "ex", 1000)
        cluster.stop(absent)
        behind = absent.host.index
        while cluster.leader().raft.log.first <= behind + 1:
            count = client.call("incr", "n")
        client.call("rpush", "list", "c")
        for _ in range(2):  # what it has received must also survive a restart
            cluster.wait_ready(cluster.restart(absent))
            reader = cluster.client(absent)
            assert reader.call("get", "n") == str(count)
            assert reader.call("lrange", "list", 0, -1) == ["a", "b", "c"]
            assert reader.call("ttl", "expires") == client.call("ttl", "expires") > 0
        assert "snapshot" in absent.log


def test_a_program_sees_who_leads_and_how_long_a_member_has_been_silent(cluster: Cluster) -> None:
    leader, (follower, silent) = cluster.leader(), cluster.followers()
    assert (leader.host.state, follower.host.state) == ("l", "f")
    assert follower.host.leader == leader.nid and follower.host.peers[leader.nid].state == "l"
    assert follower.host.get_pending_time() is None
    assert leader.host.get_pending_time() <= HEARTBEAT_SECONDS
    cluster.pause(silent)
    cluster.run(3)
    assert 2 <= leader.host.get_pending_time() <= 3 + HEARTBEAT_SECONDS  # up to a second old
