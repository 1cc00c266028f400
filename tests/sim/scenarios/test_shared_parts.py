"""At level 11, a snapshot between a handler and its full check does not make a node differ."""

import pytest

from pyraft_fast import raft
from pyraft_fast._store.codes import ALIAS, freeze
from tests.sim.cluster import Cluster
from tests.sim.level_11 import check_in_full, level_11, rise
from tests.support.samples import sample
from tests.support.thresholds import using

LOW = {"record_length_max": 8, "plain_list_max": 20, "long_list_min": 20, "list_block_elements": 4}
FILL = """
data["seats"] = {number: {"marks": []} for number in range(14)}
data["rows"] = [[number] for number in range(14)]
data["pairs"] = {(number, "a"): (number, ([],)) for number in range(14)}
data["own"] = {"name": "ann", "photo": "\\udcff" * 5000}
node.call("rpush", "queue", *range(60))
"""
# Each case shares a part, and later changes it in one of its places.
CASES = {
    "dict": ('data["seats"][7] = data["seats"][5]', 'data["seats"][5]["paid"] = True'),
    "list": ('data["rows"][7:10] = [[0]] * 3', 'data["rows"][8].append(1)'),
    "two keys": ('data["rows"][7] = data["seats"][5]["marks"]', 'data["rows"][7].append(1)'),
    "whole value": (
        'data["seats"][7] = data["own"]',
        'node.call("hset", "own", "name", type(data["seats"][7]["photo"]).__name__)',
    ),
    "field deadlines": (
        'node.call("hexpire", "own", 900, "fields", 1, "name"); data["seats"][7] = data["own"]',
        'node.call("hset", "own", "age", 7)',
    ),
    "tuples": (
        'data["pairs"][7, "a"] = data["pairs"][9, "a"] = (0, (data["rows"][5],))',
        'data["rows"][5].append(1)',
    ),
    "long list": (
        'data["queue"][25] = data["queue"][35] = [0]',
        'data["queue"][25].append(1)',
    ),
}


@raft.callers_database
def write(node, words):
    exec(words[1], {"node": node, "data": node.data})


def prepare(node):
    node.worker.handler["write"] = [write, "we", 1, 1]


@pytest.fixture
def patch():
    with level_11() as patch:
        yield patch


@pytest.fixture
def cluster(patch):
    with using(LOW), Cluster(prepare=prepare) as cluster:
        cluster.run_until(lambda: not cluster.client().send("write", "pass").error)
        yield cluster


def restart_from_snapshot(cluster, node):
    cluster.client(node).call("incr", "restarts")
    cluster.client(node).call("save")
    cluster.kill(node)
    cluster.wait_ready(cluster.start(node))


def has_aliases(node):
    return any(code == ALIAS for _, code, _, _ in node.host.store.dump_items())


def values_of(node, database):
    data = node.host.store.databases.enter(database).data
    return {key: freeze(data.get_unpacked(key)) for key in data}


@pytest.mark.parametrize(
    ("case", "database"), sample(3, [("dict", 3), *((case, 0) for case in CASES)])
)
def test_a_restarted_node_has_the_same_data(cluster, case, database):
    share, change = CASES[case]
    leader, follower = cluster.leader(), cluster.follower()
    client = cluster.client(leader)
    client.call("select", database)
    client.call("write", FILL)
    client.call("write", share)

    for _ in range(2):  # the second snapshot comes from a process that has run no handler
        restart_from_snapshot(cluster, follower)
    client.call("write", change)
    cluster.client(follower).call("get", "current")
    assert values_of(follower, database) == values_of(leader, database)

    check_in_full(cluster, database, [*values_of(leader, database)])
    assert not any(map(has_aliases, cluster.nodes))
    assert values_of(follower, database) == values_of(leader, database)


def test_parts_are_separated_when_the_level_rises(cluster, patch):
    cluster.client().call("write", FILL)
    cluster.client().call("write", CASES["dict"][0])
    for node in cluster.nodes:
        cluster.client(node).call("get", "current")
        cluster.client(node).call("save")
        assert has_aliases(node)
    rise(cluster, patch)
    for node in cluster.nodes:
        seats = node.host.store.data["seats"]
        assert seats[5] == seats[7] and seats[5] is not seats[7]
