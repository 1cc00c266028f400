"""Lets a simulated cluster write a log of level 11, which real nodes only replay."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from pyraft_fast._store.agreement import LEVEL_MIN
from pyraft_fast._store.full_checks import FULL_CHECK
from tests.sim import checks
from tests.sim.cluster import Cluster
from tests.support.level_11 import write_level_11


@contextmanager
def level_11() -> Iterator[pytest.MonkeyPatch]:
    """A cluster that is founded inside this block takes writes at level 11, until `rise`."""
    with pytest.MonkeyPatch.context() as patch:
        write_level_11(patch)
        patch.setattr(checks, "LEVEL_MIN", 11)
        yield patch


def check_in_full(cluster: Cluster, database: int, keys: list[str]) -> None:
    """Log a full check, as a leader of that level does soon after a handler has used the keys."""
    leader = cluster.leader()
    leader.service.replica.write_ahead([FULL_CHECK, database, keys])
    cluster.client(leader).call("incr", "checks")
    for node in cluster.nodes:
        cluster.client(node).call("get", "checks")


def rise(cluster: Cluster, patch: pytest.MonkeyPatch) -> None:
    """Kill all nodes, and start them as they really are."""
    for node in cluster.nodes:
        cluster.kill(node)
    patch.undo()
    for node in cluster.nodes:
        cluster.start(node)
    cluster.wait_ready()
    cluster.run_until(lambda: all(node.host.store.level >= LEVEL_MIN for node in cluster.nodes))
