"""A redis-server with sample data, for tests of import and export."""

import contextlib
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import redis

from tests.e2e.cluster import LOOPBACK, connect, eventually, free_port
from tests.support.peers import KNOWN, require_program, require_version


@pytest.fixture
def source(tmp_path: Path) -> Iterator[redis.Redis]:
    """A redis-server, with its files in `redis`."""
    with redis_server(tmp_path / "redis") as client:
        yield client


@contextlib.contextmanager
def redis_server(folder: Path, *flags: str) -> Iterator[redis.Redis]:
    program = require_program("redis-server")
    port = free_port()
    folder.mkdir()
    process = subprocess.Popen(
        [
            program,
            "--port",
            str(port),
            "--bind",
            LOOPBACK,
            "--save",
            "",
            "--dir",
            str(folder),
            "--enable-debug-command",
            "local",
            *flags,
        ],
        stdout=subprocess.DEVNULL,
    )
    client = connect(port)
    try:
        eventually(client.ping)
        require_version(client, *KNOWN, because="its differences are not known")
        yield client
    finally:
        client.close()
        process.kill()
        process.wait()


def url(source: redis.Redis, more: str = "") -> str:
    return f"redis://{LOOPBACK}:{port_of(source)}{more}"


def port_of(client: redis.Redis) -> int:
    return int(client.connection_pool.connection_kwargs["port"])


def fill(client: redis.Redis) -> None:
    client.mset({f"text {number}": "x" * number for number in range(20)})
    client.rpush("list", *range(500), "a" * 5000)
    client.hset("hash", mapping={f"f{number}": number for number in range(600)})
    client.zadd("zset", {"a": 1.5, "b": float("inf")})
    client.sadd("set", 1, 2, 3)
    client.xadd("stream", {"a": "b"}, id="5-1")
    client.set("lasting", "1", ex=1000)
    client.set("short", "1", px=1)


def everything(client: redis.Redis) -> dict[str, Any]:
    """All keys and their values, in a form that can be compared between the two servers."""
    looks: dict[str, Callable[[str], Any]] = {
        "string": client.get, "list": lambda key: client.lrange(key, 0, -1),
        "hash": client.hgetall, "set": lambda key: set(client.smembers(key)),
        "zset": lambda key: client.zrange(key, 0, -1, withscores=True), "stream": client.xrange,
    }  # fmt: skip
    kinds = {key: client.type(key) for key in client.scan_iter(count=1000)}
    found = {key: looks[kind](key) for key, kind in kinds.items() if kind != "none"}
    return {key: value for key, value in found.items() if value is not None}  # None: just expired
