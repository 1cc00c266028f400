"""A lease counts only the time in which the cluster can renew it; keys and tables count all."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from pyraft_fast import Leases, Machine, Table, read, write
from pyraft_fast._store import ttl_pause
from pyraft_fast._store.agreement import AGREE
from pyraft_fast.machines._machines import Machines
from pyraft_fast.ready import Locks
from pyraft_fast.testing._programs import BuiltIn
from pyraft_fast.worker.worker import MergedWorker
from tests.sim import machine as simulated
from tests.sim.cluster import Cluster
from tests.sim.scene import QuietCluster, call
from tests.support.thresholds import using

pytestmark = pytest.mark.from_source

LEASE, OUTAGE = 3, 4


class Carts(Machine):
    carts: Table[str, str]

    @write
    def fill(self, id: str) -> None:
        self.carts[id] = "pen"
        self.carts.expire(id, LEASE)

    @read
    def has(self, id: str) -> bool:
        return id in self.carts


class Seats(Machine):
    held: Leases[str, bool]

    @write
    def take(self, names: list[str], seconds: float) -> None:
        for name in names:
            self.held[name] = True
            self.held.expire(name, seconds)

    @read
    def taken(self) -> list[str]:
        return sorted(self.held)


class Host(simulated.SimHost):
    def __init__(self, machine: simulated.Machine) -> None:
        super().__init__(machine)
        self.worker = self.worker_map[0] = MergedWorker(None, BuiltIn())
        self.machines = Machines(self)
        self.machines.add(Locks, Carts)


def ask(scene: QuietCluster, *words: Any) -> Any:
    answer = call(scene.leader(), *words)
    scene.until(answer.done)
    return answer.get()


def wait(scene: QuietCluster, seconds: float) -> None:
    world = scene.simulation.world
    world.run(world.now + seconds)


@pytest.fixture
def scene(monkeypatch: pytest.MonkeyPatch) -> Iterator[QuietCluster]:
    monkeypatch.setattr(simulated, "SimHost", Host)
    with QuietCluster(3, digests="all", drift=0.0, kinds=()) as made:
        wait(made, 1)
        made.until(made.simulation.operator.has_upgraded)
        yield made


def lose_majority(scene: QuietCluster) -> None:
    for follower in scene.followers():
        scene.cut_off(follower)
    wait(scene, OUTAGE)
    scene.mend()


def lose_power(scene: QuietCluster, has_snapshots: bool = False) -> None:
    machines = scene.simulation.machines.values()
    for machine in machines if has_snapshots else ():
        scene.simulation.nemesis._ask_snapshot(machine)
    wait(scene, 0.2)
    for machine in machines:
        machine.is_held = True
        machine.lose_power()
    wait(scene, OUTAGE)
    for machine in machines:
        machine.start()


def lose_power_after_snapshots(scene: QuietCluster) -> None:
    lose_power(scene, has_snapshots=True)


@pytest.mark.parametrize("outage", [lose_majority, lose_power, lose_power_after_snapshots])
def test_a_lease_survives_an_outage_and_then_runs_out(
    scene: QuietCluster, outage: Callable[[QuietCluster], None]
) -> None:
    assert ask(scene, "locks.take", "backup", "ann", LEASE) == 1
    ask(scene, "carts.fill", "a")
    ask(scene, "set", "key", "value", "ex", LEASE)
    outage(scene)
    scene.until(scene.simulation.operator.is_settled)
    wait(scene, 1)
    assert not ask(scene, "carts.has", "a") and ask(scene, "get", "key") is None
    assert ask(scene, "locks.take", "backup", "bob", LEASE) is None
    wait(scene, LEASE)
    assert ask(scene, "locks.take", "backup", "bob", LEASE) == 2
    scene.simulation.check_same_data()
    records = [one.record for one in scene.simulation.checks.rules.committed.values()]
    assert sum(AGREE.encode() in record for record in records) == 1, "the cluster's time has jumped"


def test_a_lease_runs_out_on_time_in_an_idle_cluster(scene: QuietCluster) -> None:
    ask(scene, "locks.take", "backup", "ann", LEASE)
    wait(scene, LEASE - 0.1)
    assert ask(scene, "locks.holder", "backup") is not None
    wait(scene, 0.3)
    assert ask(scene, "locks.holder", "backup") is None


def taken_seats(cluster: Cluster) -> list[list[str]]:
    """What each node answers."""
    return [cluster.request(node, "seats.taken") for node in cluster.nodes]


def test_a_node_that_loads_a_snapshot_from_within_a_pause_gives_the_time_back_too() -> None:
    with Cluster(machines=[Seats]) as cluster:
        leader, (successor, node) = cluster.leader(), cluster.followers()
        cluster.request(leader, "seats.take", ["ann"], LEASE)

        # A new term pauses the leases until its leader's empty entry, which we delay by a second.
        cluster.pause(successor, which="serving")
        cluster.client(leader).call("raft", "transfer", successor.nid)
        cluster.run_until(lambda: ttl_pause.is_paused(node.host.store.databases))
        cluster.client(node).call("checkpoint")
        cluster.kill(node)
        cluster.run(1)
        cluster.resume(successor)
        cluster.start(node)

        cluster.run(LEASE - 0.5)
        cluster.request(successor, "set", "key", "value")  # any entry removes what has expired
        assert taken_seats(cluster) == [["ann"]] * 3
        cluster.run(1)
        assert taken_seats(cluster) == [[]] * 3


def test_an_extension_does_not_revive_leases_that_have_ended() -> None:
    """An entry removes only so many expired items. The rest are still stored, but hidden."""
    with using({"expired_keys_max": 1}), Cluster(machines=[Seats]) as cluster:
        leader = cluster.leader()
        cluster.request(leader, "seats.take", [f"guest {n}" for n in range(20)], 1)
        cluster.request(leader, "seats.take", ["ann"], LEASE)
        cluster.run_until(lambda: leader.host.store.removed)
        assert cluster.request(leader, "seats.taken") == ["ann"]

        # This is how the leader gives back the time that a slow write has taken.
        link = leader.service.replica.link
        leader.serving.soon(lambda: link.propose_control([ttl_pause.EXTEND, 5000]))
        cluster.run(LEASE)
        assert taken_seats(cluster) == [["ann"]] * 3
