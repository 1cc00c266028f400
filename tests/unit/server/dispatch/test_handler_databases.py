"""A handler works in database 0, unless it asks for its caller's."""

import json
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest
import redis

from pyraft_fast import RaftNode, raft
from pyraft_fast._commands.handlers.databases import NodeInDatabase
from pyraft_fast._server.upgrades.programs import handler_version_of
from pyraft_fast.client import Client
from pyraft_fast.worker.idle import idle
from pyraft_fast.worker.waiting import Wait, may_wait
from tests.unit.ready.started import started


@raft.callers_database
def order(node: Any, words: list[str]) -> str:
    node.data[words[1]] = "new"
    node.set_ttl(words[1], node.now() + 100)
    node.get_handler_func("rpush")(node, ["rpush", "orders", words[1]])
    return json.dumps([node.data["orders"], node.request("get", words[1]), [*node.ttl]])


@pytest.fixture
def node(tmp_path: Path) -> Iterator[RaftNode]:
    with started(tmp_path) as node:
        node.worker.handler["order"] = [order, "we", 1, 1]
        yield node


@pytest.fixture
def client(node: RaftNode) -> Iterator[redis.Redis]:
    # After its usual timeout, redis-py would send a write again.
    options = {"db": 1, "decode_responses": True, "socket_timeout": None}
    with redis.Redis("127.0.0.1", node.engine.port, **options) as client:
        yield client


@pytest.mark.parametrize("way", ["plain", "multi", "watch", "our client"])
def test_data_deadlines_and_inner_commands_follow(node: RaftNode, client: Any, way: str) -> None:
    if way == "our client":
        with Client(f"127.0.0.1:{node.engine.port}", database=1) as ours:
            answer = ours.command("order", "a")
    else:
        pipeline = client.pipeline(transaction=way != "plain")
        if way == "watch":
            pipeline.watch("a")
            pipeline.multi()
        (answer,) = pipeline.execute_command("order", "a").execute()
    assert json.loads(answer) == [["a"], "new", ["a"]]
    assert client.ttl("a") > 0 and not node.data
    assert json.loads(node.request("order", "b")) == [["b"], "new", ["b"]]


def test_a_handler_ends_a_watch_in_its_database(client: Any) -> None:
    with client.pipeline() as pipeline, pytest.raises(redis.WatchError):
        pipeline.watch("a")
        client.execute_command("order", "a")
        pipeline.multi()
        pipeline.set("a", "late").execute()


@pytest.mark.parametrize("flags", ["r", "a", "we"])
def test_the_checks_of_database_0_apply(node: RaftNode, client: Any, flags: str) -> None:
    look = raft.callers_database(lambda node, words: node.data["k"])
    spoil = raft.callers_database(lambda node, words: node.data.update(k={1}))
    node.worker.handler.update(look=[look, flags, 0, 0], spoil=[spoil, flags, 0, 0])
    client.set("k", "1")
    with pytest.raises(redis.ResponseError, match=r"cannot be stored|only a handler that writes"):
        client.execute_command("spoil")
    assert client.execute_command("look") == "1"


def test_a_handler_waits_for_a_key_of_its_database(node: RaftNode, client: Any) -> None:
    @raft.callers_database
    @may_wait
    @idle(lambda node, words: NotImplemented if "k" in node.data else Wait(["k"]))
    def take(node: Any, words: list[str]) -> Any:
        return node.data.pop("k", Wait(["k"]))

    node.worker.handler["take"] = [take, "we", 0, 0]
    taken = node.propose(["take"], -1, async_run=True)
    node.request("set", "k", "zero")
    client.set("k", "one")
    assert (taken.get(10), node.data["k"]) == ("one", "zero")


@pytest.mark.parametrize("is_stated", [False, True])
def test_other_handlers_must_state_that_they_stay_in_database_0(
    node: RaftNode, is_stated: bool
) -> None:
    def put(node: Any, words: list[str]) -> None:
        node.data[words[1]] = 1

    node.worker.handler["put"] = [raft.database_0(put) if is_stated else put, "we", 1, 1]
    for number in (1, 2):
        with Client(f"127.0.0.1:{node.engine.port}", database=number) as client:
            refusal = pytest.raises(raft.RaftException, match=f"has selected database {number}")
            with nullcontext() if is_stated else refusal:
                client.command("put", str(number))
    assert [*node.data] == ["1", "2"] * is_stated


def test_only_the_callers_database_counts_as_other_code() -> None:
    def put(node: Any, words: list[str]) -> None: ...

    plain = handler_version_of(put, 1, False)
    assert plain.is_same(handler_version_of(raft.database_0(put), 1, False))
    assert not plain.is_same(handler_version_of(raft.callers_database(put), 1, False))


def test_the_methods_of_a_subclass_see_the_callers_database() -> None:
    class Shop(RaftNode):
        def hold(self, key: str) -> None:
            self.data[key] = self.last = "held"
            super().set_ttl(key, 2e9)

        def check_ttl(self, key: str) -> Any:
            return "overridden"

        @property
        def size(self) -> int:
            return len(self.data)

    shop = Shop("1", "127.0.0.1:5010")
    view = NodeInDatabase(shop, shop.store.databases.enter(1))
    view.hold("a")
    assert (view.size, [*view.ttl], view.check_ttl("a")) == (1, ["a"], "overridden")
    assert (shop.size, [*shop.ttl], shop.last) == (0, [], "held")
