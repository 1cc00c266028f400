"""Silent members are replaced, but a network partition never shrinks a cluster."""

from pyraft_fast._raft.replacement import due
from pyraft_fast._raft.replication import on_partial_message
from tests.unit.raft.cluster import Cluster, Node

SILENT_TICKS = 100


def ready(count: int) -> tuple[Cluster, Node]:
    cluster = Cluster(count)
    return cluster, cluster.elect()


def removed(cluster: Cluster, leader: Node) -> list[str]:
    """Remove the members that are due, one at a time, and return their names."""
    gone = []
    while (member := due(leader.raft, SILENT_TICKS)) is not None:
        gone.append(member.nid)
        cluster.change(leader, "remove", member.nid)
        cluster.run(3)
    return gone


def test_a_dead_member_of_three_goes_when_a_new_one_has_its_place() -> None:
    cluster, leader = ready(3)
    cluster.nodes["3"].crash()
    cluster.run(SILENT_TICKS + 20)
    assert removed(cluster, leader) == []
    node = cluster.join(leader, "4")
    assert removed(cluster, leader) == []  # it has no vote yet
    cluster.run_until(lambda: node.raft.is_voter, 50)
    cluster.run(3)
    assert removed(cluster, leader) == ["3"]
    assert [m.nid for m in leader.raft.membership.voters] == ["1", "2", "4"]
    assert removed(cluster, leader) == []


def test_nobody_goes_before_the_time_is_over() -> None:
    cluster, leader = ready(5)
    cluster.nodes["3"].crash()
    cluster.run(SILENT_TICKS - 20)
    assert due(leader.raft, SILENT_TICKS) is None
    cluster.run(40)
    assert removed(cluster, leader) == ["3"]


def test_a_cut_shrinks_no_cluster_below_what_it_stands() -> None:
    cluster, leader = ready(5)
    cluster.isolate("4", "5")
    cluster.run(5 * SILENT_TICKS)
    assert removed(cluster, leader) == []  # three of five answer, so none can be spared
    cluster, leader = ready(7)
    cluster.isolate("6", "7")
    cluster.run(5 * SILENT_TICKS)
    assert removed(cluster, leader) == ["6", "7"]
    cluster.isolate("4", "5")
    cluster.run(5 * SILENT_TICKS)
    assert removed(cluster, leader) == []


def test_a_voter_that_only_accepts_bytes_does_not_count_as_answering() -> None:
    cluster, leader = ready(5)
    cluster.isolate("4", "5")
    cluster.run(2 * SILENT_TICKS)
    on_partial_message(leader.raft, "4", cluster.nodes["4"].raft.incarnation)
    assert due(leader.raft, SILENT_TICKS) is None
    cluster.nodes["5"].crash()
    cluster.heal()
    cluster.run(SILENT_TICKS)
    assert removed(cluster, leader) == ["5"]


def test_three_voters_are_left_whatever_happens() -> None:
    cluster, leader = ready(5)
    for nid in ("5", "4", "3", "2"):
        cluster.nodes[nid].crash()
        cluster.run(2 * SILENT_TICKS)
        removed(cluster, leader)
    assert [m.nid for m in leader.raft.membership.voters] == ["1", "2", "3"]


def test_a_leader_without_a_majority_or_a_full_wait_removes_nobody() -> None:
    cluster, leader = ready(5)
    cluster.isolate("1", "2")  # the old leader, with a minority
    cluster.run(3 * SILENT_TICKS)
    assert due(leader.raft, SILENT_TICKS) is None
    cluster.heal()
    cluster.nodes["2"].crash()
    cluster.run(SILENT_TICKS + 20)
    old = cluster.wait_for_leader()
    assert due(old.raft, SILENT_TICKS) is not None
    old.raft.transfer(None)
    old.turn()
    cluster.run_until(lambda: cluster.wait_for_leader() is not old)
    new = cluster.wait_for_leader()
    assert due(new.raft, SILENT_TICKS) is None  # silence counts from this leader's election
