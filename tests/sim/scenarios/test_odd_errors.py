"""An exception whose own methods misbehave costs no node, wherever it is raised."""

import asyncio
import sys
from dataclasses import dataclass, field
from typing import Annotated, Any

import pytest
from pydantic import AfterValidator, TypeAdapter

from pyraft_fast import Machine, RaftNode, Timers, read, write
from pyraft_fast.errors import (
    CommandError,
    HandlerError,
    RaftException,
    TryAgain,
    with_class_of_cause,
)
from pyraft_fast.machines._execution.raised import pack_error, unpack_error
from tests.sim.cluster import Cluster
from tests.support.samples import sample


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
ERRORS |= {kind.__name__: kind for kind in (SystemExit, KeyboardInterrupt, asyncio.CancelledError)}
RAISED_BY_FACTORY = []


def refuse(kind: str) -> Any:
    raise ERRORS[kind]("no room")


@dataclass
class Dog:
    name: str = field(default_factory=lambda: refuse(RAISED_BY_FACTORY.pop()))


class Kennel(Machine):
    timers: Timers
    is_open: bool = False

    @write
    def check(self, kind: Annotated[str, AfterValidator(refuse)]) -> None: ...

    @write
    def admit(self, dog: Dog) -> None: ...

    @write
    def open(self) -> None:
        self.is_open = True

    @read(waits=True)
    def watch(self, kind: str) -> None:
        refuse(kind) if self.is_open else self.wait()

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


@pytest.mark.parametrize("kind", sample(3, reversed(ERRORS)))
def test_an_odd_exception_is_only_an_error(kind: str) -> None:
    with Cluster(machines=[Kennel], prepare=prepare) as cluster:
        for node in (cluster.leader(), cluster.follower()):
            for command in ("kennel.book", "kennel.look", "kennel.check", "put", "peek"):
                assert cluster.client(node).send(command, kind).error, command
            RAISED_BY_FACTORY[:] = [kind]
            assert cluster.client(node).send("kennel.admit", "{}").error
        watching = [cluster.client(node).send("kennel.watch", kind) for node in cluster.nodes]
        cluster.client().call("kennel.plan", kind)
        cluster.run(0.2)
        cluster.client().call("kennel.open")
        assert all(reply.error for reply in watching)
        assert [node.starts for node in cluster.running()] == [1, 1, 1]


MISTAKES = {
    "final class": lambda: TypeAdapter(int).validate_python("x"),
    "bytes": lambda: b"M\xfcller".decode(),
    "key": lambda: {}[Dog],
    "surrogate": lambda: fail_with(LookupError("M\udcfcller")),
}


def fail_with(error: Exception) -> None:
    raise error


@pytest.mark.parametrize("kind", MISTAKES)
def test_the_program_of_a_follower_gets_the_class_and_the_text(kind: str) -> None:
    with pytest.raises((ValueError, LookupError)) as raised:
        MISTAKES[kind]()
    failure = HandlerError("handler 'kennel.parse' failed")
    failure.__cause__ = raised.value
    ours = with_class_of_cause(failure)
    theirs = with_class_of_cause(unpack_error(pack_error(failure), is_awaited=True))
    assert type(theirs) is type(ours)
    assert str(theirs) == str(ours).replace("\udcfc", "\\udcfc")
    assert getattr(theirs, "reason", None) == getattr(ours, "reason", None)


class OwnTryAgain(RaftException):
    """Clients see only the code, so they cannot tell this from `TryAgain`."""

    code = "TRYAGAIN"


@pytest.mark.parametrize("error", [TryAgain, OwnTryAgain])
@pytest.mark.parametrize("is_raised", [True, False])
def test_a_handler_that_asks_for_a_retry_has_changed_nothing(
    is_raised: bool, error: type[RaftException]
) -> None:
    def book(node: RaftNode, words: list[str]) -> Any:
        node.data["bills"].extend(words[1:])
        if is_raised:
            raise error("no van")
        return error("no van")

    with Cluster(prepare=lambda node: node.worker.handler.update(book=[book, "we", 0, 0])) as made:
        client = made.client()
        client.call("rpush", "bills", "old")
        assert client.send("book").error == "TRYAGAIN no van"
        once = "raft.once", "session", 1, client.call("raft.clock") + 9000, "book", "ann"
        for _ in range(2):
            assert client.send(*once).error == "TRYAGAIN no van"
        assert client.call("lrange", "bills", 0, -1) == ["old"]
