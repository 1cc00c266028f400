"""Faults that add and remove members under load, or restart the whole cluster cleanly."""

import contextlib
import signal
from typing import Final

import redis

from tests.e2e.cluster import WAIT_SECONDS, Node, eventually
from tests.e2e.faults import start_over
from tests.e2e.scene import Scene, by_name


def _remove(scene: Scene, node: Node) -> None:
    """Retry the removal until it is done, since replies may be lost and the leader may change."""

    def gone() -> bool:
        other = scene.rng.choice([other for other in scene.cluster.nodes if other is not node])
        if node.nid not in other.info()["raft_voters"].split(","):
            return True
        with other.client() as client, contextlib.suppress(redis.ResponseError):
            client.execute_command("RAFT", "NODE", "REMOVE", node.nid)
        return False

    eventually(gone, what=lambda: f"node {node.nid} removed\n{scene.cluster.tails()}")


def add_and_remove(scene: Scene) -> None:
    """A node joins, sometimes becomes the leader, and leaves again."""
    count = len(scene.cluster.nodes)
    node = scene.rig.add()
    scene.voters(count + 1)
    scene.progress()
    if scene.rng.random() < 0.5:
        with scene.leader().client() as client, contextlib.suppress(redis.RedisError):
            client.execute_command("RAFT", "TRANSFER", node.nid)
    scene.progress()
    _remove(scene, node)
    scene.rig.drop(node)
    scene.voters(count)
    scene.progress()


def replace_leader(scene: Scene) -> None:
    """The leader is removed and comes back as a new node."""
    node = scene.leader()
    _remove(scene, node)
    scene.progress()
    assert node.stop() == 0, node.text()
    start_over(scene, node)


def restart_all(scene: Scene) -> None:
    """Send SIGTERM to all nodes at once, then restart them."""
    for node in scene.cluster.nodes:
        eventually(node.answers)
    for node in scene.cluster.nodes:
        node.send(signal.SIGTERM)
    for node in scene.cluster.nodes:
        assert node.process is not None
        status = node.process.wait(WAIT_SECONDS)  # a second signal would abort the shutdown
        assert status == 0, f"{status}: {node.text()}"
    for node in scene.cluster.nodes:
        node.start()


MEMBERSHIPS: Final = by_name(add_and_remove, replace_leader, restart_all)
