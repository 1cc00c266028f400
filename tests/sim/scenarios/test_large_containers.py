"""At level 11, a handler's mistake deep in a large container is found a little later."""

import enum
import re

import pytest

from pyraft_fast import raft
from pyraft_fast._legacy.server import check_scheduler
from pyraft_fast._server.snapshots.replay_cost import ReplayCost
from pyraft_fast._server.upgrades import negotiator
from pyraft_fast._store import full_checks
from tests.sim.cluster import Cluster


class State(str, enum.Enum):
    PAID = "paid"


class Rank(enum.IntEnum):
    HIGH = 3


@raft.callers_database
def fill(node, words):
    node.data["orders"] = {f"order:{number}": {"state": "new"} for number in range(1100)}
    node.data["flat"] = {f"order:{number}": "new" for number in range(1100)}


@raft.callers_database
def put(node, words):
    values = {
        "enum": State.PAID,
        "set": {"urgent"},
        "cycle": node.data["orders"],
    }
    node.data["orders"][f"order:{words[1]}"]["state"] = values[words[2]]


def put_flat(node, words):
    node.data["flat"].update({"order:7": State.PAID, "order:8": Rank.HIGH})


def read_flat(node, words):
    return repr(node.call("hmget", "flat", "order:7", "order:8"))


def prepare(node):
    for handler in (fill, put, put_flat, read_flat):
        node.worker.handler[handler.__name__] = [handler, "we", 0, 3]


@pytest.fixture(autouse=True)
def level_11(monkeypatch):
    """Later levels check all of a write at once."""
    monkeypatch.setattr(negotiator, "LEVEL", 11)


@pytest.fixture
def cluster():
    with Cluster(prepare=prepare) as cluster:
        cluster.run_until(lambda: not cluster.client().send("fill").error)
        yield cluster


def states(cluster, database=0):
    stores = [node.host.store.databases.enter(database) for node in cluster.nodes]
    return {repr(store.data.get("orders", {}).get("order:250")) for store in stores}


def restart_from_snapshot(cluster, node):
    cluster.client(node).call("get", "current")
    cluster.client(node).call("save")
    cluster.kill(node)
    cluster.wait_ready(cluster.start(node))


@pytest.mark.parametrize("database", [0, 3])
def test_an_enum_is_replaced_in_any_database(cluster, database):
    client = cluster.client()
    client.call("select", database)
    client.call("fill")
    client.call("put", 250, "enum")
    cluster.run_until(lambda: states(cluster, database) == {"{'state': 'paid'}"})


@pytest.mark.long
def test_followers_ask_for_the_check_that_the_leader_does_not_know_of(cluster):
    cluster.client().call("put", 250, "enum")
    cluster.leader().host.store.tracker.stored.unchecked.clear()  # as after a restart
    seconds = check_scheduler.OVERDUE_SECONDS + 5
    cluster.run_until(lambda: states(cluster) == {"{'state': 'paid'}"}, seconds=seconds)


def test_a_new_leader_checks_what_the_old_one_has_left(cluster):
    cluster.client().call("put", 250, "set")
    cluster.kill(cluster.leader())
    leader = cluster.leader()
    cluster.run_until(lambda: leader.info["values_unstorable"], seconds=3)


def test_an_enum_is_its_value_on_a_node_that_restarts_before_the_check(cluster):
    checks = cluster.leader().host.store.databases.full_checks
    checks.cost = 10**9
    client, restarted = cluster.client(), cluster.follower()
    client.call("put", 250, "enum")
    client.call("put_flat")
    restart_from_snapshot(cluster, restarted)
    assert len(states(cluster)) == 2
    script = "return cjson.encode(redis.call('hmget', 'flat', 'order:7', 'order:8'))"
    for words in (
        ("hgetall", "flat"),
        ("hstrlen", "flat", "order:7"),
        ("dump", "flat"),
        ("eval", script, 0),
        ("read_flat",),
        ("copy", "orders", "copy", "replace"),
    ):
        assert client.call(*words) == cluster.client(restarted).call(*words), words
    assert client.call("hincrby", "flat", "order:8", 1) == 4
    checks.cost = 0
    cluster.run_until(lambda: states(cluster) == {"{'state': 'paid'}"})


@pytest.mark.long
@pytest.mark.parametrize("value", ["set", "cycle"])
def test_the_advice_about_an_unstorable_value_works(cluster, value, monkeypatch):
    # Checking a cycle takes real time, which would make a snapshot due on a slow host.
    monkeypatch.setattr(ReplayCost, "seconds", lambda self: 0.0)
    client = cluster.client()
    client.call("put", 100, value)
    cluster.run_until(lambda: all(node.info["values_unstorable"] for node in cluster.nodes))
    shown = r"raft_values_unstorable:key 'orders': .* at \['order:100'\]\['state'\]"
    assert re.search(shown, client.call("info", "details"))
    assert "orders" not in client.call("info", "everything")
    client.call("put", 250, "enum")
    client.call(*re.search(r"RAFT\.\w+ \w+", full_checks.WAY_OUT)[0].split())
    for node in cluster.nodes:
        cluster.run_until(lambda node=node: not node.info["values_unstorable"])
        restart_from_snapshot(cluster, node)
    assert states(cluster) == {"{'state': 'paid'}"}


@pytest.mark.parametrize("words", [("put", 100, "enum"), ("hdel", "orders", "order:100")])
def test_overwriting_an_unstorable_value_ends_the_warning(cluster, words):
    leader = cluster.leader()
    cluster.client().call("put", 100, "set")
    cluster.run_until(lambda: leader.info["values_unstorable"])
    cluster.client().call(*words)
    cluster.run_until(lambda: not leader.info["values_unstorable"], seconds=12)


def test_a_container_beyond_the_limit_is_named_in_the_log(cluster, monkeypatch):
    warnings = []
    monkeypatch.setattr(full_checks, "VALUES_MAX", 900)
    monkeypatch.setattr(full_checks.logger, "warning", lambda text, name: warnings.append(name))
    cluster.client().call("put", 250, "enum")
    cluster.run_until(lambda: warnings == ["key 'orders'"] * 3)


def test_checks_keep_to_their_share_of_the_time(cluster, monkeypatch):
    monkeypatch.setattr(check_scheduler, "VALUES_PER_SECOND", 550)
    for _ in range(2):
        began = cluster.now
        cluster.client().call("put", 250, "enum")
        cluster.run_until(lambda: states(cluster) == {"{'state': 'paid'}"})
    assert 4 < cluster.now - began < 6
