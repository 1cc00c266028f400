"""Priority chooses among the nodes that would take writes, and never refuses a transfer."""

from collections.abc import Iterator

import pytest

from pyraft_fast import Machine, write
from pyraft_fast._consensus.snapshots.disk_space import DiskSpace
from pyraft_fast._raft import placement
from pyraft_fast._server.memory import limit as memory_limit
from tests.sim.bugs import named
from tests.sim.cluster import Cluster, Node
from tests.support.samples import sample

SETTLE_SECONDS = 5  # longer than a handover takes, and than a report lasts


class Counter(Machine):
    n: int = 0

    @write
    def add(self) -> int:
        self.n += 1
        return self.n


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(machines=[Counter]) as made:
        yield made


def configure(cluster: Cluster, node: Node, name: str, value: object) -> Node:
    cluster.client(node).call("config", "set", name, value)
    return node


def make_preferred_leader(cluster: Cluster) -> Node:
    best = configure(cluster, cluster.follower(), "raft-priority", 5)
    cluster.run_until(lambda: best.raft.is_leader, SETTLE_SECONDS)
    cluster.wait_ready()
    cluster.run(1)
    return best


def fill(cluster: Cluster, node: Node) -> Node:
    configure(cluster, node, "maxmemory", 1)
    cluster.run_until(lambda: node.service.replica.memory.limit.fill.is_full)
    return node


def assert_stays(cluster: Cluster, leader: Node) -> None:
    term = leader.raft.term
    cluster.run(SETTLE_SECONDS)
    assert leader.raft.is_leader and leader.raft.term == term


@pytest.mark.parametrize("asker", sample(1, ["voter", "tie-breaker", "observer"]))
def test_a_preferred_leader_that_hangs_is_replaced_until_it_recovers(
    cluster: Cluster, asker: str
) -> None:
    best, node = make_preferred_leader(cluster), cluster.follower()
    if asker == "tie-breaker":
        configure(cluster, node, "raft-priority", 0)
    elif asker == "observer":
        node = cluster.add(observer=True)
        cluster.wait_ready()
    client, term = cluster.client(node), best.raft.term
    cluster.pause(best, which="serving")
    reply = client.send("counter.add")
    assert reply.result() == 1 and reply.seconds < 1.1
    cluster.run(SETTLE_SECONDS)
    assert not best.raft.is_leader
    assert best.raft.term == term + (2 if asker == "tie-breaker" else 1)
    cluster.resume(best)
    cluster.run_until(lambda: best.raft.is_leader, SETTLE_SECONDS)


def test_a_hung_leader_is_replaced_although_no_write_waits_for_it(cluster: Cluster) -> None:
    """Timers, leader tasks and eviction would stand still."""
    best, node = make_preferred_leader(cluster), cluster.follower()
    term = best.raft.term
    cluster.pause(best, which="serving")
    assert_stays(cluster, best)
    cluster.run_until(lambda: not best.raft.is_leader, 7)
    cluster.run(20)
    assert node.raft.leader not in ("", best.nid) and node.raft.term == term + 1


def test_the_last_report_of_a_hung_leader_does_not_make_it_the_successor(cluster: Cluster) -> None:
    best, (node, other) = make_preferred_leader(cluster), cluster.followers()
    client = cluster.client(node)
    cluster.pause(best, which="serving")
    client.call("counter.add")
    cluster.run(1)
    assert node.raft.ready[best.nid]
    client.call("raft", "transfer")
    assert other.raft.is_leader


def test_a_node_that_starts_after_the_leader_has_hung_takes_over(cluster: Cluster) -> None:
    node = cluster.follower()
    cluster.pause(cluster.leader(), which="serving")
    cluster.kill(node)
    cluster.wait_ready(cluster.start(node))
    assert cluster.client(node).call("counter.add") == 1


