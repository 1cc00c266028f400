"""Blocked callers miss nothing that arrives for them, and lose nothing that was popped."""

import threading
from pathlib import Path

import pytest

from pyraft_fast._server.clients.features import waiters
from pyraft_fast.errors import ClusterDown
from tests.unit.server.fake import Client, FakeNode, eventually, running, service


def begin_to_take(
    node: FakeNode, waiter: Client, command: str = "BLPOP queue 0", push: str = "RPUSH queue x"
) -> None:
    """Block a client in database 3, and stop just before the command that pops `x` is committed."""
    assert waiter.ask("SELECT 3") == "OK"
    waiter.send(command)
    eventually(lambda: any(service(node).waits._queues.values()))
    with node.client() as client:
        node.log.commit = False
        client.ask("SELECT 3")
        client.send(push)
        eventually(lambda: len(node.log.kept) == 1)
        kept, node.log.kept = node.log.kept, []
        node.in_loop(lambda: node.log.append(kept[0][3], kept[0][2], *kept[0][:2]))
        node.in_loop(node.consensus().pump)
        assert client.reply() == 1
    eventually(lambda: len(node.log.kept) == 1)


def take(node: FakeNode) -> None:
    node.log.commit_kept()
    node.consensus().pump()


def queue_of(node: FakeNode) -> list[str]:
    return list(node.store.databases.enter(3).data.get("queue", ()))


@pytest.mark.parametrize(
    "command, reply", [("BLPOP queue 0", ["queue", "x"]), ("BLMOVE queue other LEFT LEFT 0", "x")]
)
def test_a_write_under_way_is_answered_while_the_node_stops(
    tmp_path: Path, command: str, reply: object
) -> None:
    with running(tmp_path) as node, node.client() as waiter:
        begin_to_take(node, waiter, command)
        stop = threading.Thread(target=node.engine.stop)
        stop.start()
        eventually(lambda: service(node).replica.state.is_stopping)
        node.in_loop(lambda: take(node))
        assert waiter.reply() == reply
        stop.join()


def test_an_element_is_put_back_when_there_is_a_leader_again(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        with node.client() as waiter:
            begin_to_take(node, waiter)
        proposer = service(node).replica.paths.proposer
        eventually(lambda: not service(node).waits.waiters)
        leader = node.log.role

        def lose() -> None:
            node.consensus().events.role(leader._replace(role="candidate", serving=False))
            take(node)

        node.in_loop(lose)
        eventually(lambda: proposer.open.ops or proposer._unsent)
        assert queue_of(node) == []
        node.in_loop(lambda: proposer.refuse_unsent(ClusterDown("nobody leads")))
        node.in_loop(lambda: node.consensus().events.role(leader))
        eventually(lambda: queue_of(node) == ["x"])


@pytest.mark.parametrize("is_logged", [False, True])
def test_an_element_is_put_back_once_after_an_unknown_outcome(
    tmp_path: Path, is_logged: bool
) -> None:
    with running(tmp_path) as node, node.client() as client:
        with node.client() as waiter:
            begin_to_take(node, waiter)
        eventually(lambda: not service(node).waits.waiters)

        def take_only_the_pop() -> None:
            node.log.commit_kept()
            node.log.commit = False
            node.consensus().pump()

        node.in_loop(take_only_the_pop)
        eventually(lambda: len(node.log.kept) == 1)

        def lose_answer() -> None:
            service(node).replica.paths.proposer._give_up_sent(1)
            if not is_logged:  # its batch gets through without its commands
                node.log.kept = [(*node.log.kept[0][:2], 0, b"")]

        node.in_loop(lose_answer)
        eventually(lambda: len(node.log.kept) == 2)
        node.in_loop(lambda: take(node))
        assert client.ask("SELECT 3", "LRANGE queue 0 -1")[1] == ["x"]


@pytest.mark.parametrize("pop", ["BZPOPMIN queue 0", "BZMPOP 0 1 queue MIN"])
def test_a_member_that_is_put_back_keeps_a_newer_score(tmp_path: Path, pop: str) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("SELECT 3")
        with node.client() as waiter:
            begin_to_take(node, waiter, pop, "ZADD queue 1 x")
        eventually(lambda: not service(node).waits.waiters)
        client.send("ZADD queue 5 x")
        eventually(lambda: len(node.log.kept) == 2)
        node.in_loop(lambda: take(node))
        assert client.reply() == 1
        assert client.ask("ZINCRBY queue 1 x") == "6"


def test_an_element_that_arrives_while_a_reply_is_held_is_not_missed(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as waiter, node.client() as client:
        holder = service(node).replica.checks.monitor.holder
        node.in_loop(lambda: holder.require(1 << 40))
        waiter.send("BLPOP queue 0")
        eventually(lambda: not holder.idle)
        client.send("RPUSH queue x")
        eventually(lambda: "queue" in node.data)
        node.in_loop(lambda: holder.confirm(1 << 40))
        assert client.reply() == 1
        waiter.socket.settimeout(10)
        assert waiter.reply() == ["queue", "x"]


def test_a_client_that_gives_up_on_its_first_attempt_takes_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(waiters, "HALF_CLOSE_SECONDS", 0.0)
    with running(tmp_path) as node:
        with node.client() as waiter:
            waiter.ask("SELECT 3", "RPUSH queue x")
            node.log.commit = False
            waiter.send("BLPOP queue 0")
            eventually(lambda: node.log.kept)
        eventually(lambda: not service(node).waits.waiters)
        node.in_loop(lambda: take(node))
        node.in_loop(lambda: None)
        eventually(lambda: queue_of(node) == ["x"])


def test_a_caller_that_gives_up_takes_nothing(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        asked = node.request_async("BLPOP", "queue", 0)
        eventually(lambda: node.in_loop(service(node).waits.count_parked))
        asked.abandon()
        assert asked.get(60) is None
        early = node.request_async("BLPOP", "queue", 0)
        early.abandon()  # at once
        assert early.get(60) is None
        assert not service(node).waits.waiters
        node.request_async("RPUSH", "queue", "x").get(60)
        assert list(node.data["queue"]) == ["x"]


def test_an_element_that_cannot_be_put_back_is_reported(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("SELECT 3")
        with node.client() as waiter:
            begin_to_take(node, waiter)
        eventually(lambda: not service(node).waits.waiters)
        client.send("SET queue text")
        eventually(lambda: len(node.log.kept) == 2)
        node.in_loop(lambda: take(node))
        eventually(lambda: "may be lost" in caplog.text)
        assert "'queue'" in caplog.text
