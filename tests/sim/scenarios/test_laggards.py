"""Followers that are away or paused: what the leader keeps for them, and what that costs."""

from collections.abc import Iterator

import pytest

from pyraft_fast._base.limits import MIB
from tests.sim.cluster import Cluster, Node

SENDING = "sending the snapshot"
TAIL_ENTRIES = 50  # that a log keeps behind its snapshot; the shipped 1,000 take long to write


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(tail_entries=TAIL_ENTRIES) as made:
        yield made


def write(cluster: Cluster, entries: int, size: int = 2000) -> None:
    client = cluster.client()
    for _ in range(entries):
        client.call("set", "k", "v" * size)


def compact(cluster: Cluster) -> None:
    """Make the leader write a snapshot, and drop the entries that it no longer needs."""
    cluster.client().call("checkpoint")
    cluster.run_until(lambda: cluster.leader().raft.log.first > 1)


def assert_catches_up(cluster: Cluster, node: Node, snapshots: int) -> None:
    cluster.client().call("incr", "n")
    cluster.wait_ready(node)
    cluster.simulation.check_same_data()
    assert sum(each.log.count(SENDING) for each in cluster.nodes) == snapshots


@pytest.mark.from_source
@pytest.mark.parametrize("missed, snapshots", [(TAIL_ENTRIES - 10, 0), (2 * TAIL_ENTRIES, 1)])
def test_a_dead_node_catches_up_from_the_tail_or_else_from_a_snapshot(
    cluster: Cluster, missed: int, snapshots: int
) -> None:
    late = cluster.follower()
    write(cluster, TAIL_ENTRIES)
    cluster.kill(late)
    write(cluster, missed)
    cluster.run(1)  # until it no longer counts as alive
    compact(cluster)
    assert_catches_up(cluster, cluster.start(late), snapshots)
    cluster.kill(late)
    assert_catches_up(cluster, cluster.start(late), snapshots)


@pytest.mark.from_source
@pytest.mark.long
def test_the_leader_keeps_more_than_the_tail_for_a_paused_node(cluster: Cluster) -> None:
    """Its link is up, so it will resume where it stopped. A dead node might never come back."""
    late = cluster.follower()
    write(cluster, 2 * TAIL_ENTRIES)
    cluster.pause(late)
    write(cluster, 4 * TAIL_ENTRIES)
    compact(cluster)
    leader = cluster.leader().raft
    assert leader.log.last - leader.progress[late.nid].next > TAIL_ENTRIES, "not sent ahead"
    cluster.resume()
    assert_catches_up(cluster, late, snapshots=0)


@pytest.mark.from_source
def test_a_damaged_snapshot_is_replaced_before_a_node_gets_it(cluster: Cluster) -> None:
    late, leader = cluster.follower(), cluster.leader()
    cluster.kill(late)
    write(cluster, 2 * TAIL_ENTRIES)
    cluster.run(1)
    compact(cluster)
    (snapshot,) = (file for name, file in leader.disk.files.items() if name.endswith(".dat"))
    snapshot.live[len(snapshot.live) // 2] ^= 1
    assert_catches_up(cluster, cluster.start(late), snapshots=2)
    assert "a new one will be" in leader.log


def test_a_paused_follower_causes_no_election_when_it_wakes(cluster: Cluster) -> None:
    late, term = cluster.follower(), cluster.leader().host.term
    cluster.pause(late, which="consensus")
    write(cluster, 20)
    cluster.run(2)
    cluster.resume()
    assert_catches_up(cluster, late, snapshots=0)
    cluster.run(1)
    assert {node.host.term for node in cluster.nodes} == {term}


@pytest.mark.long
def test_old_entries_leave_memory_and_still_reach_a_laggard(cluster: Cluster) -> None:
    late, log = cluster.follower(), cluster.leader().raft.log
    cluster.kill(late)
    write(cluster, 20, MIB // 10)

    def cached_bytes() -> int:
        return sum(entry.size for entry in log._window)

    cluster.run(1)
    assert cached_bytes() > 1.9 * MIB
    cluster.run_until(lambda: cached_bytes() < MIB // 5, 3)
    assert_catches_up(cluster, cluster.start(late), snapshots=0)


@pytest.mark.from_source
@pytest.mark.long
def test_a_snapshot_that_is_offered_needlessly_does_not_hold_up_the_next(cluster: Cluster) -> None:
    """A stalled node's request for a snapshot may cross the one that it gets anyway."""
    late = cluster.follower()
    write(cluster, 3)
    cluster.client(late).call("checkpoint")
    late.service.link.fetch(2, cluster.leader().nid)
    cluster.run(0.1)
    cluster.cut(late)
    write(cluster, 2 * TAIL_ENTRIES)
    cluster.run(15)  # until its link is given up, and the log is no longer kept for it
    compact(cluster)
    cluster.heal()
    assert_catches_up(cluster, late, 1)
