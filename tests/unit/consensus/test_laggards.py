"""What a paused follower costs the leader in real memory and socket buffers."""

import contextlib
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyraft_fast._base.limits import APPEND_BYTES_MAX, INFLIGHT_BYTES_MAX, MIB
from pyraft_fast._ipc import pipe
from tests.unit.consensus.fake_serving import FakeServing, leader_of, until
from tests.unit.consensus.nodes import PATIENT, Make, ask, make_cluster

pytestmark = pytest.mark.process

SENDING = "sending the snapshot"


@contextlib.contextmanager
def stopped(node: FakeServing) -> Iterator[None]:
    """Pause a node's consensus process. The links to it stay up."""
    assert node.child is not None
    os.kill(node.child.pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(node.child.pid, signal.SIGCONT)


def write(node: FakeServing, count: int, size: int, awaited: list[FakeServing]) -> None:
    """Write `count` batches, and wait until all nodes in `awaited` have them."""
    goal = len(node.data) + count
    for number in range(count):
        node.propose(["SET", str(number), "z" * size])
        node.pump()
    until(lambda: all(len(n.data) == goal for n in awaited), *awaited)


def status(node: FakeServing, nodes: list[FakeServing]) -> dict[str, object]:
    return ask(node, nodes, pipe.StatusRequest).value


def snapshots_sent(nodes: list[FakeServing]) -> list[str]:
    return [line for node in nodes for line in node.logs if SENDING in line]


def anonymous_bytes(node: FakeServing) -> int:
    """Return the anonymous memory of the consensus process."""
    assert node.child is not None
    text = Path(f"/proc/{node.child.pid}/status").read_text()
    return int(text.partition("RssAnon:")[2].split()[0]) * 1024


def test_entries_on_disk_leave_memory_and_still_reach_a_laggard(make: Make) -> None:
    nodes = make_cluster(make, **PATIENT)
    leader = leader_of(nodes)
    assert leader is not None
    late, other = (n for n in nodes if n is not leader)
    rest = [leader, other]
    before = anonymous_bytes(leader)
    with stopped(late):
        # Entries stay in memory until they are in the ring, however long the writing takes.
        leader.is_taking = False
        for number in range(1, 481):
            leader.propose(["SET", str(number), "z" * (MIB // 10)])
            if number % 20 == 0:
                until(lambda count=number: len(other.data) == count, *rest)
        assert anonymous_bytes(leader) > before + 36 * MIB  # 48 MiB, less the ring
        leader.is_taking = True
        bound = before + INFLIGHT_BYTES_MAX + 12 * MIB  # with the disk thread's buffers
        until(lambda: anonymous_bytes(leader) < bound, *rest)
    until(lambda: late.data == leader.data, *nodes)
    assert snapshots_sent(nodes) == []


def test_a_stopped_follower_costs_the_leader_a_window_and_no_more(make: Make) -> None:
    """Far more is acknowledged meanwhile than is sent ahead to a silent follower."""
    nodes = make_cluster(make, **PATIENT)
    leader = leader_of(nodes)
    assert leader is not None
    follower = next(n for n in nodes if n is not leader)
    rest = [n for n in nodes if n is not follower]
    size, count = MIB // 2, 6 * INFLIGHT_BYTES_MAX // MIB
    with stopped(follower):
        for _ in range(count):
            write(leader, 1, size, rest)
        peers = {peer["nid"]: peer for peer in status(leader, rest)["peers"]}
        mine = peers[follower.nid]
        assert mine["lag"] >= count
        assert INFLIGHT_BYTES_MAX <= mine["inflight_bytes"] < INFLIGHT_BYTES_MAX + APPEND_BYTES_MAX
        assert mine["queued_bytes"] < INFLIGHT_BYTES_MAX + APPEND_BYTES_MAX + MIB
        other = next(peer for nid, peer in peers.items() if nid != follower.nid)
        assert other["lag"] == other["inflight_bytes"] == other["queued_bytes"] == 0
    until(lambda: follower.data == leader.data, *nodes)
    assert snapshots_sent(nodes) == []
