"""A test cluster's node offers what a real one does, and can take its place in a program."""

import asyncio
import inspect
import json
import os
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import flask
import pytest

from pyraft_fast import Machine, Node, RaftException, Table, read, write
from pyraft_fast.errors import (
    ClusterDown,
    CommandError,
    ConfigError,
    MembershipError,
    NoAnswer,
    StartError,
    Unavailable,
    WrongPass,
)
from pyraft_fast.testing import Cluster
from pyraft_fast.worker.worker import Worker
from tests.unit.server.fake import eventually


class Desk(Machine):
    notes: Table[str, str]

    @write
    def put(self, name: str, seconds: float | None = None) -> int:
        self.notes[name] = "new"
        self.notes.expire(name, seconds)
        return len(self.notes)

    @write(waits=True)
    def take(self, seconds: float | None = None) -> str | None:
        for name in self.notes:
            del self.notes[name]
            return name
        return self.wait(seconds)

    @read
    def get(self, name: str) -> str:
        return self.notes[name]


def do_double(node: Node, words: list[str]) -> int:
    return 2 * int(words[1])


@pytest.fixture
def fresh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """A cluster that is not compared afterwards, and must write nothing to the current folder."""
    monkeypatch.chdir(tmp_path)
    cluster = Cluster()
    yield cluster
    cluster.close()
    assert {*os.listdir()} <= {"copy"}


def refuses(kind: type[Exception], call: Callable[[], object]) -> bool:
    with pytest.raises(kind):
        call()
    return True


async def lives(node: Node) -> bool:
    async with node.lifespan(None):
        assert await node[Desk].put("a") == 1 and not node.shutdown_flag
    return await node.wait_stopped() == 0


LOCAL_CLIENT = SimpleNamespace(
    getpeername=lambda: ("127.0.0.1", 40000), getsockname=lambda: ("127.0.0.1", 2181)
)
FIRST_CALLS: dict[str, Callable[[Any], object]] = {
    "__getitem__": lambda node: node[Desk].put("a").get() == 1,
    "sync": lambda node: node.sync[Desk].put("a") == 1,
    "retrying": lambda node: node.retrying().sync[Desk].put("a") == 1,
    "ordered": lambda node: node.ordered()[Desk].put("a").get() == 1,
    "reading": lambda node: node.reading("lease").sync[Desk].put("a") == 1,
    "catch_up": lambda node: node.catch_up().get(),
    "login": lambda node: node.login() and refuses(WrongPass, lambda: node.login("nobody", "x")),
    "check_peer": lambda node: node.check_peer(LOCAL_CLIENT) is None,
    "tls_context": lambda node: node.tls_context() is None,
    "changes": lambda node: next(node.changes(Desk)).value == {"notes": {}},
    "position": lambda node: node.position().get().place == 0,
    "until": lambda node: node.until(Desk, lambda desk: not desk.notes).get(),
    "propose": lambda node: node.propose(["incr", "n"]) == 1,
    "request": lambda node: node.request("incr", "n") == 1,
    "request_async": lambda node: asyncio.run(node.request_async("incr", "n")) == 1,
    "add_node": lambda node: not node.add_node("4", "127.0.0.1:5050"),
    "del_node": lambda node: not node.del_node("2"),
    "request_transfer": lambda node: node.request_transfer("3").get() and node.state == "f",
    "checkpoint": lambda node: os.path.getsize(node.checkpoint("copy")),
    "load": lambda node: refuses(StartError, lambda: node.load("copy")),
    "get_snapshot": lambda node: json.loads(node.get_snapshot()) == {},
    "read_log": lambda node: node.request("incr", "n")
    and node.read_log(node.index, None).get()[0]["cmd"] == ["incr", "n"],
    "get_peers": lambda node: [*node.get_peers()] == [*node.peers] == ["2", "3"],
    "get_pending_time": lambda node: node.get_pending_time() == 0,
    "call": lambda node: node.call("incr", 7) == 1,
    "get_handler": lambda node: node.get_handler("get")[0] is node.get_handler_func("get"),
    "regist_worker": lambda node: node.regist_worker(2, Worker()) is None,
    "config_get": lambda node: node.config_get()["timeout"] == "0",
    "config_set": lambda node: node.config_set("timeout", "5") is None,
    "start": lambda node: node.start() is None,
    "wait_ready": lambda node: node.wait_ready() is None,
    "shutdown": lambda node: node.shutdown() is None and node.join() and node.exit_status == 0,
    "join": lambda node: not node.join(0) and refuses(RaftException, node.join),
    "run": lambda node: refuses(RaftException, node.run),
    "lifespan": lambda node: asyncio.run(lives(node)),
    "fail": lambda node: node.fail("on purpose", 0) is None and node.shutdown_flag,
}  # fmt: skip
ELSEWHERE = {  # covered by one of the above, or the same on any node
    "check_ttl", "clear_ttl", "get_handler_func", "now", "register_worker", "set_ttl",
    "shutdown_from_log", "wait_stopped",
}  # fmt: skip


