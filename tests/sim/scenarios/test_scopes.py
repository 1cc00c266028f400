"""A restricted user sees and changes only its own keys, by whatever way."""

from collections.abc import Iterator
from typing import Any

import pytest

from pyraft_fast import Machine, RaftNode, converts, raft, read, write
from pyraft_fast.errors import ReplyError
from pyraft_fast.worker.idle import idle
from pyraft_fast.worker.waiting import Wait, may_wait
from tests.sim.cluster import Client, Cluster

RULES = "~shop:*", "%R~prices:*", "%W~drop:*", "&shop:*", "+@all", "-@admin", "-@dangerous", "+keys"
READABLE = ["prices:all", "prices:pen", "shop:a"]


class Ledger(Machine):
    total: int = 0

    @write
    def add(self) -> None:
        self.total += 1

    @read
    def get(self) -> int:
        return self.total


def use(node: Any, way: str, key: str) -> Any:
    match way:
        case "get":
            return node.data.get(key)
        case "index":
            return node.data[key]
        case "in":
            return key in node.data
        case "ttl":
            return node.ttl.get(key)
        case "check":
            return node.check_ttl(key)
        case "setdefault":
            return node.data.setdefault(key, "new")
        case "set":
            node.data[key] = "new"
        case "update":
            node.data.update({key: "new"})
        case "pop":
            return node.data.pop(key, None)
        case "expire":
            node.set_ttl(key, node.now() + 100)
        case "walk":
            return list(node.data)
        case "values":
            return list(node.data.values())
        case "clear":
            node.data.clear()
        case _ if way.startswith("request "):
            return node.request(*way.split()[1:], *key.split())
        case _ if way.startswith("function "):
            name = way.split()[1]
            return node.get_handler_func(name)(node, [name, *key.split()])
        case _ if way.startswith("entry "):
            name = way.split()[1]
            return node.get_handler(name)[0](node, [name, *key.split()])
        case _:
            return node.call(*way.split(), *key.split())
    return "done"


@raft.write_handler
def change(node: Any, own: raft.Key, way: str, key: str) -> Any:
    return use(node, way, key)


@raft.read_handler
def look(node: Any, own: raft.Key, way: str, key: str) -> Any:
    return use(node, way, key)


@may_wait
@raft.callers_database
@raft.write_handler
def take(node: Any, jobs: raft.Key, key: str) -> Any:
    if jobs not in node.data:
        return Wait([jobs], words=["take", jobs, key])
    return [node.data.pop(jobs), node.data.get(key)]


@idle(lambda node, words: node.data.get(words[2]))
def peek(node: Any, words: list[str]) -> Any:
    """PEEK key other: returns the other key."""
    return node.data.get(words[2])


def prepare(node: RaftNode) -> None:
    node.worker.handler["peek"] = [peek, "we", 2, 2]


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    flags = {"handlers": [change, look, take], "machines": [Ledger], "digests": "all"}
    with Cluster(prepare=prepare, **flags) as made:
        admin = made.client()
        admin.call("mset", "salary", 9000, "shop:a", 1, "prices:pen", 2, "drop:box", 3)
        admin.call("hset", "prices:all", "pen", 2)
        admin.call("acl", "setuser", "shop", "on", ">word", *RULES)
        yield made
        made.run(1)
        assert not any(node.info["last_repair"] for node in made.running())


def log_in(cluster: Cluster) -> Client:
    client = cluster.client(cluster.follower())
    client.call("auth", "shop", "word")
    return client


def test_lists_of_keys_leave_out_those_that_the_user_may_not_read(cluster: Cluster) -> None:
    cluster.client().call("mset", *(f"session:{n // 2}" for n in range(4000)))
    shop, scan = log_in(cluster), ("scan", 0, "count", 9999)
    assert sorted(shop.call("keys", "*")) == sorted(shop.call(*scan)[1]) == READABLE
    assert {shop.call("randomkey") for _ in range(40)} == {*READABLE}
    for name in ("eval", "eval_ro"):
        assert sorted(shop.call(name, "return redis.call('keys', '*')", 0)) == READABLE
        assert shop.call(name, "return redis.call('randomkey')", 0) in READABLE
        script = "return redis.call('scan', 0, 'count', 9999)[2]"
        assert sorted(shop.call(name, script, 0)) == READABLE
    for name in ("change", "look"):
        for way in ("keys", "request keys", "function keys"):
            assert sorted(shop.call(name, "shop:a", way, "*")) == READABLE
    for other in (["get", "shop:a"], ["set", "shop:a", 2]):
        for words in (["multi"], other, scan):
            shop.call(*words)
        assert sorted(shop.call("exec")[1][1]) == READABLE
    shop.call("select", 1)
    cluster.client().call("move", "salary", 1)
    assert (shop.call("keys", "*"), shop.call("randomkey")) == ([], None)


