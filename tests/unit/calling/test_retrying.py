"""`node.retrying`: calls outlast an outage, end at their time limit, and write once."""

import asyncio
import contextlib
import os
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast import Future, Machine, Node, read, write
from pyraft_fast._calling import pending, timers
from pyraft_fast._commands.gate import Caller
from pyraft_fast.errors import (
    ClusterDown,
    ConfigError,
    TryAgain,
    Unavailable,
    Uncertain,
)
from pyraft_fast.testing import Cluster
from tests.e2e.cluster import free_port
from tests.unit.calling.lost_answers import change_writes, lose_answers
from tests.unit.client.raising import Overdrawn, Raiser
from tests.unit.server.fake import eventually


@dataclass
class Parcel:
    data: bytes
    weights: dict[int, float]
    is_open: bool
    note: str | None = None


class Counter(Machine):
    count: int = 0

    @write
    def up(self) -> int:
        self.count += 1
        return self.count

    @write(waits=True)
    def down(self) -> int:
        if not self.count:
            self.wait()
        self.count -= 1
        return self.count

    @write
    def echo(self, parcel: Parcel | None) -> Parcel | None:
        return parcel

    @read
    def get(self) -> int:
        return self.count


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(Counter, Raiser) as made:
        yield made


def test_a_write_whose_answers_are_lost_takes_effect_once(cluster: Cluster) -> None:
    lose_answers(cluster.node, 3)
    assert cluster.node.retrying().sync[Counter].up() == 1
    assert cluster.node.retrying().sync[Counter].up() == 2


PAYLOAD = {"image": b"\x89PNG", "size": (1, 2), "pages": {1: 2**70}, "is_new": True}


class Jobs(Machine):
    taken: int = 0

    @write
    def take(self) -> dict[str, Any]:
        self.taken += 1
        return PAYLOAD


def test_a_repeated_write_gets_its_answer_with_the_same_types() -> None:
    with Cluster(Jobs) as cluster:
        jobs = cluster.node.retrying().sync[Jobs]
        usual = jobs.take()
        assert usual["image"] == PAYLOAD["image"]
        lose_answers(cluster.node, 1)
        assert repr(jobs.take()) == repr(usual)


def test_retried_calls_can_keep_their_order(cluster: Cluster) -> None:
    lose_answers(cluster.node, 3)
    counter = cluster.node.retrying().ordered()[Counter]
    answers = [counter.up(), counter.get(), counter.up()]
    cluster.pass_time(5)
    assert [answer.get() for answer in answers] == [1, 1, 2]


def test_retried_reads_can_have_their_own_level(cluster: Cluster) -> None:
    calls = cluster.node.retrying(5)
    calls.sync[Counter].up()
    with cluster.cut(2, 3):
        assert calls.reading("local").sync[Counter].get() == 1
        with pytest.raises(Unavailable):
            calls.sync[Counter].get()


def test_no_disk_is_reported_as_stuck_while_time_passes(cluster: Cluster, caplog) -> None:
    for _ in range(20):
        cluster[Counter].up()
        cluster.pass_time(1)
    assert "disk" not in caplog.text


def test_a_command_that_the_owner_of_the_node_lacks_is_tried_again(cluster: Cluster) -> None:
    submit, errors = (
        cluster.node.engine.calls.submit_here,
        [Caller().malformed(None, ["counter.up@1"])],
    )

    def refusing(words: Any, *options: Any) -> Future:
        if not (errors and words[0] == "RAFT.ONCE"):
            return submit(words, *options)
        (answer := Future(words)).set(errors.pop())
        return answer

    cluster.node.engine.calls.submit_here = refusing
    assert cluster.node.retrying().sync[Counter].up() == 1 and not errors


def test_a_repeated_write_raises_the_error_of_its_first_run(cluster: Cluster) -> None:
    lose_answers(cluster.node, 1)
    with pytest.raises(Overdrawn) as raised:
        cluster.node.retrying().sync[Raiser].change("own")
    assert raised.value.missing == Decimal("1.50")


@pytest.mark.parametrize("parcel", [None, Parcel(b"\xff\r\n", {1: 0.5}, True)])
def test_arguments_and_answers_keep_their_types(cluster: Cluster, parcel: Any) -> None:
    assert cluster.node.retrying().sync[Counter].echo(parcel) == parcel


def test_calls_outlast_an_outage_and_a_restart(cluster: Cluster) -> None:
    counter = cluster.node.retrying(30)[Counter]
    with cluster.cut(2, 3):
        calls = [counter.up(), counter.up()]
        reading = counter.get()
        cluster.pass_time(10)
        cluster.restart()
        assert not any(call.done() for call in [*calls, reading])
    assert {call.get() for call in calls} == {1, 2} and reading.get() in (0, 1, 2)


def test_a_call_ends_at_its_time_limit_and_does_not_happen_later(cluster: Cluster) -> None:
    counter = cluster.node.retrying(1).sync[Counter]
    assert counter.up() == 1
    with cluster.cut(2, 3):
        began = cluster.now
        with pytest.raises(Uncertain, match=r"counter\.up got no answer within 1 s"):
            counter.up()  # the node still has it, and sends it once it can
        with pytest.raises(ClusterDown, match="it did not happen"):
            counter.get()
        assert abs(cluster.now - began - timedelta(seconds=2)) < timedelta(seconds=0.01)
    cluster.pass_time(60)
    assert counter.get() == 1


def test_a_write_that_may_have_happened_is_never_reported_as_refused(cluster: Cluster) -> None:
    errors = [Uncertain("the leader has gone")]
    change_writes(cluster.node, lambda _: errors.pop() if errors else TryAgain("no leader"))
    with pytest.raises(Uncertain, match="may have happened"):
        cluster.node.retrying(5).sync[Counter].up()


