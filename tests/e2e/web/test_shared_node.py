"""The workers of one server share a node. The test's own process is one of them."""

import asyncio
import os
import shutil
import signal
import socket
import stat
import subprocess
import sys
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path
from subprocess import PIPE
from types import ModuleType
from typing import Any

import pytest
import redis

from pyraft_fast import Node
from pyraft_fast._calling.node_connections import NodeConnection
from pyraft_fast._server.shared_node import rendezvous
from pyraft_fast._storage.names import calls_socket_name, socket_name
from pyraft_fast.errors import HandlerError, NoAnswer, StartError, TryAgain
from tests.e2e.cluster import ROOT, WAIT_SECONDS, connect, eventually
from tests.e2e.sharing import Item, Server, Shop, SoldOut, Worker, owner_of, server, shared_node
from tests.support.certificates import Authority
from tests.support.samples import sample

pytestmark = pytest.mark.smoke
__all__ = ["server"]


def blocked(node: Node) -> int:
    return int(node.request("info", "clients").partition("blocked_clients:")[2].split()[0])


class TestRelayClient:
    @pytest.fixture(scope="class")
    @classmethod
    def relayed(cls, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
        made = Server(tmp_path_factory.mktemp("shared"))
        with made.undo:
            made.worker()
            yield made.node()

    def test_calls_keep_their_types(self, relayed: Node) -> None:
        item = Item(3, b"\xff\x00")
        assert relayed.sync[Shop].put("pen", item) == item == relayed.sync[Shop].get("pen")
        assert asyncio.run(relayed[Shop].get("pen")) == item
        assert relayed.retrying(WAIT_SECONDS).sync[Shop].put("pen", item) == item
        assert relayed.request("rpush", "list", "a", "b") == 2
        assert relayed.request("lrange", "list", 0, -1) == ["a", "b"]
        assert "unknown command" in str(relayed.request("nonsense"))
        assert not relayed.engine.thread.running

    def test_errors_keep_their_types(self, relayed: Node) -> None:
        for calls in relayed.sync[Shop], relayed.retrying(WAIT_SECONDS).sync[Shop]:
            with pytest.raises(SoldOut) as caught:
                calls.sell("ink")
            assert caught.value.name == "ink"
            assert isinstance(caught.value, HandlerError)
            assert "in sell" in "".join(traceback.format_exception(caught.value))
            with pytest.raises(KeyError):
                calls.get("ink")

    def test_a_relay_client_knows_the_leader(self, relayed: Node) -> None:
        eventually(lambda: relayed.is_leader)
        assert (relayed.leader, relayed.state, relayed.term > 0) == ("1", "l", True)
        assert owner_of(relayed) != os.getpid()

    def test_a_condition_sees_earlier_writes_indexes_and_expiry(self, relayed: Node) -> None:
        shop = relayed.sync[Shop]
        for price in range(20):
            shop.put("cup", Item(-price))
            assert relayed.until(Shop, lambda shop: [shop.items["cup"].price], 0).get() == [-price]
        assert cheapest(relayed) == [Item(-19)]
        shop.expire("cup", 1000)
        assert 900 < relayed.until(Shop, lambda shop: shop.items.seconds_left("cup")).get() <= 1000
        is_gone = relayed.until(Shop, lambda shop: "cup" not in shop.items, WAIT_SECONDS)
        with pytest.raises(TimeoutError):
            relayed.until(Shop, lambda shop: "cup" not in shop.items, 0.05).get()
        shop.expire("cup", 0.01)
        assert is_gone.get()

    def test_a_selection_is_followed_from_now(self, relayed: Node) -> None:
        shop = relayed.sync[Shop]
        shop.put("hat", Item(701))
        now = relayed.position().get(WAIT_SECONDS)
        shop.put("cap", Item(701))
        shop.put("hat", Item(702))
        shop.expire("cap", 0.01)
        later = relayed.changes(Shop, now).of(lambda shop: shop.by_price[701])
        assert [(change.items, change.gone) for change in islice(later, 3)] == [
            ({"cap": Item(701)}, ()),
            ({}, ("hat",)),
            ({}, ("cap",)),
        ]
        whole = next(relayed.changes(Shop).of(lambda shop: shop.by_price[702]))
        assert (whole.is_whole, whole.items) == (True, {"hat": Item(702)})

    def test_a_wait_that_was_given_up_takes_no_job(self, relayed: Node) -> None:
        cancelled, paused = relayed[Shop].take(), relayed[Shop].take()
        eventually(lambda: blocked(relayed) == 2)
        cancelled.cancel()
        with pytest.raises(NoAnswer):
            paused.get(0.01)
        eventually(lambda: blocked(relayed) == 0)
        relayed.sync[Shop].offer("job")
        assert relayed.until(Shop, lambda shop: [*shop.jobs], 0).get() == ["job"]
        assert paused.get(WAIT_SECONDS) == "job"


def cheapest(node: Node) -> list[Item]:
    return node.until(Shop, lambda shop: shop.by_price.values(limit=1), WAIT_SECONDS).get()


def fill(node: Node) -> str:
    """Make some changes, and return a position among them."""
    node.wait_ready()
    changes = node.changes(Shop)
    next(changes)
    for answer in [node[Shop].put(f"\N{EURO SIGN}{at}", Item(at)) for at in range(2500)]:
        answer.get(WAIT_SECONDS)
    return str(next(changes).position)


def move(node: Node) -> str:
    """Let an item leave a selection, and return a position before that."""
    node.wait_ready()
    node.sync[Shop].put("pen", Item(1))
    position = node.position().get(WAIT_SECONDS)
    node.sync[Shop].put("pen", Item(2))
    return str(position)


@pytest.mark.long
def test_a_new_relay_client_sees_an_item_leave_and_goes_on_after_a_takeover(server: Server) -> None:
    owner = server.worker()
    position = owner.run(move)
    node = server.node()
    changes = node.changes(Shop, position).of(lambda shop: shop.by_price[1])
    assert next(changes).gone == ("pen",)
    owner.kill()
    node.retrying(WAIT_SECONDS).sync[Shop].put("ink", Item(1))
    assert next(filter(None, (change.items for change in changes))) == {"ink": Item(1)}


@pytest.mark.long
def test_a_relay_client_follows_changes_from_a_position_and_through_a_takeover(
    server: Server,
) -> None:
    owner, spare = server.worker(), server.worker()
    position = owner.run(fill)
    node = server.node()
    assert next(node.changes(Shop, since=position)).value == Item(1)
    changes = node.changes(Shop)
    state = next(changes).value
    assert state["items"] == {f"\N{EURO SIGN}{at}": Item(at) for at in range(2500)}
    assert cheapest(node) == [Item(0)]
    node.sync[Shop].sell("\N{EURO SIGN}0")
    next(changes)
    for count, ending in enumerate([lambda: None, owner.kill, spare.kill], 1):
        ending()
        assert node.sync[Shop].up() == count
        change = next(changes)
        while change.field is None and change.value["count"] < count:
            change = next(changes)
        assert (change.value if change.field else change.value["count"]) == count
        node.sync[Shop].sell(f"\N{EURO SIGN}{count}")
        assert cheapest(node) == [Item(count + 1)]
        assert next(changes).is_gone
    assert owner_of(node) == os.getpid()


def use_in_a_child(node: Node) -> int:
    """Return the exit status of a forked child that uses the node."""
    node.wait_ready()
    node.sync[Shop].put("pen", Item(1))
    if pid := os.fork():
        return os.waitpid(pid, 0)[1]
    try:
        assert node.is_leader and node.sync[Shop].put("cup", Item(0))
        assert cheapest(node) == [Item(0)]
        assert len(next(node.changes(Shop)).value["items"]) == 2
        os._exit(0)
    finally:
        os._exit(1)


@pytest.mark.long
def test_the_children_of_owner_and_relay_client_work_through_the_node(server: Server) -> None:
    owner, relayed = server.worker(), server.worker()
    assert [worker.run(use_in_a_child) for worker in (owner, relayed, owner)] == [0, 0, 0]


@pytest.mark.parametrize("end", sample(1, [Worker.kill, Worker.end]))
def test_writes_happen_once_when_the_owner_ends(
    server: Server, end: Callable[[Worker], None]
) -> None:
    owner = server.worker()
    node = server.node()
    counts: list[int] = []
    job, is_offered = node[Shop].take(), node.until(Shop, lambda shop: "pen" in shop.items)

    def count() -> None:
        while not node.engine.thread.running or node.engine.calls.remote is not None:
            counts.append(node.sync[Shop].up())

    with ThreadPoolExecutor(8) as pool:
        counting = [pool.submit(count) for _ in range(8)]
        eventually(lambda: len(counts) > 50)
        end(owner)
        for one in counting:
            one.result()
    assert sorted(counts) == [*range(1, len(counts) + 1)]
    assert node.sync[Shop].up() == len(counts) + 1
    node.sync[Shop].offer("job")
    node.sync[Shop].put("pen", Item(1))
    assert (job.get(WAIT_SECONDS), is_offered.get()) == ("job", True)


@pytest.mark.long
def test_a_write_whose_answer_was_lost_is_not_repeated(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lose(line: NodeConnection) -> list[Any]:
        if read_line(line):
            monkeypatch.undo()
            os.kill(owner.pid, signal.SIGKILL)
        return []

    owner = server.worker()
    node = server.node()
    node.sync[Shop].up()
    read_line = NodeConnection._read
    monkeypatch.setattr(NodeConnection, "_read", lose)
    assert node.sync[Shop].up() == 2
    assert node.sync[Shop].up() == 3


EMPTY = {"items": {}, "jobs": {}}


def count_up(node: Node) -> tuple[int, bool]:
    return node.sync[Shop].up(), node.engine.thread.running


@pytest.mark.long
def test_the_node_moves_to_newer_code_and_the_old_worker_goes_on(
    server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    release = ModuleType("release")
    release.__file__ = str(tmp_path / "release.py")
    monkeypatch.setitem(sys.modules, "release", release)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("SHOP_IMPORTS", "release")
    Path(release.__file__).write_text("'old'")
    node = server.node()
    changes = node.changes(Shop)
    next(changes)
    sibling = server.worker()
    assert sibling.run(count_up) == (1, False), "the same code takes nothing over"
    for count in (2, 4):  # the second time, the node has come back to us in between
        Path(release.__file__).write_text(f"'release {'.' * count}'")
        newer = server.worker()
        assert newer.run(count_up) == (count, True)
        assert count_up(node) == (count + 1, False)
        while (change := next(changes)).value not in (count + 1, {**EMPTY, "count": count + 1}):
            assert not change.is_gone
        sibling.kill()
        newer.kill()
        eventually(lambda: node.engine.thread.running and node.engine.calls.remote is None)


def test_relay_clients_need_no_password_and_others_cannot_use_the_socket(
    server: Server, tmp_path: Path
) -> None:
    authority = Authority(tmp_path)
    certificate, key = authority.sign("node")
    settings = {
        "password": "secret", "tls_port": server.port, "tls_cert_file": certificate,
        "tls_key_file": key, "tls_auth_clients": "no",
    }  # fmt: skip
    server.worker(**settings)
    assert server.node(**settings).sync[Shop].up() == 1
    with connect(server.port, ssl=True, ssl_cert_reqs="none") as client:  # noqa: SIM117
        with pytest.raises(redis.AuthenticationError):
            client.execute_command("shop.up")
    for name in (socket_name("1"), calls_socket_name("1")):
        assert stat.S_IMODE((server.folder / name).stat().st_mode) == 0o600


def test_the_owner_turns_away_another_user(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """This holds even if someone has opened up the socket's permissions."""
    server.node()
    monkeypatch.chdir(server.folder)
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    for name in (socket_name("1"), calls_socket_name("1")):
        with socket.socket(socket.AF_UNIX) as stranger:
            stranger.connect(name)
            assert stranger.recv(100) == b""
    with pytest.raises(StartError, match="of another user"):
        rendezvous.connect(str(server.folder), "1", os.getpid())


UNRELATED = """
import sys
from tests.e2e.sharing import shared_node
shared_node(sys.argv[1], int(sys.argv[2])).start()
"""


def test_an_owner_with_another_protocol_is_refused(tmp_path: Path) -> None:
    with (
        rendezvous.listen(str(tmp_path), socket_name("1")) as listener,
        ThreadPoolExecutor(1) as pool,
    ):
        connecting = pool.submit(rendezvous.connect, str(tmp_path), "1", 7)
        with listener.accept()[0] as old:
            old.sendall(rendezvous.GREETING.pack(b"relay 1\n", 7))
        assert "reload all workers" in str(connecting.exception())


@pytest.mark.long
def test_an_unrelated_program_is_refused(server: Server) -> None:
    server.node()
    command = [sys.executable, "-c", UNRELATED, server.folder, str(server.port)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=WAIT_SECONDS)
    assert f"is in use by node 1 in process {os.getpid()}" in done.stderr


@pytest.mark.long
def test_a_second_container_is_refused_and_stops_nothing(server: Server) -> None:
    """Both programs are process 1, and neither can see the other."""
    container = ["unshare", "-r", "-p", "-f", "--kill-child", "--mount-proc"]
    if not shutil.which("unshare") or subprocess.run([*container, "true"]).returncode:
        pytest.skip("this machine allows no pid namespaces")
    program = UNRELATED + "print(flush=True); sys.stdin.read()"
    command = [*container, sys.executable, "-c", program, server.folder, str(server.port)]
    with subprocess.Popen(command, cwd=ROOT, stdin=PIPE, stdout=PIPE) as first:
        first.stdout.readline()
        second = subprocess.run(command, cwd=ROOT, input="", capture_output=True, text=True)
        assert "is in use by node 1 in another container" in second.stderr
        with pytest.raises(StartError, match="in another container"):  # as seen from the host
            rendezvous.connect(str(server.folder), "1", 1)
        with connect(server.port) as client:
            assert client.execute_command("shop.up") == 1


@pytest.mark.long
def test_replay_does_not_join_the_running_node(server: Server, tmp_path: Path) -> None:
    node = server.node()
    node.sync[Shop].up()
    node.checkpoint()
    program = tmp_path / "program.py"
    program.write_text(
        "from tests.e2e.sharing import shared_node\n"
        f"shared_node({str(server.folder)!r}, {server.port}).start()\n"
    )
    done = subprocess.run(
        [sys.executable, "-m", "pyraft_fast", "replay", server.folder, "--program", program],
        env={**os.environ, "PYTHONPATH": str(ROOT)}, capture_output=True, text=True,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr


def test_a_program_that_never_starts_the_node_is_told_to_use_a_client(server: Server) -> None:
    node = shared_node(server.folder, server.port)
    answer = node.retrying(WAIT_SECONDS)[Shop].up()
    with pytest.raises(TryAgain, match=r"call it through pyraft_fast\.client\.Client"):
        answer.get(0)


LATE_CHECKPOINT = """
import sys, threading
from pyraft_fast import Node

def save():
    threading.main_thread().join()
    node.checkpoint(sys.argv[1] + "/copy")

node = Node("1", "127.0.0.1:0", folder=sys.argv[1] + "/data")
node.start()
node.wait_ready()
threading.Thread(target=save).start()
"""


@pytest.mark.long
def test_a_checkpoint_is_copied_after_the_main_thread_has_ended(tmp_path: Path) -> None:
    command = [sys.executable, "-c", LATE_CHECKPOINT, tmp_path]
    subprocess.run(command, cwd=ROOT, check=True, timeout=WAIT_SECONDS)
    assert (tmp_path / "copy").exists()


def has_stopped(node: Node) -> bool:
    return node.join(WAIT_SECONDS)


def test_the_shutdown_command_stops_the_node_in_all_workers(server: Server) -> None:
    owner = server.worker()
    node = server.node()
    with connect(server.port) as client:
        client.shutdown()
    assert node.join(WAIT_SECONDS) and owner.run(has_stopped)
    assert not any(path.is_socket() for path in server.folder.iterdir())
    with pytest.raises(TryAgain, match="not running"):
        node.sync[Shop].up()


@pytest.mark.long
def test_a_takeover_that_raises_stops_the_node_with_the_reason(
    server: Server, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Otherwise the worker would keep the lock, and its server would run on without a node."""

    def import_another_release(self: Node) -> None:
        raise ImportError("the package was replaced")

    owner = server.worker()
    node = server.node()
    monkeypatch.setattr(Node, "_start_web", import_another_release)
    owner.kill()
    assert node.join(WAIT_SECONDS)
    assert "this node stops: the package was replaced" in caplog.text


@pytest.mark.long
def test_a_relay_client_that_stops_fails_its_waits_and_can_start_again(server: Server) -> None:
    server.worker()
    with shared_node(server.folder, server.port) as node:
        changes, never = node.changes(Shop), node.until(Shop, lambda shop: False)
        next(changes)
    assert list(changes) == []
    with pytest.raises(TryAgain, match="not running"):
        never.get()
    with node:
        assert node.sync[Shop].up() == next(node.changes(Shop)).value["count"] == 1


def test_port_0_gives_each_node_two_free_ports(tmp_path: Path) -> None:
    one, two = (Node("1", "127.0.0.1:0", folder=tmp_path / name) for name in "ab")
    assert (one.is_leader, one.leader) == (False, None)
    with one, two, connect(one.port) as client:
        assert abs(one.port - two.port) > 1
        assert client.info("raft")["raft_leader_addr"] == one.addr == f"127.0.0.1:{one.port}"
        assert (one.is_leader, one.leader) == (True, "1")


def test_a_program_keeps_its_own_attributes_about_the_leader() -> None:
    node = Node("1", "127.0.0.1:5010")
    node.is_leader, node.leader = True, "mine"
    assert (node.is_leader, node.leader) == (True, "mine")
