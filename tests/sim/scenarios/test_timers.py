"""Timers and indexes in a cluster whose nodes fail."""

import asyncio
import random
from collections import Counter
from functools import partial
from typing import Any

import pytest

from pyraft_fast import Index, Machine, Timers, read, write
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast.errors import TryAgain
from tests.sim.cluster import Cluster
from tests.sim.scenarios.proposals import Intercepted
from tests.support.samples import sample


class Bare(Machine, name="alarms"):
    planned: dict[int, float]
    late: dict[int, list[float]]  # seconds, for each time that a timer ran

    @read
    def lateness(self) -> list[list[float]]:
        return [self.late.get(id, []) for id in self.planned]


class Alarms(Bare, name="alarms"):
    timers: Timers

    @write
    def plan(self, id: int, seconds: float) -> None:
        self.planned[id] = self.now.timestamp() + seconds
        self.timers.after(seconds).ring(id)

    @write(internal=True)
    def ring(self, id: int) -> None:
        self.late.setdefault(id, []).append(round(self.now.timestamp() - self.planned[id], 3))


def lateness(cluster: Cluster) -> list[float]:
    """How late each timer was. All must have run exactly once."""
    runs = cluster.client().call("alarms.lateness")
    assert Counter(map(len, runs)).keys() == {1}
    return [float(one) for (one,) in runs]


def test_timers_run_within_50_ms_on_a_quiet_cluster() -> None:
    with Cluster(machines=[Alarms]) as cluster:
        client = cluster.client(cluster.follower())
        for id, seconds in enumerate([3.21, 0, 0.005, 0.4, 0.4, 1.7]):
            client.call("alarms.plan", id, seconds)
        assert client.send("alarms.timers", "a", 0).error.startswith("NOPERM")
        cluster.run(3.3)
        assert all(0 <= seconds < 0.05 for seconds in lateness(cluster))


def test_a_timer_whose_result_stalls_each_leader_for_seconds_gets_through() -> None:
    """The packing of a million changes keeps the GIL, so that the leader seems to hang."""
    with Cluster(machines=[Alarms]) as cluster:
        stalled = []

        def stall(node: Any, payload: bytes, send: Any) -> None:
            if b"alarms.late" in payload:
                stalled.append(node)
                cluster.pause(node, which="serving")
                cluster.spawn(go_on(node, send))
            else:
                send()

        async def go_on(node: Any, send: Any) -> None:
            await asyncio.sleep(6)
            cluster.resume(node)
            if node.role == "leader":
                send()

        for node in cluster.running():
            Intercepted(node, partial(stall, node))
        cluster.client().call("alarms.plan", 1, 0.1)
        cluster.run(40)
        assert len(stalled) == 3
        assert len(lateness(cluster)) == 1
        assert not any(
            node.service.replica.machines.leader_watch.is_wary for node in cluster.running()
        )


@pytest.mark.parametrize("seed", sample(1, range(3)))
def test_each_timer_runs_once_while_leaders_die_and_hang(seed: int) -> None:
    """The machine records every run of a timer. Each timer must have exactly one, which is never
    early and less than two seconds late."""
    rng = random.Random(seed)
    with Cluster(machines=[Alarms], seed=seed) as cluster:
        client = cluster.client()
        for reply in [client.send("alarms.plan", id, 0.2 + id / 80) for id in range(400)]:
            reply.result()
        for _ in range(4):
            cluster.run(rng.uniform(0.1, 0.3))
            leader = cluster.leader()
            if rng.random() < 0.5:
                leader.kill()
                cluster.leader()
                cluster.start(leader)
            else:
                cluster.pause(leader)
                cluster.leader()
                cluster.resume()
            cluster.wait_ready()
        cluster.run(5)
        assert all(0 <= seconds < 2 for seconds in lateness(cluster))


def test_timers_run_while_the_leader_has_a_program_without_them() -> None:
    with Cluster(machines=[Bare]) as cluster:
        leader, follower = cluster.leader(), cluster.follower()
        follower.kill()
        cluster.start(follower, machines=[Alarms])
        cluster.wait_ready()
        cluster.client(follower).call("alarms.plan", 1, 0.1)
        cluster.run(3.3)
        assert cluster.leader() is leader and lateness(cluster)[0] > 1


def test_a_hold_outlasts_snapshots_restarts_and_failovers() -> None:
    with Cluster(machines=[Alarms]) as cluster:
        cluster.client().call("alarms.plan", 1, 1)
        cluster.client(cluster.follower()).call("raft.timer", "hold")
        for node in cluster.nodes:
            cluster.client(node).call("save")
        cluster.kill(*cluster.nodes)
        for node in cluster.nodes:
            cluster.start(node)
        cluster.wait_ready()
        cluster.leader().kill()
        cluster.run(5)
        client = cluster.client(cluster.leader())
        assert client.call("alarms.lateness") == [[]]
        assert client.info()["raft_timers0"].endswith("waiting=1,failing=0,held=1,all_held=1")
        client.call("raft.timer", "release")
        cluster.run(0.1)
        assert len(client.call("alarms.lateness")[0]) == 1


@pytest.mark.parametrize("words", sample(1, [["hold"], ["cancel", "all", "alarms.timers"]]))
def test_no_timer_runs_after_it_was_held_or_cancelled(words: list[str]) -> None:
    with Cluster(machines=[Alarms]) as cluster:
        client = cluster.client(cluster.follower())
        for reply in [client.send("alarms.plan", id, 0.2 + id / 5000) for id in range(300)]:
            reply.result()
        cluster.run_until(
            lambda: bool(cluster.leader().host.store.databases.enter("alarms.late").data)
        )
        # The leader has results for further timers on their way.
        replies = [client.send("raft.timer", *words), client.send("alarms.lateness")]
        assert not replies[0].error and [] in (then := replies[1].result())
        cluster.run(3)
        assert client.call("alarms.lateness") == then


class Scores(Machine):
    points: dict[int, int]
    ranks: Index[int] = Index("points", unique=True)

    @write
    def put(self, id: int, points: int) -> None:
        self.points[id] = points

    @read
    def best(self) -> int:
        return self.ranks.values(limit=1, reverse=True)[0]


def test_only_one_of_many_callers_gets_a_unique_value() -> None:
    with Cluster(machines=[Scores]) as cluster:
        clients = [cluster.client(node) for node in cluster.nodes]
        replies = [clients[id % 3].send("scores.put", id, id // 6) for id in range(60)]
        assert Counter(one.error.partition(" ")[0] for one in replies) == {"": 10, "DUPLICATE": 50}


def test_a_restarted_node_is_ready_only_with_its_indexes(monkeypatch: Any) -> None:
    monkeypatch.setattr(thresholds, "index_step_items", 8)
    monkeypatch.setattr(thresholds, "read_indexed_items_max", 8)
    with Cluster(1, machines=[Scores]) as cluster:
        node, client = cluster.leader(), cluster.client()
        for reply in [client.send("scores.put", id, id) for id in range(800)]:
            reply.result()
        client.call("save")
        node.kill()
        cluster.start(node)
        cluster.run_until(lambda: "indexing scores.points" in node.info.get("unready", ""))
        with pytest.raises(TryAgain, match="indexing"):
            cluster.wait(node.host.catch_up())  # which `wait_ready` and `with node` wait for
        cluster.wait_ready()
        assert cluster.client().call("scores.best") == 799
