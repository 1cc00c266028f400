"""Other projects' published bugs about joining, addresses and startup, tested on real nodes.

Each test is named after the report, and its docstring summarizes what went wrong there. Bugs about
elections and membership are in tests/unit/raft/test_published_bugs.py, and those that need no real
ports are in tests/sim/scenarios/.
"""

import json
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import redis

from tests.e2e.cluster import (
    ROOT,
    Node,
    connect,
    eventually,
    free_port,
)


def peers(node: Node) -> dict[str, str]:
    """The peers' addresses, according to this node."""
    with node.client() as client:
        known = json.loads(client.execute_command("raft", "info"))
    return {nid: peer["addr"] for nid, peer in known["peers"].items()}


def voters(node: Node) -> str:
    return node.info()["raft_voters"]


def fails(*words: str, folder: Path) -> str:
    """Assert that a node fails to start, promptly and with status 1. Returns its one-line error."""
    ended = subprocess.run(
        [sys.executable, "-m", "pyraft_fast", *words],
        cwd=folder,
        env={"PYTHONPATH": str(ROOT), "PATH": ""},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert ended.returncode == 1, ended
    lines = [line for line in ended.stderr.splitlines() if not line.startswith("[INFO]")]
    assert len(lines) == 1, ended.stderr
    return lines[0]


@pytest.fixture(scope="module")
def lone(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    """A single node, which no test changes."""
    node = Node("1", tmp_path_factory.mktemp("lone") / "n1")
    try:
        eventually(node.start().answers, what=node.text)
        yield node
    finally:
        node.cleanup()


# Joining


def test_pysyncobj_89_a_port_is_bound_before_anybody_is_asked(lone: Node, tmp_path: Path) -> None:
    """The cluster added a node whose port turned out to be taken by another program.

    That member could never start, and there was no majority to remove it.
    """
    port = free_port()
    for taken in (port, port + 1):
        with socket.create_server(("127.0.0.1", taken)):
            line = fails(
                "-i",
                "2",
                "-a",
                f"127.0.0.1:{port}",
                "-e",
                lone.addr,
                "--dir",
                "d",
                folder=tmp_path,
            )
        assert str(taken) in line
    assert peers(lone) == {}
    assert voters(lone) == "1"
    with lone.client() as client:
        assert client.set("key", "value")


# Addresses


def test_rqlite_991_names_stay_names(nodes: Callable[..., Node]) -> None:
    """Nodes store the host name that was given, not the IP address that it resolved to."""
    first, second = nodes("1"), nodes("2")
    first.start("-a", f"localhost:{first.port}")
    eventually(first.answers, what=first.text)
    second.start("-a", f"localhost:{second.port}", "-e", f"localhost:{first.port}")
    eventually(lambda: peers(first) == {"2": f"localhost:{second.port}"}, what=second.text)
    eventually(lambda: peers(second) == {"1": f"localhost:{first.port}"}, what=second.text)


# Starting


def test_patroni_1705_bind_and_advertised_address_are_two(nodes: Callable[..., Node]) -> None:
    """Behind NAT, a node cannot bind the address that it advertises.

    There was no way to configure both addresses, and the failed bind was not even logged.
    """
    node = nodes("1").start("--bind", "127.0.0.2")
    with connect(node.port, host="127.0.0.2") as client:
        assert eventually(lambda: client.set("key", "value"), what=node.text)
        assert client.info("raft")["raft_leader_addr"] == node.addr
    with pytest.raises(redis.ConnectionError), node.client() as client:
        client.ping()  # the node does not listen on its advertised address


def test_patroni_1705_an_address_that_cannot_be_bound_ends_the_node(tmp_path: Path) -> None:
    """192.0.2.1 is reserved for documentation (RFC 5737), so no machine has it."""
    line = fails("-a", f"192.0.2.1:{free_port()}", "--dir", "d", folder=tmp_path)
    assert "192.0.2.1" in line
    assert "--bind" in line, "it says what to do"


def test_patroni_1759_a_second_instance_ends_at_once(lone: Node, tmp_path: Path) -> None:
    """A second instance on the same port retried the bind at 100 % CPU and logged nothing.

    Two instances on the same files could also corrupt them.
    """
    port = free_port()
    with lone.client() as client:
        client.set("key", "first")
    same_files = ("-i", "1", "-a", f"127.0.0.1:{port}", "--dir", str(lone.folder))
    assert str(lone.folder) in fails(*same_files, folder=tmp_path)
    same_port = ("-i", "1", "-a", lone.addr, "--dir", "other")
    assert str(lone.port) in fails(*same_port, folder=tmp_path)
    with lone.client() as client:
        assert client.get("key") == "first"
        assert client.set("key", "still")
