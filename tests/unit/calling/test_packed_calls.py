"""A connection for packed calls takes any bytes without harm, and keeps its user's rules."""

from typing import Annotated

import msgpack
import pytest
from msgspec import Meta

from pyraft_fast import Machine, Node, read, write
from pyraft_fast._config.address import parse_address
from pyraft_fast._native._resp import encode_command
from pyraft_fast.client import Client
from pyraft_fast.client._rules import PACKED
from pyraft_fast.client._server_connection import ServerConnection
from pyraft_fast.errors import NoPerm, ReplyError
from pyraft_fast.machines._values.conversions.words import PREPARED
from pyraft_fast.protocol._plain import ENCODED, TRACED, pack_plain, unpack_plain


class Till(Machine):
    @write
    def pay(self, cents: Annotated[int, Meta(gt=0)]) -> int:
        return cents

    @read
    def look(self, key: int | str | list[int]) -> str:
        return repr(key)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with Node("1", "127.0.0.1:0", folder=tmp_path_factory.mktemp("till"), machines=[Till]) as made:
        yield made


@pytest.fixture
def line(node):
    made = ServerConnection(parse_address(node.addr), 30)
    yield made
    made.close()


def ask(line, *words):
    line.send(encode_command(words))
    return line.receive(1)[0]


def nested_tuples(depth):
    packed = b"\x90"
    for _ in range(depth):
        packed = msgpack.packb([msgpack.ExtType(0, packed)])
    return packed


@pytest.mark.parametrize(
    "words",
    [
        ["till.pay@1"],
        ["till.pay@1", pack_plain([1]), "a traceparent", "and more"],
        ["till.pay@1", msgpack.packb([msgpack.ExtType(ENCODED, b"\x01")])],
        ["till.pay@1", msgpack.packb([msgpack.ExtType(TRACED, b"\x01")])],
        ["till.pay@1", b"\xc1"],
        ["till.pay@1", pack_plain(5)],
        ["till.pay@1", pack_plain([])],
        ["till.pay@1", b"\x91\x81\x90\x01"],  # a list as a key
        ["till.pay@1", b"\x91" * 5000],
        ["till.pay@1", nested_tuples(200)],
        ["till.pay@1", pack_plain([PREPARED + pack_plain(-5)])],
        ["till.nothing@1", pack_plain([[1]])],
        ["del", pack_plain([[1]])],
        ["multi", pack_plain([])],
        ["RAFT.ONCE", "s", 1, 1, "del", pack_plain([[1]])],
        ["RAFT.ONCE", "s", "x", "y", "till.pay@1", pack_plain([1])],
    ],
    ids=lambda words: repr(words)[:50],
)
def test_a_bad_call_gets_an_error_and_the_next_one_its_answer(line, words):
    assert ask(line, *PACKED) == "OK"
    line.expect_packed()
    assert isinstance(ask(line, *words), ReplyError)
    assert unpack_plain(ask(line, "till.pay@1", pack_plain([7]))) == 7


@pytest.mark.parametrize("before", [["CLIENT", "TRACKING", "ON"], ["MONITOR"], ["SUBSCRIBE", "a"]])
def test_a_connection_with_another_job_is_refused(line, before):
    ask(line, "HELLO", 3)
    ask(line, *before)
    assert "idle connection" in str(ask(line, *PACKED))


def test_a_restricted_user_keeps_its_rules_and_its_types(node, line):
    rules = ["+@connection", "+@till", "%R~till"]
    assert ask(line, "ACL", "SETUSER", "ann", "on", ">pw", *rules) == "OK"
    with Client(node.addr, user="ann", password="pw") as client:
        assert [client[Till].look(key) for key in (7, "7", [7])] == ["7", "'7'", "[7]"]
        with pytest.raises(NoPerm):
            client[Till].pay(5)


def test_a_monitor_sees_each_argument(node, line):
    assert ask(line, "MONITOR") == "OK"
    with Client(node.addr) as client:
        client[Till].look([1, 2])
    shown = []
    while not any("till.look" in one for one in shown):
        shown = line.receive(1)
    assert any(one.endswith('"till.look@1" "[1,2]"') for one in shown)
