"""A cluster is upgraded from the last release node by node, and from older ones all at once.

`released.OLDER_PYTHON` names the variable with which these tests change Python too.
"""

import os
import re
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
import redis

from pyraft_fast._store.agreement import LEVEL, LEVEL_MIN
from pyraft_fast.client import Client
from tests.e2e.cluster import PATIENT, ROOT, WAIT_SECONDS, Cluster, Node, eventually
from tests.e2e.command_line import command
from tests.e2e.commands import ask, refusal
from tests.e2e.groups.nodes import free_ports
from tests.e2e.released import CURRENT, Release, released
from tests.e2e.writer import Writer
from tests.stored.folders import GROUP, connected, kill
from tests.unit.machines.journal import Journal

pytestmark = pytest.mark.timeout(600)  # a release may have to be built first

SCRIPT = "eval return(redis.call('incr','scripted')) 0"
JOURNAL = [str(ROOT / "tests/unit/machines/journal.py")]
# Calls until its input ends. Each write must take effect exactly once.
CALLER = """
import select, sys
from journal import Journal
from pyraft_fast.client import Client

with Client(sys.argv[2]) as client:
    count = 0
    while not select.select([sys.stdin], [], [], 0.01)[0]:
        count += 1
        assert client[Journal].note(sys.argv[1]) == client[Journal].count(sys.argv[1]) == count
print(count)
"""
SHOP = """
from pyraft_fast import raft

@raft.write_handler
def order(node, key: raft.Key):
    orders = node.data.setdefault(key, {"count": 0, "lines": []})
    orders["count"] += 1
    orders["lines"].append({"number": orders["count"]})
    return orders["count"]

@raft.write_handler
def is_node(node, nid: str):
    node.data["is_node"] = int(node.nid == nid)
    return node.data["is_node"]

raise SystemExit(raft.make_default_node(handlers=[order, is_node]).run())
"""


def start_caller(made: Cluster, key: str, release: Release) -> subprocess.Popen[bytes]:
    """Run the Python client of a release."""
    path = os.pathsep.join([release.env.get("PYTHONPATH", str(ROOT)), str(Path(JOURNAL[0]).parent)])
    return subprocess.Popen(
        [release.python, "-c", CALLER, key, ",".join(node.addr for node in made.nodes)],
        env=os.environ | {"PYTHONPATH": path},
        cwd=made.nodes[0].folder,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )


def found(made: Cluster, release: Release) -> list[Node]:
    for node in made.nodes:
        node.python, node.env = release
    made.start("--digests", "all", *PATIENT)
    eventually(lambda: ask(made.nodes[0], "journal.note", "first") == 1, what=made.tails)
    return made.nodes


def restart(release: Release, *nodes: Node) -> None:
    for node in nodes:
        assert node.stop() == 0
    for node in nodes:
        node.python, node.env = release
        node.start()


@pytest.mark.parametrize("level", [LEVEL_MIN, LEVEL_MIN - 1])
def test_nodes_of_both_releases_store_the_same(tmp_path: Path, level: int) -> None:
    """A cluster that has never finished its last upgrade is a level behind its release."""
    made, old = Cluster(tmp_path, 3, JOURNAL), released(LEVEL_MIN)

    def swap(node: Node, release: Release) -> None:
        restart(release, node)
        made.wait_ready()
        done = writer.done["journal.note"]
        eventually(lambda: writer.done["journal.note"] > done + 6, what=made.tails)
        with Client(node.addr) as client:
            assert client[Journal].note("typed") == client[Journal].count("typed")

    try:
        first, second, third = found(made, released(level))
        restart(old, *made.nodes)
        made.wait_ready()
        assert first.info()["raft_level"] == str(level)
        said = command("--check", "-i", first.nid, "-a", first.addr, "--dir", first.folder)[1]
        assert ("send RAFT.UPGRADE" in said) == (level < LEVEL_MIN)
        writer = Writer(made.nodes, "journal.note raw", "incr sum", "hset hash:# a b", SCRIPT)
        callers = [start_caller(made, "old", old), start_caller(made, "new", CURRENT)]
        try:
            for release in (CURRENT, old, CURRENT):
                for node in (first, second):
                    swap(node, release)
                    assert node.info()["raft_level"] == str(LEVEL_MIN)
            swap(third, CURRENT)
            assert eventually(lambda: ask(first, "RAFT.UPGRADE")) == LEVEL
            eventually(lambda: not [*tmp_path.glob("n?/*.log*")])
            swap(first, CURRENT)
        finally:
            writer.stop()
            counts = [caller.communicate()[0] for caller in callers]
        assert [caller.returncode for caller in callers] == [0, 0]
        assert min(map(int, counts)) > 10
        for node in made.nodes:
            extra = ask(node, "journal.count", "raw") - writer.done["journal.note"]
            assert 0 <= extra <= writer.unknown["journal.note"]
            assert 0 <= int(ask(node, "GET", "sum")) - writer.done["incr"] <= writer.unknown["incr"]
            assert ask(node, "RAFT.VERSIONS")["machines"]["journal"]["version"] == 2
            assert node.info()["raft_digests_differing"] == ""
            assert "[ERROR]" not in node.text()
            assert "other code" not in node.text()
        assert not writer.refusals("journal.note")
    finally:
        made.cleanup()


