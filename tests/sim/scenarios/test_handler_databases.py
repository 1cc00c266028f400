"""A handler in its caller's database has the same effect on every node, and in every replay."""

from pyraft_fast import RaftNode, raft
from tests.sim.cluster import Cluster


@raft.callers_database
def attempt(node: RaftNode, words: list[str]) -> int:
    count = node.data.get("attempts", 0) + 1
    node.data.set("attempts", count, keep_expiry=True)
    if count == 1:
        node.set_ttl("attempts", node.now() + 20)
    return count


def prepare(node: RaftNode) -> None:
    node.worker.handler["attempt"] = [attempt, "we", 0, 0]


def test_a_counter_in_database_1_outlives_its_leader_and_then_expires() -> None:
    with Cluster(prepare=prepare, digests="all") as cluster:
        client = cluster.client(cluster.follower())
        client.call("select", 1)
        once = "raft.once", "session", 1, client.call("raft.clock") + 9000, "attempt"
        assert [client.call("attempt"), client.call(*once), client.call(*once)] == [1, 2, 2]
        killed = cluster.leader()
        cluster.kill(killed)
        assert client.call("attempt") == 3
        cluster.start(killed)
        cluster.run(3)
        replayed = cluster.client(killed)
        assert replayed.call("dbsize") == 0
        replayed.call("select", 1)
        assert replayed.call("attempt") == 4
        cluster.run(20)
        assert replayed.call("attempt") == 1