ALLOWED = {
    "get": "shop:a prices:pen", "index": "shop:a prices:pen", "in": "shop:a prices:pen drop:box",
    "ttl": "shop:a prices:pen", "check": "shop:a prices:pen", "setdefault": "shop:a prices:pen",
    "strlen": "shop:a prices:pen drop:box", "memory usage": "shop:a prices:pen drop:box",
    "request get": "shop:a prices:pen", "function get": "shop:a prices:pen",
    "request look shop:a get": "shop:a prices:pen", "set": "shop:a drop:box",
    "update": "shop:a drop:box", "expire": "shop:a drop:box", "pop": "shop:a",
    "getdel": "shop:a", "del": "shop:a drop:box", "walk": "", "values": "", "clear": "",
}  # fmt: skip


def test_a_handler_uses_only_its_users_keys(cluster: Cluster) -> None:
    shop = log_in(cluster)
    for way, allowed in ALLOWED.items():
        for key in ("shop:a", "prices:pen", "drop:box", "salary"):
            error = shop.send("change", "shop:a", way, key).error
            assert error.partition(" ")[0] == ("" if key in allowed else "NOPERM"), (way, key)
    for way in ("get", "in", "request get", "function get", "entry get", "strlen"):
        assert "NOPERM" in shop.send("look", "shop:a", way, "salary").error
    for way in ("flushall", "swapdb 0 1", "sort shop:list by sal*", "tget /a"):
        assert "could use any" in shop.send("change", "shop:a", way, "").error
    for way in (
        "request ledger.get",
        "function ledger.add",
        "entry ledger.get",
        "entry ledger.add",
    ):
        assert "'ledger'" in shop.send("change", "shop:a", way, "").error
    for _ in range(20):  # until it is tried without the log
        shop.call("peek", "shop:a", "prices:pen")
    assert "NOPERM" in shop.send("peek", "shop:a", "salary").error

    admin = cluster.client(shop.node)
    assert admin.call("change", "shop:a", "get", "salary") == "9000"
    assert "'handler', 'object', 'salary', 'username', 'shop'" in str(admin.call("acl", "log", 1))


def test_a_write_handler_cannot_fetch_a_container_that_it_may_only_read(cluster: Cluster) -> None:
    shop = log_in(cluster)
    assert "node.call" in shop.send("change", "shop:a", "get", "prices:all").error
    assert shop.call("change", "shop:a", "hvals", "prices:all") == ["2"]
    assert shop.call("look", "shop:a", "get", "prices:all") == ["pen", "2"]


def test_a_selector_gives_keys_to_one_handler_alone(cluster: Cluster) -> None:
    cluster.client().call("acl", "setuser", "shop", "(+change ~salary ~ledger)")
    shop = log_in(cluster)
    assert shop.call("change", "shop:a", "get", "salary") == "9000"
    assert shop.call("change", "shop:a", "request ledger.get", "") == 0
    assert "NOPERM" in shop.send("look", "shop:a", "get", "salary").error
    assert sorted(shop.call("keys", "*")) == READABLE


def test_the_rules_hold_in_envelopes_transactions_and_replays(cluster: Cluster) -> None:
    shop, theft = log_in(cluster), ("change", "shop:a", "set", "salary")
    until = shop.call("raft.clock") + 9000
    assert "NOPERM" in shop.send("raft.once", "session", 1, until, *theft).error
    once = "raft.once", "session", 2, until, "change", "shop:a", "incr", "shop:a"
    assert shop.call(*once) == shop.call(*once) == 2
    for first in (["ping"], ["watch", "shop:a"]):
        for words in (first, ["multi"], theft, ["change", "shop:a", "get", "shop:a"]):
            shop.call(*words)
        refusal, value = shop.call("exec")
        assert "NOPERM" in str(refusal) and value == "2"
    cluster.client().call("acl", "deluser", "shop")
    cluster.kill(*cluster.nodes)
    cluster.wait_ready(*map(cluster.start, cluster.nodes))
    for node in cluster.nodes:
        assert cluster.client(node).call("mget", "salary", "shop:a") == ["9000", "2"]


