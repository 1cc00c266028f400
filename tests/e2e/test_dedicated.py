"""With `dedicated=True`, the workers of a server share a node that has a process of its own."""

from __future__ import annotations

import os
import signal
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from pyraft_fast import Node
from pyraft_fast._platform import describe_process
from pyraft_fast.errors import StartError
from tests.e2e.cluster import WAIT_SECONDS, alive, eventually
from tests.e2e.sharing import Server, Shop, owner_of, server, shared_node

pytestmark = pytest.mark.smoke
__all__ = ["server"]


def up(node: Node) -> int:
    node.wait_ready(WAIT_SECONDS)
    return node.sync[Shop].up()


def process_of(node: Node) -> int:
    node.wait_ready(WAIT_SECONDS)
    return int(node.request("info", "server").partition("process_id:")[2].split()[0])


def test_the_node_outlives_any_worker_and_stops_before_the_last(server: Server) -> None:
    first, second, third = (server.worker(dedicated=True) for _ in range(3))
    pid = first.run(process_of)
    assert sum(path.is_socket() for path in server.folder.iterdir()) == 2
    assert pid not in (first.pid, second.pid, third.pid)
    assert first.run(up) == 1
    first.kill()
    second.end()
    assert (third.run(up), third.run(process_of)) == (2, pid)
    third.end()
    assert not any(path.is_socket() for path in server.folder.iterdir()), "it has stopped cleanly"
    eventually(lambda: not alive(pid))
    assert up(server.node(dedicated=True)) == 3


def test_the_node_stops_when_all_workers_are_killed(server: Server) -> None:
    worker = server.worker(dedicated=True)
    pid = worker.run(process_of)
    worker.kill()
    eventually(lambda: not alive(pid))


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
def test_writes_happen_once_when_the_nodes_process_ends(server: Server, number: int) -> None:
    node = server.node(dedicated=True)
    pid, is_over, counts = process_of(node), threading.Event(), []

    def count() -> None:
        while not is_over.is_set():
            counts.append(node.sync[Shop].up())

    with ThreadPoolExecutor(4) as pool:
        callers = [pool.submit(count) for _ in range(4)]
        try:
            eventually(lambda: len(counts) > 20)
            os.kill(pid, number)
            eventually(lambda: not alive(pid))
            enough = len(counts) + 20
            eventually(lambda: len(counts) > enough)
        finally:
            is_over.set()
    assert [caller.result() for caller in callers] == [None] * 4
    assert sorted(counts) == list(range(1, len(counts) + 1))
    assert process_of(node) not in (pid, os.getpid())
    assert node.until(Shop, lambda shop: shop.count).get() == len(counts)


def test_a_worker_with_newer_code_replaces_the_process(
    server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    module = tmp_path / "shop_module.py"
    module.write_text("VERSION = 1\n")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("SHOP_IMPORTS", module.stem)
    old = server.worker(dedicated=True)
    pid = old.run(process_of)
    module.write_text("VERSION = 'two'\n")
    new = server.worker(dedicated=True)
    assert (new.run(up), old.run(up)) == (1, 2)
    assert describe_process(old.run(process_of)).parent == new.pid
    eventually(lambda: not alive(pid))


def test_leader_tasks_run_there_without_the_workers_connections(
    server: Server, tmp_path: Path
) -> None:
    async def sign(node: Node, token: int) -> None:
        (tmp_path / "signed").write_text(str(os.getpid()))

    ours, theirs = socket.socketpair()
    with ours, theirs:
        node = server.node(dedicated=True, leader_tasks=[sign])
        theirs.close()
        ours.settimeout(WAIT_SECONDS)
        assert ours.recv(1) == b""
    signed = tmp_path / "signed"
    eventually(lambda: signed.exists() and signed.read_text() == str(owner_of(node)))
    assert owner_of(node) != os.getpid()


def test_the_worker_learns_why_the_node_cannot_start(server: Server) -> None:
    node = shared_node(server.folder, server.port, dedicated=True)
    taken = socket.create_server(("127.0.0.1", server.port))
    with taken, pytest.raises(StartError, match=str(server.port)):
        node.start()
    with node:
        assert up(node) == 1


def test_the_shutdown_command_stops_the_node_in_all_workers(server: Server) -> None:
    node = server.node(dedicated=True)
    pid = process_of(node)
    with socket.create_connection(("127.0.0.1", server.port)) as client:
        client.sendall(b"SHUTDOWN\r\n")
        assert node.join(WAIT_SECONDS)
    eventually(lambda: not alive(pid))
