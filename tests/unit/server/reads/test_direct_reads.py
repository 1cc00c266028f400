"""Reads that run in the thread of their caller: when they may, and what they must not see."""

import asyncio
import os
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._server.clients.program import direct
from pyraft_fast.errors import CommandError, HandlerError, TryAgain
from pyraft_fast.future import CompletedFuture, Future
from pyraft_fast.read_level import parse_level
from tests.unit.server.fake import FakeNode, eventually, running, service
from tests.unit.server.reads.leases import NO_LEADER, Clock, info, show_lease

FOR_LONG_MS = 1_000_000


class LeaderWithLease:
    """A leader with a lease and a clock that stands still. Its command `look` runs `body`."""

    def __init__(self, node: FakeNode) -> None:
        self.node = node
        self.body: Callable[[], Any] = lambda: node.store.find("k")
        node.worker.handler["look"] = [lambda node, words: self.body(), "r", 0, 0]
        self.clock = Clock(node)
        self.write("set", "k", "1")
        eventually(self.is_direct)

    def write(self, *words: str) -> None:
        self.node.engine.calls.submit(words).get(60)
        self.renew()

    def renew(self, time_ms: int = 0) -> None:
        show_lease(self.node, self.clock, len(self.node.log.records), FOR_LONG_MS, time_ms)

    def read(self, level: str = "lease") -> Future:
        return self.node.engine.calls.submit_read(["look"], parse_level(level), False)

    def is_direct(self, level: str = "lease") -> bool:
        answer = self.read(level)
        answer.get(60)
        self.node.in_loop(lambda: None)  # the serving thread has let go of its locks
        return isinstance(answer, CompletedFuture)

    def read_directly(self) -> Future:
        """The serving thread has timers, so it may hold a lock at any moment."""
        found: list[Future | None] = []
        run, lease = service(self.node).direct.run, parse_level("lease")

        def has_run() -> bool:
            found.append(run(["look"], lease))
            return found[-1] is not None

        eventually(has_run)
        return found[-1]


@pytest.fixture
def bench(tmp_path: Path) -> Iterator[LeaderWithLease]:
    with running(tmp_path) as node:
        yield LeaderWithLease(node)


def test_a_lease_read_runs_in_its_callers_thread_and_is_counted(bench: LeaderWithLease) -> None:
    bench.body = threading.get_ident
    before, asked = info(bench.node)["reads_lease"], len(bench.node.log.reads)
    assert bench.read_directly().get(0) == threading.get_ident()
    assert info(bench.node)["reads_lease"] == before + 1
    assert len(bench.node.log.reads) == asked


def test_a_watch_still_notices_a_write_after_a_read_in_another_thread(
    bench: LeaderWithLease,
) -> None:
    with bench.node.client() as client:
        assert client.ask("WATCH k") == "OK"
        bench.renew()
        assert bench.read_directly().get(0) == "1"
        bench.write("set", "k", "2")
        assert (client.ask("MULTI"), client.ask("SET k 3")) == ("OK", "QUEUED")
        assert not client.ask("EXEC")
    assert bench.node.store.find("k") == "2"


def test_a_linearizable_read_of_several_voters_waits_for_its_round(bench: LeaderWithLease) -> None:
    assert not bench.is_direct("linearizable")
    assert bench.node.log.by_lease[-1] is False


def test_a_read_that_needs_a_round_keeps_its_level(bench: LeaderWithLease) -> None:
    bench.clock.pass_ms(FOR_LONG_MS)
    assert not bench.is_direct()
    assert bench.node.log.by_lease[-1] is True


def test_a_read_sees_keys_expire_and_no_later_read_sees_them_again(bench: LeaderWithLease) -> None:
    bench.write("set", "k", "2", "px", "1000")
    assert bench.read_directly().get(0) == "2"
    bench.renew(bench.node.log.time_ms + 1000)
    assert bench.read_directly().get(0) is None
    with bench.node.client() as client:
        assert client.ask("CLIENT CONSISTENCY local", "GET k") == ["OK", None]


@pytest.mark.from_source
def test_no_read_sees_an_entry_before_its_outcome_is_checked(
    bench: LeaderWithLease, monkeypatch: pytest.MonkeyPatch
) -> None:
    is_checking, may_go_on = threading.Event(), threading.Event()

    def check() -> bool:
        is_checking.set()
        return may_go_on.wait(60)

    monkeypatch.setattr(service(bench.node).replica.checks.monitor, "turn", check)
    # As after an entry with an outcome.
    service(bench.node).replica.checks.monitor.running_digest.needs_monitor = True
    written = bench.node.engine.calls.submit(["set", "k", "2"])
    assert is_checking.wait(60)
    answer = bench.read("local")
    is_early = answer.done()
    may_go_on.set()
    assert (is_early, answer.get(60), bool(written.get(60))) == (False, "2", True)


def test_a_read_does_not_wait_for_a_slow_handler_in_its_callers_thread(
    bench: LeaderWithLease,
) -> None:
    is_running, may_go_on = threading.Event(), threading.Event()

    def block() -> bool:
        is_running.set()
        return may_go_on.wait(60)

    bench.body = block
    bench.node.engine.calls.submit(["look"])
    assert is_running.wait(60)
    answer = bench.read()
    is_early = answer.done()
    may_go_on.set()
    assert (is_early, answer.get(60)) == (False, True)


