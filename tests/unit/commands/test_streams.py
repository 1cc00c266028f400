"""Random sequences of stream commands give the same replies as on redis-server."""

import socket
from typing import Any

import pytest

from pyraft_fast._commands.blocking import Wait
from pyraft_fast._native._keyspace import digest
from pyraft_fast._native._resp import ReplyParser, encode, encode_command
from pyraft_fast.errors import ReplyError
from tests.support.samples import sample
from tests.unit.commands.fake_node import START_MS, FakeNode, reloaded, shown
from tests.unit.commands.random_commands import Command
from tests.unit.commands.random_stream_commands import (
    Streams,
    entries,
    groups,
    reads,
)
from tests.unit.commands.redis_versions import node_like


class Wire:
    """Wire-level replies from redis-server and from our encoder, in one protocol version."""

    def __init__(self, client: Any, protocol: int) -> None:
        client.flushall()
        port = client.connection_pool.connection_kwargs["port"]
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.protocol = protocol
        self.theirs(["hello", str(protocol)])

    def theirs(self, command: Command) -> Any:
        self.socket.sendall(encode_command(command))
        parser = ReplyParser(text=True)
        while not (found := parser.take()):
            parser.feed(self.socket.recv(1 << 20))
        return found[0]

    def ours(self, node: FakeNode, command: Command) -> Any:
        parser = ReplyParser(text=True)
        reply = node.ask(*command)
        parser.feed(encode(reply.otherwise if isinstance(reply, Wait) else reply, self.protocol))
        return parser.take()[0]


CLOCKS = ("idle", "seen-time")  # their values differ between the two sides


def timeless(reply: Any, name: str) -> Any:
    """A reply without the parts that depend on the clock or on the tree's layout."""
    if isinstance(reply, ReplyError):
        return str(reply)
    if isinstance(reply, dict):
        reply = [part for pair in reply.items() for part in pair]
    if not isinstance(reply, list):
        return "a date" if isinstance(reply, int) and reply > 10**12 else reply
    if name == "xpending" and len(reply) == 4 and isinstance(reply[2], int):
        return [*reply[:2], reply[3]]
    reply = [
        part == -1 if at and reply[at - 1] == "inactive" else part for at, part in enumerate(reply)
    ]
    hidden = {at + 1 for at, part in enumerate(reply) if part in (*CLOCKS, "radix-tree-nodes")}
    return [timeless(part, name) for at, part in enumerate(reply) if at not in hidden]


def hold(
    node: FakeNode, client: Any, dealer: Streams, deals: list[Any], turns: int, protocol: int = 2
) -> None:
    """Assert that both sides give the same reply to each of `turns` random commands."""
    wire, history = Wire(client, protocol), list[Command]()
    with wire.socket:
        for turn in range(turns):
            command = dealer.rng.choice(deals)(dealer)
            history.append(command)
            theirs = timeless(wire.theirs(command), command[0])
            mine = timeless(wire.ours(node, command), command[0])
            assert mine == theirs, f"turn {turn}: {command}\nbefore: {history[-12:-1]}"


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.usefixtures("low_thresholds")
def test_entries_come_and_go_as_in_redis(reference: Any, seed: int) -> None:
    hold(node_like(reference), reference, Streams(seed), [entries], 1500)


@pytest.mark.parametrize("seed", sample(2, range(6)))
@pytest.mark.usefixtures("low_thresholds")
def test_groups_share_entries_out_as_in_redis(reference: Any, seed: int) -> None:
    node = node_like(reference)
    node.clock_ms = reference.time()[0] * 1000
    hold(node, reference, Streams(seed), [entries, groups, reads], 1500, 2 + seed % 2)


def crowds(d: Streams) -> Command:
    """Commands that build streams of several blocks, and trim whole blocks."""
    k, rough = d.pick("s", "t"), d.pick("MAXLEN", "maxlen")
    many = d.pick("130", "250", "99", "0")
    limit = d.maybe(["LIMIT", d.pick("0", "99", "100", "250")])
    return d.rng.choice(
        [
            *[lambda: ["xadd", k, d.entry(), "f", "v"]] * 30,
            lambda: ["xadd", k, rough, "~", many, *limit, d.entry(), "f", "v"],
            lambda: ["xtrim", k, rough, "~", many, *limit],
            lambda: ["xtrim", k, "MINID", "~", str(d.ms - d.rng.randint(0, 300)), *limit],
            lambda: ["xtrim", k, "MINID", str(d.ms - d.rng.randint(200, 400))],
            lambda: ["xdel", k, *d.some(d.known)],
            lambda: ["xlen", k],
        ]
    )()


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.usefixtures("low_thresholds")
def test_whole_blocks_are_trimmed_where_redis_trims_them(reference: Any, seed: int) -> None:
    hold(node_like(reference), reference, Streams(seed), [crowds], 2000)


@pytest.mark.parametrize("seed", range(2))
def test_a_snapshot_brings_back_all_that_decides_replies(seed: int) -> None:
    """That includes block boundaries. The node that loads it also has the same digest."""
    dealer, node = Streams(seed), FakeNode()
    twin = FakeNode()
    for turn in range(3000):
        command = dealer.rng.choice([entries, crowds, groups, reads])(dealer)
        assert shown(twin.ask(*command)) == shown(node.ask(*command)), (turn, command)
        if turn % 500 == 0:
            twin = reloaded(node)
        if turn % 50 == 0:
            assert {key: digest(value) for key, value in twin.data.items()} == {
                key: digest(value) for key, value in node.data.items()
            }


def test_ids_come_from_the_time_of_the_entry_and_never_go_back(node: FakeNode) -> None:
    assert node.run("xadd", "s", "*", "f", "v") == f"{START_MS}-0"
    assert node.run("xadd", "s", "*", "f", "v") == f"{START_MS}-1"
    node.clock_ms += 5
    assert node.run("xadd", "s", "*", "f", "v") == f"{START_MS + 5}-0"
    node.store.shift_ms = -1000  # the members have found that their clocks were ahead
    assert node.run("xadd", "s", "*", "f", "v") == f"{START_MS + 5}-1"
    node.store.shift_ms = 1000
    assert node.run("xadd", "s", "*", "f", "v") == f"{START_MS + 1005}-0"
    assert node.run("xadd", "s", "*", "n", 5) == f"{START_MS + 1005}-1"
    assert shown(node.run("xrevrange", "s", "+", "-", "COUNT", 1))[0][1] == ["n", "5"]


def test_each_change_of_a_stream_gives_it_another_digest(node: FakeNode) -> None:
    for _ in range(1000):
        node.run("xadd", "s", "*", "f", "v")
    seen = {digest(node.data["s"])}
    changes = (
        ["xadd", "s", "*", "f", "v"],
        ["xdel", "s", f"{START_MS}-500"],
        ["xtrim", "s", "MAXLEN", "900"],
        ["xsetid", "s", f"{START_MS}-5000"],
    )
    for number, change in enumerate(changes, 2):
        node.run(*change)
        seen.add(digest(node.data["s"]))
        assert len(seen) == number, change
