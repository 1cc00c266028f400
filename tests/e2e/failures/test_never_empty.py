"""A node never serves an empty cluster in place of the one that was meant."""

import re
import shlex
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from pyraft_fast import cli
from tests.e2e.cluster import Cluster, Node, eventually
from tests.e2e.commands import ask

LONG = pytest.mark.long
SECOND_CLUSTER = "has founded a cluster of its own"
RDB = b"REDIS0009\xfe\x00\x00\x04seat\x03ann\xff" + bytes(8)  # one key, and no checksum


def await_end(node: Node, reason: str) -> None:
    assert node.process is not None
    eventually(lambda: node.process.poll() is not None, what=node.text)  # type: ignore[union-attr]
    assert node.process.returncode == 1
    assert reason in node.text()


def lose_disk(node: Node) -> None:
    """Kill the node, and make it one that has neither files nor a list."""
    node.cleanup()
    shutil.rmtree(node.folder)
    node.flags, node.listens_first = [], True


def await_calls(node: Node, count: int) -> None:
    """Wait until members of another cluster have called so many times more."""
    wanted = node.text().count("belongs to a different cluster") + count
    eventually(lambda: node.text().count("belongs to a different") >= wanted, what=node.text)


@pytest.fixture
def sold(three: Cluster) -> list[Node]:
    assert ask(three.leader(), "SET", "seat", "ann")
    return three.nodes


def test_a_node_that_hears_of_its_cluster_too_late_stops_and_stays_stopped(
    sold: list[Node],
) -> None:
    first, *others = sold
    for node in others:
        node.kill()
    lose_disk(first)
    first.start()
    eventually(lambda: ask(first, "SET", "seat", "bob"))

    others[0].start()
    await_calls(first, 3)
    assert ask(first, "GET", "seat") == "bob", "a stale member has no leader"
    others[1].start()
    await_end(first, SECOND_CLUSTER)
    first.output.unlink()
    await_end(first.start(), SECOND_CLUSTER)
    assert "founding" not in first.text() and "leader" not in first.text()

    first.folder.rename(first.folder.with_name("aside"))
    first.start()
    assert eventually(lambda: ask(first, "GET", "seat"), what=first.text) == "ann"
    assert not [*first.folder.parent.rglob("*.log*")]


@pytest.mark.parametrize(
    "way", ["restore", *(pytest.param(way, marks=LONG) for way in ("recover", "-l"))]
)
def test_old_members_do_not_stop_a_cluster_that_was_made_on_purpose(
    sold: list[Node], way: str, tmp_path: Path
) -> None:
    first, *others = sold
    backup, place = str(tmp_path / "backup.dat"), ["-i", "1", "--dir", str(first.folder)]
    assert cli.main(["backup", first.addr, backup]) == 0
    if way == "recover":
        first.kill()
        first.flags, first.listens_first = [], True
        assert cli.main(["recover", *place, "--yes"]) == 0
        first.start()
    elif way == "restore":
        lose_disk(first)
        assert cli.main(["restore", backup, *place]) == 0
        first.start()
    else:
        others[0].kill()  # or they would have a leader, and `-l` may be a leftover
        lose_disk(first)
        first.start("-l", backup)
    assert eventually(lambda: ask(first, "GETSET", "seat", "bob"), what=first.text) == "ann"
    if way == "-l":
        others[0].start()
    eventually(lambda: ask(others[0], "GET", "seat") == "ann")
    await_calls(first, 2)
    assert ask(first, "GET", "seat") == "bob"


def test_the_advice_beside_a_file_of_redis_brings_its_data(nodes: Callable[..., Node]) -> None:
    node = nodes("1")
    (node.folder / "dump.rdb").write_bytes(RDB)
    await_end(node.start(), "has data of Redis")
    move, load = re.findall(r"`(.*?)`", node.text())
    subprocess.run(move, shell=True, check=True)
    eventually(node.start().is_ready)
    assert cli.main(shlex.split(load)[1:]) == 0
    assert ask(node, "GET", "seat") == "ann"
