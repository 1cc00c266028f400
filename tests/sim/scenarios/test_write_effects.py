"""A machine's write runs on one node, so it may neither read keys nor change them."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from pyraft_fast import Machine, read, write
from tests.sim.cluster import Cluster
from tests.sim.loop import running_process

CHANGES = {
    "set": lambda node: node.data.update(text="new"),
    "delete": lambda node: node.data.pop("text"),
    "field": lambda node: node.data["hash"].update(a="new"),
    "element": lambda node: node.data["list"].append("new"),
    "loop": lambda node: [one.clear() for one in node.data.values() if type(one) is not str],
    "deadline": lambda node: node.set_ttl("text", node.now() + 5),
    "handler": lambda node: node.get_handler_func("rpush")(node, ["rpush", "list", "new"]),
    "request": lambda node: node.request_async("set", "text", "new").get(),
}
READS = {
    "item": lambda node: node.data["text"],
    "missing": lambda node: node.data.get("missing"),
    "in": lambda node: "text" in node.data,
    "len": lambda node: len(node.data),
    "copy": lambda node: dict(node.data),
    "setdefault": lambda node: node.data.setdefault("text", "new"),
    "ttl": lambda node: node.ttl.get("text"),
    "check_ttl": lambda node: node.check_ttl("text"),
    "call": lambda node: node.call("hget", "hash", "a"),
    "request": lambda node: node.request("exists", "text"),
    "scan": lambda node: node.request_async("scan", "0").get(),
    "script": lambda node: node.call("eval_ro", "return redis.call('get', KEYS[1])", 1, "text"),
    "function": lambda node: node.get_handler_func("get")(node, ["get", "text"]),
}


def this_node():
    return running_process().machine.host


class Shop(Machine):
    sold: dict[str, int]

    @write
    def sell(self, change: str) -> None:
        self.sold[change] = 1
        CHANGES[change](this_node())

    @write(waits=True)  # it is tried on the caller's node first
    def sell_later(self, change: str) -> None:
        CHANGES[change](this_node())
        self.wait(0.1)

    @write
    def hide(self, change: str) -> None:
        with contextlib.suppress(RuntimeError):
            CHANGES[change](this_node())

    @write
    def look(self, way: str) -> None:
        READS[way](this_node())

    @write(waits=True)
    def look_later(self, way: str) -> None:
        READS[way](this_node())
        self.wait(0.1)

    @read
    def peek(self, way: str) -> bool:
        READS[way](this_node())
        return True

    @write
    def stamp(self) -> bool:
        return bool(this_node().now() and this_node().call("time") and self.random.random() < 1)

    @write
    def in_thread(self, is_change: bool) -> int:
        with ThreadPoolExecutor(1) as pool:
            self.sold["first"] = 7
            work = self.sold.pop if is_change else self.sold.get
            return pool.submit(work, "first").result()

    @read
    def count(self) -> int:
        return len(self.sold)


@pytest.fixture(scope="module")
def shop():
    with Cluster(machines=[Shop]) as cluster:
        client = cluster.client(cluster.follower())
        for words in ("set text old", "hset hash a old", "rpush list old"):
            client.call(*words.split())
        yield cluster


@pytest.mark.parametrize("change", CHANGES)
def test_a_write_that_changes_a_key_is_refused_and_changes_nothing(shop, change):
    client = shop.client(shop.follower())
    before = client.call("shop.count")
    for name in ("shop.sell", "shop.sell_later"):
        assert "in a field of the machine" in client.send(name, change).error
    shop.run_until(client.send("shop.hide", change).done)
    assert client.call("shop.count") == before
    for node in shop.nodes:
        commands = "get text", "ttl text", "hget hash a", "lrange list 0 -1"
        found = [shop.client(node).call(*words.split()) for words in commands]
        assert found == ["old", -1, "old", ["old"]]


@pytest.mark.parametrize("way", READS)
def test_a_write_cannot_read_keys_but_a_read_can(shop, way):
    client = shop.client(shop.follower())
    for name in ("shop.look", "shop.look_later"):
        assert "pass it as an argument" in client.send(name, way).error
    assert client.call("shop.peek", way)


def test_a_write_may_ask_its_node_for_the_time(shop):
    assert shop.client().call("shop.stamp")


def test_another_thread_may_read_the_machine_but_not_change_it(shop):
    assert shop.client().call("shop.in_thread", 0) == 7
    assert "another thread cannot change" in shop.client().send("shop.in_thread", 1).error
