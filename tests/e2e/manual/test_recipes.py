"""Recipes that the manual gives within a sentence work as they are written there."""

import asyncio
import contextlib
import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import redis
from fastapi import FastAPI
from fastapi.testclient import TestClient

from pyraft_fast import Index, Machine, RaftNode, Table, read, write
from pyraft_fast.errors import NoAnswer
from pyraft_fast.ready import Changed, Config, Queue
from tests.e2e.cluster import LOOPBACK, WAIT_SECONDS, connect, eventually, free_port
from tests.e2e.command_line import command
from tests.support.manual import DOCS, blocks, example


@dataclass
class Order:
    customer: str
    created: int | None


class Shop(Machine):
    is_set_up: bool = False
    sessions: Table[str, str]
    stock: dict[tuple[str, int], int]
    orders: dict[int, Order]
    by_customer: Index[Order] = Index("orders", "customer", "created")

    @write
    def set_up(self) -> None:
        self.is_set_up = True
        self.orders.update({1: Order("ann", None), 2: Order("ann", 5)})

    @read
    def is_open(self) -> bool:
        return self.is_set_up

    @read
    def dates(self, query: str) -> list[int | None]:
        return [order.created for order in eval(query, {"by_customer": self.by_customer})]

    @write
    def expires_after(self, code: str) -> bool:
        self.sessions.setdefault("a", "ann")
        exec(code, {"self": self, "id": "a"})
        return self.sessions.seconds_left("a") is not None


class Seats(Machine):
    owners: dict[str, str]

    @write
    def book(self, seat: str, name: str) -> None:
        self.owners[seat] = name

    @read
    def owner(self, seat: str) -> str | None:
        return self.owners.get(seat)


class Mail(Queue):
    pass


def recipe(page: str, words: str) -> str:
    """The one piece of inline code on a page that contains these words."""
    prose = re.sub(r"(?s)```.*?```", "", (DOCS / page).read_text())
    (code,) = {code for code in re.findall(r"`([^`]+)`", prose) if words in code}
    return code


def new_node(folder: Path, **options: Any) -> RaftNode:
    address = f"{LOOPBACK}:{free_port()}"
    return RaftNode("1", address, folder=folder, machines=[Shop, Seats, Mail, Config], **options)


@pytest.fixture
def node(tmp_path: Path) -> Iterator[RaftNode]:
    with new_node(tmp_path / "n1") as node:
        yield node


def test_a_leader_task_stores_the_first_data(tmp_path: Path) -> None:
    names = {"Shop": Shop}
    exec(recipe("machines.md", "async def set_up"), names)
    with new_node(tmp_path, leader_tasks=[names["set_up"]]) as node:
        eventually(node.sync[Shop].is_open)


def test_a_lifespan_of_your_own_shares_its_loop_with_leader_tasks(tmp_path: Path) -> None:
    loops = []

    async def task(node: RaftNode, token: int) -> None:
        loops.append(asyncio.get_running_loop())

    names = {"contextlib": contextlib, "node": new_node(tmp_path, leader_tasks=[task])}
    (code,) = [code for code in blocks("web.md", "python") if "def lifespan" in code]
    exec(code, names)
    app = FastAPI(lifespan=names["lifespan"])
    app.post("/seats/{seat}")(names["node"].retrying()[Seats].book)
    with TestClient(app) as web:
        assert web.post("/seats/a1?name=ann").status_code == 200
        assert names["node"].sync[Seats].owner("a1") == "ann"
        assert eventually(lambda: loops) == [web.portal.call(asyncio.get_running_loop)]


def test_a_subscript_finds_items_without_a_value(node: RaftNode) -> None:
    node.retrying().sync[Shop].set_up()
    assert node.sync[Shop].dates(recipe("indexes.md", '"ann", None')) == [None]


def test_an_expiry_is_set_and_removed(node: RaftNode) -> None:
    assert node.sync[Shop].expires_after(recipe("machines.md", "id, 3600"))
    assert not node.sync[Shop].expires_after(recipe("machines.md", "id, None"))


def test_a_setting_is_changed_only_from_the_version_that_was_read(node: RaftNode) -> None:
    node.sync[Config].set("banner", "new", expected=0)
    node.sync[Config].set("other", "value")
    names = {"node": node.sync, "Config": Config}
    exec(recipe("ready.md", "old =").replace("await ", ""), names)
    change = recipe("ready.md", "old.version").replace("await ", "")
    exec(change, names)
    with pytest.raises(Changed):
        exec(change, names)


def test_a_second_get_receives_the_job(node: RaftNode) -> None:
    call = node[Mail].take(wait=None)
    with pytest.raises(NoAnswer):
        call.get(0.05)
    node.sync[Mail].put("ann")
    assert call.get(WAIT_SECONDS).body == "ann"


def test_a_key_is_copied_back_from_a_restored_node(node: RaftNode, tmp_path: Path) -> None:
    node.call("set", "colour", "red")
    assert command("backup", node.addr, tmp_path / "b")[0] == 0
    node.call("flushall")
    assert command("restore", tmp_path / "b", "-i", 1, "--dir", tmp_path / "new")[0] == 0

    with (
        new_node(tmp_path / "new") as restored,
        connect(node.port) as live,
        connect(restored.port, decode_responses=False) as old,
    ):
        exec(recipe("backup.md", "live.restore"), {"live": live, "old": old, "key": "colour"})
    assert node.call("get", "colour") == "red"


def test_passwords_are_revoked_again_before_a_restored_node_serves(
    node: RaftNode, tmp_path: Path
) -> None:
    users = "shop", "former-employee"
    for user in users:
        node.call("acl", "setuser", user, "on", ">leaked", "+@connection")
    assert command("backup", node.addr, tmp_path / "b")[0] == 0
    assert command("restore", tmp_path / "b", "-i", 1, "--dir", tmp_path / "new")[0] == 0
    (session,) = [text for text in blocks("backup.md", "console") if "resetpass" in text]

    with new_node(tmp_path / "new", drill=True) as drill, connect(drill.port) as operator:
        for user in users:
            with connect(drill.port, username=user, password="leaked") as thief:
                assert thief.ping()
        for line in re.findall(r"\$ redis-cli -p 5910 (.*)", session):
            operator.execute_command(*shlex.split(line))

    with new_node(tmp_path / "new") as restored:
        for user in users:
            with pytest.raises(redis.AuthenticationError):
                connect(restored.port, username=user, password="leaked").ping()
        with connect(restored.port, username="shop", password="NEW-PASSWORD") as shop:
            assert shop.ping()


def test_redis_py_reaches_the_node_of_its_own_server(node: RaftNode) -> None:
    names: dict[str, Any] = {"node": node}
    exec(example("web.md", "from_url"), names)
    with names["cache"] as cache:
        cache.set("colour", "red")
    assert node.call("get", "colour") == "red"


def test_the_tools_take_a_composite_key_as_json(node: RaftNode) -> None:
    _, *words = shlex.split(recipe("machines.md", "state shop stock"))
    assert command("repair", "set", *words[1:], 42, "-a", node.addr, "--yes")[0] == 0
    status, shown = command(*words, "-a", node.addr)
    assert status == 0 and f"{words[-1]}: 42" in shown