def test_a_cluster_with_handlers_is_upgraded_from_level_12(tmp_path: Path) -> None:
    """The releases hash a handler's write differently, and neither may blame the other for that."""
    (program := tmp_path / "shop.py").write_text(SHOP)
    made, old = Cluster(tmp_path, 3, [str(program)]), released(12)

    def leads(node: Node) -> bool:
        if node.role() != "leader":
            ask(made.leader(), "RAFT", "TRANSFER", node.nid)
        return made.leader() is node

    def write_with_each_leader() -> None:
        for node in made.nodes:
            eventually(partial(leads, node), what=made.tails)
            writer.wait_for("order", 9)

    try:
        for node in made.nodes:
            node.python, node.env = old
        first, second, third = made.start(*PATIENT).nodes
        eventually(lambda: ask(first, "order", "first"), what=made.tails)
        writer = Writer(made.nodes, "order orders", "incr sum", SCRIPT)
        try:
            # A killed node replays the entries whose outcomes the other release has recorded.
            steps = (first, CURRENT), (first, old), (first, CURRENT), (second, CURRENT)
            for node, release in (*steps, (third, CURRENT)):
                assert first.info()["raft_level"] == "12"
                node.kill()
                node.python, node.env = release
                node.start()
                made.wait_ready()
                write_with_each_leader()
            assert eventually(lambda: ask(first, "RAFT.UPGRADE")) == LEVEL
            second.kill()
            second.start()
            made.wait_ready()
            writer.wait_for("order", 9)
        finally:
            writer.stop()

        count = ask(first, "order", "orders")
        assert 0 < count - writer.done["order"] <= writer.unknown["order"] + 1
        assert not any("has the same data" in error for error in writer.errors.get("order", ()))
        index = int(first.info()["raft_applied_index"])
        for node in made.nodes:
            eventually(lambda node=node: int(node.info()["raft_digests_agreed_by_all"]) >= index)
            assert "differ" not in node.text() and "another outcome" not in node.text()

        assert ask(first, "is_node", third.nid) == 0
        eventually(lambda: "'is_node' had a different" in first.text(), what=made.tails)
        assert eventually(lambda: ask(third, "GET", "is_node")) == "0"
    finally:
        made.cleanup()


def test_a_node_that_joins_the_last_release_can_go_back_to_it(nodes: Callable[..., Node]) -> None:
    first, second = nodes("1"), nodes("2")
    first.python, first.env = released(LEVEL_MIN)
    first.start()
    eventually(lambda: ask(first, "SET", "key", "1"))
    second.start("-e", first.addr)
    assert eventually(lambda: ask(second, "GET", "key")) == "1"
    restart(released(LEVEL_MIN), second)
    assert eventually(lambda: ask(second, "GET", "key")) == "1"


def test_the_check_asks_for_an_upgrade_of_each_group_that_is_behind(tmp_path: Path) -> None:
    node = Node("1", tmp_path / "n1", free_ports(4))
    flags = "--groups", "2"

    def behind() -> list[str]:
        status, said = command("--check", "-i", "1", "-a", node.addr, "--dir", node.folder, *flags)
        assert status == 0, said
        return re.findall(r"the log in \S*/(\S+) is below level 12.* send RAFT.UPGRADE", said)

    try:
        for node.python, node.env in (released(LEVEL_MIN - 1), released(LEVEL_MIN)):
            kill(node)
            node.start(*flags)
            with connected(node) as connection:
                for group in "01":
                    connection.ask(GROUP, group)
                    eventually(lambda: "raft_level:11" in connection.ask("INFO", "raft"))
        assert behind() == ["n1", "group-1"]
        with connected(node) as connection:
            for group, left in enumerate([["group-1"], []]):
                connection.ask(GROUP, str(group))
                eventually(lambda: connection.ask("RAFT.UPGRADE") == LEVEL_MIN)
                eventually(lambda left=left: behind() == left)
    finally:
        kill(node)


def test_the_stubs_of_the_last_release_are_no_backup(nodes: Callable[..., Node]) -> None:
    node = nodes("1")
    node.python, node.env = released(LEVEL_MIN)
    node.start()
    eventually(lambda: ask(node, "SET", "key", "1"))
    stubs = [node.folder / "raft_1.load", node.folder / "raft_1.restore"]
    eventually(lambda: all(map(Path.exists, stubs)))
    node.kill()

    node.python, node.env = CURRENT
    (log,) = node.folder.glob("*.wal")
    lost = log.rename(node.folder.parent / "lost")
    assert node.start().process.wait(WAIT_SECONDS) != 0
    assert "is missing" in node.text()

    lost.rename(log)
    node.start()
    assert eventually(lambda: ask(node, "GET", "key")) == "1"
    assert not any(map(Path.exists, stubs))


def test_an_older_release_holds_up_the_rise_and_does_not_serve_after_it(tmp_path: Path) -> None:
    made, old = Cluster(tmp_path, 3, JOURNAL), released(LEVEL_MIN - 1)
    try:
        first, second, third = found(made, old)
        restart(CURRENT, first)
        eventually(lambda: "(2, 3) run a release before" in refusal(first, "SET", "key", "1"))

        assert third.stop() == 0
        restart(CURRENT, first, second)
        assert eventually(lambda: ask(first, "journal.note", "first"), what=made.tails) == 2
        assert first.info()["raft_level"] == str(LEVEL_MIN)

        third.start()
        eventually(lambda: "needs release 0.12" in third.text(), what=third.text)
        # It stops, unless it has heard from the newer nodes first. Then it answers LOADING.
        with pytest.raises((redis.ConnectionError, redis.exceptions.TryAgainError)):
            ask(third, "GET", "key")
        third.stop()

        third.python, third.env = CURRENT
        third.start()
        made.wait_ready()
        assert ask(third, "journal.count", "first") == 2
        restart(old, third)  # it has left a snapshot
        eventually(lambda: third not in made.running(), what=third.text)
        assert "written by a newer version" in third.text()
    finally:
        made.cleanup()
