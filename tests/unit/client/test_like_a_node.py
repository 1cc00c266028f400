"""A call through a client fails the same way as the call in the node's own program."""

from collections.abc import Iterator
from typing import Any

import pytest

from pyraft_fast import Machine, Node, write
from pyraft_fast._base.limits import ARGC_MAX, MIB
from pyraft_fast.errors import CommandError, RaftException, ReplyError, TryAgain
from tests.e2e.cluster import free_port
from tests.unit.client.ways import WAYS


class NoSeat(RaftException):
    code = "NOSEAT"

    def __init__(self, row: int) -> None:
        super().__init__()
        self.row = row

    def __str__(self) -> str:
        return f"row {self.row} is full"


class Shut(TryAgain):
    code = "SHUT"


class OldRelease:
    class Shut(RaftException):
        code = "SHUT"


class Hall(Machine):
    @write
    def book(self, name: str, row: int, *friends: str) -> None:
        raise NoSeat(row) if row else Shut("come back tomorrow")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    folder = tmp_path_factory.mktemp("hall")
    with Node("1", f"127.0.0.1:{free_port()}", folder=folder, machines=[Hall]) as running:
        yield running


@pytest.fixture(params=WAYS)
def client(node: Node, request: pytest.FixtureRequest) -> Iterator[Any]:
    with WAYS[request.param](node.addr) as made:
        yield made


@pytest.mark.parametrize(
    ("args", "kind"),
    [
        (("ann", 3), NoSeat),
        (("ann", 0), Shut),
        ((5, 3), CommandError),
        ((["ann"], 3), CommandError),
        (("ann", None), CommandError),
        (("ann", 3, "bob", 7), CommandError),
        (("ann",), TypeError),
    ],
)
def test_the_same_error_is_raised(node: Node, client: Any, args: Any, kind: Any) -> None:
    with pytest.raises(kind) as inside:
        node.sync[Hall].book(*args)
    with pytest.raises(kind) as outside:
        client.call(Hall, "book", *args)
    assert str(outside.value) == str(inside.value)


def test_an_ambiguous_code_is_not_guessed(client: Any) -> None:
    with pytest.raises(ReplyError, match=r"^SHUT come back"):
        client.command("HALL.BOOK", "ann", 0)


@pytest.mark.long
def test_an_oversized_command_is_refused(node: Node, client: Any) -> None:
    large = "x" * (70 * MIB)
    with pytest.raises(CommandError, match=r"has 73,400,\d+ bytes and was not sent"):
        client.call(Hall, "book", large, 1)
    with pytest.raises(CommandError, match="bytes and was not sent"):
        client.command("MGET", *[bytes(MIB)] * 70)
    with pytest.raises(CommandError, match="words and was not sent"):
        client.command("DEL", *["k"] * ARGC_MAX)
    with pytest.raises(CommandError):
        node.sync[Hall].book(large, 1, large)  # beyond what a log entry holds
    assert client.command("SET", "k", "v") == "OK"
