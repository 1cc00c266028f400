"""Planned events never leave a client unsure whether its command took effect.

The tests stop real nodes in every way, under load. Other events are in tests/sim/scenarios/.
"""

import signal
import threading
import time
from collections.abc import Callable
from pathlib import Path

import pytest
import redis

from pyraft_fast._server.process.shutdown import SILENT_SECONDS
from pyraft_fast.errors import TryAgain
from pyraft_fast.node import RaftNode
from tests.e2e.cluster import WAIT_SECONDS, Cluster, Node, eventually, free_port
from tests.support.samples import THINK_SECONDS, sample

COUNTERS = 8  # clients per node, each with its own counter
CLEAR = (redis.exceptions.BusyLoadingError, redis.exceptions.ClusterDownError)  # it had no effect
NOT_SENT = "connecting to"  # in an error: the command was never sent
END = 200  # a client gives up after this many refusals


class Counter(threading.Thread):
    """Increments a counter on one node and records the replies, until it is refused for good."""

    def __init__(self, node: Node, name: str) -> None:
        super().__init__(daemon=True)
        self.key = f"{name}@{node.nid}"
        self.node = node
        self.acknowledged = 0
        self.refused = 0
        self.doubts: list[str] = []
        self.over = threading.Event()
        self.start()

    def run(self) -> None:
        # A stopping node closes idle connections, and the next command may cross that. This is no
        # doubt if the node then stays away; `check` shows that the command did not run.
        crossed: list[str] = []
        answered_at = time.monotonic()
        with self.node.client() as client:
            while not self.over.is_set() and self.refused < END:
                was_idle = time.monotonic() - answered_at > SILENT_SECONDS
                try:
                    client.incr(self.key)
                    answered_at = time.monotonic()
                    self.doubts += crossed
                    self.acknowledged += 1
                    self.over.wait(COUNTERS * THINK_SECONDS)
                except CLEAR:
                    self.refused += 1
                except redis.RedisError as error:
                    if NOT_SENT not in str(error):
                        may_cross = was_idle and isinstance(error, redis.ConnectionError)
                        found = crossed if may_cross else self.doubts
                        found.append(f"{type(error).__name__}: {error}")
                    self.refused += 1
                    time.sleep(0.001)  # or it would starve the other threads


def counted(nodes: list[Node], event: Callable[[], object]) -> list[Counter]:
    """Run `event` under load, assert that no outcome is unknown, and return the counters."""
    counters = [Counter(node, f"c{n}") for node in nodes for n in range(COUNTERS)]
    eventually(lambda: all(counter.acknowledged > 10 for counter in counters))
    event()
    # A counter gives up if its node is gone. The others go on, even after a refusal.
    marks = {c: c.acknowledged + 10 for c in counters}
    eventually(lambda: all(c.acknowledged > mark or not c.is_alive() for c, mark in marks.items()))
    for counter in counters:
        counter.over.set()
        counter.join(60)
    assert [doubt for counter in counters for doubt in counter.doubts] == []
    return counters


def check(counters: list[Counter], node: Node) -> None:
    """Assert that each counter equals the number of its acknowledged increments."""
    with node.client() as client:
        found = {counter.key: int(client.get(counter.key)) for counter in counters}
    assert found == {counter.key: counter.acknowledged for counter in counters}


def shut_down(node: Node) -> None:
    with node.client() as client:
        client.shutdown()
    assert node.process is not None
    assert node.process.wait(WAIT_SECONDS) == 0


STOPS = {
    "SIGTERM": lambda node: node.stop(),
    "Ctrl-C": lambda node: node.stop(signal.SIGINT),
    "SHUTDOWN": shut_down,
}


@pytest.mark.parametrize(
    ("who", "way"),
    sample(
        2,
        [
            *(("leader", "SIGTERM"), ("follower", "Ctrl-C"), ("leader", "SHUTDOWN")),
            *(("follower", "SIGTERM"), ("leader", "Ctrl-C"), ("follower", "SHUTDOWN")),
        ],
    ),
)
def test_stopping_a_node_leaves_no_write_in_doubt(three: Cluster, who: str, way: str) -> None:
    node = getattr(three, who)()
    other = next(each for each in three.nodes if each is not node)
    counters = counted([node, other], lambda: STOPS[way](node))
    check(counters, other)


def test_stopping_a_single_node_leaves_no_write_in_doubt(node: Node) -> None:
    node.start()
    eventually(node.answers)
    counters = counted([node], node.stop)
    node.start()
    eventually(node.answers)
    check(counters, node)


def test_stopping_all_nodes_leaves_no_write_in_doubt(three: Cluster) -> None:
    """Each node needs the others until its last write is answered."""

    def stop() -> None:
        with three.follower().client() as client:
            assert client.execute_command("RAFT", "SHUTDOWN", "ALL")
        for node in three.nodes:
            assert node.process is not None
            assert node.process.wait(WAIT_SECONDS) == 0

    counters = counted(three.nodes, stop)
    for node in three.nodes:
        node.start()
    three.wait_ready()
    check(counters, three.nodes[0])


def test_calls_of_the_program_itself_are_answered_or_refused(tmp_path: Path) -> None:
    node = RaftNode("1", f"127.0.0.1:{free_port()}", folder=str(tmp_path))
    node.start()
    eventually(lambda: node.request("incr", "n") == 1)
    told: list[object] = []

    def count() -> None:
        while not told or isinstance(told[-1], int):
            told.append(node.request("incr", "n"))

    threads = [threading.Thread(target=count) for _ in range(4)]
    for thread in threads:
        thread.start()
    eventually(lambda: len(told) > 100)
    late = [node.request_async("incr", "n") for _ in range(100)]
    node.shutdown()
    assert node.join(60)
    for thread in threads:
        thread.join(60)
    told += [future.value for future in late]
    refused = [answer for answer in told if not isinstance(answer, int)]
    assert refused and all(isinstance(answer, TryAgain) for answer in refused), refused
    node.start()
    try:
        assert int(node.request("get", "n")) == 1 + len(told) - len(refused)
    finally:
        node.shutdown()
        node.join()
