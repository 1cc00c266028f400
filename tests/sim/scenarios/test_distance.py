"""Nodes that are far apart: where the leader is, and how many round trips a command takes."""

import re
from statistics import median

import pytest

from pyraft_fast._base.limits import MIB
from pyraft_fast._config.settings import Settings
from pyraft_fast._server.process.startup import _failover_warnings
from tests.sim.bugs import named
from tests.sim.cluster import Cluster, Node
from tests.sim.scenarios.load import Load
from tests.support.samples import sample
from tests.unit.raft.invariants import Broken, require


def prefer(cluster: Cluster, node: Node, priority: int) -> Node:
    cluster.wait_ready(cluster.restart(node, priority=priority))
    return node


def spread(cluster: Cluster, round_trip_seconds: float) -> None:
    for node in cluster.nodes:
        cluster.delay(node, round_trip_seconds=round_trip_seconds)
    cluster.run(2)


def seconds(cluster: Cluster, node: Node, *words: object) -> float:
    client, found = cluster.client(node), []
    for _ in range(7):
        reply = client.send(*words)
        assert not reply.error
        found.append(reply.seconds)
        cluster.run(0.17)
    return median(found)


@pytest.mark.long
def test_leadership_returns_to_the_highest_priority_without_an_error(cluster: Cluster) -> None:
    best = cluster.follower()
    with Load(cluster, cluster.others(best)) as load:
        prefer(cluster, best, 2)
        cluster.run_until(lambda: best.raft.is_leader, 3)
    assert load.errors == []
    assert load.longest_gap_seconds < 0.1
    term = best.raft.term
    cluster.run(5)
    assert best.raft.term == term


@pytest.mark.long
def test_a_preferred_node_that_keeps_failing_waits_longer_each_time(cluster: Cluster) -> None:
    best, waits = prefer(cluster, cluster.follower(), 2), []
    prefer(cluster, next(node for node in cluster.followers() if node is not best), 0)
    for _ in range(4):
        cluster.run_until(lambda: best.raft.is_leader, 20)
        cluster.kill(best)
        cluster.run(1)
        cluster.wait_ready(cluster.start(best))
        began = cluster.now
        cluster.run_until(lambda: best.raft.is_leader, 20)
        waits.append(cluster.now - began)
    assert waits == sorted(waits) and waits[-1] > 7


def test_priority_zero_wins_if_only_it_has_the_log_and_then_hands_over(cluster: Cluster) -> None:
    leader, (last, behind) = cluster.leader(), cluster.followers()
    prefer(cluster, last, 0)
    cluster.kill(behind)
    cluster.client().call("set", "k", "v")
    cluster.kill(leader)
    cluster.start(behind)
    cluster.run_until(lambda: last.raft.is_leader)
    cluster.run_until(lambda: behind.raft.is_leader, 3)
    assert cluster.client().call("get", "k") == "v"


@pytest.mark.parametrize("seed", sample(1, range(1, 5)))
def test_priority_zero_lets_the_other_follower_win(seed: int) -> None:
    with Cluster(seed=seed) as cluster:
        leader, (last, other) = cluster.leader(), cluster.followers()
        prefer(cluster, last, 0)
        cluster.kill(leader)
        cluster.run_until(lambda: last.raft.is_leader or other.raft.is_leader)
        assert other.raft.is_leader


@pytest.mark.parametrize("far", sample(1, [0, 1]))
@pytest.mark.parametrize("far_priority", [1, 2])
def test_a_stopping_leader_chooses_by_priority_and_then_by_distance(
    far: int, far_priority: int
) -> None:
    with Cluster(priority=1) as cluster:
        leader = prefer(cluster, cluster.leader(), 3)
        cluster.run_until(lambda: leader.raft.is_leader)
        distant, near = cluster.followers()[far], cluster.followers()[1 - far]
        prefer(cluster, distant, far_priority)
        cluster.delay(distant, round_trip_seconds=0.1)
        cluster.run(1)
        cluster.stop(leader)
        assert cluster.leader() is (near if far_priority == 1 else distant)


