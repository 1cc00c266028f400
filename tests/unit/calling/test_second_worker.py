"""A call gives the same answer or error in every worker of a web server."""

import collections
import dataclasses
import enum
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

import pytest

from pyraft_fast import Machine, Node, read, write
from pyraft_fast._base.limits import MIB, RECORD_BYTES_MAX
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.protocol.replies import NIL_ARRAY, Map, Status
from tests.unit.client.ways import second_worker

Point = collections.namedtuple("Point", "x y")
Colour = enum.IntEnum("Colour", "RED")


@dataclasses.dataclass(frozen=True, slots=True)
class Parcel:
    content: Any


def nested(depth: int) -> list[Any]:
    return [nested(depth - 1)] if depth else []


VALUES = [
    True, False, None, float("nan"), -(2**70), b"\xff", "\udcff", "\ud800", (1, (2,)), {1},
    frozenset([1]), {(1, 2): 3, None: 1.5}, {"bypass": b"x"}, Decimal("1.50"), nested(40),
    datetime(2020, 1, 2, tzinfo=UTC), Point(1, b"a"), Colour.RED, Parcel([Parcel(1)]),
    Status("OK"), Map(a=1), NIL_ARRAY, collections.OrderedDict(b=1, a=2),
]  # fmt: skip


class Odd(Machine):
    @read
    def look(self, at: int) -> Any:
        return VALUES[at]

    @write
    def change(self, at: int) -> Any:
        return VALUES[at]

    @read
    def show(self, value: Any) -> str:
        return ascii(value)

    @write
    def log(self, value: Any) -> str:
        return ascii(value)

    @read
    def zeros(self, size: int) -> bytes:
        return bytes(size)


@pytest.fixture(scope="module")
def workers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node]]:
    owner = Node("1", "127.0.0.1:0", folder=tmp_path_factory.mktemp("odd"), machines=[Odd])
    owner.is_shared = True
    handlers = {
        "look": [lambda _, words: VALUES[words[1]], "r", 1, 1],
        "change": [lambda _, words: VALUES[words[1]], "we", 1, 1],
        "show": [lambda _, words: ascii(words[1]), "r", 1, 1],
        "strange": [lambda *_: 1j, "we", 0, 0],
    }
    owner.worker.handler.update(handlers)
    with owner, second_worker(owner) as other:
        other.worker.handler.update(handlers)
        yield owner, other


def outcome(call: Callable[..., Any], *given: Any) -> tuple[type, str]:
    try:
        value = call(*given)
    except (RaftException, TypeError) as error:
        return type(error), str(error)
    return type(value), ascii(value)


@pytest.mark.parametrize("at", range(len(VALUES)))
def test_values_travel_alike(workers: tuple[Node, Node], at: int) -> None:
    def outcomes(node: Node) -> list[Any]:
        odd, value = node.sync[Odd], VALUES[at]
        calls = [(odd.look, at), (odd.change, at), (odd.show, value), (odd.log, value)]
        calls += [(node.request, "look", at), (node.request, "change", at)]
        return [outcome(*call) for call in [*calls, (node.request, "show", value)]]

    assert outcomes(workers[0]) == outcomes(workers[1])


def test_redis_commands_answer_alike(workers: tuple[Node, Node]) -> None:
    lines = "flushall,set a 1,hset h a 1,hgetall h,sadd s 1 2,smembers s,lpop l 1,type a,incr h"
    first, second = (
        [outcome(one.request, *line.split()) for line in lines.split(",")] for one in workers
    )
    assert first == second


def test_an_answer_may_be_larger_than_a_log_entry(workers: tuple[Node, Node]) -> None:
    assert len(workers[1][Odd].zeros(RECORD_BYTES_MAX + MIB).get(60)) == RECORD_BYTES_MAX + MIB


def test_what_cannot_travel_gets_an_error(workers: tuple[Node, Node]) -> None:
    assert "returned a complex" in str(workers[1].request("strange"))
    with pytest.raises(CommandError, match="it is a complex"):
        workers[1].request_async("show", 1j).get()
