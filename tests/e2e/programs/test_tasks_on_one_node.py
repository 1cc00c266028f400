"""Leader tasks on one node: how they start, fail, return and end."""

import asyncio
import logging
import threading
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast import Machine, Node, write
from pyraft_fast._server.tasks import runs, supervisor
from pyraft_fast._server.tasks.lease import TaskLock
from pyraft_fast.errors import ConfigError
from pyraft_fast.node import RaftNode
from tests.e2e.cluster import eventually, free_port

pytestmark = pytest.mark.smoke


def make(folder: Path, *tasks: Callable[..., Any]) -> RaftNode:
    return Node("1", f"127.0.0.1:{free_port()}", folder=str(folder), leader_tasks=tasks)


def test_a_task_that_fails_starts_anew_and_one_that_returns_is_done(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(runs, "PAUSE_SECONDS", 0.01)
    monkeypatch.setattr(supervisor, "RENEW_SECONDS", 0.05)
    begun: list[str] = []

    async def fails(node: RaftNode, token: int) -> None:
        begun.append("fails")
        if begun.count("fails") < 4:
            raise ValueError("no luck")
        await asyncio.Event().wait()

    def fails_too(node: RaftNode, token: int, ending: threading.Event) -> None:
        begun.append("fails too")
        if begun.count("fails too") < 4:
            raise ValueError("no luck")
        ending.wait()

    async def returns(node: RaftNode, token: int) -> None:
        begun.append(f"returns {token} {node.nid}")

    def returns_too(node: RaftNode, token: int, ending: threading.Event) -> None:
        begun.append("returns too")

    with make(tmp_path, fails, fails_too, returns, returns_too) as node:
        eventually(lambda: len(begun) == 10)
        index = node.index
        eventually(lambda: node.index > index + 5)  # renewals
        assert begun.count("returns 1 1") == begun.count("returns too") == 1
        assert node.sync[TaskLock].renew(1, 1) is True
    assert len(begun) == 10
    said = [one for one in caplog.records if one.levelno >= logging.ERROR]
    assert len(said) == 6
    assert all("no luck" in (one.exc_text or "") for one in said)
    with node:
        eventually(lambda: begun.count("returns 2 1") == 1)


def test_coroutines_run_in_the_loop_of_the_program(tmp_path: Path) -> None:
    async def program() -> None:
        begun = asyncio.Event()  # bound to this loop
        ended: list[str] = []

        async def task(node: RaftNode, token: int) -> None:
            begun.set()
            try:
                await asyncio.Event().wait()
            finally:
                await node.request_async("set", "token", token)
                ended.append(await node.request_async("get", "token"))

        async with make(tmp_path, task):
            await begun.wait()
        assert ended == ["1"], "the node was still there"

    asyncio.run(program())


@pytest.mark.long
def test_a_task_that_does_not_end_holds_nobody_up_for_ever(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(supervisor, "LOCK_SECONDS", 0.3)
    monkeypatch.setattr(supervisor, "HELD_SECONDS", 0.2)
    monkeypatch.setattr(supervisor, "RENEW_SECONDS", 0.02)
    begun, free = threading.Event(), threading.Event()

    def deaf(node: RaftNode, token: int, ending: threading.Event) -> None:
        begun.set()
        free.wait()

    with make(tmp_path, deaf) as node:
        assert begun.wait(30)
    assert not node.engine.thread.running
    eventually(lambda: "deaf should have ended" in caplog.text)
    free.set()
    eventually(lambda: not [t for t in threading.enumerate() if t.name.startswith("pyraft")])


class Outbox(Machine):
    mails: list[str]

    @write
    def add(self, mail: str) -> None:
        self.mails.append(mail)

    @write(waits=True)
    def take(self) -> str:
        if not self.mails:
            self.wait()
        return self.mails.pop(0)


@pytest.mark.parametrize("retries", [False, True])
def test_a_thread_that_waits_in_a_command_is_released_when_its_time_is_up(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, retries: bool
) -> None:
    def deliver(node: RaftNode, token: int, ending: threading.Event) -> None:
        (node.retrying() if retries else node).sync[Outbox].take()

    with Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path, machines=[Outbox]) as node:
        run = node._supervisor._begin(deliver, 1)
        eventually(node.engine.thread.service.waits.count_parked)
        node._supervisor._end([run], until=0.0)
        assert "wait for a second at a time" in caplog.text
        node.sync[Outbox].add("for the next leader")
        assert node[Outbox].take().get() == "for the next leader"


def test_a_function_with_the_wrong_signature_is_refused_as_a_task(tmp_path: Path) -> None:
    async def one(node: RaftNode) -> None: ...
    def two(node: RaftNode, token: int) -> None: ...
    async def three(node: RaftNode, token: int, more: str) -> None: ...

    for wrong in (one, two, three, "ship", None):
        with pytest.raises(ConfigError, match="cannot be a leader task"):
            make(tmp_path, wrong)  # type: ignore[arg-type]
    make(tmp_path, partial(three, more="words"), lambda node, token, ending: None)


def test_the_lock_has_one_owner_and_growing_tokens(tmp_path: Path) -> None:
    with make(tmp_path) as node, pytest.raises(ConfigError, match="no machine TaskLock"):
        node[TaskLock]
    node.machines.add(TaskLock)
    with node:
        lock = node.sync[TaskLock]
        assert lock.claim("a", 60, 0) == 1
        assert lock.claim("b", 60, 0.01) is None
        assert lock.claim("a", 60, 0) == 2
        assert [lock.renew(token, 60) for token in (1, 2, 3)] == [False, True, False]
        waiting = node[TaskLock].claim("b", 0.1, 60)
        assert not waiting.done()
        assert [lock.give_back(1), lock.give_back(2)] == [False, True]
        assert waiting.get() == 3
        assert lock.claim("a", 60, 60) == 4  # granted when the other lock expires
