"""A machine is migrated in small steps while nodes die, roll back and catch up from snapshots."""

from collections import Counter
from random import Random
from typing import Any

import pytest

from pyraft_fast.errors import TryAgain, Uncertain
from pyraft_fast.future import Future
from pyraft_fast.machines._machines import Machines
from pyraft_fast.machines._versions.jobs.job_context import JobContext
from pyraft_fast.testing._programs import BuiltIn
from pyraft_fast.worker.worker import MergedWorker
from tests.sim import machine as simulated
from tests.sim import seats
from tests.sim.scene import QuietCluster, call
from tests.sim.seats import RELEASES
from tests.unit.machines.seats import EURO

pytestmark = pytest.mark.from_source

SEATS = 60


class Host(simulated.SimHost):
    def __init__(self, machine: simulated.Machine) -> None:
        super().__init__(machine)
        self.worker = self.worker_map[0] = MergedWorker(None, BuiltIn())
        self.machines = Machines(self)
        self.machines.add(RELEASES[machine.program + 1])


@pytest.fixture(autouse=True)
def small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    """Migrate one item per step, without the real forks and files that a simulation lacks."""
    monkeypatch.setattr(simulated, "SimHost", Host)
    for replacement in seats.small_steps():
        monkeypatch.setattr(*replacement)


def entry(node: simulated.Machine) -> Any:
    return node.host.machines.versions.lineages["seats"].entry


def test_a_job_that_starts_over_does_not_switch_twice(monkeypatch: pytest.MonkeyPatch) -> None:
    propose, switches = JobContext.submit_as, []

    def interrupted(self: Any, name: str, step: str, *arguments: Any) -> Any:
        job = propose(self, name, step, *arguments)
        if step == "switched" and not switches:
            switches.append(next(job))
            yield 0.00001  # it is computed but not committed, and the next job begins at once
            self.cluster.loop.call_soon(self.cluster.host.machines.versions.drive, True)
            raise TryAgain
        yield from job

    def slow_save(self: Any, *arguments: Any, **named: Any) -> Any:
        yield 0.2

    monkeypatch.setattr(JobContext, "submit_as", interrupted)
    monkeypatch.setattr(JobContext, "_save", slow_save)
    with QuietCluster(3) as scene:
        nodes, world = [*scene.simulation.machines.values()], scene.simulation.world
        scene.until(call(scene.leader(), "seats.fill", 1, 3).done)
        for node in nodes:
            node.program = 1
            node.kill()
        scene.until(lambda: all(one.service and entry(one).version == 2 for one in nodes), 30)
        world.run(world.now + 1, lambda: False)
        read = call(scene.leader(), "seats.cents", "s1", "s2")
        scene.until(read.done)
        assert switches and read.get() == [100, 200]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(40))
def test_every_acknowledged_write_survives(seed: int) -> None:
    """Each call adds one euro to a seat, in the unit of its release. Each seat must hold all
    acknowledged additions, and at most the uncertain ones besides."""
    rng = Random(seed)
    with QuietCluster(
        3, digests="sampled", log_max=rng.choice((20, 1000)), tail_entries=0
    ) as scene:
        nodes, world = [*scene.simulation.machines.values()], scene.simulation.world
        scene.until(call(scene.leader(), "seats.fill", 0, SEATS).done)
        calls: list[Future] = []

        def work(count: int) -> None:
            for _ in range(count):
                node, version = rng.choice(nodes), rng.choice([*RELEASES])
                if node.service is not None and node.service.replica.state.started.done():
                    seat = f"s{rng.randrange(SEATS)}"
                    calls.append(call(node, f"seats.add@{version}", seat, EURO[version]))
                world.run(world.now + 0.02, lambda: False)

        def deploy(node: simulated.Machine, version: int) -> None:
            node.program = version - 1
            if node.serving is not None:
                node.kill()
            work(rng.randrange(60))

        for node in nodes:
            deploy(node, rng.choice((2, 3)))
        scene.until(lambda: any(one.service and entry(one).version > 1 for one in nodes), 30)
        for _ in range(4):
            work(rng.randrange(10))
            deploy(rng.choice(nodes), rng.choice([*RELEASES]))
        for node in nodes:
            deploy(node, 3)
        scene.until(lambda: all(one.service and entry(one).version == 3 for one in nodes), 60)
        scene.until(scene.simulation.operator.is_settled, 30)
        scene.until(lambda: len({one.service.replica.log.applier.index for one in nodes}) == 1)
        added = Counter(one.cmd[1] for one in calls if one.done() and one.value is None)
        doubts = [one for one in calls if not one.done() or isinstance(one.value, Uncertain)]
        unknown = Counter(one.cmd[1] for one in doubts)
        assert added
        tables = [dict(one.host.store.databases.enter("seats.seats").data) for one in nodes]
        assert tables[0] == tables[1] == tables[2]
        for node in nodes:
            read = call(node, "seats.cents", *(f"s{seat}" for seat in range(SEATS)))
            scene.until(read.done)
            for seat, cents in enumerate(read.get()):
                assert 0 <= cents / 100 - seat - added[f"s{seat}"] <= unknown[f"s{seat}"]
