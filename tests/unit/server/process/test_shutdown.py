"""A clean shutdown, step by step. No outcome is left unknown, and nothing waits forever."""

import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.process.shutdown import QUIET_SECONDS
from pyraft_fast.errors import TryAgain
from tests.unit.server.fake import FakeLog, FakeNode, eventually, running, service, time_out_after

REFUSED = "-LOADING the node is stopping; the command was not executed"
NO_LEADER = RoleStatus("follower", 2, "", "", False)


def stopping(node: FakeNode) -> threading.Thread:
    """Start stopping the node, and return once it accepts no more commands."""
    thread = threading.Thread(target=node.engine.stop)
    thread.start()
    eventually(lambda: node.in_loop(lambda: service(node).front.gate.closed))
    return thread


def asked(log: FakeLog) -> list[str]:
    return [request.name for request in log.requests]


def test_commands_in_flight_are_answered_and_later_ones_refused(tmp_path: Path) -> None:
    log = FakeLog()
    log.commit = False
    with running(tmp_path, log) as node, node.client() as client, node.client() as other:
        other.ask("PING")
        client.send("INCR n", "GET n")
        eventually(lambda: len(log.kept) == 1)
        call = node.engine.calls.submit(["INCR", "n"])
        eventually(lambda: sum(batch[2] for batch in log.kept) == 2)
        thread = stopping(node)
        client.send("INCR n", "GET n")
        assert other.ask("INCR n", "MULTI", "INCR n", "EXEC", "PING") == [
            REFUSED, "OK", "QUEUED", REFUSED, "PONG",
        ]  # fmt: skip
        with pytest.raises(TryAgain):
            node.engine.calls.submit(["INCR", "n"]).get(5)
        assert asked(log) == [], "consensus stays as long as somebody waits"
        node.in_loop(lambda: (log.commit_kept(), node.consensus().pump()))
        assert [client.reply() for _ in range(4)] == [1, "1", REFUSED, REFUSED]
        assert call.get(5) == 2
        thread.join(10)
        assert asked(log) == ["leave"]
        assert client.ended() and other.ended()
        assert node.data == {"n": "2"}


def test_a_refusal_is_the_last_word_when_the_node_leaves(tmp_path: Path) -> None:
    """The connection closes with the refusal, so the client sends nothing more on it."""
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client, node.client() as idle:
        client.ask("PING")
        idle.ask("PING")
        fake = node.consensus()
        done: list[Callable[[], None]] = []

        def leave(request_id: int, request: Any) -> None:
            done.append(lambda: fake.events.done(request_id, True, "", ""))

        fake.request = leave  # type: ignore[method-assign]
        thread = stopping(node)
        eventually(lambda: done)
        assert client.ask("SET k v") == REFUSED
        assert client.ended(), "before the node has ended"
        assert thread.is_alive()
        assert idle.ask("PING") == "PONG", "who is asked something may say that it is there"
        assert idle.ended()
        node.in_loop(done[0])
        thread.join(10)


def test_a_stopping_node_without_a_leader_refuses_at_once(tmp_path: Path) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("PING")
        node.in_loop(lambda: node.consensus().events.role(NO_LEADER))
        client.send("SET k 1", "GET k")
        eventually(lambda: not service(node).replica.paths.proposer.idle)
        node.engine.stop()
        assert client.reply() == REFUSED
        assert client.reply().startswith("-LOADING")
        assert log.proposals == []


def test_a_stop_ends_though_nothing_is_answered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    time_out_after(monkeypatch, 0.3)
    log = FakeLog()
    log.commit = log.answer_reads = False
    with running(tmp_path, log) as node, node.client() as writer, node.client() as reader:
        writer.send("SET k 1")
        reader.send("GET k")
        eventually(lambda: log.kept and log.reads)
        node.engine.stop()
        assert not node.engine.thread.running
        assert writer.reply().startswith("-UNCERTAIN")
        assert reader.reply().startswith("-LOADING")


def test_each_node_of_a_stopping_cluster_waits_for_the_last_writes_of_the_others(
    tmp_path: Path,
) -> None:
    log = FakeLog()
    with running(tmp_path, log) as node:
        loop, fake = service(node).loop, node.consensus()
        written: list[float] = []
        left: list[float] = []
        pass_on = fake.request

        def note(request_id: int, request: Any) -> None:
            if request.name == "leave":
                left.append(loop.time())
            pass_on(request_id, request)

        def write() -> None:
            """Another node's clients are served for a while longer."""
            if not left and len(written) < 20:
                written.append(loop.time())
                log.append_commands(["incr", "n"])
                fake.pump()
                service(node).replica.turn.drain()
                loop.call_later(QUIET_SECONDS / 10, write)

        fake.request = note  # type: ignore[method-assign]
        node.engine.stop_with_all()
        node.in_loop(write)
        node.engine.stop(30)
        # A stall between two writes is a quiet time too, so count from the last one that was made.
        assert left[0] - written[-1] >= QUIET_SECONDS
        assert [(request.name, request.fields) for request in log.requests] == [("leave", (False,))]
        assert int(node.data["n"]) == len(log.records)
