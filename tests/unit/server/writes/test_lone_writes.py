"""A program's lone write goes to consensus from its own thread, in order with everything else."""

import sys
import threading
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._native._mailbox import ADDED_WAKE, NOT_ADDED
from pyraft_fast._server.consensus import Shortcut
from pyraft_fast._server.writes import propose
from pyraft_fast.errors import ClusterDown, CommandError, TryAgain, Uncertain
from pyraft_fast.future import Future
from tests.unit.server.fake import FakeConsensus, FakeNode, eventually, running, service


class FakeMailbox:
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
        return self.node.engine.calls.submit(words)

    def delegate(self) -> None:
        """Write until the proposer is delegated. The node's own first writes may get in between."""
        proposer = service(self.node).replica.paths.proposer
        write = partial(self.submit, "append", "warm", "x")
        eventually(lambda: write().get(60) and self.numbers and proposer.is_delegated)
        self.numbers.clear()


PROPOSE = FakeConsensus.propose


@pytest.fixture
def mailbox(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeMailbox]:
    mailbox = FakeMailbox()

    def propose_after_mailbox(consensus: FakeConsensus, *batch: Any) -> bool:
        mailbox.take(consensus)
        return PROPOSE(consensus, *batch)

    monkeypatch.setattr(FakeConsensus, "shortcut", Shortcut(mailbox.put, mailbox.wake))
    monkeypatch.setattr(FakeConsensus, "propose", propose_after_mailbox)
    with running(tmp_path) as mailbox.node:
        mailbox.delegate()
        yield mailbox


def test_lone_writes_take_the_shortcut_and_are_counted(mailbox: FakeMailbox) -> None:
    assert mailbox.submit("incr", "k").get(60) == 1  # the serving thread looks up a new name
    stats = service(mailbox.node).front.stats
    before = stats.commands
    assert [mailbox.submit("incr", "k").get(60) for _ in range(3)] == [2, 3, 4]
    assert len(mailbox.numbers) == 3
    assert stats.commands == before + 3
    assert service(mailbox.node).replica.agreement.dispatch_table.command_stats["incr"].calls == 4
    assert service(mailbox.node).front.calls.count == 0


def test_concurrent_writes_keep_their_order_and_share_batches(mailbox: FakeMailbox) -> None:
    def burst() -> list[Future]:
        return [mailbox.submit("append", "k", str(number)) for number in range(5)]

    for rounds in (1, 2):
        assert all(future.get(60) for future in mailbox.node.in_loop(burst))
        assert mailbox.submit("get", "k").get(60) == "01234" * rounds
    assert len(mailbox.numbers) == 1  # only the first write of the first burst


def test_a_write_does_not_overtake_a_queued_call(mailbox: FakeMailbox) -> None:
    futures = mailbox.node.in_loop(
        lambda: [mailbox.submit("incr", "k"), mailbox.submit("append", "k", "2")]
    )
    assert all(future.get(60) for future in futures)  # the first has a new name, so it was queued
    assert mailbox.submit("get", "k").get(60) == "12"


def test_a_write_does_not_overtake_the_end_of_a_wait(mailbox: FakeMailbox) -> None:
    running = service(mailbox.node)
    waiting = mailbox.submit("blpop", "jobs", "0")
    eventually(lambda: running.waits.count_parked() == 1)
    assert mailbox.submit("rpush", "other", "job").get(60) == 1  # the name is looked up
    mailbox.delegate()
    (waiter,) = running.waits.waiters

    def give_up_and_push() -> Future:
        waiter.abandon()
        return mailbox.submit("rpush", "jobs", "job")

    assert mailbox.node.in_loop(give_up_and_push).get(60) == 1
    assert (mailbox.numbers, waiting.get(60)) == ([], None)


def test_a_write_that_finds_the_mailbox_full_goes_through_the_serving_thread(
    mailbox: FakeMailbox,
) -> None:
    mailbox.is_full = True
    assert mailbox.submit("append", "k", "1").get(60)
    assert mailbox.submit("get", "k").get(60) == "1"
    assert service(mailbox.node).front.calls.count == 0


@pytest.mark.parametrize("words", [("append", "k"), ("append", "k", object()), ([], "k"), ()])
def test_a_malformed_write_gets_its_usual_error(
    mailbox: FakeMailbox, words: tuple[Any, ...]
) -> None:
    with pytest.raises(CommandError):
        mailbox.submit(*words).get(60)
    assert (mailbox.numbers, service(mailbox.node).front.calls.count) == ([], 0)


def test_a_write_times_out_although_no_sweep_was_scheduled(
    mailbox: FakeMailbox, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(propose, "ANSWER_SECONDS", 0.1)
    eventually(lambda: not service(mailbox.node).replica.context.sweep_soon.is_due)
    mailbox.node.log.commit = False
    with pytest.raises(Uncertain):
        mailbox.submit("append", "k", "1").get(60)
    assert len(mailbox.numbers) == 1


def test_a_write_without_a_leader_is_certainly_not_executed(
    mailbox: FakeMailbox, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(propose, "ANSWER_SECONDS", 0.1)
    no_leader = RoleStatus("candidate", 2, "", "", False)
    mailbox.node.in_loop(partial(mailbox.node.consensus().events.role, no_leader))
    with pytest.raises(ClusterDown):
        mailbox.submit("append", "k", "1").get(60)
    assert not mailbox.numbers


def test_a_stopped_node_sends_nothing(mailbox: FakeMailbox) -> None:
    mailbox.node.engine.stop()
    with pytest.raises(TryAgain):
        mailbox.submit("append", "k", "1").get(60)
    assert not mailbox.numbers


def test_consensus_is_not_closed_while_a_thread_is_sending(mailbox: FakeMailbox) -> None:
    consensus, is_ending, closed = mailbox.node.consensus(), threading.Event(), []

    def end() -> None:
        is_ending.set()
        consensus.die()

    def end_meanwhile() -> None:
        consensus.loop.call_soon_threadsafe(end)
        eventually(
            lambda: is_ending.is_set() and service(mailbox.node).replica.link.process is None
        )
        closed.append(consensus.closed)

    mailbox.on_put = end_meanwhile
    with pytest.raises(Uncertain):
        mailbox.submit("append", "k", "1").get(60)
    assert closed == [False]


def test_threads_and_a_client_count_each_write_once(mailbox: FakeMailbox) -> None:
    """The fake consensus also checks that the batches are numbered without a gap."""
    counts: list[int] = []

    def call() -> None:
        counts.extend([mailbox.submit("incr", "k").get(60) for _ in range(150)])

    def send() -> None:
        with mailbox.node.client() as client:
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
    assert service(mailbox.node).front.calls.count == 0
