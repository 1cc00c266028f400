"""A log of level 11 may have a handler's mistake deep in a large container."""

import enum
import re

import pytest

from pyraft_fast import raft
from pyraft_fast._server.snapshots.replay_cost import ReplayCost
from pyraft_fast._store import full_checks
from tests.sim.cluster import Cluster
from tests.sim.level_11 import check_in_full, level_11, rise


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


@pytest.fixture
def patch():
    with level_11() as patch:
        yield patch


@pytest.fixture
def cluster(patch):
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
@pytest.mark.parametrize("is_checked", [False, True])
def test_an_enum_is_replaced_by_a_logged_check_or_the_rise(cluster, patch, database, is_checked):
    client = cluster.client()
    client.call("select", database)
    client.call("fill")
    client.call("put", 250, "enum")
    assert "State.PAID" in str(states(cluster, database))
    if is_checked:
        check_in_full(cluster, database, ["orders"])
    else:
        rise(cluster, patch)
    assert states(cluster, database) == {"{'state': 'paid'}"}


def test_an_enum_is_its_value_on_a_node_that_restarts_before_the_check(cluster):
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
    check_in_full(cluster, 0, ["orders"])
    assert states(cluster) == {"{'state': 'paid'}"}


@pytest.mark.long
@pytest.mark.parametrize("value", ["set", "cycle"])
def test_the_advice_about_an_unstorable_value_works(cluster, value, monkeypatch):
    # Checking a cycle takes real time, which would make a snapshot due on a slow host.
    monkeypatch.setattr(ReplayCost, "seconds", lambda self: 0.0)
    cluster.client().call("put", 250, "enum")
    cluster.client().call("put", 100, value)
    check_in_full(cluster, 0, ["orders"])
    client = cluster.client()
    cluster.run_until(lambda: all(node.info["values_unstorable"] for node in cluster.nodes))
    shown = r"raft_values_unstorable:key 'orders': .* at \['order:100'\]\['state'\]"
    assert re.search(shown, client.call("info", "details"))
    assert "orders" not in client.call("info", "everything")
    client.call(*re.search(r"RAFT\.\w+ \w+", full_checks.WAY_OUT)[0].split())
    for node in cluster.nodes:
        cluster.run_until(lambda node=node: not node.info["values_unstorable"])
        restart_from_snapshot(cluster, node)
    assert states(cluster) == {"{'state': 'paid'}"}