def test_a_client_cannot_sign_a_command_itself(cluster: Cluster) -> None:
    shop = log_in(cluster)
    envelope = "raft.once", "session", 1, shop.call("raft.clock") + 9000
    for tracking in ("off", "on"):
        shop.call("client", "tracking", tracking)
        for words in (["look\nshop ~*"], ["change\nshop ~*"], [*envelope, "change\nshop ~*"]):
            assert "NOPERM" in shop.send(*words, "shop:a", "get", "salary").error
        assert "NOPERM" in shop.send("get\nshop ~*", "salary").error


@pytest.mark.parametrize("has_envelope", [False, True])
def test_a_handler_that_waits_keeps_to_the_rules(cluster: Cluster, has_envelope: bool) -> None:
    shop, admin = log_in(cluster), cluster.client()
    until = shop.call("raft.clock") + 9000
    for client in (shop, admin):
        client.call("select", 1)

    def wait(number: int, key: str) -> Any:
        envelope = ["raft.once", "session", number, until] * has_envelope
        return shop.block(*envelope, "take", "shop:jobs", key)

    for number, key in enumerate(["prices:pen", "salary"], 1):
        reply = wait(number, key)
        admin.call("mset", "shop:jobs", "job", key, 7)
        assert "NOPERM" in reply.error if key == "salary" else reply.result() == ["job", "7"]
    admin.call("del", "shop:jobs")
    reply = wait(3, "prices:pen")
    admin.call("acl", "setuser", "shop", "resetkeys", "~shop:*")
    assert reply.error.startswith("TRYAGAIN")


def test_notifications_name_only_keys_that_the_user_may_read(cluster: Cluster) -> None:
    admin = cluster.client()
    admin.call("config", "set", "notify-keyspace-events", "KEA")
    admin.call("acl", "setuser", "shop", "allchannels")
    cache, shop = log_in(cluster), log_in(cluster)
    everything = cluster.client(shop.node)
    cache.call("hello", 3)
    cache.call("client", "tracking", "on", "bcast")
    for client in (shop, everything):
        client.call("psubscribe", "__key*")
    admin.call("mset", "salary", 1, "shop:a", 2)
    admin.call("acl", "setuser", "shop", "resetkeys", "~last")
    admin.call("mset", "shop:a", 3, "last", 4)
    cluster.run_until(lambda: all("last" in str(one.messages) for one in (cache, shop, everything)))
    assert "salary" in str(everything.messages)
    assert [keys for _, keys in cache.messages] == [["shop:a"], ["last"]]
    assert [text for *_, text in shop.messages] == ["set", "shop:a", "set", "last"]


def test_other_users_channels_are_not_listed(cluster: Cluster) -> None:
    for name in ("shop:news", "session:7"):
        cluster.client().call("subscribe", name)
        cluster.client().call("ssubscribe", name)
    for listing in ("channels", "shardchannels"):
        assert log_in(cluster).call("pubsub", listing) == ["shop:news"]
        assert len(cluster.client().call("pubsub", listing)) == 2


@pytest.mark.parametrize(
    "rules, is_shown",
    [("~shop:* +@all", False), ("~*", False), ("%R~* +@read", True), ("~* +@admin", True)],
)
def test_the_details_of_info_need_all_data(cluster: Cluster, rules: str, is_shown: bool) -> None:
    cluster.client().call("acl", "setuser", "shop", "reset", "on", ">word", "+info", *rules.split())
    assert ("raft_last_repair" in log_in(cluster).info("details")) == is_shown


class Phones(Machine):
    numbers: dict[str, str]

    @write
    def add(self, name: str, number: str) -> None:
        self.numbers[name] = number


class NumericPhones(Machine, name="phones", version=2, earlier=[Phones]):
    numbers: dict[str, int]

    @converts("numbers")
    @staticmethod
    def as_number(old: str) -> int:
        return int(old)

    @write
    def add(self, name: str, number: int) -> None:
        self.numbers[name] = number


def test_a_caller_is_not_told_the_item_on_which_a_migration_has_failed() -> None:
    with Cluster(machines=[Phones]) as cluster:
        cluster.client().call("phones.add", "ann", "555-0142")
        for node in cluster.nodes:
            cluster.restart(node, machines=[NumericPhones])
            cluster.run(2)
        cluster.run_until(lambda: "555-0142" in str(cluster.leader().info["migrations_failed"]))
        with pytest.raises(ReplyError, match=r"version 1; its migration failed, and .* says why$"):
            cluster.client().call("phones.add@2", "bob", 7)
