"""Calls work as asyncio's do, and a caller that gives up waiting takes no job."""

import asyncio
import gc
import signal
import threading
from collections.abc import Callable, Iterator
from typing import Any

import anyio
import pytest

from pyraft_fast import Machine, Node, read, write
from pyraft_fast.client import AsyncClient, Client
from pyraft_fast.errors import NoAnswer, TryAgain
from tests.e2e.cluster import free_port
from tests.unit.server.fake import eventually


class Jobs(Machine):
    jobs: dict[str, str]
    count: int = 0

    @write
    def up(self) -> int:
        self.count += 1
        return self.count

    @write
    def put(self, job: str) -> None:
        self.jobs[job] = job

    @write(waits=True)
    def take(self, seconds: float | None = None) -> str | None:
        for job in self.jobs:
            return self.jobs.pop(job)
        return self.wait(seconds)

    @read
    def left(self) -> int:
        return len(self.jobs)


class TimeLimit(Exception):
    pass


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    folder = tmp_path_factory.mktemp("jobs")
    with Node("1", f"127.0.0.1:{free_port()}", folder=folder, machines=[Jobs]) as running:
        yield running


def wait_until_blocked(node: Node, count: int) -> None:
    eventually(lambda: node.engine.status.fetch_info()["waiting_clients"] == count)


@pytest.mark.parametrize("by_client", [False, True])
def test_a_call_is_taken_for_a_coroutine(node: Node, by_client: bool) -> None:
    async def run() -> None:
        async with AsyncClient(node.addr) as client:
            up = (client if by_client else node)[Jobs].up
            first = await asyncio.create_task(up())
            assert await asyncio.wait_for(up(), 30) == first + 1
            assert await asyncio.shield(up()) == first + 2
            assert {*await asyncio.gather(up(), up())} == {first + 3, first + 4}
            async with anyio.create_task_group() as group:
                group.start_soon(up)
            if hasattr(asyncio, "TaskGroup"):
                async with asyncio.TaskGroup() as tasks:
                    task = tasks.create_task(up())
                assert task.result() == first + 6 and repr(task)

    asyncio.run(run())


def test_requests_and_conditions_are_taken_for_coroutines(node: Node) -> None:
    async def run() -> None:
        before = await node[Jobs].up()
        grown = asyncio.create_task(node.until(Jobs, lambda jobs: jobs.count > before))
        assert await asyncio.create_task(node.request_async("jobs.up")) == before + 1
        assert await grown is True

    asyncio.run(run())


def test_several_tasks_may_wait_for_one_answer(node: Node) -> None:
    async def run() -> None:
        answer = node[Jobs].take()
        tasks = [asyncio.create_task(answer) for _ in range(2)]
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(asyncio.shield(answer), 0.001)
        await node[Jobs].put("a")
        assert [*await asyncio.gather(*tasks), await answer] == ["a"] * 3

    asyncio.run(run())


def by_wait_for(node: Node, call: Any) -> None:
    async def run() -> None:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(call, 0.001)

    asyncio.run(run())


def by_cancelling_at_once(node: Node, call: Any) -> None:
    async def run() -> None:
        task = asyncio.create_task(call)
        task.cancel()
        await asyncio.wait([task])

    asyncio.run(run())


def by_an_anyio_scope(node: Node, call: Any) -> None:
    async def run() -> None:
        async with anyio.create_task_group() as group:
            group.start_soon(lambda: call)
            await asyncio.sleep(0)
            group.cancel_scope.cancel()

    asyncio.run(run())


def by_ending_the_loop(node: Node, call: Any) -> None:
    async def run() -> object:
        task = asyncio.create_task(call)
        await asyncio.sleep(0)
        return task

    asyncio.run(run())


def by_a_timeout(node: Node, call: Any) -> None:
    with pytest.raises(NoAnswer):
        call.get(0.001)


def interrupted(wait: Callable[[], object], handler: Callable[[], object]) -> Any:
    """Wait in this thread, and run `handler` as a signal handler meanwhile."""
    before = signal.signal(signal.SIGUSR1, lambda *_: handler())
    sender = threading.Timer(0.05, signal.pthread_kill, (threading.get_ident(), signal.SIGUSR1))
    try:
        sender.start()
        return wait()
    finally:
        sender.join()
        signal.signal(signal.SIGUSR1, before)


def time_is_up() -> None:
    raise TimeLimit


