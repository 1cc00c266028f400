"""Planned events never leave a client unsure whether its command took effect."""

import asyncio
from collections.abc import Callable

import pytest

from pyraft_fast.errors import ReplyError, TryAgain
from tests.sim.cluster import Client, Cluster, Node


class Counter:
    """Increments its own key through one node, until that refuses or the test is over."""

    def __init__(self, client: Client, key: str) -> None:
        self.client, self.key = client, key
        self.acknowledged = 0
        self.refusal = ""
        self.is_over = False

    async def count(self) -> None:
        """A lost connection raises, and so fails the test."""
        while not self.is_over:
            try:
                await self.client.send("incr", self.key)
            except ReplyError as error:
                self.refusal = error.code
                return
            self.acknowledged += 1
            await asyncio.sleep(0.002)


def count_during(cluster: Cluster, event: Callable[[], object]) -> list[Counter]:
    counters = [
        Counter(cluster.client(node), f"n{at}") for at, node in enumerate(cluster.nodes * 3)
    ]
    tasks = [cluster.spawn(counter.count()) for counter in counters]
    cluster.run_until(lambda: all(counter.acknowledged > 3 for counter in counters))
    event()
    cluster.run(0.02)
    for counter in counters:
        counter.is_over = True
    cluster.run_until(lambda: all(task.done() for task in tasks))
    return counters


def assert_no_doubt(cluster: Cluster, counters: list[Counter], refusing: list[Node]) -> None:
    """Assert that only these nodes refused, and that exactly the acknowledged writes happened."""
    client = cluster.client()
    for counter in counters:
        allowed = ("LOADING", "CLUSTERDOWN") if counter.client.node in refusing else ("",)
        assert counter.refusal in allowed
        assert client.call("get", counter.key) == str(counter.acknowledged)


@pytest.mark.parametrize("way", ["signal", "command"])
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_stopping_a_node_leaves_no_write_in_doubt(cluster: Cluster, role: str, way: str) -> None:
    node = getattr(cluster, role)()

    def stop() -> None:
        if way == "signal":
            node.shut_down()
        else:
            cluster.client(node).send("shutdown")
        cluster.run_until(lambda: not node.is_up)

    assert_no_doubt(cluster, count_during(cluster, stop), [node])


@pytest.mark.parametrize("size", [1, 3])
def test_stopping_all_nodes_leaves_no_write_in_doubt(size: int) -> None:
    """Each node needs the others until its last write is answered."""
    with Cluster(size) as cluster:

        def stop() -> None:
            assert cluster.client(cluster.nodes[-1]).call("raft", "shutdown", "all") == "OK"
            cluster.run_until(lambda: not cluster.running())

        counters = count_during(cluster, stop)
        for node in cluster.nodes:
            cluster.start(node)
        assert_no_doubt(cluster, counters, cluster.nodes)


def test_a_transfer_of_leadership_leaves_no_write_in_doubt(cluster: Cluster) -> None:
    def transfer() -> None:
        for _ in range(3):
            old = cluster.client()
            old.call("get", "key")  # like a transfer, a read needs a commit in the leader's term
            assert old.call("raft", "transfer") == "OK"
            assert cluster.leader() is not old.node

    assert_no_doubt(cluster, count_during(cluster, transfer), [])


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_removing_a_member_leaves_no_write_in_doubt(cluster: Cluster, role: str) -> None:
    node = getattr(cluster, role)()

    def remove() -> None:
        cluster.remove(node, via=cluster.others(node)[0])
        cluster.run_until(lambda: node.role == "removed")

    assert_no_doubt(cluster, count_during(cluster, remove), [node])


def test_calls_of_a_stopping_program_are_answered_or_refused(cluster: Cluster) -> None:
    node, futures = cluster.leader(), []
    for number in range(60):
        futures.append(node.host.request_async("incr", "n"))
        cluster.run(0.0002)
        if number == 30:
            node.shut_down()
    cluster.run_until(lambda: not node.is_up)
    assert [future.value for future in futures[:31]] == list(range(1, 32))
    assert all(isinstance(future.value, TryAgain) for future in futures[31:])
    assert cluster.client().call("get", "n") == "31"
