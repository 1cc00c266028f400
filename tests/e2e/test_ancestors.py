"""A restored node stays out of running clusters, and clients of its ancestors can follow it."""

from __future__ import annotations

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


def test_a_restored_node_joins_only_a_cluster_founded_on_its_backup(
    nodes: Callable[..., Node], tmp_path: Path
) -> None:
    lost, founder, twin, drill = nodes("lost").start(), nodes("1"), nodes("2"), nodes("drill")
    eventually(lost.is_ready)
    for day in ("monday", "tuesday"):
        lost.client().set("day", day)
        assert command("backup", lost.addr, tmp_path / day)[0] == 0
    lost.stop()
    for node, day in ((founder, "tuesday"), (twin, "tuesday"), (drill, "monday")):
        assert command("restore", tmp_path / day, "-i", node.nid, "--dir", node.folder)[0] == 0

    founder.start()
    twin.start("-e", founder.addr)
    drill.start("-e", founder.addr)
    eventually(lambda: twin.client().get("day") == "tuesday", what=twin.text)
    eventually(lambda: drill.process.poll() == 1, what=drill.text)
    assert "does not join it" in drill.text()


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