@pytest.mark.parametrize("round_trip", sample(1, [0.03, 0.15]))
def test_commands_take_the_round_trips_that_the_manual_names(
    cluster: Cluster, round_trip: float
) -> None:
    spread(cluster, round_trip)
    term = cluster.leader().raft.term
    for node, words, count in (
        (cluster.leader(), ("set", "k", "v"), 1),
        (cluster.leader(), ("get", "k"), 1),
        (cluster.follower(), ("set", "k", "v"), 1),
        (cluster.follower(), ("get", "k"), 1),
    ):
        assert round(seconds(cluster, node, *words) / round_trip) == count
    large = cluster.client(cluster.follower()).send("set", "k", "x" * 4 * MIB)
    assert not large.error and large.seconds < 3 * round_trip
    assert cluster.leader().raft.term == term


def read_behind_a_followers_write(level: str) -> None:
    """The follower answers its client half a round trip before the leader hears from it."""
    with Cluster() as cluster:
        spread(cluster, 0.1)
        writer, other = cluster.followers()
        readers = [cluster.client(node) for node in (cluster.leader(), other)]
        for reader in readers:
            reader.call("client", "consistency", level)
        assert cluster.client(writer).send("set", "k", "new").seconds < 0.15
        assert cluster.leader().raft.log.commit < writer.raft.log.commit
        replies = [reader.send("get", "k") for reader in readers]
        require([reply.result() for reply in replies] == ["new", "new"], "no stale read")


@pytest.mark.parametrize("level", ["linearizable", "lease"])
def test_reads_see_a_write_that_only_a_follower_has_committed(level: str) -> None:
    read_behind_a_followers_write(level)


@pytest.mark.from_source
@pytest.mark.long
@pytest.mark.parametrize("bug", ["lease-behind-delegate", "read-behind-follower"])
def test_a_scenario_catches_a_read_behind_a_follower(bug: str) -> None:
    with named(bug).apply(), pytest.raises(Broken):
        read_behind_a_followers_write("lease")


def test_followers_have_leases_at_30_ms() -> None:
    with Cluster(reads="lease") as cluster:
        spread(cluster, 0.03)
        assert seconds(cluster, cluster.follower(), "get", "k") < 0.002
        cluster.run(4)
        assert "ms away" not in cluster.leader().log


@pytest.mark.long
def test_a_follower_too_far_for_leases_is_named_with_a_timeout_that_works() -> None:
    with Cluster(reads="lease") as cluster:
        spread(cluster, 0.15)
        leader = cluster.leader()
        for _ in range(3):
            assert seconds(cluster, cluster.follower(), "get", "k") > 0.1
            assert not leader.raft.lender.loans
        (advised,) = re.findall(r"ms away.*--election-ms (\d+)", leader.log)
    with Cluster(reads="lease", election_ms=advised) as cluster:
        spread(cluster, 0.15)
        client = cluster.client(cluster.follower())
        client.call("get", "k")
        cluster.run(0.5)
        for _ in range(50):
            assert client.send("get", "k").seconds < 0.002
            cluster.run(0.013)


def errors_in_a_distant_failover(seed: int, **flags: object) -> list[str]:
    with Cluster(seed=seed, **flags) as cluster:
        spread(cluster, 0.15)
        survivors = cluster.followers()
        cluster.kill(cluster.leader())
        replies = [
            cluster.client(node).send(name, "n") for node in survivors for name in ("incr", "get")
        ]
        return [reply.error for reply in replies if reply.error]


@pytest.mark.parametrize("seed", sample(1, range(1, 9)))
def test_commands_outlast_a_slow_election_once_the_warning_is_followed(seed: int) -> None:
    flags = {"election_ms": (1500, 3000)}
    assert errors_in_a_distant_failover(seed, **flags)
    (warning,) = _failover_warnings(Settings("1", "127.0.0.1:5010", **flags))
    flags["failover_wait_seconds"] = int(re.search(r"--failover-wait (\d+)", warning)[1])
    assert not _failover_warnings(Settings("1", "127.0.0.1:5010", **flags))
    assert not errors_in_a_distant_failover(seed, **flags)


def test_the_failover_wait_ends() -> None:
    with Cluster(failover_wait_seconds=2) as cluster:
        node = cluster.follower()
        cluster.kill(*cluster.others(node))
        for reply in [cluster.client(node).send(name, "n") for name in ("incr", "get")]:
            assert reply.error.startswith(("UNCERTAIN", "CLUSTERDOWN"))
            assert 3.0 < reply.seconds <= 4.5
