"""WATCH between clients of several nodes."""

from tests.sim.cluster import Cluster

IN_PLACE = (  # one client creates a value, and another changes it in place
    ("RPUSH key a", "RPUSH key b"),
    ("RPUSH key a b", "LPOP key"),
    ("HSET key a 1", "HSET key a 2"),
    ("SADD key a", "SADD key b"),
    ("SADD key a b", "SPOP key"),
    ("ZADD key 1 a", "ZADD key 2 a"),
    ("XADD key 1-1 a b", "XADD key 2-1 a b"),
)


def test_a_change_in_place_through_another_node_breaks_a_watch(cluster: Cluster) -> None:
    watcher, other = (cluster.client(node) for node in cluster.followers())
    for made, changed in (*IN_PLACE, ("SET key a", "SET another b")):
        watcher.call("del", "key")
        watcher.call(*made.split())
        watcher.call("watch", "key")
        other.call(*changed.split())
        watcher.call("multi")
        watcher.call("set", "done", changed)
        assert watcher.call("exec") == (["OK"] if "another" in changed else None), changed
