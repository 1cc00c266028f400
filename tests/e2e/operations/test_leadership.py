"""Signals to a leader, and values and snapshots that pass through real pipes and files."""

import hashlib
import os
import signal
import threading
from collections.abc import Callable
from pathlib import Path

import redis

from tests.e2e.cluster import WAIT_SECONDS, Cluster, Node, cluster, eventually
from tests.e2e.faults import LOG_KEPT_ENTRIES
from tests.support.samples import THINK_SECONDS


class Writer(threading.Thread):
    """A client that writes one key after another to one node, and records the replies."""

    def __init__(self, node: Node, name: str) -> None:
        super().__init__(daemon=True)
        self.node = node
        self.name = name
        self.acknowledged: list[str] = []
        self.errors: list[str] = []
        self.over = threading.Event()
        self.start()

    def run(self) -> None:
        with self.node.client() as client:
            number = 0
            while not self.over.is_set():
                number += 1
                key = f"{self.name}:{number}"
                try:
                    client.set(key, number)
                    self.acknowledged.append(key)
                except redis.RedisError as error:
                    self.errors.append(f"{type(error).__name__}: {error}")
                self.over.wait(THINK_SECONDS)


class WriterGroup:
    """Several writers on some nodes."""

    def __init__(self, nodes: list[Node], each: int = 3) -> None:
        self.writers = [Writer(node, f"{node.nid}-{n}") for node in nodes for n in range(each)]

    def goes_on(self, count: int, what: Callable[[], str]) -> None:
        """Wait until every writer has had `count` more writes acknowledged."""
        marks = [len(writer.acknowledged) + count for writer in self.writers]
        for writer, mark in zip(self.writers, marks, strict=True):
            eventually(lambda w=writer, m=mark: len(w.acknowledged) >= m, what=what)

    def stop(self) -> list[str]:
        """Stop the writers, and return all errors that they got."""
        for writer in self.writers:
            writer.over.set()
        for writer in self.writers:
            writer.join(WAIT_SECONDS)
            assert not writer.is_alive()
        return [error for writer in self.writers for error in writer.errors]

    def missing(self, node: Node) -> list[str]:
        """Acknowledged keys that a node does not have."""
        keys = [key for writer in self.writers for key in writer.acknowledged]
        with node.client() as client:
            held = client.mget(keys)
        wanted = [key.partition(":")[2] for key in keys]
        return [key for key, have, want in zip(keys, held, wanted, strict=True) if have != want]


def test_sigterm_of_the_leader_under_load_is_seen_by_nobody(three: Cluster) -> None:
    leader = three.leader()
    others = [node for node in three.nodes if node is not leader]
    load = WriterGroup(others)
    load.goes_on(50, three.tails)
    assert leader.stop(signal.SIGTERM) == 0
    load.goes_on(50, three.tails)
    errors = load.stop()
    heir = three.leader()
    assert heir is not leader
    assert errors == []
    for node in others:
        assert load.missing(node) == []
    assert "Traceback" not in leader.text()


def test_kill_9_of_the_leader_under_load_loses_nothing(three: Cluster) -> None:
    leader = three.leader()
    others = [node for node in three.nodes if node is not leader]
    load = WriterGroup(others)
    load.goes_on(50, three.tails)
    leader.kill()
    load.goes_on(50, three.tails)
    errors = load.stop()
    assert three.leader() is not leader
    assert errors == []
    for node in others:
        assert load.missing(node) == []
    leader.start()
    eventually(lambda: load.missing(leader) == [], what=three.tails)


def test_a_value_larger_than_the_ring_reaches_every_node(patient: Cluster) -> None:
    value = os.urandom(1 << 20) * 10  # the ring has 8 MiB
    wanted = hashlib.sha256(value).hexdigest()
    leader = patient.leader()
    terms = {node.info()["raft_term"] for node in patient.nodes}
    with patient.follower().client(decode_responses=False, socket_timeout=30) as client:
        eventually(lambda: client.set("large", value))  # may be slow on a busy machine
    for node in patient.nodes:
        with node.client(decode_responses=False, socket_timeout=30) as client:
            assert hashlib.sha256(client.get("large")).hexdigest() == wanted
    with patient.follower().client() as client:
        assert client.set("small", "after it")
    assert patient.leader() is leader
    assert {node.info()["raft_term"] for node in patient.nodes} == terms


def test_a_follower_that_fell_behind_the_log_gets_a_snapshot(tmp_path: Path) -> None:
    with cluster(tmp_path, 3, "--log-max", "300", "--fsync", "never") as three:
        leader, absent = three.leader(), three.follower()
        with leader.client() as client:
            client.set("first", "1")
            client.rpush("list", "a", "b")
            client.set("expires", "x", ex=1000)
        eventually(
            lambda: absent.info()["raft_applied_index"] == leader.info()["raft_applied_index"]
        )
        behind = int(absent.info()["raft_applied_index"])
        assert absent.stop() == 0
        load = WriterGroup(three.running(), each=4)
        load.goes_on(450, three.tails)
        # Writes that arrive together share an entry, so their number says little about the log.
        for node in three.running():
            eventually(
                lambda n=node: int(n.info()["raft_snapshot_index"]) > behind + LOG_KEPT_ENTRIES,
                what=three.tails,
            )
        assert load.stop() == []
        with leader.client() as client:
            client.rpush("list", "c")
            wanted = client.dbsize()
        absent.start()
        eventually(lambda: absent.client().dbsize() == wanted, what=three.tails)
        assert load.missing(absent) == []
        with absent.client() as client:
            assert client.lrange("list", 0, -1) == ["a", "b", "c"]
            assert 0 < client.ttl("expires") <= 1000
        assert "snapshot" in absent.text(), absent.text()
        # The data that it received must survive a restart.
        assert absent.stop() == 0
        absent.start()
        eventually(lambda: absent.client().dbsize() == wanted, what=three.tails)
        assert load.missing(absent) == []
