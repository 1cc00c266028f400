"""Runs each network, disk, clock, file and membership fault once on real nodes under load.

Like `test_faults`, but for faults that need a Rig. The clients' history must be linearizable.
"""

from __future__ import annotations

import random
from collections.abc import Iterator

import pytest

from tests.process.kinds import ON_RIGS
from tests.process.partition_faults import PARTITIONS
from tests.process.rig import Rig
from tests.process.scene import Judged, one_round
from tests.samples import THINK_SECONDS, without

SEED = 20261124
STALL_SECONDS = (0.6, 0.9)
LOG_MAX = "300"  # so that snapshots happen all the time
ALIKE = {  # other faults do the same to the other role, or to several nodes at once
    "cut_minority",
    "nobody_hears_follower",
    "bridge",
    "full_disk_of_follower",
    "failing_sync_of_follower",
    "slow_disk_of_leader",
    "slow_disk_of_follower",
    "leaders_clock_set_back",
    "followers_clock_jumps",
}
SIMULATED = {  # the simulator covers these with many seeds in each run
    "follower_hears_nobody",
    "bridge_around_leader",
    "flapping",
    "delay_leader",
    "slow_disks",
}


@pytest.fixture(scope="module")
def rig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rig]:
    """Three nodes shared by all faults, so each fault starts from what the last one left."""
    made = Rig(tmp_path_factory.mktemp("rig"), 3)
    try:
        made.start("--log-max", LOG_MAX)
        yield made
    finally:
        made.cleanup()


@pytest.mark.parametrize("kind", without(ALIKE | SIMULATED, ON_RIGS))
def test_what_clients_saw_is_linearizable(rig: Rig, kind: str, judged: Judged) -> None:
    dice = random.Random(f"{SEED} {kind}")
    timely = kind in PARTITIONS
    verdict = one_round(
        rig, kind, [ON_RIGS[kind]], dice, STALL_SECONDS, timely, think_seconds=THINK_SECONDS
    )
    judged(kind, verdict, rig)
