"""On one log, keys expire at the same entries and in the same order as in release 0.8."""

import random
import time
from contextlib import ExitStack

import pytest

from tests.e2e.cluster import PATIENT, Cluster, eventually
from tests.e2e.released import PREVIOUS, released

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

PROGRAM = """
from pyraft_fast import raft

@raft.write_handler
def visit(node, key: raft.Key, seconds: float):
    node.data[key] = [len(node.data), node.random.random(), node.ttl.get(key)]
    node.set_ttl(key, node.now() + seconds)

raise SystemExit(raft.make_default_node(handlers=[visit]).run())
"""
KEYS = 6000  # more expire together than one entry removes


def write(rng, client):
    for _ in range(6):
        pipeline = client.pipeline(transaction=False)
        date_ms = int(time.time() * 1000) + 1500
        for _ in range(KEYS):
            key, other = (f"{rng.choice('aé')}{rng.randrange(KEYS)}" for _ in range(2))
            ms = rng.choice([1, 300, 1500])
            choices = [
                *[("set", key, 1, "pxat", date_ms)] * 5,
                ("set", key, 1, "px", ms),
                ("pexpire", key, ms),
                ("persist", key),
                ("unlink", key),
                ("rename", key, other),
                ("visit", key, ms / 1000),
            ]
            pipeline.execute_command(*rng.choice(choices))
        pipeline.execute(raise_on_error=False)
    eventually(lambda: not client.info("keyspace")["db0"]["expires"])


def expired_keys(subscriber):
    keys = []
    while (key := subscriber.get_message(timeout=60)["data"]) != "end":
        keys.append(key)
    return keys


def test_a_replay_and_a_mixed_cluster_expire_the_same_keys(tmp_path):
    """The oracle is a leader that runs release 0.8. A follower with today's code replays its log,
    and must announce the same expired keys in the same order."""
    (tmp_path / "program.py").write_text(PROGRAM)
    rng, made = random.Random(1), Cluster(tmp_path, 3, [str(tmp_path / "program.py")])
    channel = "__keyevent@0__:expired"
    with ExitStack() as stack:
        stack.callback(made.cleanup)
        for node in made.nodes:
            node.env = released(PREVIOUS[8])
        made.start("--digests", "all", "--notify-keyspace-events", "Ex", *PATIENT)
        old, new = made.leader(), made.follower()
        client = stack.enter_context(old.client())
        write(rng, client)
        new.kill()
        new.env = {}
        new.start()
        made.wait_ready()
        subscribers = [stack.enter_context(node.client().pubsub()) for node in (old, new)]
        for subscriber in subscribers:
            subscriber.subscribe(channel)
            assert subscriber.get_message(timeout=60)["type"] == "subscribe"
        write(rng, client)
        client.publish(channel, "end")
        theirs, ours = map(expired_keys, subscribers)
        assert len(ours) > KEYS and ours == theirs
        assert stack.enter_context(new.client()).keys() == client.keys()
        assert "differ" not in new.text() and "another outcome" not in new.text()