def test_a_blocked_call_waits_beyond_the_limit_and_through_a_restart(cluster: Cluster) -> None:
    call = cluster.node.retrying(1)[Counter].down()
    cluster.pass_time(3600)
    cluster.restart()
    cluster[Counter].up()
    assert call.get() == 0


def test_a_cancelled_call_is_not_tried_again_and_takes_nothing(cluster: Cluster) -> None:
    counter = cluster.node.retrying()[Counter]
    counter.down().cancel()
    with cluster.cut(2, 3):
        counter.up().cancel()
        cluster.pass_time(5)
    cluster.pass_time(60)
    assert [counter.up().get(), counter.get().get()] == [1, 1]


def test_a_wrong_measurement_of_the_clock_is_repeated(cluster: Cluster) -> None:
    counter = cluster.node.retrying().sync[Counter]
    counter.up()
    cluster.node._sender.cluster_clock._ahead_ms -= 3_600_000  # as after a local read when idle
    assert counter.up() == 2


def test_writes_share_a_bounded_number_of_sessions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pending, "IN_FLIGHT_MAX", 3)
    with Cluster(Counter) as cluster:
        with cluster.cut(2, 3):
            calls = [cluster.node.retrying()[Counter].up() for _ in range(10)]
            with pytest.raises(TryAgain, match="too many writes"):
                cluster.node.retrying(1).sync[Counter].up()
        assert sorted(call.get() for call in calls) == [*range(1, 11)]
        assert len(cluster.node.store.databases.enter("sessions").data) == 3


def test_time_in_a_moving_queue_does_not_count(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pending, "IN_FLIGHT_MAX", 1)
    with Cluster(Counter) as cluster:
        began = cluster.node._sender.clock.time()
        calls = [cluster.node.retrying(0.02)[Counter].up() for _ in range(100)]
        assert [call.get() for call in calls] == [*range(1, 101)]
        assert cluster.node._sender.clock.time() - began > 0.04


def test_a_whole_queue_times_out_at_once_in_an_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pending, "IN_FLIGHT_MAX", 1)
    with Cluster(Counter) as cluster, cluster.cut(2, 3):
        calls = [cluster.node.retrying(5)[Counter].up() for _ in range(10)]
        cluster.pass_time(5.5)
        for call in calls:
            assert call.done()
            with pytest.raises(Unavailable):
                call.get()


def test_a_cancelled_call_leaves_an_ordered_queue_without_being_sent(cluster: Cluster) -> None:
    counter = cluster.node.ordered()[Counter]
    first, cancelled, last = counter.down(), counter.up(), counter.up()
    cancelled.cancel()
    cluster[Counter].up()
    assert (first.get(), last.get()) == (0, 1)


@pytest.mark.parametrize("timeout", [0, -1, None, "5", float("nan"), float("inf")])
def test_a_wrong_timeout_is_refused(cluster: Cluster, timeout: Any) -> None:
    with pytest.raises(ConfigError, match="a timeout is"):
        cluster.node.retrying(timeout)


def test_a_real_node_retries_and_keeps_the_limit_behind_a_slow_handler(tmp_path: Path) -> None:
    node = Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path, machines=[Counter])
    release = threading.Event()
    node.worker.handler["stall"] = [lambda node, words: release.wait(60), "a", 0, 0]
    counter = node.retrying()[Counter]
    early = counter.up()  # before the node has started

    async def many() -> list[int]:
        return await asyncio.gather(*(counter.up() for _ in range(50)))

    with node:
        assert early.get(30) == 1
        assert sorted(asyncio.run(many())) == [*range(2, 52)]
        stalled = node.request_async("stall")
        with pytest.raises(Unavailable):
            node.retrying(0.01).sync[Counter].get()
        release.set()
        assert stalled.get(30)
    with pytest.raises(TryAgain, match="node 1 stops"):
        counter.up().get(30)


def test_timers_fire_in_order() -> None:
    clock, fired, done = timers.Timers(), [], threading.Event()
    with clock._changed:  # so that none fires before all are set
        clock.call_later(0.002, done.set)
        clock.call_later(-1, lambda: fired.append(2))
        clock.call_later(-100, lambda: fired.append(1))
    assert done.wait(30) and fired == [1, 2]


@pytest.mark.long
def test_writes_take_effect_once_while_leaders_are_killed(tmp_path: Path) -> None:
    members = {nid: f"127.0.0.1:{free_port()}" for nid in "123"}
    nodes = [
        Node(nid, addr, members, folder=tmp_path / nid, machines=[Counter])
        for nid, addr in members.items()
    ]
    counts: list[int] = []
    ending = threading.Event()

    def count(node: Node) -> None:
        while not ending.is_set():
            counts.append(node.retrying(120).sync[Counter].up())

    with contextlib.ExitStack() as stack:
        for node in nodes:
            node.start()
            stack.callback(node.__exit__)
        pool = stack.enter_context(ThreadPoolExecutor(12))
        stack.callback(ending.set)
        running = [pool.submit(count, node) for node in nodes * 4]
        for _ in range(4):
            least = len(counts) + 200
            eventually(lambda least=least: len(counts) > least)
            eventually(lambda: any(node.is_leader for node in nodes))
            leader = max(nodes, key=lambda node: (node.is_leader, node.term))
            pid = leader.engine.status.fetch_info()["consensus_pid"]
            if pid:  # or it is being restarted
                os.kill(pid, signal.SIGKILL)
        ending.set()
        for one in running:
            one.result()
        assert sorted(counts) == [*range(1, nodes[0].retrying().sync[Counter].get() + 1)]
