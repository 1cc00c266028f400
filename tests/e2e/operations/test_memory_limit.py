"""Three nodes with little memory stay below their limit and hold the same keys."""

import itertools
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import redis

from pyraft_fast._base.limits import MIB
from tests.e2e.cluster import Cluster, Node, cluster, eventually

FULL = (redis.OutOfMemoryError,)  # until a node has measured its memory again
VALUE = "v" * 1000
ROOM = 24 * MIB  # for data, on top of what an empty node uses


@pytest.fixture
def three(tmp_path: Path) -> Iterator[Cluster]:
    with cluster(tmp_path, 3, "--digests", "all") as made:
        yield made


def limit(made: Cluster, room: int, policy: str) -> int:
    """Set maxmemory so that each node has `room` bytes for data, and return the limit."""
    for node in made.running():
        with node.client() as client:
            client.dbsize()  # a read makes the node catch up, so that all hold the same data
    most = room + max(int(node.info("memory")["used_memory"]) for node in made.running())
    for node in made.running():
        with node.client() as client:
            client.execute_command("CONFIG", "SET", "maxmemory", most, "maxmemory-policy", policy)
    return most


def share(node: Node, most: int) -> float:
    return int(node.info("memory")["used_memory"]) / most


class Writer(threading.Thread):
    """Sets new keys on any node that answers, and tracks memory use."""

    def __init__(self, made: Cluster, most: int) -> None:
        super().__init__()
        self.made = made
        self.most = most
        self.written = 0
        self.highest = 0.0
        self.refused: list[str] = []
        self.is_over = False

    def run(self) -> None:
        for turn in itertools.count():
            if self.is_over:
                return
            running = self.made.running()
            node = running[turn % len(running)]
            try:
                with node.client() as client, client.pipeline(transaction=False) as pipe:
                    for at in range(1000):
                        pipe.set(f"{turn}:{at}", VALUE)
                    pipe.execute()
                self.highest = max(self.highest, share(node, self.most))
                self.written += 1000
            except redis.OutOfMemoryError as error:
                self.refused.append(str(error))
            except redis.RedisError, OSError:
                continue  # it was killed, or there is no leader


def equal(made: Cluster) -> Callable[[], bool]:
    """Whether all nodes hold the same keys."""

    def look() -> bool:
        found = []
        for node in made.running():
            with node.client() as client:
                found.append(sorted(client.scan_iter(count=1000)))
        return all(keys == found[0] for keys in found)

    return look


def test_nodes_stay_below_their_limit_and_equal_when_the_leader_dies(three: Cluster) -> None:
    most = limit(three, ROOM, "allkeys-lru")
    writer = Writer(three, most)
    writer.start()
    try:
        eventually(lambda: writer.written > 40_000, what=three.tails)
        leader = three.leader()
        leader.kill()
        before = writer.written
        eventually(lambda: writer.written > before + 40_000, what=three.tails)
    finally:
        writer.is_over = True
        writer.join()
    assert not writer.refused, writer.refused[:3]
    assert writer.highest < 1.05 + 16 * MIB / most  # the bound in docs/limits.md
    leader.start()
    three.wait_ready()
    eventually(lambda: all(share(node, most) < 1 for node in three.nodes[:2]))
    eventually(equal(three))
    with three.leader().client() as client:
        assert 5_000 < client.dbsize() < 24_000
        assert int(three.leader().info("stats")["evicted_keys"]) > 0


def test_a_limit_below_the_used_memory_refuses_writes_or_evicts_keys(three: Cluster) -> None:
    first, second, _ = three.nodes
    with first.client() as client, second.client() as other:
        for turn in range(10):
            client.mset({f"{turn}:{at}": VALUE for at in range(1000)})
        client.set("kept", 1)
        limit(three, -5 * MIB, "noeviction")
        for one in (client, other):
            with pytest.raises(redis.OutOfMemoryError):
                one.set("k", VALUE)
            assert one.get("kept") == "1"
        client.flushall()
        eventually(lambda: other.set("k", VALUE), ignoring=FULL)
        eventually(lambda: client.mset({f"{at}": VALUE for at in range(10_000)}), ignoring=FULL)
        limit(three, -5 * MIB, "allkeys-lfu")
        eventually(lambda: 1000 < client.dbsize() < 9000)
        eventually(lambda: client.set("k", VALUE), ignoring=FULL)
        eventually(equal(three))
