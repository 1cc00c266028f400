"""A node's data, replies and log stay consistent, whatever happens in whatever order.

Each seed gives one order of client commands, other nodes' entries, leader changes, lost and
repeated batches and reads, deaths of the consensus process, snapshots being loaded, written and
installed, and the node's shutdown. PYRAFT_FAST_TEST_INTERLEAVINGS=20000 runs that many seeds, and
PYRAFT_FAST_TEST_INTERLEAVING=4711 runs that one seed.
"""

import os
from pathlib import Path

import pytest

from tests.support.samples import IS_LONG
from tests.unit.server.interleaving import InterleavedNode, judge, judge_time
from tests.unit.server.log_model import UNKNOWN

COUNT = int(os.environ.get("PYRAFT_FAST_TEST_INTERLEAVINGS", "60" if IS_LONG else "20"))
ONE = os.environ.get("PYRAFT_FAST_TEST_INTERLEAVING")
SEEDS = [int(ONE)] if ONE else range(COUNT)
STEPS = 300


def check_rest(scene: InterleavedNode) -> None:
    """Assert that everything has been answered, and that the data match the log."""
    service, model = scene.service, scene.log.model
    assert scene.node.failures == []
    for client in scene.clients:
        assert not client.is_closed
        assert not client.open, client.open
    for future in [*(future for _, future in scene.calls), *scene.asked]:
        assert future.done(), future.cmd
    state, applier = model.states[-1], service.replica.log.applier
    assert applier.index == model.index
    assert scene.node.store.data == state.data
    assert dict(scene.node.store.deadlines) == state.deadlines
    assert (applier.sessions.copy(), applier.membership) == (state.sessions, state.membership)
    assert (applier.term, applier.time_ms) == (state.term, state.time_ms)
    proposer, front = service.replica.paths.proposer, service.front
    assert (proposer.idle, service.replica.paths.read_queue.idle, front.calls.count) == (
        True,
        True,
        0,
    )
    assert (proposer.flow.sent_bytes, proposer.flow.unsent_bytes) == (0, 0)
    assert (front.gate.loading, front.gate.closed, front.reader.postponed) == (False, None, [])
    assert service.replica.role == scene.log.role


def check_end(scene: InterleavedNode) -> None:
    """Assert that no client or caller is still waiting after the node has stopped."""
    for future in [*(future for _, future in scene.calls), *scene.asked]:
        assert future.done(), future.cmd
    for client in scene.clients:
        assert client.is_closed
        assert not client.open, client.open
    assert not scene.service.replica.log.saving.writer.busy
    assert not scene.children.alive


def settle(scene: InterleavedNode) -> None:
    """End the faults. The node must soon catch up, and answer both pending and new commands."""
    scene.calm()
    scene.go_on(2.0)
    check_rest(scene)
    sent = len(scene.calls)
    while len(scene.clients) < 2:
        scene.connect()
    for client in scene.clients:
        client.send([scene.op() for _ in range(4)])
    for _ in range(4):
        scene.call()
    scene.go_on(0.5)
    check_rest(scene)
    last = [*(op for op, _ in scene.calls[sent:]), *(c.ops[-1] for c in scene.clients)]
    assert [op for op in last if op.code] == []


def fail(scene: InterleavedNode, how: str) -> None:
    """Make the node fail. Until it stops, it must run no more commands and write no snapshot."""
    versions = scene.service.replica.agreement.versions
    logged = versions.chooser.logged
    versions.chooser.logged = lambda at, name, own: (
        None if name == UNKNOWN else logged(at, name, own)
    )
    for number in range(STEPS):
        if scene.node.failures:
            break
        scene.step()
        if how == "lack" and number % 3 == 0:  # a handler is missing halfway through an entry
            scene.log.other_node(*[["incr", "c0"]] * 5)
            scene.log.other_node(["set", "k0", "lack"], [UNKNOWN])
        elif how == "fatal" and number % 10 == 0:
            scene.burst()
        if how == "fatal" and scene.service.replica.state.is_loading and not scene.consensus.dead:
            scene.consensus.log_event(lambda events: events.fatal(3, "it is over"))
            while scene.consensus.deliver():
                continue
    for _ in range(60):
        scene.step()
        assert len(scene.node.failures) <= 1
        assert scene.service.front.gate.loading or not scene.node.failures


def run(seed: int, folder: Path, patch: pytest.MonkeyPatch) -> InterleavedNode:
    """Run the interleaving for one seed."""
    scene = InterleavedNode(seed, folder, patch)
    try:
        ending = scene.rng.choice(["settle"] * 6 + ["stop", "stop", "fatal", "lack"])
        for _ in range(STEPS):
            scene.step()
        assert scene.node.failures == []
        if ending == "settle":
            settle(scene)
        elif ending != "stop":
            fail(scene, ending)
        scene.stop()
        check_end(scene)
        judge(scene)
        judge_time(scene)
    finally:
        scene.close()
    return scene


@pytest.mark.parametrize("seed", SEEDS)
def test_invariants_hold_in_any_order_of_events(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The oracle is a model of the log, with which the clients' records are compared; see
    `interleaving`."""
    run(seed, tmp_path, monkeypatch)