@pytest.mark.parametrize("name", FIRST_CALLS)
def test_a_call_of_a_node_works_as_the_first_one(fresh: Cluster, name: str) -> None:
    assert FIRST_CALLS[name](fresh.node)


ENGINE_CALLS = {  # what an operator's commands ask of the engine
    "change": lambda node: refuses(MembershipError, node.engine.requests.change("add", "4").get),
    "status": lambda node: node.engine.requests.status().get()["voters"] == ["1", "2", "3"],
    "snapshot": lambda node: node.engine.requests.snapshot().get() and node.last_checkpoint > 0,
    "begin_backup": lambda node: refuses(CommandError, node.engine.requests.begin_backup().get),
    "read_backup": lambda node: "backups" in str(node.engine.requests.read_backup("", 0).value),
    "fetch_info": lambda node: node.engine.status.fetch_info()["leader_nid"] == "1",
    "reset_stats": lambda node: node.engine.status.reset_stats() is None,
}


@pytest.mark.parametrize("name", ENGINE_CALLS)
def test_a_call_of_an_engine_works_as_the_first_one(fresh: Cluster, name: str) -> None:
    assert ENGINE_CALLS[name](fresh.node)


def test_every_public_name_of_a_node_is_tried(fresh: Cluster) -> None:
    names = {name for name in dir(Node) if not name.startswith(("_", "log_", "on_"))}
    values = {name: getattr(fresh.node, name) for name in names}  # this runs the properties
    methods = {name for name, value in values.items() if inspect.ismethod(value)}
    assert methods - ELSEWHERE <= FIRST_CALLS.keys()


def test_a_node_knows_who_leads(cluster: Cluster) -> None:
    node = cluster.node
    assert node.is_leader and node.leader == "1"
    cluster.change_leader()
    cluster.restart()
    assert not node.is_leader and node.leader == "2"
    with cluster.cut(1):
        assert node.leader is None and refuses(NoAnswer, node.wait_ready)
    assert node.leader == "2"


def test_the_feed_follows_writes_expiry_and_restarts(cluster: Cluster) -> None:
    node = cluster.node
    changes = node.changes(Desk)
    assert next(changes).field is None
    cluster[Desk].put("a", 60)
    assert next(changes).key == "a"
    assert next(changes).is_gone and cluster.now.minute == 1
    with pytest.raises(RaftException, match="would wait forever"):
        next(changes)
    cluster[Desk].put("b")
    assert next(node.changes(Desk, since=str(changes.position))).key == "b"
    cluster.restart()
    assert [change.key for change in changes] == ["b"]
    assert next(node.changes(Desk)).value == {"notes": {"b": "new"}}
    with cluster.cut(1), pytest.raises(ClusterDown):
        next(node.changes(Desk))


def test_a_condition_times_out_on_the_cluster_clock(cluster: Cluster) -> None:
    with pytest.raises(TimeoutError):
        cluster.node.until(Desk, lambda desk: desk.notes, 3600).get()
    assert cluster.now.hour == 1
    with pytest.raises(RaftException, match="would wait forever"):
        cluster.node.until(Desk, lambda desk: desk.notes).get()


