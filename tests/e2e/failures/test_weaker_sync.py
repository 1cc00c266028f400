"""A majority loses power at once, and with it writes that a weaker --fsync had not yet synced."""

import shutil
from pathlib import Path

import pytest
import redis

from tests.e2e.cluster import PATIENT, Cluster, Node, cluster, eventually
from tests.e2e.faults import stopped

WRITES = 40
WEAK = ("--fsync", "everysec")


def saved(node: Node, folder: Path) -> Path:
    """Copy a node's log and manifest, as its disk holds them if nothing later is ever synced."""
    copy = folder / f"disk of {node.nid}"
    copy.mkdir()
    for path in (*node.folder.glob("*.manifest"), *node.folder.glob("*.wal")):  # in this order
        shutil.copy(path, copy)
    return copy


def lose_power(node: Node, disk: Path) -> None:
    if node.process is not None and node.process.poll() is None:
        node.kill()
    for path in (*node.folder.glob("*.manifest"), *node.folder.glob("*.wal")):
        path.unlink()
    for path in disk.iterdir():
        shutil.copy(path, node.folder)


def check_it_stops(three: Cluster, survivor: Node, others: list[Node]) -> None:
    """Assert that the survivor stops with an explanation, and that the others are unaffected."""
    eventually(lambda: survivor.process and survivor.process.poll() is not None, what=three.tails)
    assert survivor.process is not None and survivor.process.returncode == 1
    assert "a majority has lost what it had acknowledged" in survivor.text()
    for node in others:
        assert node.process is not None and node.process.poll() is None, node.text()
        assert "invariant" not in node.text()
        with node.client() as client:
            assert client.set(f"after {node.nid}", "1")
            assert client.get("kept") == "1"
            assert client.get(f"lost {WRITES - 1}") is None


@pytest.mark.parametrize("survivor_is", ["down", "standing still"])
def test_a_node_that_kept_what_a_majority_lost_stops_and_the_others_go_on(
    tmp_path: Path, survivor_is: str
) -> None:
    with cluster(tmp_path, 3, *WEAK, *PATIENT) as three:
        leader = three.leader()
        lost, survivor = (node for node in three.nodes if node is not leader)
        with leader.client() as client:
            client.set("kept", "1")
        for node in three.nodes:
            with node.client() as client:
                assert client.get("kept") == "1"
        disks = {node: saved(node, tmp_path) for node in (leader, lost)}
        term = leader.info()["raft_term"]
        with leader.client() as client:
            for number in range(WRITES):
                client.set(f"lost {number}", "1")
        with survivor.client() as client:
            assert client.get(f"lost {WRITES - 1}") == "1"
        assert leader.info()["raft_term"] == term, "no vote was given that the copies do not have"

        if survivor_is == "down":
            survivor.kill()
            revive(three, disks)
            survivor.start()
            check_it_stops(three, survivor, list(disks))
        else:
            with stopped(survivor.pid, survivor.consensus_pid()):
                revive(three, disks)
            check_it_stops(three, survivor, list(disks))
        take_in_again(three, survivor)


def test_a_majority_that_was_rolled_back_does_not_use_a_term_again(tmp_path: Path) -> None:
    with cluster(tmp_path, 3, *PATIENT) as three:
        survivor = three.leader()
        with survivor.client() as client:
            client.set("kept", "1")
        disks = {}
        for node in (node for node in three.nodes if node is not survivor):
            with node.client() as client:
                assert client.get("kept") == "1"
            disks[node] = saved(node, tmp_path)
        with survivor.client() as client:
            eventually(lambda: client.execute_command("RAFT", "TRANSFER"))
            for number in range(WRITES):
                eventually(lambda key=f"lost {number}": client.set(key, "1"))
        survivor.kill()
        revive(three, disks)
        survivor.start()
        check_it_stops(three, survivor, list(disks))


def revive(three: Cluster, disks: dict[Node, Path]) -> None:
    """Restart the nodes that lost power, and wait until they elect a leader among themselves."""
    for node in disks:
        node.kill()
    for node, disk in disks.items():
        lose_power(node, disk)
        node.start()

    def writes() -> bool:
        with next(iter(disks)).client() as client:
            return bool(client.set("new", "1"))

    eventually(writes, what=three.tails)


def take_in_again(three: Cluster, survivor: Node) -> None:
    """Restart the survivor with an empty folder, and wait until it has the cluster's data."""
    shutil.rmtree(survivor.folder)
    survivor.folder.mkdir()
    survivor.start()

    def has_it() -> bool:
        with survivor.client() as client:
            return client.get("new") == "1"

    eventually(has_it, what=three.tails)
    with survivor.client() as client:
        assert client.get(f"lost {WRITES - 1}") is None
        try:
            assert client.set("all is well", "1")
        except redis.RedisError as error:
            pytest.fail(f"{error}\n{three.tails()}")
