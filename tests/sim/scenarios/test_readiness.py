"""Rolling restarts can trust a node's readiness, and so can RAFT SHUTDOWN and a handover."""

import re
from typing import Any

import pytest

from pyraft_fast import Machine, write
from pyraft_fast._server.replica import turn
from pyraft_fast._tools.console.status import add_problems, summarize
from pyraft_fast.errors import TryAgain
from pyraft_fast.node import RaftNode
from tests.sim.cluster import Cluster, Node
from tests.sim.scenarios.load import Load

ELECTION_SECONDS_MIN, ELECTION_SECONDS_MAX = 0.3, 0.6  # the default of --election-ms
HEARTBEAT_SECONDS = 0.05
HANDOVER_SECONDS = 0.1


@pytest.mark.long
def test_a_rolling_restart_costs_the_other_nodes_no_error_and_no_election(cluster: Cluster) -> None:
    for node in cluster.nodes:
        with Load(cluster, cluster.others(node)) as load:
            cluster.wait_ready(cluster.restart(node))
        assert load.errors == []
        assert load.longest_gap_seconds < HANDOVER_SECONDS


class Shop(Machine):
    last: int = 0

    @write
    def buy(self) -> None:
        self.last += 1


class RenamedShop(Machine, name="shop"):
    latest: int = 0

    @write
    def buy(self) -> None:
        self.latest += 1


def test_a_node_knows_that_its_program_does_not_fit_before_it_is_ready() -> None:
    with Cluster(machines=[Shop]) as cluster:
        cluster.client(cluster.leader()).call("shop.buy")
        node = cluster.restart(cluster.follower(), machines=[RenamedShop])
        cluster.run_until(lambda: node.is_ready)
        assert "last is stored, but no longer declared" in node.info["machines_refused"]


def test_a_restarted_voter_is_ready_only_once_it_may_vote(cluster: Cluster) -> None:
    node = cluster.restart(cluster.follower())
    started = cluster.now
    client = cluster.client(node)
    assert client.call("set", "key", "value") == "OK"
    assert "votes only after an election timeout" in node.info["unready"]
    assert client.info()["raft_ready"] == "0"
    cluster.wait_ready(node)
    assert ELECTION_SECONDS_MIN <= cluster.now - started < ELECTION_SECONDS_MIN + 0.1
    assert client.info()["raft_ready"] == "1"


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_node_that_is_cut_off_is_not_ready(cluster: Cluster, role: str) -> None:
    node = getattr(cluster, role)()
    cluster.cut(node)
    cluster.run_until(lambda: not node.is_ready, ELECTION_SECONDS_MAX + HEARTBEAT_SECONDS)
    assert node.info["unready"] == "no leader is known or reachable"
    cluster.heal()
    cluster.wait_ready()


@pytest.mark.parametrize("waits", [True, False], ids=["once it is ready", "at once"])
def test_a_leader_hands_over_although_a_follower_has_just_restarted(
    cluster: Cluster, waits: bool
) -> None:
    """A restarted node refuses to vote or campaign for an election timeout."""
    leader, (_, fresh) = cluster.leader(), cluster.followers()  # the higher id wins a tie
    cluster.client(cluster.restart(fresh)).call("set", "key", "value")
    if waits:
        cluster.wait_ready(fresh)
    cluster.stop(leader)
    assert "could not hand over" not in leader.log
    assert cluster.client(fresh).send("set", "key", "new").seconds < HANDOVER_SECONDS


