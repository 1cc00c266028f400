"""A mistake can be undone from a node's folder, whatever snapshots were taken after it."""

import json
import re
import shutil
from datetime import UTC, datetime
from pathlib import Path

import pytest

from pyraft_fast._base.limits import FIRST_SEGMENT_BYTES, SEGMENT_BYTES
from pyraft_fast._base.thresholds import thresholds
from tests.e2e.cluster import Cluster, Node, eventually
from tests.e2e.command_line import command

PROGRAM = """
from pyraft_fast import raft

@raft.write_handler
def visit(node, page: raft.Key):
    return node.call("incr", page)

raise SystemExit(raft.make_default_node(handlers=[visit]).run())
"""


def push_out_of_the_log(node: Node) -> None:
    """Write more than a segment, and more entries than a log keeps behind its snapshot."""
    client = node.client()
    for _ in range(SEGMENT_BYTES // FIRST_SEGMENT_BYTES + 2):
        client.set("filler", "x" * FIRST_SEGMENT_BYTES)
    for _ in range(thresholds.tail_entries + 1):
        client.incr("counter")


def undo_flushall(node: Node, restored: Node, *flags) -> None:
    """Send FLUSHALL to `node`, and start `restored` on the data from just before it."""
    node.client().flushall()
    index = re.match(r"(\d+) ", command("log", node.folder, "--grep", "flushall")[1])[1]
    words = "--before-index", index, "--dir", restored.folder, *flags
    status, text = command("restore", node.folder, *words)
    assert status == 0, text
    eventually(restored.start().is_ready)


@pytest.mark.long
@pytest.mark.parametrize("flags", [(), ("--history", "0")])
def test_flushall_is_undone_after_a_backup_and_two_saves(tmp_path: Path, flags) -> None:
    program = tmp_path / "visits.py"
    program.write_text(PROGRAM)
    cluster = Cluster(tmp_path, 1, [str(program)])
    restored = Node("1", tmp_path / "new")
    try:
        (node,) = cluster.start(*flags).nodes
        client = node.client()
        client.execute_command("visit", "home")
        client.save()
        client.execute_command("visit", "home")
        client.flushall()
        _, listed = command("log", node.folder, "--grep", "flushall")
        index = re.match(r"(\d+) ", listed)[1]

        push_out_of_the_log(node)
        assert command("backup", node.addr, tmp_path / "late.backup")[0] == 0
        for _ in range(2):
            client.execute_command("visit", "other")
            client.save()
        eventually(lambda: not (node.folder / "raft_1_0000000001.wal").exists())

        words = "--before-index", index, "--program", program, "--dir", restored.folder
        status, text = command("restore", node.folder, *words)
        if flags:
            assert status == 1 and "does not have that moment" in text
            assert not [*node.folder.glob("*.history")]
            return
        assert status == 0 and "warning" not in text, text  # so the outcomes were checked
        assert [*node.folder.glob("*.outcomes.history")]
        status, listed = command("log", node.folder, "--grep", "flushall")
        assert status == 0 and listed.startswith(f"{index} ")
        assert "node 1 reaches back to the cluster's first entry" in command("status", node.addr)[1]
        assert json.loads(command("status", node.addr, "--json")[1])["history"]["index"] == 0
        eventually(restored.start().is_ready)
        assert restored.client().get("home") == "2"
    finally:
        restored.cleanup()
        cluster.cleanup()


@pytest.mark.long
def test_restore_accepts_the_time_that_status_shows(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 1)
    try:
        (node,) = cluster.start().nodes
        node.client().set("key", "value")
        assert command("purge", node.addr, "--yes")[0] == 0
        shown = eventually(lambda: re.search(r"back to (\S+Z)", command("status", node.addr)[1]))
        eventually(lambda: datetime.now(UTC) > datetime.fromisoformat(shown[1]))
        for _ in range(2):  # the second write records the commit of the first
            node.client().incr("later")
        status, text = command("restore", node.folder, "--until", shown[1], "--dir", tmp_path / "b")
        assert status == 0, text
    finally:
        cluster.cleanup()


@pytest.mark.long
def test_restore_takes_the_program_that_ran_since_the_snapshot(tmp_path: Path) -> None:
    """The snapshot still names the handler's former code, but no replayed entry has run that."""
    program = tmp_path / "visits.py"
    program.write_text(PROGRAM)
    cluster = Cluster(tmp_path, 1, [str(program)])
    restored = Node("1", tmp_path / "new")
    try:
        (node,) = cluster.start().nodes
        node.client().execute_command("visit", "home")
        node.stop()
        program.write_text(PROGRAM.replace('"incr", page', '"incrby", page, 2'))
        eventually(node.start().is_ready)
        assert node.client().execute_command("visit", "home") == 3

        undo_flushall(node, restored, "--program", program)
        assert restored.client().get("home") == "3"
    finally:
        restored.cleanup()
        cluster.cleanup()


@pytest.mark.long
def test_history_that_is_newer_than_a_copied_back_log_is_not_restored(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 1)
    restored = Node("1", tmp_path / "new")
    try:
        (node,) = cluster.start().nodes
        node.stop()
        copy = shutil.copytree(node.folder, tmp_path / "copy")
        eventually(node.start().is_ready)
        for _ in range(4):
            node.client().incr("abandoned")
            node.client().save()
        eventually(lambda: [*node.folder.glob("*.dat.history")])
        node.stop()

        for path in *node.folder.glob("*.wal"), *node.folder.glob("*.dat"):
            path.unlink()
        shutil.copytree(copy, node.folder, dirs_exist_ok=True)
        eventually(node.start().is_ready)
        for _ in range(20):
            node.client().incr("real")

        undo_flushall(node, restored)
        assert restored.client().mget("abandoned", "real") == [None, "20"]
    finally:
        restored.cleanup()
        cluster.cleanup()
