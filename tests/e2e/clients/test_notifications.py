"""Clients of three nodes are notified of changes that are made through other nodes."""

import threading

import redis

from tests.e2e.cluster import Cluster, Node
from tests.unit.server.caching_clients import Keeper

WRITES = 300


class FailoverKeeper(Keeper):
    """A Keeper whose transactions may be refused, because an election can take too long."""

    def read(self, keys: list[str], together: bool) -> None:
        if not together:
            super().read(keys, together)
            return
        *_, values = self.ask("MULTI", *(f"GET {key}" for key in keys), "EXEC")
        if not str(values).startswith(("-CLUSTERDOWN", "-TRYAGAIN", "-LOADING")):
            self.kept.update(zip(keys, values, strict=True))


def test_no_client_caches_a_stale_value_after_the_leader_is_killed(three: Cluster) -> None:
    """A client on each follower caches reads while others write. No stale value may remain."""
    leader = three.leader()
    others = [node for node in three.nodes if node is not leader]
    keys = [f"k{number}" for number in range(5)]
    enough = threading.Event()

    def write(node: Node) -> None:
        with node.client(socket_timeout=10) as client:
            number = 0
            while number < WRITES or not enough.is_set():
                number += 1
                try:
                    client.set(keys[number % 5], f"{node.nid}:{number}")
                except redis.RedisError:
                    continue

    threads = [threading.Thread(target=write, args=(node,), daemon=True) for node in others]
    keepers = [FailoverKeeper(node.port) for node in others]
    for thread in threads:
        thread.start()
    try:
        for number in range(WRITES):
            if number == WRITES // 2:
                leader.kill()
            for keeper in keepers:
                keeper.read(keys[number % 3 :][:3], together=number % 2 == 0)
    finally:
        enough.set()
    for thread in threads:
        thread.join(60)
        assert not thread.is_alive()
    with others[0].client(decode_responses=True) as client:
        now = dict(zip(keys, client.mget(keys), strict=True))
    for keeper in keepers:
        keeper.read(["none"], together=False)  # waits until this node has caught up
        kept = {key: value for key, value in keeper.kept.items() if not str(value).startswith("-")}
        assert kept.items() <= {**now, "none": None}.items()
        keeper.close()
    leader.start()
