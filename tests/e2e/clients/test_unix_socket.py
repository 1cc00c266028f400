"""A redis.conf with a Unix socket serves Redis' clients, ours and the tools."""

import asyncio
import os
import select
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from pyraft_fast.client import AsyncClient, Client
from pyraft_fast.errors import RaftException
from tests.e2e.cluster import WAIT_SECONDS, Node, eventually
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


@pytest.mark.parametrize("source", ["file", "variables"])
def test_another_server_can_have_the_address_and_gets_no_calls(
    node: Node, tmp_path: Path, path: Path, source: str
) -> None:
    url, port = f"unix://{path}", int(node.addr.rpartition(":")[2])
    directives = {"address": node.addr, "port": "0", "unixsocket": str(path)}
    if source == "file":
        (tmp_path / "redis.conf").write_text("\n".join(map(" ".join, directives.items())))
        directives = {"config": str(tmp_path / "redis.conf")}
    variables = {f"PYRAFT_FAST_{name.upper()}": text for name, text in directives.items()}
    with (
        socket.create_server(("127.0.0.1", port)) as for_clients,
        socket.create_server(("127.0.0.1", port + 1)) as for_nodes,
        subprocess.Popen(
            [sys.executable, "-m", "pyraft_fast"], cwd=tmp_path, env=os.environ | variables
        ) as server,
    ):
        try:
            eventually(path.exists)
            with Client(url) as client:
                assert eventually(lambda: client.command("INCR", "count")) == 1
                for words in (
                    ["status", url],
                    ["backup", url, tmp_path / "file"],
                    ["purge", url, "--yes"],
                ):
                    status, text = command(*words)
                    assert status == 0, text
                server.terminate()
                assert server.wait(WAIT_SECONDS) == 0
                with pytest.raises(RaftException):
                    client.command("GET", "count")
        finally:
            server.kill()
        assert select.select([for_clients, for_nodes], [], [], 0)[0] == []
