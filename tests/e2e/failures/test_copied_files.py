"""Outdated files, cloned nodes and swapped folders are all reported, and harm no other node."""

import shutil
from collections.abc import Callable
from pathlib import Path

from pyraft_fast.client import Client
from tests.e2e.cluster import Cluster, Node, eventually, free_port
from tests.e2e.command_line import command

ENDED = 1  # exit status of a node that had to stop


def others_of(cluster: Cluster, node: Node) -> list[Node]:
    return [other for other in cluster.nodes if other is not node]


def await_end(node: Node, reason: str) -> None:
    assert node.process is not None
    eventually(lambda: node.process.poll() is not None, what=node.text)  # type: ignore[union-attr]
    assert node.process.returncode == ENDED
    assert reason in node.text(), node.text()
    assert "invariant" not in node.text()


def links_down(cluster: Cluster) -> int:
    return sum(node.text().count("is down") for node in cluster.nodes)


def test_a_node_whose_folder_was_put_back_is_refused_and_comes_back_empty(three: Cluster) -> None:
    node = three.follower()
    others = others_of(three, node)
    node.stop()
    copy = node.folder.with_name("copy")
    shutil.copytree(node.folder, copy)
    node.start()
    eventually(lambda: node.client().set("key", "old"), what=node.text)
    node.kill()
    eventually(lambda: others[0].client().set("key", "value"), what=three.tails)
    shutil.rmtree(node.folder)
    copy.rename(node.folder)
    node.start()
    await_end(node, "are older than its last start")
    for other in others:
        assert other.client().set("other", other.nid)
    shutil.rmtree(node.folder)
    node.folder.mkdir()
    node.start()
    eventually(lambda: node.client().get("key") == "value", what=node.text)


def test_a_copy_of_a_running_node_is_refused_and_the_node_goes_on(
    three: Cluster, nodes: Callable[..., Node]
) -> None:
    for original in (three.leader(), three.follower()):
        before = links_down(three)
        double = nodes(original.nid, port=free_port())
        shutil.copytree(original.folder, double.folder, dirs_exist_ok=True)
        double.start(*original.flags)
        await_end(double, f"node {original.nid} runs twice")
        assert original.addr in double.text()
        for node in three.nodes:
            assert node.client().set("key", node.nid)
        assert links_down(three) - before <= 4, three.tails()


def test_swapped_folders_are_named(three: Cluster) -> None:
    one, two = three.nodes[:2]
    for node in (one, two):
        node.stop()
    aside = one.folder.with_name("aside")
    one.folder.rename(aside)
    two.folder.rename(one.folder)
    aside.rename(two.folder)
    for node, other in ((one, two), (two, one)):
        node.start()
        await_end(node, f"{node.folder} has the files of node {other.nid}")


def test_nodes_on_swapped_volumes_found_no_cluster_whatever_they_list(three: Cluster) -> None:
    three.leader().client().set("order", "paid")
    members = ",".join(node.addr for node in three.nodes)
    folders = [node.folder for node in three.nodes]
    for node in three.nodes:
        node.stop()
    for node, folder in zip(three.nodes, folders[1:] + folders[:1], strict=True):
        node.folder, node.flags = folder, []
    await_end(three.nodes[0].start(), "has the files of node 2, which is not running on them")
    for node in three.nodes:
        node.start("-e", members, "--expect", "3")
    eventually(lambda: len(three.running()) < 3, what=three.tails)
    for node, folder in zip(three.nodes, folders, strict=True):
        node.stop()
        node.folder = folder
    assert three.start().leader().client().get("order") == "paid"


def test_a_running_neighbour_in_the_same_folder_is_no_lost_data(nodes: Callable[..., Node]) -> None:
    first, second = nodes("1").start(), nodes("2")
    eventually(first.is_ready)
    second.folder = first.folder
    eventually(second.start("-e", first.addr).is_ready, what=second.text)
    assert "has no files" not in second.text()


def test_status_shows_a_lone_copy_that_has_displaced_its_original(
    three: Cluster, nodes: Callable[..., Node]
) -> None:
    leader, original = three.leader(), three.follower()
    original.stop()
    copy = nodes(original.nid)
    shutil.copytree(original.folder, copy.folder, dirs_exist_ok=True)
    copy.start()
    eventually(lambda: copy.addr in command("status", leader.addr)[1] and copy.is_ready())
    await_end(original.start(), "Stop whichever is the copy")
    claim = f"is a member at {copy.addr}, and refused at {original.addr}"
    eventually(lambda: claim in command("status", leader.addr)[1])
    assert command("status", leader.addr)[0] == 3
    copy.stop()
    shutil.rmtree(original.folder)
    original.start(*original.flags, "-o")
    eventually(lambda: command("status", leader.addr)[0] == 0, what=three.tails)


def test_a_copied_disk_becomes_a_separate_cluster_by_a_restore(
    three: Cluster, nodes: Callable[..., Node], tmp_path: Path
) -> None:
    original = three.leader()
    original.client().set("order", "paid")
    original.stop()
    shutil.copytree(original.folder, tmp_path / "image")
    staging = nodes(original.nid)
    assert (
        command("restore", tmp_path / "image", "-i", staging.nid, "--dir", staging.folder)[0] == 0
    )
    staging.start()
    eventually(lambda: staging.client().get("order") == "paid", what=staging.text)
    staging.client().flushall()
    original.start()
    eventually(lambda: original.client().get("order") == "paid", what=original.text)


def test_a_client_skips_an_emptied_node_and_lives_through_a_restore(
    three: Cluster, tmp_path: Path
) -> None:
    first, second, _ = three.nodes
    with Client([node.addr for node in three.nodes]) as client:
        assert client.command("INCR", "invoice") == 1
        first.kill()
        shutil.rmtree(first.folder)
        first.flags = []
        eventually(first.start().is_ready)
        assert client.command("INCR", "invoice") == 2
        assert command("backup", second.addr, tmp_path / "backup")[0] == 0
        for node in three.nodes:
            node.kill()
            shutil.rmtree(node.folder)
        assert command("restore", tmp_path / "backup", "-i", "1", "--dir", first.folder)[0] == 0
        three.start()
        assert client.command("INCR", "invoice") == 3
