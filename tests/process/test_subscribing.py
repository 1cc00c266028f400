"""Pub/sub on three real nodes: all see messages and writes in one order, whichever node leads."""

from __future__ import annotations

import threading
from typing import Any

import pytest
import redis

from tests.process.cluster import Cluster, Node, eventually

COUNTED = "redis.call('publish', 'numbers', redis.call('incr', 'n'))"


class Ear:
    """Receives the numbers from one node in a thread, until they end or the node stops."""

    def __init__(self, node: Node, protocol: int) -> None:
        self.heard: list[int] = []
        self.client = node.client(protocol=protocol, socket_timeout=30)
        self.channel = self.client.pubsub(ignore_subscribe_messages=True)
        self.channel.psubscribe("num*")
        assert self.channel.get_message(timeout=10) is None
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self) -> None:
        try:
            for message in self.channel.listen():
                if message["data"] == "end":
                    return
                self.heard.append(int(message["data"]))
        except redis.RedisError:
            return

    def end(self) -> list[int]:
        self.thread.join(30)
        assert not self.thread.is_alive()
        self.channel.close()
        self.client.close()
        return self.heard


class Voice:
    """Increments a counter and publishes its value through one node, until told to stop."""

    def __init__(self, node: Node) -> None:
        self.client = node.client()
        self.stopped = threading.Event()
        self.answered = 0
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self) -> None:
        while not self.stopped.is_set():
            try:
                self.client.eval(COUNTED, 0)
                self.answered += 1
            except redis.RedisError:
                continue  # if it took effect, its number was published too

    def end(self) -> int:
        self.stopped.set()
        self.thread.join(30)
        self.client.close()
        return self.answered


def test_all_nodes_hear_all_in_one_order_though_the_leader_dies(three: Cluster) -> None:
    leader = three.leader()
    others = [node for node in three.nodes if node is not leader]
    ears = [Ear(node, protocol) for node, protocol in zip(others, (2, 3), strict=True)]
    prefix = Ear(leader, 2)
    voices = [Voice(node) for node in others for _ in range(2)]
    eventually(lambda: min(voice.answered for voice in voices) >= 50 and prefix.heard)
    leader.kill()
    answered = [voice.answered for voice in voices]
    eventually(lambda: all(v.answered > was + 50 for v, was in zip(voices, answered, strict=True)))
    total = sum(voice.end() for voice in voices)
    with others[0].client() as client:
        last = int(str(client.get("n")))
        eventually(lambda: client.publish("numbers", "end") >= 0)
    assert last >= total
    for ear in ears:
        assert ear.end() == list(range(1, last + 1))
    heard = prefix.end()
    assert heard
    assert heard == list(range(1, len(heard) + 1))


def test_each_node_answers_how_many_of_its_own_clients_heard(three: Cluster) -> None:
    first, second, third = three.nodes
    ears: list[Any] = []
    for node, count in ((first, 1), (second, 2)):
        for _ in range(count):
            client = node.client()
            ears.append((client, client.pubsub(ignore_subscribe_messages=True)))
            ears[-1][1].subscribe("a")
            assert ears[-1][1].get_message(timeout=10) is None
    for node, count in ((first, 1), (second, 2), (third, 0)):
        with node.client() as client:
            assert client.publish("a", node.nid) == count
            eventually(lambda c=client: c.pubsub_numsub("a") == [("a", 3)])
    for client, ear in ears:
        heard = [ear.get_message(timeout=10)["data"] for _ in three.nodes]
        assert heard == [node.nid for node in three.nodes]
        ear.close()
        client.close()
    for node in three.nodes:
        eventually(lambda node=node: node.info("stats")["pubsub_channels"] == "0")


@pytest.mark.parametrize("is_killed", [True, False])
def test_a_node_that_starts_again_tells_nothing_twice(three: Cluster, is_killed: bool) -> None:
    node = three.follower()
    other = next(one for one in three.nodes if one is not node)
    with other.client() as client:
        client.publish("a", "before")
        if is_killed:
            node.kill()
        else:
            node.stop()
        for number in range(100):
            client.publish("a", f"missed {number}")
        node.start()
        ear_client = eventually(lambda: node.client() if node.answers() else None)
        ear = ear_client.pubsub(ignore_subscribe_messages=True)

        def subscribes() -> bool:
            ear.subscribe("a")
            assert ear.get_message(timeout=10) is None  # raises while the node still catches up
            return True

        eventually(subscribes, what=node.text)
        client.publish("a", "new")
        assert ear.get_message(timeout=10)["data"] == "new"
        ear.close()
        ear_client.close()