def test_nothing_counts_on_a_node_that_replays_its_log(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(turn, "TAKE_BYTES", 1)  # one entry in each turn, as if they were large
    slow: list[Node] = []

    def prepare(program: RaftNode) -> None:
        def work(node: Any, words: Any) -> None:
            if slow and slow[0].host is node:
                slow[0].serving.take_time(0.1)

        program.worker.handler["work"] = [work, "we", 0, 0]

    with Cluster(prepare=prepare) as cluster:
        # With equal logs the higher id wins, so only its readiness favours `fit`.
        leader, (fit, node) = cluster.leader(), cluster.followers()
        client = cluster.client(leader)
        for _ in range(100):
            client.call("work")
        cluster.kill(node)
        slow.append(node)
        cluster.start(node)
        progress = r"replaying its log: entry \d+ of 1\d\d \(\d+ %\)"
        cluster.run(1.5)
        assert re.search(progress, node.info["unready"])
        assert re.match(f"LOADING .*{progress}", cluster.client(node).send("get", "key").error)
        assert re.match(f"TRYAGAIN .*not ready: {node.nid};", client.send("raft", "shutdown").error)
        replicas = client.call("sentinel", "replicas", "mymaster")
        assert [node.host_ip in one for one in replicas if "s_down" in str(one)] == [True]
        cluster.stop(leader)
        assert cluster.leader() is fit and node.info["replaying"]
        slow.clear()
        cluster.start(leader)
        cluster.wait_ready()
        cluster.run(0.1)  # for their reports to arrive
        assert cluster.client(fit).call("raft", "shutdown") == "OK"
        cluster.run_until(lambda: not fit.is_up)


def test_a_leader_whose_disk_hangs_is_not_counted_on(cluster: Cluster) -> None:
    leader, follower = cluster.leader(), cluster.follower()
    leader.disk_delay = (60.0, 60.0)
    assert cluster.client(follower).call("set", "key", "value") == "OK"
    cluster.run_until(lambda: not leader.is_ready, 5)
    assert leader.info["unready"] == "the node's disk does not finish a write"
    cluster.run(HEARTBEAT_SECONDS)
    assert f"not ready: {leader.nid}" in cluster.client(follower).send("raft", "shutdown").error


def test_a_leader_whose_disk_hangs_keeps_the_voters_it_needs_and_hands_over(cluster: Cluster):
    leader, (first, second) = cluster.leader(), cluster.followers()
    cluster.client(leader).call("config", "set", "raft-priority", 9)
    leader.disk_delay = (60.0, 60.0)
    client = cluster.client(first)
    client.call("set", "key", "value")
    cluster.run_until(lambda: leader.raft.disks.stuck, 5)
    with pytest.raises(TryAgain, match=f"wait for node {leader.nid}"):
        leader.raft.propose_change("remove", second.nid, "", 0, 0)
    cluster.run_until(lambda: first.raft.is_leader or second.raft.is_leader, 5)
    cluster.run(4)
    assert f"wait for node {leader.nid}" in client.send("del_node", second.nid).error
    assert client.call("set", "key", "other") == "OK"


def test_a_new_leader_keeps_the_voters_that_it_needs_beside_a_hung_disk(cluster: Cluster) -> None:
    hung, (first, second) = cluster.leader(), cluster.followers()
    hung.disk_delay = (60.0, 60.0)
    cluster.client(first).call("incr", "n")
    leader = cluster.run_until(lambda: [one for one in (first, second) if one.raft.is_leader], 8)[0]
    cluster.run(0.3)
    with pytest.raises(TryAgain, match=f"wait for node {hung.nid}"):
        leader.raft.propose_change("remove", ({first, second} - {leader}).pop().nid, "", 0, 0)


def test_a_disk_that_is_seconds_behind_the_others_is_not_counted_on(cluster: Cluster) -> None:
    slow, client = cluster.leader(), cluster.client(cluster.follower())
    slow.disk_delay = (1.6, 1.6)

    def write_for(seconds: int) -> None:
        for _ in range(5 * seconds):
            client.call("incr", "n")
            cluster.run(0.2)

    write_for(4)
    assert f"not ready: {slow.nid}" in client.send("raft", "shutdown").error
    write_for(3)
    assert not slow.raft.is_leader


def test_a_leader_whose_slow_disk_is_needed_stays_and_is_reported(cluster: Cluster) -> None:
    leader = cluster.leader()
    cluster.kill(cluster.follower())
    leader.disk_delay, term = (10.0, 10.0), leader.raft.term
    cluster.client(leader).send("set", "key", "value")
    cluster.run(8)
    info = cluster.client(leader).info()
    add_problems(status := summarize(info, "", []), {"": info})
    assert status["health"] == "unavailable"
    assert cluster.follower().info["unready"] == "no majority stores new entries"
    leader.disk_delay = (0.001, 0.001)
    cluster.run_until(lambda: leader.is_ready and cluster.follower().is_ready)
    assert leader.raft.is_leader and leader.raft.term == term


def test_a_stuck_disk_that_holds_up_an_election_is_named(cluster: Cluster) -> None:
    leader, node = cluster.leader(), cluster.follower()
    node.disk_delay = (60.0, 60.0)
    cluster.kill(leader)
    cluster.run_until(lambda: "disk" in node.info["unready"], 10)
    assert node.raft.log.stable == node.raft.log.last


def test_a_node_whose_consensus_process_hangs_is_not_ready(cluster: Cluster) -> None:
    leader = cluster.leader()
    cluster.pause(leader, which="consensus")
    cluster.run_until(lambda: not leader.is_ready, 5)
    assert "does not answer" in cluster.client(leader).info()["raft_unready"]
    cluster.resume(leader)
    cluster.wait_ready()


def test_a_node_that_gets_no_entries_does_not_claim_to_replay(cluster: Cluster) -> None:
    """That happens behind a proxy that keeps a link open, but passes on only the leader's half."""
    node = cluster.follower()
    service = node.service
    status = service.status | {"leader_applied": 1000}
    for _ in range(4):
        service.readiness.second_passed(status)
    assert "the leader cannot hear it" in service.readiness.why_not()
    service.readiness.second_passed(status | {"last": 900, "stable": 900})
    assert "replaying its log" in service.readiness.why_not()


def test_a_node_whose_consensus_is_stuck_does_not_claim_to_lead(cluster: Cluster) -> None:
    node = cluster.leader()
    cluster.pause(node, which="consensus")
    cluster.run(6)
    assert [node.info[name] for name in ("role", "leader_nid", "serving")] == [
        "follower",
        "",
        False,
    ]
    cluster.resume(node)
    cluster.wait_ready(node)
