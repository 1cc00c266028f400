"""A restored node stays out of running clusters, and clients of its ancestors can follow it."""

import shutil
from collections.abc import Callable
from pathlib import Path

from pyraft_fast.client import Client
from tests.e2e.cluster import Node, eventually, free_port
from tests.e2e.command_line import command


def test_a_restored_node_refuses_its_parent_and_keeps_the_backup(
    nodes: Callable[..., Node], tmp_path: Path
) -> None:
    production, drill, backup = nodes("1").start(), nodes("drill"), tmp_path / "backup"
    eventually(lambda: production.client().set("order", "open"))
    assert command("backup", production.addr, backup)[0] == 0
    production.client().set("order", "paid")
    assert command("restore", backup, "-i", "drill", "--dir", drill.folder)[0] == 0
    drill.start("-e", production.addr)
    eventually(lambda: drill.process.poll() == 1, what=drill.text)
    assert "does not join it" in drill.text()

    drill.flags = []
    drill.start()
    with_flag = nodes("2").start("-e", production.addr, "-l", str(backup))
    eventually(lambda: drill.client().get("order") == "open", what=drill.text)
    eventually(lambda: with_flag.client().get("order") == "paid", what=with_flag.text)


def backups_of(lost: Node, folder: Path, *days: str) -> None:
    """Write a backup for each day, which is also the value of its key `day`."""
    eventually(lost.start().is_ready)
    for day in days:
        lost.client().set("day", day)
        assert command("backup", lost.addr, folder / day)[0] == 0
    lost.stop()


def test_a_restored_node_joins_only_a_cluster_that_it_has_helped_to_found(
    nodes: Callable[..., Node], tmp_path: Path
) -> None:
    """The same backup is no proof: production may itself have been restored from that file."""
    founder, twin, copy = nodes("1"), nodes("2"), nodes("copy")
    backups_of(nodes("lost"), tmp_path, "monday")
    for node in founder, twin, copy:
        assert command("restore", tmp_path / "monday", "-i", node.nid, "--dir", node.folder)[0] == 0

    founder.start("-e", twin.addr)
    twin.start("-e", founder.addr)
    eventually(lambda: twin.client().get("day") == "monday", what=twin.text)
    copy.start("-e", f"{founder.addr},{twin.addr}")
    eventually(lambda: copy.process.poll() == 1, what=copy.text)
    assert "does not join it" in copy.text()


def test_a_restore_wins_over_a_flag_that_has_stayed_on_all_nodes(
    nodes: Callable[..., Node], tmp_path: Path
) -> None:
    other, restored = nodes("1"), nodes("2")
    backups_of(nodes("lost"), tmp_path, "monday", "friday")
    assert command("restore", tmp_path / "friday", "-i", "2", "--dir", restored.folder)[0] == 0
    for node in other, restored:
        node.start("-e", f"{other.addr},{restored.addr}", "-l", str(tmp_path / "monday"))
    for node in other, restored:
        assert eventually(lambda at=node: at.client().get("day"), what=node.text) == "friday"
        assert "is not loaded" in node.text()


def test_a_client_follows_through_a_recovery_and_a_restore(nodes: Callable[..., Node]) -> None:
    first, second = nodes("1").start(), nodes("2")
    eventually(first.is_ready)
    with Client([first.addr, f"127.0.0.1:{free_port()}"]) as client:
        assert client.command("INCR", "invoice") == 1
        first.stop()
        assert command("recover", "--dir", first.folder, "--yes")[0] == 0
        assert command("restore", first.folder, "-i", "2", "--dir", second.folder)[0] == 0
        shutil.rmtree(first.folder)
        second.start()
        eventually(first.start("-e", second.addr).is_ready, what=first.text)
        assert client.command("INCR", "invoice") == 2
