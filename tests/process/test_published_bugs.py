"""Other projects' published bugs about joining, addresses and startup, tested on real nodes.

Each test is named after the report, and its docstring summarizes what went wrong there. Bugs about
elections and membership are in tests/core/test_published_bugs.py. Tests share the nodes that they
do not change, because starting nodes is the slow part.
"""

from __future__ import annotations

import json
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest
import redis

from tests.process.cluster import (
    PATIENT,
    ROOT,
    Cluster,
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


@pytest.fixture(scope="module")
def wanderers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three nodes whose addresses change from test to test."""
    cluster = Cluster(tmp_path_factory.mktemp("wanderers"), 3)
    try:
        yield cluster.start(*PATIENT)
    finally:
        cluster.cleanup()


# A single node, and growing from one


def test_pysyncobj_77_one_node_serves_alone(lone: Node) -> None:
    """A user started one node of a cluster, and its counter silently stayed at 0.

    Here, a node that lists no peers is a cluster of one and serves.
    """
    with lone.client() as client:
        assert [client.incr("counter") for _ in range(3)] == [1, 2, 3]
        assert client.get("counter") == "3"
    assert voters(lone) == "1"


def test_pysyncobj_77_a_node_whose_partners_are_away_says_so(nodes: Callable[..., Node]) -> None:
    """A node that lists peers is not a cluster by itself.

    It refuses writes with a clear error instead of dropping them, and logs which peers it awaits.
    """
    node, nowhere = nodes("1"), f"127.0.0.1:{free_port()}"
    node.start("-e", f"2/{nowhere}")
    eventually(node.answers, what=node.text)
    with node.client() as client, pytest.raises(redis.exceptions.ResponseError) as caught:
        client.incr("counter")
    assert type(caught.value).__name__ in ("ClusterDownError", "TryAgainError"), caught.value
    eventually(lambda: nowhere in node.text(), what=node.text)
    assert node.role() != "leader"


def test_pysyncobj_51_a_cluster_of_one_goes_on_while_it_grows(nodes: Callable[..., Node]) -> None:
    """Adding a node to a cluster of one got stuck.

    Here, every write is answered during the join, and the new node gets all of them.
    """
    first, second = nodes("1").start(), nodes("2")
    eventually(first.answers, what=first.text)
    second.start("-e", first.addr)
    with first.client() as client:

        def has_grown() -> bool:
            try:
                client.incr("counter")
            except redis.RedisError as error:  # `eventually` would try again
                pytest.fail(f"a write failed while a node joined: {error!r}")
            return voters(first) == "1,2"

        eventually(has_grown, what=second.text)
        count = client.get("counter")
        with second.client() as other:
            assert eventually(lambda: other.get("counter") == count, what=second.text)
            assert other.incr("counter") == int(count) + 1


def test_pysyncobj_50_and_185_a_node_joins_by_being_started_and_knows_one_peer(
    nodes: Callable[..., Node],
) -> None:
    """A node had to be announced before its launch (50), and had to list all its peers (185).

    Here, node 3 knows only node 2, which is not even the leader, and no command announces it.
    """
    first, second, third = nodes("1"), nodes("2"), nodes("3")
    eventually(first.start().answers, what=first.text)
    with first.client() as client:
        client.mset({f"key{number}": number for number in range(500)})
    second.start("-e", first.addr)
    eventually(lambda: voters(first) == "1,2", what=second.text)
    third.start("-e", second.addr)
    eventually(lambda: voters(first) == "1,2,3", what=third.text)
    eventually(lambda: peers(third) == {"1": first.addr, "2": second.addr}, what=third.text)
    assert "learner" in third.text(), "it had no vote at first"
    with third.client() as client:
        assert client.get("key499") == "499"
        assert client.set("key", "through it")


def test_pysyncobj_89_a_port_is_bound_before_anybody_is_asked(lone: Node, tmp_path: Path) -> None:
    """The cluster added a node whose port turned out to be taken by another program.

    That member could never start, and there was no majority to remove it.
    """
    port = free_port()
    for taken in (port, port + 1):
        with socket.create_server(("127.0.0.1", taken)):
            line = fails(
                "-i", "2", "-a", f"127.0.0.1:{port}", "-e", lone.addr, "--dir", "d",
                folder=tmp_path,
            )  # fmt: skip
        assert str(taken) in line
    assert peers(lone) == {}
    assert voters(lone) == "1"
    with lone.client() as client:
        assert client.set("key", "value")


# Addresses that change


def test_rqlite_818_a_node_resumes_at_another_address(wanderers: Cluster) -> None:
    """A node came back with its files at a new address, started an election and could not join.

    The cluster kept dialling its old address.
    """
    leader, node = wanderers.leader(), wanderers.follower()
    term = leader.info()["raft_term"]
    assert node.stop() == 0
    node.port = free_port()
    node.start()
    eventually(lambda: peers(leader).get(node.nid) == node.addr, what=wanderers.tails)
    with node.client() as client:
        assert eventually(lambda: client.set("key", "from there"), what=wanderers.tails)
    assert leader.info()["raft_term"] == term, "and nobody was disturbed"


def test_rqlite_695_and_1293_all_nodes_restart_at_new_addresses(wanderers: Cluster) -> None:
    """All pods came back with new IP addresses.

    The former leader dialled addresses that no longer existed (695), or one node of three was never
    reached again (1293). Here, nodes identify themselves, and the flags are only hints on where to
    dial.
    """
    with wanderers.leader().client() as client:
        client.set("key", "value")
    for node in wanderers.nodes:
        node.kill()
        node.port = free_port()
    for node in wanderers.nodes:
        others = [other.addr for other in wanderers.nodes if other is not node]
        node.start("-e", ",".join(others))
    known = {node.nid: node.addr for node in wanderers.nodes}

    def are_known() -> bool:
        return all({**peers(node), node.nid: node.addr} == known for node in wanderers.nodes)

    eventually(are_known, what=wanderers.tails)
    for node in wanderers.nodes:
        with node.client() as client:
            assert eventually(partial(client.get, "key"), what=wanderers.tails) == "value"
    assert voters(wanderers.leader()) == "1,2,3"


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