def test_a_follower_that_is_not_ready_has_another_one_take_over(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader, (node, other) = cluster.leader(), cluster.followers()
    monkeypatch.setattr(node.service.readiness, "own_reason", lambda: "too many writes are queued")
    client = cluster.client(node)
    cluster.run(1)
    cluster.pause(leader, which="serving")
    for _ in range(3):
        if not client.send("counter.add").error:
            break
    assert other.raft.is_leader


def test_a_preferred_follower_that_hangs_is_not_made_leader(cluster: Cluster) -> None:
    leader, best = cluster.leader(), configure(cluster, cluster.follower(), "raft-priority", 5)
    cluster.run_until(lambda: leader.raft.settings_of(best.nid).priority == 5)
    cluster.pause(best, which="serving")
    assert_stays(cluster, leader)


@pytest.mark.parametrize("reason", sample(1, ["memory", "disk", "pause"]))
def test_a_preferred_node_leads_only_once_it_takes_writes(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, reason: str
) -> None:
    leader, best = cluster.leader(), cluster.follower()
    client = cluster.client(best)
    if reason == "memory":
        fill(cluster, best)
    elif reason == "disk":
        monkeypatch.setattr(DiskSpace, "holds_up_log", property(lambda it: it._nid == best.nid))
    else:
        client.call("client", "pause", 100_000, "write")
    client.call("config", "set", "raft-priority", 5)
    assert_stays(cluster, leader)
    assert best.is_ready, "it still serves reads"
    monkeypatch.undo()
    client.call("config", "set", "maxmemory", 0)
    client.call("client", "unpause")
    cluster.run_until(lambda: best.raft.is_leader, SETTLE_SECONDS)


def test_a_stopping_leader_passes_over_a_full_node(cluster: Cluster) -> None:
    leader, (full, other) = cluster.leader(), cluster.followers()
    configure(cluster, fill(cluster, full), "raft-priority", 5)
    cluster.run(1)
    cluster.stop(leader)
    assert other.raft.is_leader


@pytest.mark.from_source
@pytest.mark.long
def test_a_scenario_catches_a_full_node_that_takes_the_lead(cluster: Cluster) -> None:
    with (
        pytest.raises(AssertionError, match="is_leader"),
        named("full-node-takes-the-lead").apply(),
    ):
        test_a_stopping_leader_passes_over_a_full_node(cluster)


def test_the_leader_hears_at_once_that_a_node_is_full(cluster: Cluster) -> None:
    leader, node = cluster.leader(), cluster.follower()
    for limit in (1, 0, 1):
        configure(cluster, node, "maxmemory", limit)
        cluster.run_until(
            lambda limit=limit: node.service.replica.memory.limit.fill.is_full == limit
        )
        cluster.run(0.02)
        assert leader.raft.fitness[node.nid].takes_writes != limit


def test_a_full_node_that_wins_an_election_hands_over(cluster: Cluster) -> None:
    leader, (full, last) = cluster.leader(), cluster.followers()
    fill(cluster, full)
    configure(cluster, last, "raft-priority", 0)
    cluster.run(1)
    cluster.kill(leader)
    cluster.run_until(lambda: full.raft.is_leader)
    cluster.run_until(lambda: last.raft.is_leader, SETTLE_SECONDS)
    assert_stays(cluster, last)
    assert cluster.client(last).call("counter.add") == 1


def test_a_full_node_gives_back_the_leadership_that_an_operator_sends_it(cluster: Cluster) -> None:
    leader, (full, down) = cluster.leader(), cluster.followers()
    fill(cluster, full)
    cluster.kill(down)
    cluster.run(1)
    cluster.client(leader).call("raft", "transfer")
    assert full.raft.is_leader
    cluster.run_until(lambda: leader.raft.is_leader, SETTLE_SECONDS)


class Misfit(Machine, name="counter"):
    n: list[str]

    @write
    def add(self) -> int:
        return 0


def test_a_node_whose_program_does_not_fit_hands_over_when_it_wins(cluster: Cluster) -> None:
    leader, (misfit, last) = cluster.leader(), cluster.followers()
    cluster.client(leader).call("counter.add")
    cluster.restart(misfit, machines=[Misfit])
    cluster.restart(last, priority=0)
    cluster.run(SETTLE_SECONDS)
    cluster.kill(leader)
    cluster.run_until(lambda: misfit.raft.is_leader)
    cluster.run_until(lambda: last.raft.is_leader, SETTLE_SECONDS)
    assert_stays(cluster, last)


def test_a_node_far_above_a_small_limit_is_not_given_the_lead(cluster: Cluster) -> None:
    leader, node = cluster.leader(), cluster.follower()
    configure(cluster, node, "maxmemory-policy", "allkeys-random")
    configure(cluster, node, "maxmemory", 1)
    cluster.run_until(lambda: node.service.replica.memory.limit.fill.permille)
    configure(cluster, node, "raft-priority", 10)
    assert_stays(cluster, leader)


def test_a_full_node_that_wins_an_election_evicts_nothing(cluster: Cluster, monkeypatch) -> None:
    monkeypatch.setattr(memory_limit, "BEHIND_BYTES_MAX", 0)
    leader, (full, last) = cluster.leader(), cluster.followers()
    cluster.client(leader).call("set", "key", "value")
    fill(cluster, configure(cluster, full, "maxmemory-policy", "allkeys-random"))
    configure(cluster, last, "raft-priority", 0)
    cluster.run(1)
    cluster.kill(leader)
    cluster.run_until(lambda: full.raft.is_leader)
    cluster.run_until(lambda: last.raft.is_leader, SETTLE_SECONDS)
    assert cluster.client(last).call("get", "key") == "value"


def test_a_leader_that_fills_up_stays_until_an_operator_moves_it(cluster: Cluster) -> None:
    best = fill(cluster, make_preferred_leader(cluster))
    assert_stays(cluster, best)
    cluster.client(best).call("raft", "transfer")
    assert_stays(cluster, cluster.leader())
    assert cluster.client().call("counter.add") == 1


@pytest.mark.parametrize("via", sample(1, range(3)))
def test_a_transfer_holds_until_a_priority_changes(cluster: Cluster, via: int) -> None:
    best = make_preferred_leader(cluster)
    last = configure(cluster, cluster.follower(), "raft-priority", 0)
    cluster.run(1)
    cluster.client(cluster.nodes[via]).call("raft", "transfer", last.nid)
    assert_stays(cluster, last)
    configure(cluster, best, "raft-priority", 6)
    cluster.run_until(lambda: best.raft.is_leader, SETTLE_SECONDS)


def test_priorities_apply_again_some_time_after_a_transfer(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(placement, "HOLD_TICKS", 600)
    best = make_preferred_leader(cluster)
    cluster.client().call("raft", "transfer")
    assert_stays(cluster, cluster.leader())
    cluster.run_until(lambda: best.raft.is_leader, SETTLE_SECONDS)


@pytest.mark.long
def test_a_changed_priority_survives_a_restart_of_consensus(cluster: Cluster) -> None:
    best = make_preferred_leader(cluster)
    best.kill_child()
    cluster.run(1)
    cluster.run_until(lambda: best.raft is not None and best.raft.is_leader, SETTLE_SECONDS)