def by_a_signal(node: Node, call: Any) -> None:
    with pytest.raises(TimeLimit):
        interrupted(lambda: call.get(None), time_is_up)


WAYS = [
    by_wait_for, by_cancelling_at_once, by_an_anyio_scope, by_ending_the_loop, by_a_timeout,
    by_a_signal,
]  # fmt: skip


@pytest.mark.parametrize("give_up", WAYS)
def test_a_cancelled_machine_call_takes_no_job(node: Node, give_up: Any) -> None:
    call = node[Jobs].take()
    wait_until_blocked(node, 1)
    give_up(node, call)
    node.sync[Jobs].put("job")
    assert node.sync[Jobs].take(0.001) == "job"


@pytest.mark.parametrize("give_up", WAYS)
def test_a_request_that_is_given_up_takes_no_job(node: Node, give_up: Any) -> None:
    call = node.request_async("blpop", "list", "0")
    wait_until_blocked(node, 1)
    give_up(node, call)
    node.request("rpush", "list", "job")
    assert node.request("lpop", "list") == "job"


def test_a_client_does_not_take_a_timeout_error_from_a_signal_for_silence(node: Node) -> None:
    def time_out() -> None:
        raise TimeoutError("timed out")

    with Client(node.addr) as client, pytest.raises(TimeoutError):
        interrupted(lambda: client[Jobs].take(20), time_out)
    wait_until_blocked(node, 0)


def test_a_signal_handler_may_cancel_a_call(node: Node) -> None:
    call = node[Jobs].take()
    assert interrupted(lambda: call.get(None), call.cancel) is None


def test_a_time_limit_interrupts_a_reader_of_changes(node: Node) -> None:
    changes = node.changes(Jobs)
    next(changes)
    with pytest.raises(TimeLimit):
        interrupted(lambda: next(changes), time_is_up)


@pytest.mark.parametrize("ask", ["get", "done", "await"])
def test_a_caller_that_asks_again_gets_its_job(node: Node, ask: str) -> None:
    call = node.request_async("blpop", "list", "0")
    by_a_timeout(node, call)
    node.request("rpush", "list", "job")
    if ask == "done":
        eventually(call.done)
    assert [*(asyncio.run(call) if ask == "await" else call.get(30))] == ["list", "job"]


def test_a_caller_that_only_polls_gets_its_job(node: Node) -> None:
    node.request("rpush", "list", "job")
    call, found = node.request_async("blpop", "list", "0"), []

    def poll() -> bool:
        try:
            found.append([*call.get(0)])
        except NoAnswer:
            return False
        return True

    eventually(poll)
    assert found == [["list", "job"]] and node.request("llen", "list") == 0


def test_the_timeout_of_a_resumed_command_counts_from_its_call(node: Node) -> None:
    call = node.request_async("blpop", "list", "0.05")
    by_a_timeout(node, call)
    assert call.get(30) is None


def test_a_callback_keeps_a_request_waiting(node: Node) -> None:
    call, told = node.request_async("blpop", "list", "0"), threading.Event()
    call.add_done_callback(lambda _: told.set())
    by_a_timeout(node, call)
    node.request("rpush", "list", "job")
    assert told.wait(30) and [*call.value] == ["list", "job"]


def test_an_element_is_put_back_if_its_task_is_cancelled_before_it_wakes(node: Node) -> None:
    async def run() -> None:
        call = node.request_async("blpop", "list", "0")
        task = asyncio.create_task(call)
        await asyncio.sleep(0)
        node.request("rpush", "list", "job")
        eventually(call.done)  # the loop stands still meanwhile
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled()

    asyncio.run(run())
    assert [*node.request("blpop", "list", "9")] == ["list", "job"]


def test_requests_that_were_given_up_leave_nothing_behind(node: Node) -> None:
    for _ in range(20):
        by_a_timeout(node, node.request_async("blpop", "list", "0"))
    waits = node.engine.thread.service.waits  # type: ignore[union-attr]
    eventually(lambda: not waits.waiters)
    eventually(lambda: gc.collect() >= 0 and not waits._paused)


def test_a_paused_request_fails_when_its_node_stops(tmp_path: Any) -> None:
    with Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path) as node:
        call = node.request_async("blpop", "list", "0")
        by_a_timeout(node, call)
    with pytest.raises(TryAgain):
        call.get(30)