def test_a_read_does_not_overtake_calls_that_are_still_queued(bench: LeaderWithLease) -> None:
    may_go_on = threading.Event()
    service(bench.node).loop.call_soon_threadsafe(may_go_on.wait, 60)
    bench.node.engine.calls.submit(["set", "k", "2"])
    answer = bench.read()
    may_go_on.set()
    assert not isinstance(answer, CompletedFuture)


@pytest.mark.from_source
@pytest.mark.parametrize("obstacle", ["diverged", "undecided", "stopping", "leaderless"])
def test_a_node_that_must_not_answer_runs_no_read(bench: LeaderWithLease, obstacle: str) -> None:
    replica = service(bench.node).replica
    action = {
        "diverged": replica.data_are_wrong,
        "undecided": lambda: (
            setattr(replica.checks.monitor, "is_undecided", True)
            or replica.cluster.availability.update_loading()
        ),
        "stopping": lambda: setattr(replica.state, "is_stopping", True),
        "leaderless": lambda: bench.node.consensus().events.role(NO_LEADER),
    }
    bench.node.in_loop(action[obstacle])
    assert service(bench.node).direct.run(["look"], parse_level("lease")) is None
    replica.state.is_stopping = False


def test_a_stopped_node_refuses_even_local_reads(bench: LeaderWithLease) -> None:
    bench.node.engine.stop()
    with pytest.raises(TryAgain):
        bench.read("local").get(0)


def test_replies_that_need_a_majority_of_digests_go_through_the_serving_thread(
    tmp_path: Path,
) -> None:
    with running(tmp_path) as node:
        node.in_loop(lambda: service(node).replica.checks.monitor.holder.require(1 << 40))
        for _ in range(3):
            assert service(node).direct.run(["get", "k"], parse_level("local")) is None
            node.in_loop(lambda: None)


def test_a_changed_handler_table_takes_effect_at_once(bench: LeaderWithLease) -> None:
    bench.node.worker.handler["look"] = [lambda node, words: "new", "r", 0, 0]
    assert bench.read().get(60) == "new"


def test_the_caller_gets_a_copy(bench: LeaderWithLease) -> None:
    stored = ["a"]
    bench.body = lambda: stored
    bench.read_directly().get(0).append("b")
    assert stored == ["a"]


def test_a_read_that_calls_its_node_is_treated_as_a_handler(bench: LeaderWithLease) -> None:
    engine = bench.node.engine
    bench.body = lambda: engine.calls.submit(["get", "k"]).get(0)
    assert bench.read().get(60) == "1"
    bench.body = lambda: engine.calls.submit(["set", "k", "2"]).get(None)
    with pytest.raises(CommandError, match="a handler cannot send 'set'"):
        bench.read().get(60)


@pytest.mark.parametrize("kind", [KeyboardInterrupt, SystemExit])
def test_a_signal_reaches_the_caller_and_the_node_goes_on(
    bench: LeaderWithLease, kind: type
) -> None:
    def interrupted() -> None:
        bench.body = lambda: "fine"
        raise kind

    bench.body = interrupted
    with pytest.raises(kind):
        bench.read_directly()
    bench.write("set", "k", "2")
    assert bench.read_directly().get(0) == "fine"


def test_a_read_that_exits_does_not_end_the_program(bench: LeaderWithLease) -> None:
    bench.body = sys.exit
    with pytest.raises(HandlerError, match="SystemExit"):
        bench.read_directly().get(0)


def test_a_slow_read_moves_to_the_serving_thread_and_returns_when_it_is_quick(
    bench: LeaderWithLease,
) -> None:
    bench.body = lambda: bench.clock.pass_ms(2)
    assert sum(bench.is_direct() for _ in range(60)) <= 3
    bench.body = lambda: None
    for _ in range(direct.SLOW_FINE):
        bench.is_direct()
    assert bench.read_directly().done()


@pytest.mark.parametrize("step_ms", [0, 1])
def test_a_loop_of_awaited_reads_lets_other_tasks_run(bench: LeaderWithLease, step_ms: int) -> None:
    """Whether the reads follow one another at once, or the loop computes between them."""

    async def count_reads() -> int:
        others: list[None] = []
        asyncio.get_running_loop().call_soon(others.append, None)
        for count in range(1, 5000):
            bench.clock.pass_ms(step_ms)
            await bench.read()
            if others:
                return count
        return 5000

    most = 2 if step_ms else 2 * direct.BURST_NS // direct.READ_NS_MIN + 2
    assert asyncio.run(count_reads()) <= most


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_does_not_take_its_new_thread_for_a_reading_one(
    bench: LeaderWithLease,
) -> None:
    """Its threads reuse the ids of the parent's, and would read the copy of the data."""
    is_reading, may_go_on = threading.Event(), threading.Event()

    def block() -> bool:
        is_reading.set()
        return may_go_on.wait(60)

    bench.body = block
    reader = threading.Thread(target=bench.read_directly)
    reader.start()
    assert is_reading.wait(60)
    pid = os.fork()
    if not pid:
        values, together = [], threading.Barrier(8)

        def ask() -> None:
            values.append(bench.node.engine.calls.submit(["get", "k"]).value)
            together.wait(60)

        threads = [threading.Thread(target=ask) for _ in range(together.parties)]
        for action in (threading.Thread.start, threading.Thread.join):
            for thread in threads:
                action(thread)
        os._exit("1" in values)
    may_go_on.set()
    reader.join()
    assert os.waitpid(pid, 0)[1] == 0
