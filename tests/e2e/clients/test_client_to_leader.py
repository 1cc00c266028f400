"""A client of a follower sends machines' writes to the leader, and does without it if it must."""

import socket
from typing import Any

import pytest

from pyraft_fast._config.address import Address
from pyraft_fast.client import _rules as rules
from tests.e2e.cluster import Cluster, Node, eventually
from tests.e2e.faults import stopped
from tests.unit.client.ways import WAYS
from tests.unit.machines.orders import Stock

pytestmark = pytest.mark.parametrize("way", WAYS)


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy host, a slow handshake must not pass for an unreachable leader."""
    monkeypatch.setattr(rules, "LEADER_WAIT_SECONDS", 5.0)


def writes_taken_by(node: Node) -> int:
    """The number of writes that clients of ours have sent to a node."""
    with node.client() as plain:
        stats: Any = plain.info("commandstats")
    names = "cmdstat_stock.put", "cmdstat_raft.once"
    return sum(stats[name]["calls"] for name in names if name in stats)


def test_writes_go_to_the_leader_unless_reads_are_weak(shop: Cluster, way: str) -> None:
    leader, follower = shop.leader(), shop.follower()
    with WAYS[way](follower.addr) as client:
        assert [client.call(Stock, "put", "pen") for _ in range(10)] == [*range(1, 11)]
        assert (writes_taken_by(follower), writes_taken_by(leader)) == (1, 9)

    with WAYS[way](follower.addr, reads="local") as client:
        for count in range(11, 21):
            assert client.call(Stock, "put", "pen") == count
            assert client.call(Stock, "all") == {"pen": count}
        assert (writes_taken_by(follower), writes_taken_by(leader)) == (11, 9)


def test_a_weak_default_of_the_node_keeps_writes_there(shop: Cluster, way: str) -> None:
    follower = shop.follower()
    assert follower.stop() == 0
    follower.start(*follower.flags, "--reads", "max-age:60000")
    shop.wait_ready()
    with WAYS[way](follower.addr) as client:
        for count in range(1, 11):
            assert client.call(Stock, "put", "pen") == count
            assert client.call(Stock, "all") == {"pen": count}
        assert writes_taken_by(follower) == 10


def test_a_hung_leader_is_left_as_soon_as_it_is_replaced(shop: Cluster, way: str) -> None:
    """The write would time out if the client waited for its `silence`."""
    leader = shop.leader()
    with WAYS[way](shop.follower().addr, timeout=60, silence=600) as client:
        assert [client.call(Stock, "put", "pen") for _ in range(2)] == [1, 2]
        assert writes_taken_by(leader) == 1
        with stopped(leader.pid, leader.consensus_pid()):
            assert client.call(Stock, "put", "pen") == 3

        # The old leader now finds that write in its socket, and must not repeat it.
        eventually(lambda: writes_taken_by(leader) == 2)
        successor = shop.leader()
        before = writes_taken_by(successor)
        assert client.call(Stock, "put", "pen") == 4
        assert successor is leader or writes_taken_by(successor) == before + 1


def test_a_leader_that_cannot_be_reached_is_tried_once(
    shop: Cluster, way: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its announced address leads to a socket that never answers."""
    follower = shop.follower()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = Address(*silent.getsockname())
        monkeypatch.setattr(rules.ClusterState, "_leader_in", lambda *_: address)
        monkeypatch.setattr(rules, "LEADER_WAIT_SECONDS", 0.2)
        with WAYS[way](follower.addr) as client:
            assert [client.call(Stock, "put", "pen") for _ in range(10)] == [*range(1, 11)]
            assert writes_taken_by(follower) == 10
        silent.setblocking(False)
        silent.accept()[0].close()
        with pytest.raises(BlockingIOError):
            silent.accept()
