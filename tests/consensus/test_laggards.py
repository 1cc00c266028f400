"""Followers that are away, stopped or slow: what the leader keeps for them, and what it costs."""

from __future__ import annotations

import contextlib
import os
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyraft_fast.consensus.driver import TAIL_ENTRIES
from pyraft_fast.limits import APPEND_BYTES_MAX, INFLIGHT_BYTES_MAX, MIB
from pyraft_fast.link import pipe
from tests.consensus.fake_serving import FakeServing, leader_of, until
from tests.consensus.nodes import PATIENT, Make, ask, make_cluster, put

pytestmark = pytest.mark.process

SENDING = "sending the snapshot"
SOME = 600  # batches: fewer than a tail holds, but more than half of it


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
    return ask(node, nodes, pipe.Status).value


def compact(nodes: list[FakeServing]) -> None:
    """Take snapshots until every log has been compacted."""
    for node in nodes:
        node.snapshot()
    until(lambda: all(status(n, nodes)["first"] > 1 for n in nodes), *nodes)


def snapshots_sent(nodes: list[FakeServing]) -> list[str]:
    return [line for node in nodes for line in node.logs if SENDING in line]


def one_away(nodes: list[FakeServing]) -> tuple[FakeServing, list[FakeServing]]:
    """Kill a follower. Return it and the other nodes, which have a leader."""
    late = next(n for n in nodes if n is not leader_of(nodes))
    late.kill()
    rest = [n for n in nodes if n is not late]
    until(lambda: leader_of(rest), *rest)
    return late, rest


def test_a_node_a_little_behind_catches_up_from_the_log(make: Make) -> None:
    nodes = make_cluster(make)
    write(nodes[0], SOME, 10, nodes)
    late, rest = one_away(nodes)
    had = late.applied
    write(rest[0], SOME, 10, rest)
    compact(rest)
    assert all(1 < status(n, rest)["first"] <= had + 1 for n in rest)
    late.start()
    until(lambda: late.data == rest[0].data, *nodes)
    assert snapshots_sent(nodes) == []
    assert late.snapshots_loaded == []


def test_a_node_far_behind_gets_a_snapshot(make: Make) -> None:
    nodes = make_cluster(make)
    put(nodes[0], "x", nodes)
    late = next(n for n in nodes if n is not leader_of(nodes))
    late.kill()
    rest = [n for n in nodes if n is not late]
    until(lambda: leader_of(rest), *rest)
    first = rest[0]
    for number in range(1500):
        first.propose(["SET", str(number), "z" * 1000])
        first.pump()
    until(lambda: all(len(n.data) == 1501 for n in rest), *rest)
    for node in rest:
        node.snapshot()
    put(first, "tail", rest)
    late.reset()
    late.start()
    until(lambda: len(late.data) == 1502, *nodes)
    assert late.snapshots_loaded
    assert snapshots_sent(nodes)
    assert late.data == first.data
    late.kill()
    late.reset()
    late.start()
    until(lambda: len(late.data) == 1502, *nodes)


def test_a_snapshot_that_rotted_is_sent_to_nobody_and_another_one_is_written(make: Make) -> None:
    nodes = make_cluster(make, **PATIENT)
    late, rest = one_away(nodes)
    write(rest[0], 1500, 100, rest)
    compact(rest)
    for node in rest:
        (path,) = node.folder.glob("*.dat")
        data = bytearray(path.read_bytes())
        data[len(data) // 2] ^= 1
        path.write_bytes(data)
    late.reset()
    late.start()
    until(lambda: late.data == rest[0].data, *nodes)
    assert late.snapshots_loaded
    assert len(snapshots_sent(nodes)) == 2, "the first one once"
    assert [line for node in rest for line in node.logs if "a new one will be" in line]


def test_a_node_that_stands_still_is_kept_more_than_the_tail(make: Make) -> None:
    """Its link is up, so it will resume where it stopped. A dead node might never come back.

    The test writes more than a window and a tail hold. The entries between them are kept only for
    this node.
    """
    nodes = make_cluster(make, **PATIENT)
    leader = leader_of(nodes)
    assert leader is not None
    late = next(n for n in nodes if n is not leader)
    rest = [n for n in nodes if n is not late]
    write(leader, SOME, 10, nodes)
    with stopped(late):
        # Only the window needs large entries: the link is dropped after 3 s with a full socket.
        write(leader, SOME, 20_000, rest)
        write(leader, 2 * SOME, 10, rest)
        compact([leader])
        (lag,) = (p["lag"] for p in status(leader, rest)["peers"] if p["nid"] == late.nid)
        assert lag > TAIL_ENTRIES
    until(lambda: late.data == leader.data, *nodes)
    assert snapshots_sent(nodes) == []
    assert late.snapshots_loaded == []


def anonymous_bytes(node: FakeServing) -> int:
    """Return the anonymous memory of the consensus process."""
    assert node.child is not None
    text = Path(f"/proc/{node.child.pid}/status").read_text()
    return int(text.partition("RssAnon:")[2].split()[0]) * 1024


def test_what_the_files_have_leaves_memory_and_still_reaches_a_laggard(make: Make) -> None:
    nodes = make_cluster(make, **PATIENT)
    leader = leader_of(nodes)
    assert leader is not None
    late = next(n for n in nodes if n is not leader)
    rest = [n for n in nodes if n is not late]
    before = anonymous_bytes(leader)
    with stopped(late):
        began = time.monotonic()
        for _ in range(24):
            write(leader, 20, MIB // 10, rest)
        # Entries start to leave memory after 2 s, so a slow run never holds all of them at once.
        assert anonymous_bytes(leader) > before + 40 * MIB or time.monotonic() - began > 2
        bound = (
            before + INFLIGHT_BYTES_MAX + 12 * MIB
        )  # entries sent ahead, and the disk thread's buffers
        until(lambda: anonymous_bytes(leader) < bound, *rest)
    until(lambda: late.data == leader.data, *nodes)
    assert snapshots_sent(nodes) == []


def test_a_stopped_follower_does_not_disturb_when_it_wakes(make: Make) -> None:
    nodes = make_cluster(make)
    leader = leader_of(nodes)
    assert leader is not None
    follower = next(n for n in nodes if n is not leader)
    assert follower.child is not None
    os.kill(follower.child.pid, signal.SIGSTOP)
    for number in range(200):
        put(leader, str(number), [n for n in nodes if n is not follower])
    term = leader.role.term
    os.kill(follower.child.pid, signal.SIGCONT)
    until(lambda: len(follower.data) == 200, *nodes)
    put(follower, "awake", nodes)
    assert leader.role.term == term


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
