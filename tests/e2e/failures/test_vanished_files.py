"""Other programs remove, compress or replace a node's files, while it runs or is stopped."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable

import pytest
import redis

from pyraft_fast._storage.lock import lock_folder
from pyraft_fast.errors import StartError
from tests.e2e.cluster import WAIT_SECONDS, Cluster, Node, eventually


def filled(node: Node, *flags: str) -> Node:
    node.start(*flags)
    eventually(lambda: node.client().set("before", 1), what=node.text)
    eventually((node.folder / "raft_1.manifest").exists)
    return node


def ends_with(node: Node, reason: str) -> None:
    assert node.process is not None
    assert node.process.wait(WAIT_SECONDS) == 1, node.text()
    assert reason in node.text(), node.text()
    assert "Traceback" not in node.text()


def remove(node: Node, pattern: str) -> None:
    for path in node.folder.glob(pattern):
        path.unlink()


def tool(*words: object) -> None:
    subprocess.run([sys.executable, "-m", "pyraft_fast", *map(str, words)], check=True)


def test_a_node_replaces_all_its_files_and_keeps_its_lock(node: Node) -> None:
    client = filled(node).client()
    client.execute_command("CHECKPOINT")
    client.set("between", 1)
    remove(node, "*")
    eventually(lambda: "has written the log again" in node.text(), what=node.text)
    eventually(lambda: list(node.folder.glob("*.dat")), what=node.text)
    with pytest.raises(StartError, match="is in use"):
        lock_folder(str(node.folder), "1", 0.0)
    client.set("after", 1)
    node.kill()
    node.start()
    eventually(lambda: node.client().exists("before", "between", "after") == 3, what=node.text)


def test_a_log_that_is_removed_just_before_a_stop_is_written_back(node: Node) -> None:
    filled(node)
    remove(node, "*.wal")
    assert node.stop() == 0
    node.start()
    eventually(lambda: node.client().get("before"), what=node.text)


def test_a_node_stops_when_its_folder_is_replaced_by_a_copy(node: Node) -> None:
    filled(node)
    shutil.copytree(node.folder, copy := node.folder.with_name("copy"))
    node.folder.rename(node.folder.with_name("old"))
    copy.rename(node.folder)
    ends_with(node, "was removed, moved or replaced while the node ran")


@pytest.mark.long
@pytest.mark.parametrize("is_read", [False, True])
def test_a_node_whose_log_is_truncated_saves_its_data_and_stops(
    node: Node, nodes: Callable[..., Node], is_read: bool
) -> None:
    client = filled(node).client()
    client.set("filler", "x" * 20_000)  # or the next write would restore the first block
    os.truncate(next(node.folder.glob("*.wal")), 0)  # logrotate's copytruncate
    if is_read:  # as by an archiver that has just started
        client.set("after", 1)  # this leaves a hole in the file
        with pytest.raises(redis.ResponseError, match="corrupt"):
            client.execute_command("RAFT.ENTRIES", 1)
    ends_with(node, "has truncated")
    (saved,) = set(re.findall(r"its data are saved in (\S+\.dat)", node.text()))
    heir = nodes("2")
    tool("restore", saved, "-i", 2, "--dir", heir.folder)
    heir.start()
    eventually(lambda: heir.client().get("before"), what=heir.text)


@pytest.mark.long
def test_the_advice_saves_every_write_when_all_logs_are_truncated(
    three: Cluster, nodes: Callable[..., Node]
) -> None:
    three.leader().client().set("before", 1)
    behind = three.follower()
    eventually(lambda: behind.client().get("before"), what=behind.text)
    others = [node for node in three.running() if node is not behind]
    os.truncate(next(behind.folder.glob("*.wal")), 0)
    ends_with(behind, "a snapshot's name ends in its own")
    eventually(lambda: others[0].client().set("after", 1), what=three.tails)
    for node in others:
        os.truncate(next(node.folder.glob("*.wal")), 0)
    for node in others:
        ends_with(node, "has truncated")
    saved = [path for node in (behind, *others) for path in node.folder.glob("*.dat")]
    heir, latest = nodes("4"), max(saved, key=lambda path: int(path.stem.rpartition("_")[2]))
    tool("restore", latest, "-i", 4, "--dir", heir.folder)
    heir.start()
    eventually(lambda: heir.client().exists("before", "after") == 2, what=heir.text)


@pytest.mark.long
@pytest.mark.parametrize("is_gone", [False, True])
def test_the_advice_saves_every_write_when_a_log_is_truncated_and_a_node_is_down(
    three: Cluster, is_gone: bool
) -> None:
    behind = three.follower()
    eventually(lambda: behind.client().set("before", 1), what=behind.text)
    survivor, down = (node for node in three.running() if node is not behind)
    os.truncate(next(behind.folder.glob("*.wal")), 0)
    ends_with(behind, "start those that are down")
    eventually(lambda: survivor.client().set("after", 1), what=three.tails)
    down.kill()
    behind.folder.rename(behind.folder.with_name("renamed"))
    if is_gone:
        survivor.stop()
        tool("recover", "--dir", survivor.folder, "--yes")
    (survivor if is_gone else down).start()
    behind.start()
    eventually(lambda: behind.client().exists("before", "after") == 2, what=three.tails)


@pytest.mark.long
def test_only_a_deliberate_restore_founds_a_cluster_beside_remains(node: Node) -> None:
    backup = node.folder.with_name("backup")
    tool("backup", filled(node).addr, backup)
    node.stop()
    remove(node, "*.wal")
    remove(node, "*.dat")
    for flags in ((), ("-l", str(backup))):  # -l may have been in the command line for years
        ends_with(node.start(*flags), "A new cluster would have none of the data")
    tool("restore", backup, "-i", 1, "--dir", node.folder)
    node.start()
    eventually(lambda: node.client().get("before"), what=node.text)
    node.client().execute_command("CHECKPOINT")
    node.stop()
    remove(node, "*.wal")
    node.start("-l", str(max(node.folder.glob("*.dat"))))
    eventually(lambda: node.client().get("before"), what=node.text)
