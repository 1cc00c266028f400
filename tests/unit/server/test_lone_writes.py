"""A program's lone write goes to consensus from its own thread, in order with everything else."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._native._mailbox import ADDED_WAKE, NOT_ADDED
from pyraft_fast._server.replica import propose
from pyraft_fast._server.replica.propose import Shortcut
from pyraft_fast.errors import ClusterDown, CommandError, TryAgain, Uncertain
from pyraft_fast.future import Future
from tests.unit.server.fake import FakeConsensus, FakeNode, eventually, running, service


class Slot:
    """The shortcut of a fake consensus. `numbers` lists the batches that took it."""

    node: FakeNode

    def __init__(self) -> None:
        self.numbers: list[int] = []
        self.is_full = False
        self.on_put = lambda: None
        self._batch: tuple[int, int, int, bytes] | None = None

    def put(self, start: int, number: int, count: int, payload: bytes) -> int:
        self.on_put()
        if self.is_full or self._batch is not None:
            return NOT_ADDED
        self.numbers.append(number)
        self._batch = start, number, count, payload
        return ADDED_WAKE

    def wake(self) -> None:
        consensus = self.node.consensus()
        consensus.loop.call_soon_threadsafe(self.take, consensus)

    def take(self, consensus: FakeConsensus) -> None:
        batch, self._batch = self._batch, None
        if batch is not None:
            PROPOSE(consensus, *batch)

    def submit(self, *words: Any) -> Future:
        return self.node.engine.submit(words)

    def get_for_update(self) -> None:
        """Write until the proposer is lent. The node's own first writes may get in between."""
        proposer = service(self.node).shard.proposer
        write = partial(self.submit, "append", "warm", "x")
        eventually(lambda: write().get(60) and self.numbers and proposer.is_lent)
        self.numbers.clear()


PROPOSE = FakeConsensus.propose


@pytest.fixture
def slot(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Slot]:
    slot = Slot()

    def propose_after_slot(consensus: FakeConsensus, *batch: Any) -> bool:
        slot.take(consensus)
        return PROPOSE(consensus, *batch)

    monkeypatch.setattr(FakeConsensus, "shortcut", Shortcut(slot.put, slot.wake))
    monkeypatch.setattr(FakeConsensus, "propose", propose_after_slot)
    with running(tmp_path) as slot.node:
        slot.get_for_update()
        yield slot


def test_lone_writes_take_the_shortcut_and_are_counted(slot: Slot) -> None:
    assert slot.submit("incr", "k").get(60) == 1  # the serving thread looks up a new name
    stats = service(slot.node).front.stats
    before = stats.commands
    assert [slot.submit("incr", "k").get(60) for _ in range(3)] == [2, 3, 4]
    assert len(slot.numbers) == 3
    assert stats.commands == before + 3
    assert service(slot.node).shard.rows.command_stats["incr"].calls == 4
    assert service(slot.node).front.calls.count == 0


def test_concurrent_writes_keep_their_order_and_share_batches(slot: Slot) -> None:
    def burst() -> list[Future]:
        return [slot.submit("append", "k", str(number)) for number in range(5)]

    for rounds in (1, 2):
        assert all(future.get(60) for future in slot.node.in_loop(burst))
        assert slot.submit("get", "k").get(60) == "01234" * rounds
    assert len(slot.numbers) == 1  # only the first write of the first burst


def test_a_write_does_not_overtake_a_queued_call(slot: Slot) -> None:
    futures = slot.node.in_loop(lambda: [slot.submit("incr", "k"), slot.submit("append", "k", "2")])
    assert all(future.get(60) for future in futures)  # the first has a new name, so it was queued
    assert slot.submit("get", "k").get(60) == "12"


def test_a_write_that_finds_the_slot_full_goes_through_the_serving_thread(slot: Slot) -> None:
    slot.is_full = True
    assert slot.submit("append", "k", "1").get(60)
    assert slot.submit("get", "k").get(60) == "1"
    assert service(slot.node).front.calls.count == 0


@pytest.mark.parametrize("words", [("append", "k"), ("append", "k", object()), ([], "k"), ()])
def test_a_malformed_write_gets_its_usual_error(slot: Slot, words: tuple[Any, ...]) -> None:
    with pytest.raises(CommandError):
        slot.submit(*words).get(60)
    assert (slot.numbers, service(slot.node).front.calls.count) == ([], 0)


def test_a_write_times_out_although_no_sweep_was_scheduled(
    slot: Slot, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(propose, "ANSWER_SECONDS", 0.1)
    eventually(lambda: service(slot.node).shard._sweeping is None)
    slot.node.log.commit = False
    with pytest.raises(Uncertain):
        slot.submit("append", "k", "1").get(60)
    assert len(slot.numbers) == 1


def test_a_write_without_a_leader_is_certainly_not_executed(
    slot: Slot, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(propose, "ANSWER_SECONDS", 0.1)
    no_leader = RoleStatus("candidate", 2, "", "", False)
    slot.node.in_loop(partial(slot.node.consensus().events.role, no_leader))
    with pytest.raises(ClusterDown):
        slot.submit("append", "k", "1").get(60)
    assert not slot.numbers


def test_a_stopped_node_sends_nothing(slot: Slot) -> None:
    slot.node.engine.stop()
    with pytest.raises(TryAgain):
        slot.submit("append", "k", "1").get(60)
    assert not slot.numbers


def test_consensus_is_not_closed_while_a_thread_is_sending(slot: Slot) -> None:
    consensus, is_ending, closed = slot.node.consensus(), threading.Event(), []

    def end() -> None:
        is_ending.set()
        consensus.die()

    def end_meanwhile() -> None:
        consensus.loop.call_soon_threadsafe(end)
        eventually(lambda: is_ending.is_set() and service(slot.node).shard.consensus is None)
        closed.append(consensus.closed)

    slot.on_put = end_meanwhile
    with pytest.raises(Uncertain):
        slot.submit("append", "k", "1").get(60)
    assert closed == [False]


def test_threads_and_a_client_count_each_write_once(slot: Slot) -> None:
    """The fake consensus also checks that the batches are numbered without a gap."""
    counts: list[int] = []

    def call() -> None:
        counts.extend([slot.submit("incr", "k").get(60) for _ in range(150)])

    def send() -> None:
        with slot.node.client() as client:
            counts.extend([client.ask("INCR k") for _ in range(100)])

    threads = [threading.Thread(target=work) for work in (call, call, send)]
    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    finally:
        sys.setswitchinterval(interval)
    assert sorted(counts) == list(range(1, 401))
    assert service(slot.node).front.calls.count == 0
