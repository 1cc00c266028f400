"""`redis-cli --rdb` gets a file that Redis loads."""

import socket
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis

from pyraft_fast._base.limits import BACKUPS_MAX
from tests.e2e.cluster import LOOPBACK, WAIT_SECONDS, Cluster, Node, eventually
from tests.e2e.redis_source import everything, fill
from tests.e2e.redis_source import source as source


def test_redis_loads_what_a_follower_exports(
    tmp_path: Path, source: redis.Redis, three: Cluster
) -> None:
    leader = three.leader()
    ours, follower = leader.client(), next(node for node in three.nodes if node is not leader)
    fill(ours)
    ours.function_load("#!lua name=l\nredis.register_function('f', function() return 7 end)")
    leader.client(db=3).set("elsewhere", "x" * 3_000_000)
    words = ["redis-cli", "-p", str(follower.port), "--rdb", str(tmp_path / "redis" / "dump.rdb")]
    subprocess.run(words, check=True, timeout=WAIT_SECONDS)
    source.execute_command("debug", "reload", "nosave")
    assert everything(source) == everything(ours)
    assert (source.pexpiretime("lasting"), source.fcall("f", 0)) == (ours.pexpiretime("lasting"), 7)
    assert source.info("keyspace")["db3"]["keys"] == 1


def test_fields_that_expire_are_exported_for_valkey_or_redis(tmp_path: Path, node: Node) -> None:
    node.start()
    eventually(node.answers)
    ours, file = node.client(), tmp_path / "dump.rdb"

    def exported() -> bytes:
        words = ["redis-cli", "-p", str(node.port), "--rdb", str(file)]
        subprocess.run(words, check=True, timeout=WAIT_SECONDS)
        return file.read_bytes()

    ours.hset("h", mapping={"dated": 1, "lasting": 2})
    assert exported().startswith(b"REDIS0010")
    ours.execute_command("hpexpireat", "h", 4 * 10**12, "fields", 1, "dated")
    ours.config_set("export-format", "redis")
    assert exported().startswith(b"REDIS0010\xfe\x00\x18")
    ours.config_set("export-format", "valkey")
    assert exported().startswith(b"VALKEY080\xfe\x00\x16")


def test_transfers_are_limited_and_end_with_their_clients(node: Node) -> None:
    node.start()
    eventually(node.answers)
    ours = node.client()
    ours.set("large", "x" * 20_000_000)

    def children() -> int:
        tasks = Path(f"/proc/{node.process.pid}/task").glob("*/children")
        return sum(len(task.read_text().split()) for task in tasks)

    before, starts = children(), []
    with ExitStack() as stack:
        for _ in range(BACKUPS_MAX + 1):
            line = stack.enter_context(
                socket.create_connection((LOOPBACK, node.port), WAIT_SECONDS)
            )
            line.sendall(b"SYNC\r\n")
            starts.append(line.recv(4))
        assert starts == [b"$EOF"] * BACKUPS_MAX + [b"-TRY"]
        assert children() == before + BACKUPS_MAX
    eventually(lambda: children() == before)
    ours.execute_command("acl", "setuser", "ann", "on", ">pw", "~ann:*", "+@all")
    with pytest.raises(redis.exceptions.NoPermissionError):
        node.client(username="ann", password="pw").execute_command("sync")
    with pytest.raises(redis.ResponseError, match="replication is not supported"):
        ours.execute_command("replconf", "listening-port", "1")
