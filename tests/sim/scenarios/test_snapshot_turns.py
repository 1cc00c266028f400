"""The nodes of a cluster take their automatic snapshots at different times."""

from itertools import pairwise

import pytest

from pyraft_fast._server.snapshots.scheduler import SnapshotScheduler
from tests.sim.cluster import Cluster


def test_nodes_start_apart_when_one_batch_passes_all_limits(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    starts: list[float] = []
    write = SnapshotScheduler.write

    def timed_write(scheduler: SnapshotScheduler, waiters: list) -> None:
        starts.append(cluster.now)
        write(scheduler, waiters)

    monkeypatch.setattr(SnapshotScheduler, "write", timed_write)
    with Cluster(log_max=100) as cluster:
        client = cluster.client()
        for reply in [client.send("incr", "n") for _ in range(110)]:
            reply.result()
        cluster.run(3)
    assert len(starts) == 3
    assert min(later - earlier for earlier, later in pairwise(starts)) > 0.9
