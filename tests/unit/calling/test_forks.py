"""Whatever holds an identity or a counter stays correct when a fork copies it.

That is the sessions of both clients and of `retrying`, the connections of clients and workers, the
queue of `ordered`, and the owner of a lock. A node draws its own ids when it starts.
"""

import asyncio
import json
import os
import signal
from dataclasses import dataclass, field
from types import SimpleNamespace
from uuid import uuid4

import pytest

from pyraft_fast import Machine, Node, read, write
from pyraft_fast._calling import sessions
from pyraft_fast.client import AsyncClient, Client
from pyraft_fast.ready import Lock, Locks
from tests.e2e.cluster import free_port

pytestmark = pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")


@dataclass
class Seat:
    id: str = field(default_factory=lambda: uuid4().hex)


class Shop(Machine):
    buyers: list[str]

    @write
    def buy(self, name: str) -> str:
        self.buyers.append(name)
        return f"ticket of {name}"

    @write
    def add(self, seat: Seat) -> str:
        self.buyers.append(seat.id)
        return seat.id

    @write
    def take_all(self) -> list[str]:
        buyers, self.buyers = self.buyers, []
        return buyers

    @read(waits=True)
    def first(self) -> str:
        if not self.buyers:
            self.wait()
        return self.buyers[0]


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("forks")
    node = Node("1", f"127.0.0.1:{free_port()}", folder=folder, machines=[Shop, Locks])
    node.is_shared = True
    with node:
        yield node


def in_child(function):
    """The function's result in a forked process, or the text of its exception."""
    reading, writing = os.pipe()
    pid = os.fork()
    if not pid:
        try:
            signal.signal(signal.SIGALRM, signal.SIG_DFL)
            signal.alarm(60)
            try:
                result = function()
            except BaseException as error:
                result = repr(error)
            os.write(writing, json.dumps(result).encode())
        finally:
            os._exit(0)
    os.close(writing)
    with open(reading) as pipe:
        text = pipe.read()
    assert os.waitpid(pid, 0)[1] == 0
    return json.loads(text)


@pytest.fixture(params=["client", "async-client", "plain", "retrying"])
def buy(node, request):
    if request.param == "client":
        with Client(node.addr) as client:
            yield client[Shop].buy
    elif request.param == "async-client":
        client, loops = AsyncClient(node.addr), {}

        async def call(name):
            return await client[Shop].buy(name)

        def run(name):
            if os.getpid() not in loops:
                loops[os.getpid()] = asyncio.new_event_loop()
            return loops[os.getpid()].run_until_complete(call(name))

        yield run
        loops[os.getpid()].run_until_complete(client.close())
        loops[os.getpid()].close()
    else:
        calls = node if request.param == "plain" else node.retrying()
        yield calls.sync[Shop].buy


def test_each_process_gets_its_own_writes_stored(node, buy):
    """The commands are all the same, so the node's check of hashes cannot help."""
    for _ in ("before the parent's first call", "after it"):
        assert in_child(lambda: buy("ann")) == "ticket of ann"
        assert in_child(lambda: [buy("ann"), in_child(lambda: buy("ann"))]) == ["ticket of ann"] * 2
        assert buy("ann") == "ticket of ann"
    assert node.sync[Shop].take_all() == ["ann"] * 8


def test_a_child_does_not_end_the_sessions_of_its_parent():
    pool = sessions.Sessions(keeps_types=False)
    pool.give_back(pool.take())
    assert in_child(lambda: len(pool.close())) == 0
    assert len(pool.close()) == 1


def test_the_node_refuses_another_command_from_a_copied_session(node, monkeypatch):
    monkeypatch.setattr(sessions, "os", SimpleNamespace(getpid=lambda: 1))  # blind to forks
    with Client(node.addr) as client:
        client[Shop].buy("ann")
        assert in_child(lambda: client[Shop].buy("bob")) == "ticket of bob"
        assert "was another command" in in_child(lambda: client[Shop].buy("cy"))
        client.command("RPUSH", "buyers", "ann")
        assert in_child(lambda: client.command("RPUSH", "buyers", "bob")) == 2
        assert "was another command" in in_child(lambda: client.command("RPUSH", "buyers", "cy"))
    assert node.sync[Shop].take_all() == ["ann", "bob"]


def test_a_repeat_is_recognized_although_its_defaults_are_generated_anew(node):
    words = "RAFT.ONCE", "seats", 1, node.request("RAFT.CLOCK") + 60_000, "shop.add", "{}"
    assert node.request(*words) == node.request(*words)
    assert len(node.sync[Shop].take_all()) == 1


def test_ordered_calls_of_a_child_do_not_wait_for_those_of_its_parent(node):
    shop = node.ordered()[Shop]
    first, second = shop.first(), shop.buy("parent")
    assert in_child(lambda: shop.buy("child").get()) == "ticket of child"
    assert (first.get(), second.get()) == ("child", "ticket of parent")
    assert node.sync[Shop].take_all() == ["child", "parent"]


def test_a_child_neither_holds_nor_releases_the_lock_of_its_parent(node):
    with Client(node.addr) as client, Lock(client, "backup", lease=60, wait=0) as lock:
        assert in_child(lambda: lock.is_held) is False
        assert "NotFree" in in_child(lock.__enter__)
        assert in_child(lambda: lock.__exit__(SystemExit, SystemExit(), None)) is None
        assert "LockLost" in in_child(lambda: lock.__exit__(None, None, None))
        assert "LockLost" in in_child(lambda: asyncio.run(lock.__aexit__(None, None, None)))
        assert client[Locks].holder("backup").token == lock.token


def test_a_lock_that_was_made_before_a_fork_has_another_owner_in_each_process(node):
    with Client(node.addr) as client:
        lock = Lock(client, "report", lease=60, wait=0)
        assert in_child(lambda: lock.__enter__().is_held) is True
        assert "NotFree" in in_child(lock.__enter__)
