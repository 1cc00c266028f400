"""Below level 13, handlers pause the digests, and the rise compares all data."""

import pytest

from pyraft_fast import Machine, write
from pyraft_fast._server.upgrades import negotiator
from pyraft_fast._store.rules import HANDLER_OUTCOMES
from tests.sim.cluster import Cluster

FILL = [
    ("set", "text", "é" * 300, "ex", 9000),
    ("append", "bytes", b"\xff\xc3"),
    ("append", "bytes", b"\xa9"),
    ("setbit", "bits", 5000, 1),
    ("hset", "hash", "a", 1, "b", "é" * 300),
    ("hset", "timed", "a", 1),
    ("hexpire", "timed", 9000, "fields", 1, "a"),
    ("rpush", "short", "a", "b"),
    ("rpush", "long", *range(3000)),
    ("sadd", "set", *range(300)),
    ("spop", "set", 7),
    ("zadd", "scores", 1, "a", "-0", "b", "inf", "c"),
    ("xadd", "stream", "*", "a", 1),
    ("xgroup", "create", "stream", "group", 0),
    ("xreadgroup", "group", "group", "ann", "streams", "stream", ">"),
    ("pfadd", "visitors", "a", "b"),
    ("copy", "hash", "hash", "db", 3),
    ("seats.book", "a", 1),
    ("put", "record", ""),
]


class Seats(Machine):
    booked: dict[str, int]

    @write
    def book(self, name: str, count: int) -> None:
        self.booked[name] = count


def put(node, words):
    """Give the node that the last word names another result.

    The simulator compares the key that a command's first word names, so we write to others.
    """
    is_odd = int(node.nid == words[2])
    if words[1] == "machine":
        node.worker.handler["seats.book"][0](node, ["seats.book", "a", str(is_odd)])
    elif words[1] == "deadline":
        node.call("set", "lock", "a", "ex", 9000 + is_odd)
    else:
        node.data[f"rows {words[1]}"] = {"rows": [*range(500), (is_odd, None), *range(500)]}
        node.data.setdefault("short", []).append("c")


def prepare(node):
    node.worker.handler["put"] = [put, "we", 2, 2]


@pytest.fixture
def at_level_12(monkeypatch):
    monkeypatch.setattr(negotiator, "LEVEL", HANDLER_OUTCOMES - 1)


@pytest.fixture(params=["sampled", "all"])
def cluster(at_level_12, request):
    with Cluster(prepare=prepare, machines=[Seats], digests=request.param) as cluster:
        cluster.run_until(lambda: not cluster.client().send("put", "first", "").error)
        assert {node.info["digests"] for node in cluster.nodes} == {"off"}
        yield cluster


def upgrade(cluster):
    leader = cluster.leader()
    negotiator.LEVEL = HANDLER_OUTCOMES  # `at_level_12` restores it
    cluster.run_until(lambda: leader.host.store.level == HANDLER_OUTCOMES)


def wait_until_all_agree(cluster):
    index = cluster.leader().info["index"]
    nodes = cluster.nodes
    cluster.run_until(lambda: all(n.info.get("digests_agreed_by_all", 0) >= index for n in nodes))


def test_the_same_data_raise_no_alarm_however_they_were_loaded(cluster):
    client, (loaded, replaying) = cluster.client(cluster.leader()), cluster.followers()
    for words in FILL:
        client.call(*words)
    cluster.client(loaded).call("get", "current")
    cluster.client(loaded).call("save")
    cluster.kill(loaded)
    cluster.wait_ready(cluster.start(loaded))
    upgrade(cluster)
    wait_until_all_agree(cluster)

    cluster.kill(replaying)
    cluster.wait_ready(cluster.start(replaying))
    cluster.client().call("put", "later", "")
    wait_until_all_agree(cluster)


@pytest.mark.parametrize("place", ["record", "deadline", "machine"])
def test_the_rise_repairs_a_node_that_was_down_meanwhile(cluster, place):
    leader, odd = cluster.leader(), cluster.follower()
    cluster.client(leader).call("put", place, odd.nid)
    cluster.run(2)
    assert not leader.info["digests_differing"]

    cluster.kill(odd)
    upgrade(cluster)
    cluster.simulation.diverging.struck = cluster.now  # the alarm is expected
    cluster.start(odd)
    cluster.run_until(lambda: leader.info["repairs_uncleared"])
    assert "'handlers below level 13'" in leader.info["last_repair"]
    wait_until_all_agree(cluster)
    assert not leader.info["commands_suspended"]


def test_the_rise_repairs_nodes_that_all_differ(cluster):
    for node in cluster.followers():
        cluster.client().call("put", node.nid, node.nid)
    cluster.simulation.diverging.struck = cluster.now
    upgrade(cluster)
    cluster.run_until(lambda: all(node.info["repairs_uncleared"] for node in cluster.nodes))
    wait_until_all_agree(cluster)
    cluster.simulation.check_same_data()


def test_a_paused_node_confirms_nothing_after_the_rise(cluster):
    leader, (down, behind) = cluster.leader(), cluster.followers()
    cluster.run(2)
    cluster.kill(down)
    cluster.pause(behind, which="serving")
    upgrade(cluster)
    write = cluster.client(leader).send("put", "later", "")
    cluster.run(2)
    assert not write.done()
    cluster.resume(behind)
    assert not write.error


@pytest.mark.usefixtures("at_level_12")
def test_digests_run_while_the_program_has_no_handlers():
    with Cluster() as cluster:
        for program, mode in ((prepare, "off"), (lambda node: None, "sampled")):
            cluster.prepare = program
            for node in cluster.nodes:
                cluster.wait_ready(cluster.restart(node))
            cluster.run_until(lambda m=mode: {n.info["digests"] for n in cluster.nodes} == {m})
            assert bool(cluster.client().send("put", "record", "").error) == (mode != "off")
        wait_until_all_agree(cluster)
        assert cluster.leader().host.store.level == HANDLER_OUTCOMES - 1
