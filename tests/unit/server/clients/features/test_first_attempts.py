"""A blocking pop that is sent as a plain write still waits, and returns what nobody takes."""

import socket
from collections.abc import Callable
from pathlib import Path

import pytest

from pyraft_fast._server.clients.features import waiters
from pyraft_fast.errors import RaftException
from tests.support.spies import spy
from tests.unit.server.fake import Client, FakeNode, eventually, running, service

POPS: list[tuple[str, object]] = [
    ("BLPOP none list 0", ["list", "a"]),
    ("BRPOP list 0", ["list", "b"]),
    ("BLMOVE list other LEFT LEFT 0", "a"),
    ("BRPOPLPUSH list other 0", "b"),
    ("BLMPOP 0 2 none list LEFT COUNT 2", ["list", ["a", "b"]]),
    ("BZPOPMIN zset 0", ["zset", "a", "1"]),
    ("BZPOPMAX zset 0", ["zset", "b", "2"]),
    ("BZMPOP 0 1 zset MIN", ["zset", [["a", "1"]]]),
    ("XREADGROUP GROUP g c BLOCK 0 STREAMS stream >", [["stream", [["1-1", ["f", "v"]]]]]),
]


def test_a_pop_that_finds_an_element_builds_no_waiter(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    built: list[tuple[object, ...]] = []
    monkeypatch.setattr(waiters.Waits, "_new_waiter", spy(waiters.Waits._new_waiter, built))
    with running(tmp_path) as node, node.client() as client:
        for command, reply in POPS:
            client.ask("FLUSHALL", "RPUSH list a b", "ZADD zset 1 a 2 b", "XADD stream 1-1 f v")
            client.ask("XGROUP CREATE stream g 0")
            assert client.ask(command) == reply
        assert not built
        assert client.ask("BLPOP none 0.01") == []
        assert len(built) == 1


def send_in_one_entry(node: FakeNode, *commands: tuple[Client, str]) -> None:
    """Put `x` into the queue. Then have these commands proposed, and stop before their commit."""
    commands[0][0].ask("RPUSH queue x")
    proposer = service(node).replica.paths.proposer
    node.log.commit = False
    node.in_loop(lambda: proposer.set_serving(False))
    for count, (client, command) in enumerate(commands, 1):
        client.send(command)
        eventually(lambda count=count: len(proposer.open.ops) == count)
    node.in_loop(lambda: proposer.set_serving(True))
    eventually(lambda: node.log.kept)


def commit(node: FakeNode) -> None:
    node.in_loop(lambda: (node.log.commit_kept(), node.consensus().pump()))


def test_no_command_overtakes_a_pop_whose_element_another_client_has_taken(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as rival, node.client() as worker:
        send_in_one_entry(node, (rival, "LPOP queue"), (worker, "BLPOP queue 0"))
        worker.send("SET after 1")
        commit(node)
        assert rival.reply() == "x"
        assert node.in_loop(service(node).waits.count_parked) == 1
        assert rival.ask("GET after", "RPUSH queue y") == [None, 1]
        assert [worker.reply(), worker.reply()] == [["queue", "y"], "OK"]


def test_a_pop_that_misses_gets_an_element_from_the_same_entry(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as rival, node.client() as worker:
        send_in_one_entry(
            node, (rival, "LPOP queue"), (worker, "BLPOP queue 0"), (rival, "RPUSH queue y")
        )
        commit(node)
        assert worker.reply() == ["queue", "y"]


def test_a_pop_that_misses_times_out(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as rival, node.client() as worker:
        send_in_one_entry(node, (rival, "LPOP queue"), (worker, "BLPOP queue 0.01"))
        commit(node)
        assert worker.reply() == []


@pytest.mark.parametrize("rivalry, reply", [("LPOP queue", None), ("INCR n", ["queue", "x"])])
def test_an_unblocked_client_gets_only_what_its_pop_has_taken(
    tmp_path: Path, rivalry: str, reply: object
) -> None:
    with running(tmp_path) as node, node.client() as rival, node.client() as worker:
        number = worker.ask("CLIENT ID")
        with node.client() as operator:
            send_in_one_entry(node, (rival, rivalry), (worker, "BLPOP queue 0"))
            assert operator.ask(f"CLIENT UNBLOCK {number}") == 1
        commit(node)
        assert worker.reply() == reply


def reset(node: FakeNode, worker: Client) -> None:
    """Close without a FIN, which the node would take for the end of the input alone."""
    count = len(service(node).front.clients)
    worker.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0" + bytes(4))
    worker.close()
    eventually(lambda: len(service(node).front.clients) < count)


def leave_before_the_commit(node: FakeNode, worker: Client) -> None:
    reset(node, worker)
    commit(node)


def leave_while_the_answer_is_held(node: FakeNode, worker: Client) -> None:
    holder = service(node).replica.checks.monitor.holder
    node.in_loop(lambda: holder.require(1 << 40))
    commit(node)
    assert "queue" not in node.data
    reset(node, worker)
    node.in_loop(lambda: holder.confirm(1 << 40))


@pytest.mark.parametrize("leave", [leave_before_the_commit, leave_while_the_answer_is_held])
def test_an_element_goes_back_if_its_client_has_left(
    tmp_path: Path, leave: Callable[[FakeNode, Client], None]
) -> None:
    with running(tmp_path) as node, node.client() as client:
        worker = node.client()
        send_in_one_entry(node, (worker, "BLPOP queue 0"))
        leave(node, worker)
        assert client.ask("BLPOP queue 0") == ["queue", "x"]


@pytest.mark.parametrize("dismiss", [waiters.Waits.end_all, waiters.Waits.dismiss_clients])
def test_a_pop_in_flight_is_dismissed_with_all_others(
    tmp_path: Path, dismiss: Callable[[waiters.Waits, RaftException], object]
) -> None:
    with running(tmp_path) as node, node.client() as rival, node.client() as worker:
        send_in_one_entry(node, (rival, "LPOP queue"), (worker, "BLPOP queue 0"))
        node.in_loop(lambda: dismiss(service(node).waits, RaftException("go away")))
        commit(node)
        assert worker.reply() == "-ERR go away"


def test_a_moved_element_is_answered_as_it_was(tmp_path: Path) -> None:
    def store(node: FakeNode, words: list[str]) -> None:
        node.data["records"] = [["old"]]

    def edit(node: FakeNode, words: list[str]) -> None:
        node.data["taken"][0].append("new")

    with running(tmp_path) as node, node.client() as rival, node.client() as worker:
        node.worker.handler.update(store=[store, "we", 0, 0], edit=[edit, "we", 0, 0])
        rival.ask("store")
        send_in_one_entry(node, (worker, "BLMOVE records taken LEFT LEFT 0"), (rival, "edit"))
        commit(node)
        assert worker.reply() == ["old"]
