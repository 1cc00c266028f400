"""Leases while the nodes have different election timeouts, as in a rolling change."""

import pytest

from tests.sim.bugs import named
from tests.sim.cluster import Cluster, Node
from tests.support.samples import sample
from tests.unit.raft.invariants import Broken, require

pytestmark = pytest.mark.from_source

SHORT, LONG = (300, 600), (3000, 6000)


def overwrite_behind(cluster: Cluster, old: Node) -> None:
    """Write through a new leader, and check that `old`, which is cut off, shows no stale value."""
    others = cluster.others(old)
    cluster.run_until(lambda: any(node.raft and node.raft.is_leader for node in others), 20)
    cluster.run(0.1)
    cluster.client(next(node for node in others if node.raft.is_leader)).call("set", "k", "new")
    require(cluster.client(old).send("get", "k").error, "no stale lease read")


def leader_has_the_longer_timeout() -> None:
    with Cluster(reads="lease") as cluster:
        slow = cluster.restart(cluster.follower(), election_ms=LONG)
        cluster.run(4)
        cluster.client().call("raft", "transfer", slow.nid)
        cluster.client(slow).call("set", "k", "old")
        cluster.run(0.1)
        assert cluster.client(slow).call("get", "k") == "old"
        assert slow.service.replica.paths.read_queue.is_leased()
        cluster.cut(slow)
        overwrite_behind(cluster, slow)


def followers_restart_with_a_shorter_timeout() -> None:
    with Cluster(reads="lease", election_ms=LONG) as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        cluster.client().call("set", "k", "old")
        cluster.client().call("get", "k")
        cluster.run(0.1)
        cluster.cut(leader)
        cluster.kill(*followers)
        for node in followers:
            cluster.start(node, election_ms=SHORT)
        overwrite_behind(cluster, leader)


@pytest.mark.parametrize(
    ("story", "bug"),
    sample(
        1,
        [
            (leader_has_the_longer_timeout, "lease-by-own-timeout"),
            (followers_restart_with_a_shorter_timeout, "former-timeout-forgotten"),
        ],
    ),
)
def test_a_lease_rests_only_on_what_was_promised(story, bug: str) -> None:
    story()
    with named(bug).apply(), pytest.raises(Broken, match=r"lease|promise"):
        story()


@pytest.mark.long
def test_a_former_timeout_delays_only_the_first_start() -> None:
    with Cluster(election_ms=LONG) as cluster:
        node = cluster.follower()
        holds = []
        for _ in range(2):
            cluster.restart(node, election_ms=SHORT)
            cluster.run_until(lambda: node.raft)
            holds.append(node.raft.lease.vote_hold * 10)
            cluster.run(3.5)
        assert holds == [LONG[0], SHORT[0]]