def test_a_condition_cannot_be_a_coroutine(cluster: Cluster) -> None:
    async def has_notes(desk):
        return desk.notes

    with pytest.raises(TypeError, match="plain function"):
        cluster.node.until(Desk, has_notes)


def test_coroutines_wait_for_one_another(cluster: Cluster) -> None:
    node = cluster.node

    async def follow() -> list[Any]:
        return [change.key async for change in node.changes(Desk)]

    async def run() -> None:
        async with node:
            await node.until(Desk, lambda desk: not desk.notes)
            seen = asyncio.create_task(node.until(Desk, lambda desk: "b" in desk.notes, 3600))
            taken = asyncio.create_task(node[Desk].take(3600))
            await asyncio.sleep(0)
            await node[Desk].put("a")
            assert await taken == "a"
            assert await node[Desk].take(0.001) is None
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(node[Desk].take(), 0.001)
            await node[Desk].put("b")
            assert await seen
            with cluster.cut(2, 3), pytest.raises(ClusterDown):
                await node[Desk].put("c")
        assert await follow() == [None]

    asyncio.run(run())


def test_a_call_that_timed_out_takes_nothing_until_it_is_asked_again(cluster: Cluster) -> None:
    call = cluster.later[Desk].take()
    assert refuses(NoAnswer, lambda: call.get(1))
    cluster[Desk].put("a")
    assert cluster[Desk].get("a") == "new"
    assert call.done() and call.get() == "a"


def test_other_threads_wait_for_the_writes_of_the_test_and_end_with_it() -> None:
    with ThreadPoolExecutor(2) as pool, Cluster(Desk) as cluster:
        node, keys = cluster.node, []
        following = pool.submit(lambda: [keys.append(one.key) for one in node.changes(Desk)])
        taking = pool.submit(node.sync[Desk].take)
        eventually(lambda: keys)
        cluster[Desk].put("a")
        assert taking.result(30) == "a"
        eventually(lambda: keys == [None, "a", "a"])
    assert following.done()


class Shop(Node):
    def greet(self) -> str:
        return f"hello from {self.nid}"


def test_a_cluster_takes_the_place_of_the_node_of_a_program(tmp_path: Path) -> None:
    node = Shop("shop", "127.0.0.1:1", folder=tmp_path / "data", machines=[Desk])
    node.worker.handler["double"] = [do_double, "r", 1, 1]
    put, get = node[Desk].put, node.sync[Desk].get  # as routes are bound on import
    app = flask.Flask(__name__)
    app.get("/<name>")(get)
    app.errorhandler(KeyError)(lambda error: (error.args[0], 404))
    app.errorhandler(Unavailable)(lambda error: (error.code, 503))
    for _ in range(2):
        with Cluster() as cluster:
            cluster.replace(node)
            web = app.test_client()
            assert (web.get("/a").status_code, web.get("/a").text) == (404, "a")
            assert put("a").get() == 1
            cluster.restart()
            assert web.get("/a").text == "new" and cluster.command("double", "4") == 8
            with cluster.cut(1):
                assert web.get("/a").status_code == 503
            assert asyncio.run(lives(node)) and node.greet() == "hello from 1"
            assert refuses(ConfigError, lambda: cluster.replace(node))
        assert type(node) is Shop and node.nid == "shop" and not node.shutdown_flag
    assert not (tmp_path / "data").exists()


def push_job(node: Any, words: Any) -> None:
    node.data.setdefault("jobs", []).append(words[1])


def test_only_handlers_change_the_data_as_on_a_real_node() -> None:
    def try_changes() -> None:
        cluster.send("push", "a")  # this thread has run the loop last
        with pytest.raises((TypeError, RuntimeError), match="only a handler that writes"):
            cluster.node.data["jobs"].pop()
        with pytest.raises(RuntimeError, match="only a handler that writes"):
            cluster.node.data["jobs"] = []

    with Cluster(handlers={"push": [push_job, "we", 1, 1]}) as cluster:
        try_changes()
        with ThreadPoolExecutor() as pool:
            pool.submit(try_changes).result()
        cluster.restart()
        try_changes()
        assert cluster.node.data["jobs"] == ["a", "a", "a"]
