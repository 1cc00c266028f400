"""Safety rules that matter only in rare moments. Each story fails once its rule is removed."""

from collections.abc import Callable
from typing import Any

import pytest

from pyraft_fast import Leases, Machine, RaftNode, Timers, read, write
from tests.sim.bugs import named
from tests.sim.cluster import Cluster
from tests.sim.scenarios.proposals import Intercepted
from tests.unit.raft.invariants import Broken, require

SHORT, LONG = (300, 600), (3000, 6000)


class Door(Machine):
    holders: Leases[str, str]
    timers: Timers
    rings: int = 0

    @write
    def take(self, owner: str, seconds: float) -> bool:
        if "door" in self.holders:
            return False
        self.holders["door"] = owner
        self.holders.expire("door", seconds)
        return True

    @write
    def plan(self, seconds: float) -> None:
        self.timers.after(seconds, key="bell").ring()

    @write(internal=True)
    def ring(self) -> None:
        self.rings += 1

    @read
    def rung(self) -> int:
        return self.rings


def a_follower_writes_while_one_of_four_voters_is_removed() -> None:
    """The write precedes the change in the log, and two disks are no majority of four."""
    with Cluster(4) as cluster:
        leader, (node, *absent) = cluster.leader(), cluster.followers()
        writer = cluster.client(node)
        cluster.delay(node, round_trip_seconds=0.1)
        cluster.cut(*absent)
        written = writer.send("set", "k", "v")
        cluster.run(0.06)  # the leader has the write on disk
        cluster.remove(absent[0], via=leader)
        assert written.result() == "OK"


def a_follower_writes_while_a_holder_is_cut_off() -> None:
    """A new leader has seen no lease read, so only its loan tells it that leases are in use."""
    with Cluster(reads="lease") as cluster:
        former, (holder, leader) = cluster.leader(), cluster.followers()
        reader, writer = cluster.client(holder), cluster.client(former)
        writer.call("set", "k", "old")
        reader.call("get", "k")
        writer.call("raft", "transfer", leader.nid)
        cluster.run(0.4)
        assert holder.service.replica.paths.read_queue.is_leased()
        cluster.cut(holder)
        writer.call("set", "k", "new")
        require(reader.send("get", "k").error, "no stale read under a loan")


def followers_restart_twice_with_a_shorter_timeout() -> None:
    with Cluster(reads="lease", election_ms=LONG) as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        client = cluster.client(leader)
        client.call("set", "k", "old")
        client.call("get", "k")
        cluster.run(0.1)
        cluster.cut(leader)
        for _ in range(2):  # the second start knows only what the first has left in the file
            cluster.kill(*followers)
            for node in followers:
                cluster.start(node, election_ms=SHORT)
            cluster.run(0.1)
        (new,) = cluster.run_until(lambda: [one for one in followers if one.role == "leader"])
        cluster.client(new).call("set", "k", "new")
        require(client.send("get", "k").error, "no stale lease read")


def the_leader_alone_gets_another_result() -> None:
    odd: set[str] = set()

    def do_stamp(node: Any, words: Any) -> None:
        node.data["stamp"] = "odd" if node.nid in odd else "usual"

    def prepare(node: RaftNode) -> None:
        node.worker.handler["stamp"] = [do_stamp, "we", 0, 0]

    with Cluster(prepare=prepare) as cluster:
        leader, follower = cluster.leader(), cluster.follower()
        odd.add(leader.nid)
        cluster.simulation.diverging.struck = cluster.now
        cluster.client(follower).call("stamp")
        cluster.run_until(lambda: follower.host.store.databases.repairs.count)
        odd.clear()
        cluster.run(0.1)
        cluster.wait_ready()
        found = [cluster.client(node).call("get", "stamp") for node in cluster.nodes]
        require(found == ["usual"] * 3, "the majority's data count", found)


def a_result_reaches_the_log_after_an_outage() -> None:
    """The outage gives Ann's lease its time back, but Bob's call has seen it expire."""
    with Cluster(machines=[Door]) as cluster:
        leader = cluster.leader()
        assert cluster.request(leader, "door.take", "ann", 0.2)
        held = list[Any]()
        holding = Intercepted(leader, lambda _, send: held.append(send))
        cluster.pause(*cluster.nodes, which="consensus")
        cluster.run(0.25)
        taken = leader.host.request_async("door.take", "bob", 10)
        cluster.run_until(lambda: held)
        holding.end()
        cluster.pause(leader, which="serving")  # as in a slow write
        cluster.resume(*cluster.others(leader))
        new = cluster.leader()
        leader.child.process.go_on()
        cluster.run_until(lambda: leader.raft.leader == new.nid)
        leader.serving.soon(held[0])
        cluster.resume()
        require(not cluster.wait(taken), "an outage costs a lease no time")


def a_former_leader_computes_by_a_clock_that_is_ahead() -> None:
    """Its driver has yet to hear that it follows. The leader stamps the entry by its own clock."""
    with Cluster(machines=[Door]) as cluster:
        node = cluster.follower()
        assert cluster.request(node, "door.take", "ann", 1)
        driver = node.service.replica.machines.driver
        clock = driver._log_time_ms
        node.service.replica.paths.pipeline.leadership_changed(True)
        driver._log_time_ms = lambda: clock() + 1000
        taken = node.host.request_async("door.take", "bob", 10)
        cluster.run(0.02)
        driver._log_time_ms = clock
        require(not cluster.wait(taken), "a lease lasts as long as it was granted for")


def a_timer_falls_due_while_its_replacement_is_in_flight() -> None:
    with Cluster(machines=[Door]) as cluster:
        leader = cluster.leader()
        cluster.request(leader, "door.plan", 0.05)
        cluster.delay(leader, round_trip_seconds=0.1)
        cluster.request(leader, "door.plan", 0.5)
        cluster.run(0.2)
        require(cluster.request(leader, "door.rung") == 0, "a replaced timer does not run")
        cluster.run(0.5)
        assert cluster.request(leader, "door.rung") == 1


STORIES: dict[str, tuple[Callable[[], None], str]] = {  # by bug, with the rule that it breaks
    "delegated-during-change": (a_follower_writes_while_one_of_four_voters_is_removed, "majority"),
    "delegated-during-loan": (a_follower_writes_while_a_holder_is_cut_off, "holders|loan"),
    "promise-not-written": (followers_restart_twice_with_a_shorter_timeout, "lease|promise"),
    "promise-lowered-at-once": (followers_restart_twice_with_a_shorter_timeout, "lease|promise"),
    "repair-without-stuck-majority": (the_leader_alone_gets_another_result, "majority's data"),
    "computed-in-another-term": (a_result_reaches_the_log_after_an_outage, "costs a lease"),
    "computed-ahead-of-time": (a_former_leader_computes_by_a_clock_that_is_ahead, "lease lasts"),
    "replaced-timer-runs": (a_timer_falls_due_while_its_replacement_is_in_flight, "replaced timer"),
}


@pytest.mark.from_source
@pytest.mark.parametrize("story", dict.fromkeys(story for story, _ in STORIES.values()))
def test_the_product_is_safe_when(story: Callable[[], None]) -> None:
    story()


@pytest.mark.from_source
@pytest.mark.long
@pytest.mark.parametrize("bug", STORIES)
def test_a_scenario_catches_its_bug(bug: str) -> None:
    story, rule = STORIES[bug]
    with named(bug).apply(), pytest.raises(Broken, match=rule):
        story()
