"""Outdated files, cloned nodes and swapped folders are all reported, and harm no other node."""

from __future__ import annotations

import shutil
from collections.abc import Callable

from tests.e2e.cluster import Cluster, Node, eventually, free_port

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
