"""Read levels with a real client, and leases on real clocks. Scenarios test the rest."""

import random
from pathlib import Path

import pytest
import redis

from tests.e2e.cluster import Node, cluster, eventually
from tests.e2e.faults import FAULTS
from tests.e2e.scene import one_round

SEED = 20261124


def chosen(node: Node, *level: str | int) -> redis.Redis:
    """A redis-py client with one connection, at this level."""
    client = node.client(single_connection_client=True)
    assert client.execute_command("CLIENT", "CONSISTENCY", *level) in (True, b"OK", "OK")
    return client


def test_redis_py_shows_and_resets_the_level(node: Node) -> None:
    eventually(node.start().answers, what=node.text)
    with chosen(node, "MAX-AGE", 500) as client:
        assert client.execute_command("CLIENT CONSISTENCY") in ("max-age 500", b"max-age 500")
        assert "max-age:500" in [one["consistency"] for one in client.client_list()]
        client.execute_command("RESET")
        assert client.execute_command("CLIENT CONSISTENCY") in ("linearizable", b"linearizable")
        with pytest.raises(redis.ResponseError, match="reads are linearizable, lease, local"):
            client.execute_command("CLIENT CONSISTENCY", "eventual")


def test_histories_of_lease_reads_are_linearizable(tmp_path: Path) -> None:
    """Runs the clients from the fault rounds against nodes that read by lease."""
    with cluster(tmp_path, 3, "--reads", "lease", "--log-max", "300") as three:
        for name in ("stop_leaders_consensus", "stop_leader", "kill_leader"):
            verdict = one_round(
                three, f"lease-{name}", [FAULTS[name]], random.Random(f"{SEED}{name}"), (0.5, 0.8)
            )
            assert not verdict.wrong, "\n".join([*verdict.wrong, three.tails()])
            assert verdict.operations > 50
        assert sum(int(node.info()["raft_reads_lease"]) for node in three.nodes) > 50
