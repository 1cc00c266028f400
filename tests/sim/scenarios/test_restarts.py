"""State beside the plain keys reaches every node, and survives a restart from snapshot and log."""

from pyraft_fast._consensus.log.file_watch import CHECK_SECONDS
from tests.sim.cluster import Cluster

ADD = """
for _, word in ipairs(ARGV) do redis.call('rpush', KEYS[1], word .. math.random(1000000)) end
return redis.call('llen', KEYS[1])
"""
LIBRARY = f"#!lua name=lists\nredis.register_function('add', function(KEYS, ARGV) {ADD} end)"


def test_databases_survive_a_restart() -> None:
    with Cluster(digests="all") as cluster:
        clients = [cluster.client(node) for node in cluster.nodes]
        for database, client in enumerate(clients):
            client.call("select", database)
            client.call("set", "k", database)
            client.call("rpush", "list", *range(database + 1))
        for command in ("checkpoint", "move list 5", "swapdb 0 2"):
            clients[1].call(*command.split())
        cluster.restart(clients[1].node)
        held = {0: ["2", 3, 2], 1: ["1", 0, 1], 2: ["0", 1, 2], 5: [None, 2, 1]}
        for client in map(cluster.client, cluster.nodes):
            for database, wanted in held.items():
                client.call("select", database)
                asked = ("get k", "llen list", "dbsize")
                assert [client.call(*command.split()) for command in asked] == wanted


def test_scripts_and_functions_survive_a_restart(cluster: Cluster) -> None:
    first, second, _ = map(cluster.client, cluster.nodes)
    sha = first.call("script", "load", ADD)
    first.call("function", "load", LIBRARY)
    assert second.call("evalsha", sha, 1, "list", "a", "b") == 2
    second.call("checkpoint")
    second = cluster.client(cluster.restart(second.node))
    assert second.call("evalsha", sha, 1, "list", "c") == 3
    assert second.call("fcall", "add", 1, "list", "d") == 4
    lists = [cluster.client(node).call("lrange", "list", 0, -1) for node in cluster.nodes]
    assert lists[0] == lists[1] == lists[2]


def test_an_unanswered_dial_does_not_keep_a_restarted_node_waiting(cluster: Cluster) -> None:
    node = cluster.follower()
    cluster.simulation.network.unanswered = 1.0  # as while its machine boots
    cluster.kill(node)
    cluster.run(0.2)
    cluster.start(node)
    cluster.run_until(lambda: node.raft is not None and node.raft.leader, seconds=0.4)


def test_a_node_whose_log_ends_in_zeros_makes_no_majority_with_a_laggard(cluster: Cluster) -> None:
    leader, (harmed, laggard) = cluster.leader(), cluster.followers()
    cluster.kill(laggard)
    client = cluster.client(leader)
    for _ in range(30):
        client.call("incr", "n")
    cluster.run(2 * CHECK_SECONDS)
    cluster.kill(leader, harmed)
    harmed.disk.zero_end(max(path for path in harmed.disk.files if path.endswith(".wal")), 1024)
    harmed.may_fail = True
    cluster.start(harmed)
    cluster.start(laggard)
    cluster.run_until(lambda: harmed.fatal)
    assert "although it was synced up to" in harmed.fatal
    cluster.start(leader)
    cluster.wait_ready(leader, laggard)
    assert cluster.client(laggard).call("incr", "n") == 31
