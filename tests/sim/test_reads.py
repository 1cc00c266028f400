"""Reads that need no round of heartbeats, on the scripted cluster."""

from contextlib import nullcontext

import pytest

from pyraft_fast import Index, Machine, read, write
from pyraft_fast.errors import ConfigError, Unavailable
from tests.sim.bugs import named
from tests.sim.cluster import Cluster, Node
from tests.unit.raft.invariants import Broken

pytestmark = pytest.mark.from_source


class Prices(Machine):
    cents: dict[str, int]
    by_price: Index[int] = Index("cents")

    @write
    def set(self, item: str, cents: int) -> None:
        self.cents[item] = cents

    @read
    def get(self, item: str) -> int:
        return self.cents[item]

    @read(waits=True)
    def wait_for(self, item: str) -> int:
        return self.cents[item] if item in self.cents else self.wait()

    @read
    def cheapest(self) -> str:
        return self.by_price.keys(limit=1)[0]


def rounds_asked(node: Node) -> int:
    """How often the serving process has asked consensus for a read index."""
    return node.service.replica.paths.read_queue._contexts


def test_a_sole_voter_reads_without_asking_consensus() -> None:
    with Cluster(1) as cluster:
        node, client = cluster.leader(), cluster.client()
        cluster.run(0.01)  # its first tick as the leader
        client.call("get", "n")
        asked = rounds_asked(node)
        for count in range(1, 50):
            client.call("incr", "n")
            assert client.call("get", "n") == str(count)
            cluster.run(0.003)
        assert rounds_asked(node) == asked


def test_a_sole_voter_shows_no_expired_key_while_consensus_is_paused() -> None:
    with Cluster(1) as cluster:
        node, client = cluster.leader(), cluster.client()
        client.call("set", "key", "value", "px", 50)
        assert client.call("get", "key") == client.call("get", "key") == "value"
        cluster.pause(node, which="consensus")
        cluster.run(0.013)
        reply = client.send("get", "key")
        cluster.run(0.05)
        assert not reply.done()


@pytest.mark.parametrize("has_bug", [False, True])
def test_a_voter_that_was_alone_reads_what_its_successor_wrote(has_bug: bool) -> None:
    bug = named("sole-among-voters").apply() if has_bug else nullcontext()
    with pytest.raises(Broken) if has_bug else nullcontext(), bug, Cluster(1) as cluster:
        first, client = cluster.leader(), cluster.client()
        client.call("set", "key", "old")
        cluster.add(), cluster.add()
        while len(first.voters) < 3:
            assert client.call("get", "key") == "old"
            cluster.run(0.01)
        cluster.pause(first)
        cluster.client().call("set", "key", "new")
        reply = client.send("get", "key")
        cluster.resume()
        assert reply.result() == "new"


@pytest.mark.parametrize(("size", "level"), [(1, None), (3, "lease")])
def test_a_program_reads_its_leader_without_any_wait(size: int, level: str | None) -> None:
    with Cluster(size, machines=[Prices]) as cluster:
        host = cluster.leader().host
        prices = host.reading(level)[Prices]
        cluster.run(0.2)
        cluster.wait(prices.set("pen", 1))
        cluster.wait(prices.get("pen"))
        for cents in range(2, 20):
            cluster.wait(prices.set("pen", cents))
            assert host.reading(level).sync[Prices].get("pen") == cents  # no time passes
        with pytest.raises(KeyError, match="ink"):
            prices.get("ink").get(0)


def test_a_read_leaves_the_building_of_an_index_to_the_serving_thread() -> None:
    with Cluster(1, machines=[Prices]) as cluster:
        host = cluster.leader().host
        cluster.run(0.2)
        cluster.wait(host[Prices].set("pen", 1))
        cluster.wait(host[Prices].cheapest())
        assert host[Prices].cheapest().done()
        host.machines.versions.lineages["prices"].stop_indexes()
        answer = host[Prices].cheapest()
        assert not answer.done()
        assert cluster.wait(answer) == "pen"


@pytest.mark.parametrize("command", ["get", "wait_for"])
def test_one_call_can_ask_for_a_stronger_level_than_its_node_has(command: str) -> None:
    with Cluster(machines=[Prices], reads="local") as cluster:
        node = cluster.follower()
        cluster.run(0.2)
        cluster.wait(node.host[Prices].set("pen", 1))
        strict = getattr(node.host.reading("linearizable")[Prices], command)
        assert cluster.wait(strict("pen")) == 1
        cluster.cut(node)
        cluster.wait(cluster.leader().host[Prices].set("pen", 2))
        assert cluster.wait(node.host[Prices].get("pen")) == 1
        with pytest.raises(Unavailable):
            cluster.wait(strict("pen"))
        with pytest.raises(ConfigError, match="not 'soon'"):
            node.host.reading("soon")


@pytest.mark.parametrize(("size", "needs_round"), [(3, False), (5, True)])
def test_a_follower_of_three_voters_needs_no_round(size: int, needs_round: bool) -> None:
    with Cluster(size) as cluster:
        leader, client = cluster.leader(), cluster.client(cluster.follower())
        cluster.client().call("set", "key", "value")
        rounds = leader.raft.reads.number
        assert client.call("get", "key") == "value"
        assert leader.raft.reads.number == rounds + needs_round


@pytest.mark.parametrize(
    ("size", "observes", "bug"),
    [(5, False, ""), (3, True, ""), (5, False, "pair-among-many"), (3, True, "pair-with-learner")],
)
def test_a_deposed_leader_confirms_no_read_of_a_node_that_was_cut_off_with_it(
    size: int, observes: bool, bug: str
) -> None:
    caught = pytest.raises(Broken) if bug else nullcontext()
    with caught, named(bug).apply() if bug else nullcontext(), Cluster(size) as cluster:
        leader = cluster.leader()
        node = cluster.add(observer=True) if observes else cluster.follower()
        cluster.wait_ready()
        client = cluster.client(node)
        client.call("set", "key", "old")
        cluster.pause(leader, node)  # so that neither notices the time pass
        cluster.cut(leader, node)
        cluster.client().call("set", "key", "new")
        reply = client.send("get", "key")
        cluster.resume()
        assert reply.error.startswith("CLUSTERDOWN")


def read_at_a_deposed_leader(seed: int) -> None:
    with Cluster(seed=seed) as cluster:
        cluster.run(0.5)
        old, writer = cluster.leader(), cluster.client()
        cluster.cut(old)
        for _ in range(8):
            writer.send("incr", "lost")
            cluster.run(0.005)
        cluster.run_until(lambda: cluster.leader() is not old)
        cluster.run(0.1)
        cluster.client().call("raft", "transfer")
        cluster.client().call("set", "key", "new")
        cluster.run_until(lambda: old.role != "leader")
        cluster.heal()
        replies = []
        while old.host.store.data.get("key") is None:  # so that one waits when the link is back
            replies.append(cluster.client(old).send("get", "key"))
            cluster.run(0.05)
        assert all(reply.error or reply.result() == "new" for reply in replies)


@pytest.mark.parametrize("has_bug", [False, True])
def test_a_read_index_commits_no_entry_of_a_deposed_leader(has_bug: bool) -> None:
    """After two elections, the leader needs longer to find where the logs part than to answer.

    Whether a read falls into that time depends on the network's delays, so we try several seeds.
    """
    bug = named("read-index-commits-any-entry").apply() if has_bug else nullcontext()
    with pytest.raises(Broken) if has_bug else nullcontext(), bug:
        for seed in range(1, 6):
            read_at_a_deposed_leader(seed)
