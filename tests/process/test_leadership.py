"""Leaders that stop, hand over or are cut off, and followers that have fallen far behind."""

from __future__ import annotations

import hashlib
import os
import signal
import threading
import time
from collections.abc import Callable
from pathlib import Path

import pytest
import redis

from pyraft_fast.limits import APPEND_BYTES_MAX, INFLIGHT_BYTES_MAX, KIB, MIB
from tests.process.cluster import WAIT_SECONDS, Cluster, Node, cluster, eventually, here
from tests.process.faults import LOG_KEPT_ENTRIES, stopped
from tests.process.scene import ANSWER_SECONDS_MAX
from tests.samples import THINK_SECONDS

NO_MAJORITY = ("ClusterDownError:", "TryAgainError:", "UNCERTAIN")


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


class Load:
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


def both(node: Node, number: int) -> None:
    """Send a signal to both processes of a node."""
    for pid in (node.consensus_pid(), node.pid):
        os.kill(pid, number)


def test_sigterm_of_the_leader_under_load_is_seen_by_nobody(three: Cluster) -> None:
    leader = three.leader()
    others = [node for node in three.nodes if node is not leader]
    load = Load(others)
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
    load = Load(others)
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


def test_transfer_moves_leadership_to_who_is_named(patient: Cluster) -> None:
    for node in patient.nodes:
        eventually(node.is_ready, what=patient.tails)
    leader, follower = patient.leader(), patient.follower()
    load = Load(patient.nodes, each=1)
    load.goes_on(20, patient.tails)
    with patient.nodes[0].client() as client:
        assert client.execute_command("raft", "transfer", follower.nid)
    eventually(lambda: follower.role() == "leader", what=patient.tails)
    assert patient.leader() is follower
    load.goes_on(20, patient.tails)
    # Any node forwards the request. Without a target, the most up-to-date node takes over.
    with leader.client() as client:
        assert client.execute_command("raft", "transfer")
        eventually(lambda: follower.role() == "follower", what=patient.tails)
        patient.leader()
        with pytest.raises(redis.ResponseError, match="nobody"):
            client.execute_command("raft", "transfer", "nobody")
    load.goes_on(20, patient.tails)
    assert load.stop() == []


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_node_without_a_majority_says_so_in_time_and_recovers(three: Cluster, role: str) -> None:
    alone = three.leader() if role == "leader" else three.follower()
    with alone.client() as client:
        client.set("before", "1")
    others = [node for node in three.nodes if node is not alone]
    for node in others:
        both(node, signal.SIGSTOP)
    answers: dict[str, tuple[float, str]] = {}

    def ask(*words: str) -> None:
        began = time.monotonic()
        with alone.client() as client:
            try:
                said = repr(client.execute_command(*words))
            except (redis.exceptions.ClusterDownError, redis.exceptions.TryAgainError) as error:
                said = f"{type(error).__name__}: {error}"  # redis-py drops their error codes
            except redis.RedisError as error:
                said = str(error)
        answers[words[0]] = (time.monotonic() - began, said)

    for _ in range(2 if role == "leader" else 1):  # at once, and after it notices it is alone
        asked = [("set", "during", "2"), ("get", "before"), ("ping",), ("info", "raft")]
        threads = [threading.Thread(target=ask, args=words) for words in asked]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(WAIT_SECONDS)
        for word in ("set", "get"):
            seconds, said = answers[word]
            assert seconds < here(ANSWER_SECONDS_MAX), answers
            assert said.split()[0] in NO_MAJORITY, answers
        assert answers["get"][1].split()[0] != "UNCERTAIN", "a read changes nothing"
        assert answers["ping"][1] in ("True", "'PONG'")
        assert answers["info"][0] < here(1)
    if role == "leader":
        assert answers["set"][1].startswith("ClusterDownError"), "it was never sent"
    assert alone.role() == "candidate"
    for node in others:
        both(node, signal.SIGCONT)
    with alone.client() as client:
        assert eventually(lambda: client.set("after", "3"), what=three.tails)
        assert client.get("before") == "1"
    for node in others:
        with node.client() as client:
            assert eventually(lambda c=client: c.get("after") == "3")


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


def test_a_stopped_follower_slows_nobody_and_costs_a_bounded_window(patient: Cluster) -> None:
    """The leader acknowledges several times as much as it sends ahead to the paused follower."""
    leader, follower = patient.leader(), patient.follower()
    count, value = 5 * INFLIGHT_BYTES_MAX // MIB, "v" * MIB

    def peer() -> dict[str, str]:
        lines = [line for name, line in leader.info().items() if name.startswith("raft_peer")]
        found = [dict(pair.split("=", 1) for pair in line.split(",")) for line in lines]
        return next(fields for fields in found if fields["nid"] == follower.nid)

    with stopped(follower.pid, follower.consensus_pid()), leader.client() as client:
        for number in range(count):
            assert client.set(f"key{number % 10}", value)
        # The leader reports on its peers once a second, so the figure may not be there yet.
        eventually(lambda: int(peer().get("lag", 0)) >= count, what=patient.tails)
        assert int(peer()["inflight_bytes"]) < INFLIGHT_BYTES_MAX + APPEND_BYTES_MAX + KIB
        assert int(peer()["queued_bytes"]) < INFLIGHT_BYTES_MAX + 2 * APPEND_BYTES_MAX
    eventually(lambda: peer()["lag"] == "0", what=patient.tails)
    assert patient.leader() is leader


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
        load = Load(three.running(), each=4)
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
