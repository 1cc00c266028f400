"""Runs each kind of fault once on three real nodes under load, and checks linearizability.

This is the short form of `python -m tests.e2e.hunt`, which picks random faults for as long as
you ask.
"""

import random
from collections.abc import Iterator

import pytest

from tests.e2e.cluster import Cluster
from tests.e2e.faults import FAULTS
from tests.e2e.scene import Judged, one_round
from tests.support.samples import THINK_SECONDS, smoke

SEED = 20261123
STALL_SECONDS = (0.8, 1.2)
LOG_MAX = "300"  # so that snapshots happen all the time


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes shared by all faults, so each fault starts from what the last one left."""
    made = Cluster(tmp_path_factory.mktemp("faults"), 3)
    try:
        yield made.start("--log-max", LOG_MAX)
    finally:
        made.cleanup()


@pytest.mark.parametrize("fault", smoke("kill_leader", FAULTS))
def test_histories_are_linearizable_under_each_fault(
    cluster: Cluster, fault: str, judged: Judged
) -> None:
    """The oracle is the linearizability checker, which must find one order of all operations that
    explains every reply."""
    rng = random.Random(f"{SEED} {fault}")
    verdict = one_round(
        cluster, fault, [FAULTS[fault]], rng, STALL_SECONDS, think_seconds=THINK_SECONDS
    )
    judged(fault, verdict, cluster)
