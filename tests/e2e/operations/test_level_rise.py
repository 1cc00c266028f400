"""An upgrade finishes by itself, and leaves a way back to the previous release."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from pyraft_fast._store.agreement import LEVEL
from pyraft_fast.client import Client
from tests.e2e.cluster import Node, connect, eventually
from tests.e2e.command_line import command
from tests.e2e.hosts import Hosts
from tests.e2e.released import CURRENT, Release, released

pytestmark = pytest.mark.timeout(600)  # a release may have to be built first

KEYS = "{a}", "{b}"  # they are in different groups
SAVED = f"before-level{LEVEL}-*.dat"


@pytest.fixture(params=[1, 2], ids=["plain", "groups"])
def hosts(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Hosts]:
    made = Hosts(tmp_path, request.param)
    yield made
    made.cleanup()


def swap(hosts: Hosts, node: Node, release: Release) -> None:
    assert node.stop() == 0
    hosts.begin(node, release=release)
    hosts.await_health()


def levels(hosts: Hosts) -> set[int]:
    def level(port: int) -> int:
        with connect(port) as client:
            return client.info("raft")["raft_level"]

    return {*map(level, hosts.ports)}


def run_old(*words: object) -> None:
    python, variables = released(LEVEL - 1)
    words = python, "-P", "-m", "pyraft_fast", *words
    subprocess.run([*map(str, words)], env=os.environ | variables, check=True, timeout=60)


def test_the_level_rises_after_the_last_host_and_the_old_release_can_restore(
    hosts: Hosts, tmp_path: Path
) -> None:
    old, (first, second, last) = released(LEVEL - 1), hosts.nodes
    for node in hosts.nodes:
        hosts.begin(node, release=old)
    hosts.await_health()
    swap(hosts, first, CURRENT)
    swap(hosts, second, CURRENT)

    with Client(hosts.address) as client:
        for key in KEYS:
            client.command("SET", key, "before the rise")
    assert eventually(lambda: last.client().execute_command("RAFT.UPGRADE")) == LEVEL - 1
    eventually(lambda: "waits for node 3 to be upgraded" in command("status", hosts.address)[1])
    with first.client() as client, pytest.raises(redis.ResponseError, match="node 3 to be upgr"):
        client.execute_command("RAFT.UPGRADE")
    assert levels(hosts) == {LEVEL - 1}
    assert not [*tmp_path.rglob(SAVED)]

    swap(hosts, last, CURRENT)
    eventually(lambda: levels(hosts) == {LEVEL}, what=hosts.tails)
    assert eventually(lambda: first.client().execute_command("RAFT.UPGRADE")) == LEVEL
    eventually(lambda: "rise" not in command("status", hosts.address)[1])
    assert len([*tmp_path.rglob(SAVED)]) == len(hosts.ports)
    assert not any("[ERROR]" in node.text() or "differ" in node.text() for node in hosts.nodes)

    backup, *other_groups = sorted(second.folder.rglob(SAVED))
    if other_groups:
        merged = tmp_path / "before.backup"
        assert "group 1 is missing" in command("backup", "--merge", merged, backup)[1]
        assert "a new file" in command("backup", "--merge", backup, *other_groups)[1]
        assert command("backup", "--merge", merged, *other_groups, backup)[0] == 0
        backup = merged
    restored = Node("1", tmp_path / "restored")
    hosts.nodes.append(restored)
    run_old("restore", backup, "-i", "1", "--dir", restored.folder)
    restored.python, restored.env = old
    with restored.start().client() as client:
        assert eventually(lambda: client.mget(KEYS)) == ["before the rise"] * 2


def test_the_new_backup_works_before_the_nodes_are_upgraded(hosts: Hosts, tmp_path: Path) -> None:
    for node in hosts.nodes:
        hosts.begin(node, release=released(LEVEL - 1))
    hosts.await_health()
    assert command("backup", hosts.address, tmp_path / "today.backup")[0] == 0
    run_old("backup", "--check", tmp_path / "today.backup")
