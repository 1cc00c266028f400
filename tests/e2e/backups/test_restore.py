"""Restoring a backup takes one flag, on any node and in any order. The flag may stay in place."""

import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest
import redis

from pyraft_fast._server.process.restore import Backup, restore
from tests.e2e.cluster import Cluster, Node, eventually
from tests.e2e.command_line import command

SECONDS = 20.0


@pytest.fixture
def backup(nodes: Callable[..., Node], tmp_path: Path) -> Path:
    """A snapshot from a cluster that no longer exists."""
    old = nodes("old").start()
    eventually(lambda: old.client().set("key", "value"), what=old.text)
    old.client().execute_command("CHECKPOINT")
    old.stop()
    (snapshot,) = old.folder.glob("*.dat")
    return snapshot.rename(tmp_path / "backup.dat")


@pytest.fixture
def three(nodes: Callable[..., Node], tmp_path: Path) -> Cluster:
    """Nodes that were never started."""
    cluster = Cluster(tmp_path, 0)
    cluster.nodes = [nodes(nid) for nid in ("1", "2", "3")]
    for node in cluster.nodes:
        listed = [f"{other.nid}/{other.addr}" for other in cluster.nodes if other is not node]
        node.flags = ["-e", ",".join(listed)]
    return cluster


def has(nodes: Sequence[Node], **data: str) -> Callable[[], bool]:
    return lambda: all(node.client().mget(*data) == list(data.values()) for node in nodes)


def await_data(cluster: Cluster, **data: str) -> None:
    eventually(has(cluster.nodes, **data), SECONDS, cluster.tails)


def test_the_load_flag_restores_all_nodes_once_and_is_then_ignored(
    three: Cluster, backup: Path
) -> None:
    for node in three.nodes:
        node.flags += ["-l", str(backup)]
    first, second, late = three.nodes
    first.start()
    second.start()
    eventually(lambda: "no answer yet from" in first.text(), what=first.text)
    late.start()
    await_data(three, key="value")
    assert second.client().set("key", "newer")
    for node in three.nodes:
        node.stop()
    backup.unlink()  # it is no longer read
    for node in three.nodes:
        node.start()
    await_data(three, key="newer")
    assert all("is not loaded" in node.text() for node in three.nodes)


def test_a_node_that_lost_its_files_takes_the_clusters_data(three: Cluster, backup: Path) -> None:
    for node in three.nodes:
        node.start(*node.flags, "-l", str(backup))
    await_data(three, key="value")
    assert three.nodes[0].client().set("key", "newer")
    lost = three.nodes[2]
    lost.stop()
    shutil.rmtree(lost.folder)
    lost.start()
    await_data(three, key="newer")
    assert "this node takes its data: the file given with -l or to `restore` is not" in lost.text()


def test_the_flag_on_one_node_alone_is_enough(three: Cluster, backup: Path) -> None:
    three.nodes[1].flags += ["-l", str(backup)]
    for node in three.nodes:
        node.start()
    await_data(three, key="value")


def test_nodes_may_come_one_after_the_other(three: Cluster, backup: Path) -> None:
    first, second, third = three.nodes
    first.start("-l", str(backup))
    eventually(has([first], key="value"), SECONDS, first.text)
    second.start("-e", first.addr, "-l", str(backup))
    third.start("-e", second.addr)
    await_data(three, key="value")


def test_different_files_are_refused_by_name_until_they_are_the_same(
    three: Cluster, backup: Path, tmp_path: Path
) -> None:
    text = tmp_path / "other.dat"
    text.write_text("{'key': 'other'}")
    first, second, third = three.nodes
    first.start(*first.flags, "-l", str(text))
    second.start(*second.flags, "-l", str(backup))
    third.start()
    for node in three.nodes:
        eventually(lambda n=node: "different files were given with -l (node" in n.text(), SECONDS)
    first.stop()
    first.start(*first.flags[:-1], str(backup))
    await_data(three, key="value")


def test_a_node_warns_if_its_folder_was_restored_for_another_id(
    nodes: Callable[..., Node], backup: Path
) -> None:
    node = nodes("1")
    node.folder.mkdir(exist_ok=True)
    restore(Backup(str(backup)), str(node.folder), "2")
    node.start()
    eventually(lambda: "restore again with -i 1" in node.text(), what=node.text)


def test_nodes_found_no_empty_cluster_while_an_unlisted_one_has_the_backup(
    three: Cluster, nodes: Callable[..., Node], backup: Path
) -> None:
    listed, later = three.nodes[1].start(), nodes("4")
    later.start("-e", listed.addr, "-l", str(backup))
    eventually(lambda: "node 2's list" in later.text(), SECONDS, later.text)
    for node in three.nodes[::2]:
        node.start()
    eventually(lambda: f"{later.addr} has a backup to load" in listed.text(), SECONDS, listed.text)
    three.nodes.append(later)
    everybody = ",".join(node.addr for node in three.nodes)
    for node in three.nodes:
        node.stop()
    for node in three.nodes:
        node.start("-e", everybody, *["-l", str(backup)] * (node is later))
    await_data(three, key="value")


def test_a_restore_names_the_passwords_that_it_brings_back(
    nodes: Callable[..., Node], tmp_path: Path
) -> None:
    old, new, file = nodes("old").start(), nodes("new"), tmp_path / "backup"
    eventually(old.is_ready)
    with old.client() as client:
        client.execute_command("ACL SETUSER shop on >lost")
        client.execute_command("ACL SETUSER gone off >unused")
        client.execute_command("ACL SETUSER default >leaked")
    assert command("backup", f"redis://:leaked@{old.addr}", file)[0] == 0
    status, said = command("restore", file, "-i", "new", "--dir", new.folder)
    assert status == 0 and "of these users: 'default', 'shop'." in said

    new.start("--requirepass", "current")
    eventually(lambda: new.client(password="current").set("key", 1), what=new.text)
    with pytest.raises(redis.AuthenticationError):
        new.client(password="leaked").get("key")
