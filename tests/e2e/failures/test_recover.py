"""After a majority is lost for good, `pyraft-fast recover` runs on the last node's files."""

import random
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import redis

from tests.e2e.cluster import ROOT, Cluster, Node, eventually
from tests.e2e.history import Load, final_reads
from tests.e2e.linearizability import judge
from tests.support.samples import THINK_SECONDS, sample

OTHER_CLUSTER = "belongs to a different cluster"


def recover(node: Node, *flags: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "pyraft_fast", "recover", "--dir", str(node.folder), *flags],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        env={"PYTHONPATH": str(ROOT)},
        timeout=60,
        check=False,
    )


def voters(node: Node) -> str:
    return node.info()["raft_voters"]


@pytest.mark.parametrize("survivor_is", sample(1, ["follower", "leader"]))
def test_a_survivor_becomes_a_cluster_that_others_join(
    three: Cluster, nodes: Callable[..., Node], survivor_is: str
) -> None:
    """The clients' history must stay linearizable when reads from the survivor are added to it, and
    again with reads from the nodes that join later."""
    rng = random.Random(survivor_is)
    name = f"recover-{survivor_is}"
    with Load(name, three.nodes, rng, think_seconds=THINK_SECONDS) as load:
        eventually(lambda: load.check() and load.acknowledged > 300, what=three.tails)
        survivor = three.leader()
        if survivor_is == "leader":  # it has every acknowledged write, even with more in flight
            for node in three.nodes:
                if node is not survivor:
                    node.kill()
    if survivor_is == "follower":
        survivor = three.follower()
        with survivor.client() as client:
            client.get("anything")  # so that it has all earlier acknowledged writes
        for node in three.nodes:
            if node is not survivor:
                node.kill()
    gone, returns = (node for node in three.nodes if node is not survivor)
    shutil.rmtree(gone.folder)
    eventually(lambda: not survivor.info()["raft_leader_id"], what=survivor.text)
    with survivor.client() as client:
        with pytest.raises(redis.exceptions.ClusterDownError, match="no leader"):
            client.set("key", "without a majority")
        with pytest.raises(redis.exceptions.ClusterDownError, match="no majority"):
            client.get("key")
    old_cluster = survivor.info()["raft_cluster_id"]
    refused = recover(survivor, "--yes")
    assert refused.returncode == 1
    assert f"in use by node {survivor.nid} in process {survivor.pid}; stop it" in refused.stderr
    assert survivor.stop() == 0

    refused = recover(survivor)
    assert refused.returncode == 1
    assert "--yes is needed" in refused.stderr
    done = recover(survivor, "--yes")
    assert (done.returncode, done.stderr) == (0, ""), done.stdout
    assert "MAY LOSE WRITES" in done.stdout
    assert f"{gone.nid} at {gone.addr} (voter)" in done.stdout

    survivor.flags = []
    survivor.start()
    eventually(lambda: survivor.role() == "leader", what=survivor.text)
    history = [*load.operations(), *final_reads([survivor], load.keys)]
    assert judge(history) == []
    with survivor.client() as client:
        assert client.set("key", "alone")
    assert voters(survivor) == survivor.nid
    assert survivor.info()["raft_cluster_id"] != old_cluster
    assert_old_member_is_kept_out(survivor, returns)

    fresh = [nodes("4").start("-e", survivor.addr), nodes("5").start("-e", survivor.addr)]
    wanted = ",".join([survivor.nid, "4", "5"])
    for node in [survivor, *fresh]:
        eventually(lambda n=node: voters(n) == wanted, what=node.text)
    history += final_reads(fresh, load.keys)
    assert judge(history) == []
    with fresh[1].client() as client:
        assert client.get("key") == "undisturbed"
        assert client.set("key", "through another")


def assert_old_member_is_kept_out(survivor: Node, old: Node) -> None:
    """Assert that an old member logs its refusal, serves nothing and disturbs no other node.

    It may join only once its folder has been emptied.
    """
    term = survivor.info()["raft_term"]
    old.start()
    refusal = f"link to {survivor.nid} refused: node {survivor.nid} at {survivor.addr} "
    eventually(lambda: refusal + OTHER_CLUSTER in old.text(), what=old.text)
    with (
        old.client() as client,
        pytest.raises(redis.exceptions.BusyLoadingError, match="no leader"),
    ):
        client.set("key", "from the old cluster")
    with survivor.client() as client:
        assert client.set("key", "undisturbed")
    assert survivor.info()["raft_term"] == term
    assert old.stop() == 0


def test_an_old_member_joins_when_it_was_emptied(three: Cluster, tmp_path: Path) -> None:
    survivor = three.leader()
    with survivor.client() as client:
        client.set("key", "value")
    old = next(node for node in three.nodes if node is not survivor)
    for node in three.nodes:
        if node is not survivor:
            node.kill()
    survivor.stop()  # not killed: so far the write may be only on the others' disks
    moved = Node(survivor.nid, survivor.folder)  # on a new machine, with a new address
    try:
        done = recover(survivor, "--yes", "-i", survivor.nid, "-a", moved.addr)
        assert done.returncode == 0, done.stderr
        (backup,) = re.findall(r"The old files are kept in (.+)\.\n", done.stdout)
        assert "Add the nodes' usual flags" in done.stdout
        assert list(Path(backup).glob(f"raft_{survivor.nid}_*.wal"))
        moved.start()
        eventually(lambda: moved.role() == "leader", what=moved.text)
        assert moved.info()["raft_leader_addr"] == moved.addr
        with moved.client() as client:
            assert client.get("key") == "value"
        shutil.rmtree(old.folder)
        old.folder.mkdir()
        old.start("-e", moved.addr)
        wanted = ",".join(sorted([old.nid, moved.nid]))
        eventually(lambda: voters(moved) == wanted, what=old.text)
        with old.client() as client:
            assert client.get("key") == "value"
    finally:
        moved.cleanup()


def test_an_unknown_node_id_is_reported_and_creates_no_files(node: Node) -> None:
    node.start()
    eventually(node.answers)
    node.stop()
    before = sorted(path.name for path in node.folder.iterdir())
    done = recover(node, "-i", "9", "--yes")
    assert done.returncode == 1
    assert done.stderr == f"pyraft-fast: {node.folder} holds no log of node 9, but of 1\n"
    assert sorted(path.name for path in node.folder.iterdir()) == before
    done = recover(node, "--yes", "-a", "[::1]:5010")
    assert "-e '[::1]:5010'" in done.stdout, "a shell may take brackets for a pattern"
