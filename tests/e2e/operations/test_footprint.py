"""A real node counts its data against maxmemory, reports them, and returns what they free."""

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis

from pyraft_fast._base.limits import MIB
from pyraft_fast._native._memory import knows_allocators
from tests.e2e.cluster import cluster, eventually


@pytest.fixture
def client(tmp_path: Path) -> Iterator[Any]:
    with cluster(tmp_path, 1) as made, made.nodes[0].client() as connected:
        yield connected


def test_a_small_limit_is_available_for_data(client: Any) -> None:
    assert client.info()["used_memory_dataset"] == 0
    assert client.execute_command("MEMORY", "DOCTOR").startswith("No memory problems")
    client.config_set("maxmemory", "16mb")
    for turn in range(100):  # 10 MB, which is enough to touch every page of the ring
        client.mset({f"{turn}:{at}": "v" * 1000 for at in range(100)})
    client.set("brief", "v", px=1)
    eventually(lambda: client.info()["expired_keys"] == 1)
    stats = client.memory_stats()
    assert stats["keys.count"] == 10_000
    assert 10_000_000 < stats["dataset.bytes"] < stats["total.allocated"] < 16 * MIB
    client.config_set("maxmemory", "8mb")
    with pytest.raises(redis.OutOfMemoryError):
        client.set("more", "v")
    assert "of maxmemory" in client.execute_command("MEMORY", "DOCTOR")


def test_closed_connections_free_their_memory_at_once(client: Any) -> None:
    address = client.get_connection_kwargs()["host"], client.get_connection_kwargs()["port"]
    before = client.info()["used_memory"]
    for _ in range(1000):  # 3 MB if they were kept, and too few objects to start a collection
        with socket.create_connection(address) as brief:
            brief.sendall(b"GET key\r\n")
            assert brief.recv(100) == b"$-1\r\n"
    eventually(lambda: client.info()["used_memory"] < before + MIB)


@pytest.mark.skipif(not knows_allocators, reason="other allocators keep free memory")
@pytest.mark.parametrize("value_bytes", [400, 4000], ids=["pools", "malloc"])
def test_deleted_data_go_back_to_the_system(client: Any, value_bytes: int) -> None:
    value = "v" * value_bytes
    for purges in (False, True):  # the second round reuses what the first one released
        for turn in range(80):
            fields = {f"{turn}:{at}": value for at in range(400_000 // value_bytes)}
            client.hset("large", mapping=fields)
            client.rpush("survivors", value)  # scattered through all of that memory
        assert set(client.hvals("large")) == {value}
        client.memory_purge()
        wanted = client.info()["used_memory_rss"] - 20 * MIB
        client.delete("large")
        if purges:
            assert client.memory_purge()
            assert client.info()["used_memory_rss"] < wanted
        eventually(lambda wanted=wanted: client.info()["used_memory_rss"] < wanted)
    assert client.lrange("survivors", 0, -1) == [value] * 160
