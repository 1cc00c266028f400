"""All tests share one twin process, and none may see the results of another."""

from unittest import mock

import pytest

from pyraft_fast import raft
from pyraft_fast.testing import Cluster, _cluster


@raft.write_handler
def add(node: raft.RaftNode, amount: int) -> int:
    return node.call("incrby", "total", amount)


@pytest.mark.filterwarnings("error::pyraft_fast.testing.NotCompared")
def test_an_interrupted_comparison_does_not_fail_the_next_test() -> None:
    time_limit = mock.patch.object(_cluster, "replay_log", side_effect=TimeoutError)
    with time_limit, pytest.raises(TimeoutError), Cluster(handlers=[add]) as cluster:
        cluster.send("add", 1)

    with Cluster(handlers=[add]) as cluster:
        assert cluster.send("add", 2) == 2
