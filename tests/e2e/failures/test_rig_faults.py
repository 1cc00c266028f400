"""Runs each network, disk, clock, file and membership fault once on real nodes under load.

Like `test_faults`, but for faults that need a Rig. The clients' history must be linearizable.
"""

import random
from collections.abc import Iterator

import pytest

from tests.e2e.kinds import ON_RIGS
from tests.e2e.partition_faults import PARTITIONS
from tests.e2e.rig import Rig
from tests.e2e.scene import Judged, one_round
from tests.support.samples import THINK_SECONDS

SEED = 20261124
STALL_SECONDS = (0.6, 0.9)
LOG_MAX = "300"  # so that snapshots happen all the time


@pytest.fixture(scope="module")
def rig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rig]:
    """Three nodes shared by all faults, so each fault starts from what the last one left."""
    made = Rig(tmp_path_factory.mktemp("rig"), 3)
    try:
        made.start("--log-max", LOG_MAX)
        yield made
    finally:
        made.cleanup()


@pytest.mark.parametrize("kind", ON_RIGS)
def test_histories_are_linearizable_under_each_fault(rig: Rig, kind: str, judged: Judged) -> None:
    """The oracle is the linearizability checker, which must find one order of all operations that
    explains every reply."""
    rng = random.Random(f"{SEED} {kind}")
    timely = kind in PARTITIONS
    verdict = one_round(
        rig, kind, [ON_RIGS[kind]], rng, STALL_SECONDS, timely, think_seconds=THINK_SECONDS
    )
    judged(kind, verdict, rig)
