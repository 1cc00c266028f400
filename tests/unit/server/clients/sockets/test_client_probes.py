"""What client libraries and monitors ask a running node."""

from contextlib import closing
from pathlib import Path

import pytest

from tests.unit.server.fake import eventually, running


@pytest.mark.parametrize(
    ("library", "rule", "wanted"),
    [
        ("SE.Redis", "-config", "cluster support disabled"),
        ("SE.Redis", "+config|get", "myself,master"),
        ("redis-py", "-config", "myself,master"),
    ],
)
def test_cluster_nodes_is_refused_only_where_it_misleads(
    tmp_path: Path, library: str, rule: str, wanted: str
) -> None:
    with running(tmp_path) as node, closing(node.client()) as client:
        client.ask(f"ACL SETUSER app on >pw ~* +@all -@admin {rule}")
        client.ask("AUTH app pw")
        client.ask(f"CLIENT SETINFO lib-name {library}")
        assert wanted in client.ask("CLUSTER NODES")


def test_info_reports_the_fork_of_a_snapshot(tmp_path: Path) -> None:
    with running(tmp_path) as node, closing(node.client()) as client:
        client.ask("SET k v")
        assert "latest_fork_usec:0\r" in client.ask("INFO stats")
        client.ask("BGREWRITEAOF")
        eventually(lambda: "total_forks:1\r" in client.ask("INFO stats"))
        assert "latest_fork_usec:0\r" not in client.ask("INFO stats")
