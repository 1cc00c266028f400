"""Leader tasks begin in every term that a node leads."""

import threading
from types import SimpleNamespace
from typing import Any

from pyraft_fast._server.tasks.supervisor import TaskSupervisor
from pyraft_fast.future import Future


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
