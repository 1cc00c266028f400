"""What a program needs for a port of its own: services, users, and internal and ordered calls."""

import socket
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import redis

from pyraft_fast import Future, Machine, Node, read, write
from pyraft_fast._calling.methods import OrderedSender
from pyraft_fast.errors import Denied, TryAgain, Unavailable, Uncertain, WrongPass
from tests.e2e.cluster import connect, free_port

pytestmark = pytest.mark.smoke


class Notes(Machine):
    text: str = ""

    @write(internal=True)
    def append(self, more: str) -> None:
        if not more:
            raise ValueError("nothing to append")
        self.text += more

    @read
    def get(self) -> str:
        return self.text


class Recorder:
    def __init__(self, name: str, calls: list[str]) -> None:
        self.name, self._calls = name, calls

    async def start(self, node: Node) -> None:
        if self.name == "broken":
            raise OSError("no port")
        self._calls.append(f"start {self.name}")

    async def stop(self) -> None:
        self._calls.append(f"stop {self.name}")

    def facts(self) -> dict[str, int]:
        return {}


def make(folder: Path, **settings: Any) -> Node:
    return Node("1", f"127.0.0.1:{free_port()}", folder=folder, fsync="never", **settings)


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with make(tmp_path_factory.mktemp("node"), machines=[Notes]) as node:
        yield node


def test_a_service_that_cannot_start_stops_the_others_and_the_node(tmp_path: Path) -> None:
    calls: list[str] = []
    node = make(tmp_path, services=[Recorder(name, calls) for name in ("a", "b", "broken", "c")])
    with pytest.raises(OSError, match="no port"):
        node.start()
    assert node.join(30)
    assert calls == ["start a", "start b", "stop b", "stop a"]


def test_a_login_follows_the_users_rules_and_password(running: Node, tmp_path: Path) -> None:
    with pytest.raises(Unavailable):
        make(tmp_path).login()
    assert running.login().may_run("flushall")
    running.propose(
        ["acl", "setuser", "ann", "on", ">secret", "+@notes", "+get", "%R~notes", "~a*"]
    )
    with pytest.raises(WrongPass):
        running.login("ann", "guess")
    ann = running.login("ann", "secret")
    commands = ["notes.get", "get apple", "notes.append", "get pear", "get", "unknown"]
    assert [one for one in commands if ann.may_run(*one.split())] == commands[:2]
    running.propose(["acl", "setuser", "ann", "<secret", ">other"])
    assert not ann.may_run("notes.get")


def test_protected_mode_keeps_other_machines_out(running: Node) -> None:
    client = Mock(socket.socket)
    client.getsockname.return_value = client.getpeername.return_value = ("10.0.0.1", 2181)
    running.check_peer(client)
    client.getpeername.return_value = ("10.0.0.2", 40000)
    with pytest.raises(Denied):
        running.check_peer(client)


def test_a_transaction_cannot_carry_an_internal_command(running: Node) -> None:
    with connect(running.port) as client:
        before = client.execute_command("notes.get")
        with pytest.raises(redis.ResponseError, match="internal"):
            client.pipeline().execute_command("notes.append", "x").execute()
        assert client.execute_command("notes.get") == before


def test_ordered_reads_see_the_writes_before_them_and_no_others(running: Node) -> None:
    notes, before = running.ordered()[Notes], running.sync[Notes].get()
    failing = notes.append("")
    reads = [(notes.append("a"), notes.get())[1] for _ in range(50)]
    assert [one.get(30) for one in reads] == [before + "a" * count for count in range(1, 51)]
    with pytest.raises(ValueError, match="nothing to append"):
        failing.get()


def test_ordered_calls_behind_an_uncertain_one_are_not_sent() -> None:
    sent: list[Future] = []

    def ask(words: list[Any]) -> Future:
        sent.append(Future(words))
        return sent[-1]

    notes = OrderedSender(lambda kind: None, ask)[Notes]
    first, second = notes.append("a"), notes.append("b")
    sent[0].set(Uncertain("no answer"))
    with pytest.raises(Uncertain):
        first.get()
    with pytest.raises(TryAgain, match="not executed"):
        second.get()
    notes.append("c")
    assert [one.cmd[1] for one in sent] == ["a", "c"]


@pytest.mark.parametrize("facts", [lambda: {"mean": 1 / 0}, lambda: {"state": "fine"}])
def test_facts_that_fail_cost_only_their_numbers(tmp_path: Path, facts: Any) -> None:
    service, address = Recorder("stats", []), f"127.0.0.1:{free_port()}"
    service.facts = facts
    node = make(tmp_path, services=[service], http=address)
    with node, urllib.request.urlopen(f"http://{address}/metrics", timeout=30) as page:
        assert b"pyraft_leader_known" in page.read()
