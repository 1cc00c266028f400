"""What backup scripts and monitoring agents that were made for Redis read from a node."""

from tests.sim.cluster import Cluster


def test_lastsave_changes_only_with_a_snapshot(cluster: Cluster) -> None:
    client = cluster.client()
    started = client.call("lastsave")
    for _ in range(8):
        cluster.run(0.3)
        assert client.call("lastsave") == started
    assert client.info("persistence")["rdb_last_save_time"] == str(started)
    client.call("save")
    assert started + 2 <= client.call("lastsave") < started + 60


def test_a_link_that_is_down_says_since_when(cluster: Cluster) -> None:
    survivor = cluster.follower()
    client = cluster.client(survivor)
    cluster.run(20)
    assert "master_link_down_since_seconds" not in client.info("replication")
    cluster.kill(*cluster.others(survivor))
    cluster.run(6)
    shown = client.info("replication")
    assert shown["master_link_status"] == "down"
    assert 4 <= int(shown["master_link_down_since_seconds"]) <= 7
    restarted = cluster.client(cluster.restart(survivor))
    assert restarted.info("replication")["master_link_down_since_seconds"] == "-1"
