"""Databases other than 0 replicate to three nodes, and survive a restart from snapshot and log."""

import pytest

from tests.process.cluster import Cluster, cluster, eventually


@pytest.fixture
def three(tmp_path):
    with cluster(tmp_path, 3, "--digests", "all") as made:
        yield made


@pytest.mark.process
def test_databases_are_on_every_node_and_outlast_a_start(three: Cluster) -> None:
    first, second, third = three.nodes
    for database, node in ((0, first), (1, second), (2, third)):
        with node.client(db=database) as client:
            eventually(lambda client=client, database=database: client.set("k", database))
            client.rpush("list", *range(database + 1))
    with second.client(db=1) as client:
        client.execute_command("checkpoint")
        client.move("list", 5)
        client.swapdb(0, 2)
    assert second.stop() == 0
    second.start()
    held = {0: ("2", 3), 1: ("1", 0), 2: ("0", 1), 5: (None, 2)}
    for node in three.nodes:
        for database, (value, count) in held.items():
            with node.client(db=database) as client:
                keys = (value is not None) + (count > 0)
                assert eventually(client.dbsize) == keys
                assert (client.get("k"), client.llen("list")) == (value, count)
