"""All nodes hold the same keys while the leader evicts under memory pressure and faults."""

from dataclasses import replace
from random import Random
from typing import Any

import pytest

from pyraft_fast._commands.data.eviction import Policy
from pyraft_fast._store.footprint import Footprint
from tests.sim import Options
from tests.sim.patches import ACTIVE
from tests.sim.run import Simulation

pytestmark = pytest.mark.from_source

STARTS = range(1, 61, 10)  # of the seeds that one test runs


def write(simulation: Simulation, rng: Random) -> None:
    """Set expiring keys at random nodes while the clients are running."""
    ups = [each for each in simulation.machines.values() if each.is_up and each.service]
    machine = rng.choice(ups) if ups else None
    if machine is not None and machine.serving is not None and simulation.clients.asking:
        words = ("set", f"ends{rng.randrange(50)}", "x", "px", "5000")
        machine.serving.soon(simulation.clients._aside, machine, words)
    # With one entry per message, a new node would never catch up with these writes.
    if simulation.world.now < simulation.shape.fault_seconds + 2:
        simulation.world.harness.after(0.005, write, simulation, rng)


def used_bytes(_: Footprint) -> int:
    """Close to the limit. For a tenth of each second, so far over it that writes wait."""
    simulation = ACTIVE[-1]
    now = simulation.world.now
    return 10**8 if now % 1 > 0.9 and now < simulation.shape.fault_seconds else 980


@pytest.mark.long
@pytest.mark.parametrize("first", STARTS)
def test_nodes_stay_equal_while_the_leader_removes_keys(monkeypatch, first: int) -> None:
    """Memory is always short. Only expiring keys are evicted, and no client checks those.

    The oracle is the simulator's check that all nodes hold the same data at the end.
    """
    chosen = []
    choose = Policy.choose

    def count(self: Policy, *given: Any) -> dict[Any, list[str]]:
        by_database = choose(self, *given)
        for keys in by_database.values():
            chosen.extend(keys)
        return by_database

    monkeypatch.setattr(Policy, "choose", count)
    monkeypatch.setattr(Footprint, "used_bytes", used_bytes)
    for seed in range(first, first + STARTS.step):
        simulation = Simulation(seed, Options(nodes=3, kinds=()))
        simulation.shape = replace(simulation.shape, memory_bytes=1000, eviction="volatile-random")
        write(simulation, Random(seed))
        simulation.run()
    assert len(chosen) > 20 * STARTS.step
