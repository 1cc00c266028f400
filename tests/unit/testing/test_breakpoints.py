"""A debugger stops once in a handler, although every node runs it."""

import pdb
import sys

import pytest

from pyraft_fast import raft
from pyraft_fast.testing import Cluster


@raft.write_handler
def visit(node: raft.RaftNode) -> int:
    breakpoint()
    pdb.set_trace()
    return node.call("incr", "visits")


@pytest.mark.filterwarnings("error")
def test_each_breakpoint_stops_once_per_call(monkeypatch: pytest.MonkeyPatch) -> None:
    stops = []
    monkeypatch.setattr(sys, "breakpointhook", lambda: stops.append("breakpoint"))
    monkeypatch.setattr(pdb, "set_trace", lambda: stops.append("pdb"))
    with Cluster(handlers=[visit]) as cluster:
        assert cluster.send("visit") == 1
        cluster.restart()
        assert cluster.send("visit") == 2
    assert stops == ["breakpoint", "pdb"] * 2
