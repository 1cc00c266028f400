"""WATCH between clients of several nodes."""

from __future__ import annotations

from itertools import count

from tests.sim.cluster import Client, Cluster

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


def test_no_increment_is_lost_when_the_leader_is_killed(cluster: Cluster) -> None:
    marks = count()

    async def count_up(client: Client) -> None:
        """Increment `n` ten times. Each transaction also stores the value that it has seen."""
        done = 0
        while done < 10:
            await client.send("watch", "n")
            seen = int(await client.send("get", "n") or 0)
            client.send("multi")
            client.send("mset", "n", seen + 1, f"mark:{next(marks)}", seen)
            done += await client.send("exec") is not None

    leader = cluster.leader()
    tasks = [cluster.spawn(count_up(cluster.client(node))) for node in cluster.followers() * 2]
    cluster.run_until(lambda: int(leader.host.data.get("n", 0)) >= 15)
    cluster.kill(leader)
    cluster.run_until(lambda: all(task.done() for task in tasks))
    cluster.wait_ready(cluster.start(leader))
    for node in cluster.nodes:
        client = cluster.client(node)
        seen = client.call("mget", *client.call("keys", "mark:*"))
        assert (client.call("get", "n"), sorted(map(int, seen))) == ("40", list(range(40)))
