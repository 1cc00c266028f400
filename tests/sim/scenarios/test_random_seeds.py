"""`node.random` is the same on all nodes, and repeats nowhere."""

from itertools import product

import pytest

from pyraft_fast import raft, testing
from pyraft_fast._server.apply.applier import PIGGYBACKED
from pyraft_fast._server.machine_writes.routing import INSIDE_BITS
from pyraft_fast._store.rng import SeededRandom, independent_random
from tests.sim.cluster import Cluster


@raft.write_handler
def draw(node):
    node.data["id"] = str(node.random.getrandbits(128))
    return node.data["id"]


@raft.read_handler
def peek(node):
    return str(node.random.getrandbits(128))


def prepare(node):
    node.worker.handler.update(draw=draw, peek=peek)


def agreed_seed(cluster):
    cluster.run_until(lambda: not cluster.client().send("draw").error)
    drawn = cluster.client().call("draw")
    assert {cluster.client(node).call("get", "id") for node in cluster.nodes} == {drawn}
    (seed,) = {node.host.store.databases.seed for node in cluster.nodes}
    return seed


def restart(cluster, node):
    cluster.client(node).call("save")
    cluster.kill(node)
    cluster.wait_ready(cluster.start(node))


def test_each_leader_renews_the_seed():
    with Cluster(prepare=prepare) as cluster:
        first = agreed_seed(cluster)
        restart(cluster, cluster.follower())
        assert agreed_seed(cluster) == first != b""
        restart(cluster, cluster.leader())
        assert agreed_seed(cluster) not in (first, b"")
        assert len({cluster.client(node).call("peek") for node in cluster.nodes}) == 3


@pytest.mark.parametrize("index", [7, 7_000_000, 2**32 - 1])
def test_no_two_commands_share_their_numbers_at_any_age_of_the_log(index):
    with testing.Cluster(nodes=1) as cluster:
        applier, drawn = cluster.leader.replica.log.applier, []
        before, applier.applying = applier.index, True
        for later in (0, 1, 2**20):
            applier.index = index + later
            for place, number in product(range(3), range(11)):
                applier.position = place | number << INSIDE_BITS
                drawn.append(applier.rng.getrandbits(64))
                applier.position = place | PIGGYBACKED
                drawn.append(applier.rng.getrandbits(64))
        applier.index, applier.applying = before, False
    assert len(set(drawn)) == len(drawn)


def test_a_test_cluster_draws_the_same_numbers_each_time():
    def numbers():
        with testing.Cluster(handlers=[draw, peek]) as cluster:
            return [cluster.send(name) for name in ("draw", "peek", "draw")]

    assert numbers() == numbers()


def test_the_sequences_that_logs_rely_on_stay_the_same():
    rng = SeededRandom()
    rng.start(b"", 0)
    assert rng.getrandbits(64) == 0xE220A8397B1DCDAF  # the first number of SplitMix64
    rng.start(bytes(32), 0)
    assert rng.getstate() == (0, 0xE220A8397B1DCDAF, 0x6E789E6AA1B965F4, 0x06C45D188009454F)
    rng.setstate((1, 2, 3, 4))  # and those of xoshiro256**
    assert [rng.getrandbits(64) for _ in range(4)] == [11520, 0, 1509978240, 1215971899390074240]


def test_seeding_with_text_or_nothing_does_not_repeat_one_sequence():
    rng, numbers = independent_random(bytes(32)), []
    for seed in ("ann", "bob", None, None, "ann"):
        rng.seed(seed)
        numbers.append(rng.random())
    assert len(set(numbers)) == 4 and numbers[0] == numbers[-1]
