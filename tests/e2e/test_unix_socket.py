"""A redis.conf with a Unix socket serves Redis' clients, ours and the tools."""

import asyncio
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from pyraft_fast.client import AsyncClient, Client
from tests.e2e.cluster import Node, eventually
from tests.e2e.command_line import command


@pytest.fixture
def path() -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as folder:  # `tmp_path` may be too long for a socket
        yield Path(folder, "redis@main.sock")


def test_a_node_without_a_port_serves_everybody_at_its_socket(
    node: Node, tmp_path: Path, path: Path
) -> None:
    file, url = tmp_path / "redis.conf", f"unix://{path}"
    file.write_text(f"port 0\nunixsocket {path}\nunixsocketperm 700\n")
    node.start("--config", str(file), "--expect", "1")
    with redis.Redis.from_url(f"{url}?db=2") as theirs:
        eventually(lambda: theirs.set("count", 1), what=node.text)
        assert theirs.config_get("unixsocket*") == {
            "unixsocket": str(path),
            "unixsocketperm": "700",
        }
    with Client(f"{url}?db=2") as ours:
        assert ours.command("INCR", "count") == 2

    async def add() -> object:
        async with AsyncClient(url, database=2) as client:
            return await client.command("INCR", "count")

    assert asyncio.run(add()) == 3
    for words in (
        ["status", url],
        ["backup", url, tmp_path / "backup.snap"],
        ["purge", url, "--yes"],
    ):
        status, text = command(*words)
        assert status == 0, text
    assert "other nodes cannot join" in node.text()
