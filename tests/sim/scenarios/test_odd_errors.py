"""An exception whose own methods misbehave costs no node, wherever it is raised."""

from __future__ import annotations

import sys
from typing import Any

import pytest

from pyraft_fast import Machine, RaftNode, Timers, read, write
from pyraft_fast.errors import CommandError, TryAgain
from tests.sim.cluster import Cluster


def fail(*_: Any) -> Any:
    raise AttributeError("renamed")


ODDITIES = {
    "len": {"__len__": fail},
    "bool": {"__bool__": fail},
    "empty": {"__len__": lambda self: 0, "__bool__": lambda self: False},
    "text": {"__str__": fail, "__repr__": fail},
    "exit": {"__str__": lambda self: sys.exit(1)},
    "equal": {"__eq__": fail},
    "attribute": {"__getattr__": lambda self, name: {}[name]},
    "wire": {"wire": fail},
    "code": {"code": 404},
}
ERRORS = {
    f"{name} {base.__name__}": type(f"Odd{name}{base.__name__}", (base,), members)
    for name, members in ODDITIES.items()
    for base in (Exception, CommandError)
}


class Kennel(Machine):
    timers: Timers

    @write
    def book(self, kind: str) -> None:
        raise ERRORS[kind]("no room")

    @write
    def plan(self, kind: str) -> None:
        self.timers.after(0.01).book(kind)

    @read
    def look(self, kind: str) -> None:
        raise ERRORS[kind]("no room")


def handler(node: Any, words: Any) -> None:
    raise ERRORS[words[1]]("no room")


def prepare(node: RaftNode) -> None:
    node.worker.handler.update(put=[handler, "we", 1, 1], peek=[handler, "r", 1, 1])


@pytest.mark.parametrize("kind", ERRORS)
def test_an_odd_exception_is_only_an_error(kind: str) -> None:
    with Cluster(machines=[Kennel], prepare=prepare) as cluster:
        for node in (cluster.leader(), cluster.follower()):
            for command in ("kennel.book", "kennel.look", "put", "peek"):
                assert cluster.client(node).send(command, kind).error, command
        cluster.client().call("kennel.plan", kind)
        cluster.run(0.2)
        assert [node.starts for node in cluster.running()] == [1, 1, 1]


@pytest.mark.parametrize("is_raised", [True, False])
def test_a_handler_that_has_changed_data_is_not_retried(is_raised: bool) -> None:
    def book(node: RaftNode, words: list[str]) -> Any:
        node.data["bills"].extend(words[1:])
        if is_raised:
            raise TryAgain("no van")
        return TryAgain("no van")

    with Cluster(prepare=lambda node: node.worker.handler.update(book=[book, "we", 0, 0])) as made:
        client = made.client()
        client.call("rpush", "bills", "old")
        assert client.send("book").error == "TRYAGAIN no van"
        once = "raft.once", "session", 1, client.call("raft.clock") + 9000, "book", "ann"
        for _ in range(2):
            assert client.send(*once).error.startswith("ERR the handler has changed data")
        assert client.call("lrange", "bills", 0, -1) == ["old", "ann"]
