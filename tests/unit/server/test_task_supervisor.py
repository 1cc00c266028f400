"""Leader tasks begin in every term that a node leads, and hold the lock until they end."""

import threading
from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._server.tasks import supervisor as module
from pyraft_fast._server.tasks.supervisor import TaskSupervisor
from pyraft_fast.future import Future
from tests.unit.server.fake import eventually


def test_a_lock_that_arrives_during_a_candidacy_is_claimed_again() -> None:
    node = SimpleNamespace(nid="1", state="l", term=3)
    has_begun = threading.Event()

    def submit(words: list[Any]) -> Future:
        is_claim = "claim" in words[0]
        node.state = "c" if is_claim and node.term == 3 else "l"
        node.term = 5
        future = Future(words)
        future.set(1 if is_claim else True)
        return future

    supervisor = TaskSupervisor(node, submit, [lambda *_: has_begun.set()])
    supervisor.start()
    try:
        assert has_begun.wait(5)
    finally:
        supervisor.stop()


def test_a_former_leader_keeps_the_lock_until_its_task_has_ended(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    clock = [0.0]
    monkeypatch.setattr(module, "steady_seconds", lambda: clock[0])
    node = SimpleNamespace(nid="1", state="l", term=3)
    has_begun, may_end = threading.Event(), threading.Event()
    calls: list[str] = []

    def submit(words: list[Any]) -> Future:
        calls.append(words[0])
        future = Future(words)
        future.set(1 if "claim" in words[0] else True)
        return future

    def slow(*_: object) -> None:
        has_begun.set()
        may_end.wait()

    supervisor = TaskSupervisor(node, submit, [slow])
    supervisor.start()
    try:
        assert has_begun.wait(5)
        node.state = "f"
        for count in range(2, 10):
            clock[0] += module.RENEW_SECONDS
            supervisor.wake()
            eventually(lambda count=count: len(calls) >= count)
        assert all("renew" in name for name in calls[1:])
        assert "slow has not ended" in caplog.text
        may_end.set()
        eventually(lambda: "give_back" in calls[-1])
    finally:
        may_end.set()
        supervisor.stop()
