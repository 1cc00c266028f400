"""One pass through the status port and the data tools, against a node in the test's process."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from pyraft_fast import Node
from pyraft_fast._commands.state.agreement import LEVEL
from tests.e2e.cluster import connect, eventually, free_port
from tests.e2e.command_line import command
from tests.e2e.http_client import ask
from tests.e2e.redis_source import everything, fill, url
from tests.e2e.redis_source import source as source

pytestmark = pytest.mark.smoke


@pytest.fixture
def port() -> int:
    return free_port()


@pytest.fixture
def node(tmp_path: Path, port: int) -> Iterator[Node]:
    with Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path / "n1", http=f":{port}") as made:
        yield made


def test_the_status_port_shows_a_node_but_not_its_data(node: Node, port: int) -> None:
    node.request("set", "secret-key", "secret-value")
    for probe in ("/livez", "/readyz", "/leader"):
        eventually(lambda path=probe: ask(port, path)[:2] == (200, "ok\n"))
    eventually(lambda: json.loads(ask(port, "/status.json")[1])["keys"] == 1)
    metrics = ask(port, "/metrics")[1]
    assert 'pyraft_commands_total{command="set"} 1.0' in metrics
    assert "secret" not in metrics + ask(port, "/status.json")[1]
    assert ask(port, "/")[0] == 200
    assert ask(port, "/nothing")[0] == 404
    assert ask(port, "/metrics", host="evil.example")[0] == 403


def test_data_go_from_redis_to_a_node_and_through_a_backup(
    node: Node, source: redis.Redis, tmp_path: Path
) -> None:
    fill(source)
    status, said = command("import", url(source), "--to", node.addr)
    assert status == 0, said
    assert command("backup", node.addr, tmp_path / "backup")[0] == 0
    assert command("restore", tmp_path / "backup", "-i", "2", "--dir", tmp_path / "n2")[0] == 0
    port = free_port()
    with Node("2", f"127.0.0.1:{port}", folder=tmp_path / "n2"), connect(port) as restored:
        assert everything(restored) == everything(source)


def test_versions_names_the_level_of_a_cluster(node: Node) -> None:
    status, said = command("versions", node.addr)
    assert status == 0
    assert f"cluster: level {LEVEL}\n" in said
