"""The leader of either group is killed at each step of a move, while clients write."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import count, product

import pytest
import redis

from pyraft_fast.client import Client
from tests.e2e.cluster import Cluster, eventually
from tests.e2e.groups.nodes import groups

pytestmark = pytest.mark.smoke

STEPS = ("export", "import", "put", "freeze", "take", "finish", "drop")
AT_TARGET = ("import", "put", "take")


def count_up(made, key, over):
    with Client(made[0].addr, timeout=120) as client:
        expected = 0
        while not over.wait(0.02):
            expected += 1
            assert client.command("INCR", key) == expected
    return expected


def add_members(made, over):
    """Add set members until `over` is set. redis-py retries writes, so they must be idempotent."""
    added = set()
    with made.client() as client:
        for number in count():
            with contextlib.suppress(redis.RedisError, redis.exceptions.RedisClusterException):
                client.sadd("members", number)
                added.add(str(number))
            if over.wait(0.02):
                break
    return added


def move_and_kill(made, source, step, victim):
    actor = 1 - source if step in AT_TARGET else source
    order = made.folder / f"group{actor}" / f"die at {step}"
    eventually(lambda: not made[1 - source].info("keyspace"))
    group = made.groups[victim]
    order.write_text("" if victim == actor else str(group.leader().pid))
    with contextlib.suppress(redis.ConnectionError):  # the node that we ask may be the victim
        made.begin_move(source, 1 - source, 0, 16383)
    eventually(lambda: len(group.running()) == 2, what=made.tails)
    assert made.outcome(source)["state"] == "success", made.tails()
    next(node for node in group.nodes if node not in group.running()).start()
    made.wait_for_map()


@pytest.mark.long
def test_nothing_is_lost_or_done_twice(tmp_path):
    over = threading.Event()
    with groups(tmp_path, 0, "--digests=all", size=3) as made, ThreadPoolExecutor() as pool:
        for _ in range(2):
            made.add(program=("-m", "tests.e2e.groups.dying_node"))
        made.wait_for_map()
        made.ask(0, "SET", "resting", 1)
        counters = {key: pool.submit(count_up, made, key, over) for key in "ab"}
        members = pool.submit(add_members, made, over)
        try:
            for turn, (step, at_target) in enumerate(product(STEPS, (0, 1))):
                move_and_kill(made, turn % 2, step, (turn + at_target) % 2)
        finally:
            over.set()
        for key, counter in counters.items():
            assert 0 < counter.result() == int(made.ask(0, "GET", key))
        assert set() < members.result() <= set(made.ask(0, "SMEMBERS", "members"))
        assert made.ask(0, "DBSIZE") == 4


@pytest.mark.long
def test_a_running_cluster_becomes_group_0(tmp_path):
    over = threading.Event()
    with groups(tmp_path, 0, size=3) as made, ThreadPoolExecutor() as pool:
        made.groups.append(Cluster(tmp_path / "old", 3))
        last = made.groups[0].start().nodes[-1]
        counter = pool.submit(count_up, made, "a", over)
        try:
            eventually(lambda: made.ask(0, "GET", "a"))
            last.stop()
            last.start(*last.flags, "--group=0", "--groups=2")
            made.add()
            made.wait_for_map(2)
            moved_at = made.ask(1, "GET", "a")
            eventually(lambda: counter.done() or made.ask(1, "GET", "a") != moved_at)
        finally:
            over.set()
        assert counter.result() == int(made.ask(1, "GET", "a"))
