"""WATCH between clients of several nodes, while their leader is killed."""

from __future__ import annotations

import itertools
import threading
from typing import Any

import pytest
import redis

from tests.process.cluster import Cluster, Node, eventually

EACH = 60  # increments per client


def count_up(node: Node, name: str, done: list[str], enough: threading.Event) -> None:
    """Keep incrementing `n`, each time with a unique marker in the same transaction."""
    number, attempts = 0, itertools.count()
    with node.client(socket_timeout=10) as client:
        while number < EACH or not enough.is_set():
            mark = f"{name}:{next(attempts)}"  # a failed attempt may have stored its marker

            def add_one(pipe: Any, mark: str = mark) -> None:
                seen = int(pipe.get("n") or 0)
                pipe.multi()
                pipe.set("n", seen + 1)
                pipe.set(mark, seen)

            try:
                client.transaction(add_one, "n")
            except redis.RedisError:
                continue  # if it took effect, its marker is there and counts once
            done.append(mark)
            number += 1


IN_PLACE = (  # one client creates a value, and another changes it in place
    ("RPUSH key a", "RPUSH key b"),
    ("RPUSH key a b", "LPOP key"),
    ("HSET key a 1", "HSET key a 2"),
    ("SADD key a", "SADD key b"),
    ("SADD key a b", "SPOP key"),
    ("ZADD key 1 a", "ZADD key 2 a"),
    ("XADD key 1-1 a b", "XADD key 2-1 a b"),
)


def test_what_another_client_changes_in_place_counts(three: Cluster) -> None:
    first, second, _ = three.nodes
    with first.client() as watcher, second.client() as other, watcher.pipeline() as pipe:
        for made, changed in IN_PLACE:
            watcher.delete("key")
            watcher.execute_command(*made.split())
            pipe.watch("key")
            other.execute_command(*changed.split())
            pipe.multi()
            pipe.set("done", changed)
            with pytest.raises(redis.WatchError):
                pipe.execute()


def test_no_increment_is_lost_when_the_leader_is_killed(three: Cluster) -> None:
    leader = three.leader()
    done: list[str] = []
    enough = threading.Event()
    others = [node for node in three.nodes if node is not leader]
    threads = [
        threading.Thread(target=count_up, args=(node, f"mark:{at}", done, enough))
        for at, node in enumerate([*others, *others])
    ]
    for thread in threads:
        thread.start()
    eventually(lambda: len(done) > EACH, what=three.tails)
    leader.kill()
    before = len(done)
    eventually(lambda: len(done) > before + EACH, what=three.tails)
    enough.set()
    for thread in threads:
        thread.join(60)
        assert not thread.is_alive()
    leader.start()

    def marks(node: Node) -> tuple[int, list[int]]:
        with node.client(decode_responses=True) as client:
            names = client.keys("mark:*")
            assert set(done) <= set(names)
            return int(client.get("n")), sorted(map(int, client.mget(names)))

    three.wait_ready()
    for node in three.nodes:
        total, seen = marks(node)
        assert seen == list(range(total)), "each value was seen by one increment"
