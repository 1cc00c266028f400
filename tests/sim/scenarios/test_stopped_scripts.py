"""The base of a script's budget, and the record of stops, belong to the cluster."""

from pyraft_fast._store.script_cache import sha_of
from tests.sim.cluster import Cluster
from tests.sim.level_11 import level_11, rise

SLOW = "redis.call('incr', 'begun') for _ = 1, 3e5 do end return redis.call('incr', 'done')"


def test_a_stopped_script_has_changed_nothing(cluster):
    client = cluster.client()
    client.call("config", "set", "raft-script-steps", 200_000)
    assert "after 200000 steps" in client.send("eval", SLOW, 0).error
    assert client.call("exists", "begun") == 0
    assert "raft_scripts_stopped:\r\n" in client.call("info", "raft")


def test_an_operator_sees_a_stop_in_an_old_log_and_allows_more_steps():
    with level_11() as patch, Cluster() as cluster:
        client = cluster.client(cluster.follower())
        assert "between" in client.send("config", "set", "raft-script-steps", 0).error
        client.call("config", "set", "raft-script-steps", 200_000)
        assert "after 200000 steps" in client.send("eval", SLOW, 0).error
        cluster.client(cluster.leader()).call("save")
        rise(cluster, patch)
        for node in cluster.nodes:
            client = cluster.client(node)
            assert client.call("get", "begun") == "1"
            assert "200000" in str(client.call("config", "get", "raft-script-*"))
            assert f"raft_scripts_stopped:script {sha_of(SLOW)}\r\n" in client.call("info", "raft")
        client.call("config", "set", "raft-script-steps", 400_000)
        assert client.call("eval", SLOW, 0) == 1
        client.call("raft.repair", "clear")
        assert "raft_scripts_stopped:\r\n" in client.call("info", "raft")
