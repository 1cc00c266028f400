"""The log's clock on one machine is steady, even across restarts."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._consensus.clock import ClusterClock
from pyraft_fast._ipc.system import System

pytestmark = pytest.mark.from_source


class Machine:
    """A machine's clocks, and the time that was last reported."""

    def __init__(self, folder: Path) -> None:
        self.steady, self.wall, self.boot = 1_000, 500_000, "a"
        self.folder = folder
        self.system = System(
            steady_ms=lambda: self.steady, wall_ms=lambda: self.wall, boot_id=lambda: self.boot
        )

    def start(self, told_ms: int, cluster: int = 7) -> tuple[ClusterClock, Any]:
        told = SimpleNamespace(clock_ms=told_ms, estimate_ms=0, is_leader=False)
        return ClusterClock(told, str(self.folder), "1", cluster, self.system), told

    def pass_ms(self, ms: int) -> None:
        self.steady += ms
        self.wall += ms


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def test_the_cluster_clock_ignores_jumps_of_the_wall_clock(machine: Machine) -> None:
    cluster, told = machine.start(500_000)
    machine.pass_ms(40)
    machine.wall += 7_200_000
    assert cluster.now() == 500_040
    assert cluster.shift_ms == 7_200_000
    told.clock_ms = 500_100  # another node's clock is ahead
    machine.pass_ms(1)
    assert cluster.now() == 500_100
    machine.pass_ms(10)
    assert cluster.now() == 500_110
    cluster.follows_wall = True
    assert cluster.now() == machine.wall


def test_a_restart_on_a_machine_that_runs_on_misses_nothing(machine: Machine) -> None:
    cluster, _ = machine.start(500_000)
    assert not cluster.is_sure
    cluster.settle()
    machine.pass_ms(60_000)
    again, _ = machine.start(500_000)
    assert again.is_sure and again.now() == 560_000


def test_a_rebooted_machine_or_another_cluster_does_not_trust_the_saved_clock(
    machine: Machine,
) -> None:
    machine.start(500_000)[0].settle()
    machine.boot = "b"
    machine.steady = 5
    cluster, _ = machine.start(500_000)
    assert not cluster.is_sure and cluster.now() == 500_000
    cluster.advance(60_000)
    cluster.settle()
    assert cluster.is_sure and cluster.now() == 560_000
    assert machine.start(500_000)[0].is_sure
    assert not machine.start(500_000, cluster=8)[0].is_sure
