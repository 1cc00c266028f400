"""The release before is upgraded node by node, and older ones all at once."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
import redis

from pyraft_fast._store.agreement import LEVEL, LEVEL_MIN
from pyraft_fast.client import Client
from tests.e2e.cluster import PATIENT, ROOT, Cluster, Node, eventually
from tests.e2e.commands import ask, refusal
from tests.e2e.released import PREVIOUS, released
from tests.e2e.writer import Writer
from tests.unit.machines.journal import Journal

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


def start_caller(made: Cluster, key: str, env: dict[str, str]) -> subprocess.Popen[bytes]:
    """Run the Python client of the release that `env` selects."""
    path = os.pathsep.join([env.get("PYTHONPATH", str(ROOT)), str(Path(JOURNAL[0]).parent)])
    words = [sys.executable, "-c", CALLER, key, ",".join(node.addr for node in made.nodes)]
    return subprocess.Popen(
        words,
        env=os.environ | {"PYTHONPATH": path},
        cwd=made.nodes[0].folder,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )


def restart_all(made: Cluster, env: dict[str, str]) -> None:
    for node in made.running():
        assert node.stop() == 0
    for node in made.nodes:
        node.env = env
        node.start()
    made.wait_ready()


@pytest.mark.timeout(600)  # the release may have to be built first
@pytest.mark.parametrize("behind", [0, 1])
@pytest.mark.parametrize("release", range(LEVEL_MIN, LEVEL))
def test_nodes_of_both_releases_store_the_same_until_the_upgrade_is_final(
    tmp_path: Path, release: int, behind: int
) -> None:
    """A cluster that has never finished its last upgrade begins a level `behind` its release."""
    level = release - behind
    made, old = Cluster(tmp_path, 3, JOURNAL), released(PREVIOUS[release])

    def swap(node: Node, env: dict[str, str]) -> None:
        assert node.stop() == 0
        node.env = env
        node.start()
        made.wait_ready()
        done = writer.done["journal.note"]
        eventually(lambda: writer.done["journal.note"] > done + 6, what=made.tails)
        with Client(node.addr) as client:
            assert client[Journal].note("typed") == client[Journal].count("typed")

    try:
        for node in made.nodes:
            node.env = released(PREVIOUS[level])
        first, second, third = made.start("--digests", "all", *PATIENT).nodes
        eventually(lambda: ask(first, "journal.note", "first") == 1, what=made.tails)
        restart_all(made, old)
        assert first.info()["raft_level"] == str(level)
        writer = Writer(made.nodes, "journal.note raw", "incr sum", "hset hash:# a b", SCRIPT)
        callers = [start_caller(made, "old", old), start_caller(made, "new", {})]
        try:
            swap(first, {})
            eventually(lambda: "older release (2, 3)" in refusal(first, "RAFT.UPGRADE"))
            for env in ({}, old, {}):
                swap(second, env)
                swap(third, env)
            levels = {node.info()["raft_level"] for node in made.nodes}
            assert levels == {str(max(level, LEVEL_MIN))}
            assert eventually(lambda: ask(first, "RAFT.UPGRADE")) == LEVEL
            swap(first, {})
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


@pytest.mark.timeout(600)
def test_the_release_before_does_not_serve_once_the_level_has_risen(tmp_path: Path) -> None:
    made, old = Cluster(tmp_path, 3), released(PREVIOUS[LEVEL_MIN])
    try:
        for node in made.nodes:
            node.env = old
        first, _, third = made.start(*PATIENT).nodes
        restart_all(made, {})
        assert third.stop() == 0
        assert eventually(lambda: ask(first, "RAFT.UPGRADE")) == LEVEL
        third.env = old
        third.start()
        eventually(lambda: "needs release 0.11" in third.text(), what=third.text)
        # It stops, unless it has heard from the newer nodes first. Then it answers LOADING.
        with pytest.raises((redis.ConnectionError, redis.exceptions.TryAgainError)):
            ask(third, "GET", "key")
        third.stop()

        third.env = {}
        third.start()
        made.wait_ready()
        ask(third, "CHECKPOINT")
        assert third.stop() == 0
        third.env = old
        third.start()
        eventually(lambda: third not in made.running(), what=third.text)
        assert "written by a newer version" in third.text()
    finally:
        made.cleanup()


@pytest.mark.timeout(600)
@pytest.mark.parametrize("level", range(1, LEVEL_MIN))
def test_an_older_release_is_not_joined_but_its_files_open(tmp_path: Path, level: int) -> None:
    made = Cluster(tmp_path, 3, JOURNAL) if level > 1 else Cluster(tmp_path, 3)
    write, old = ("journal.note" if level > 1 else "incr", "key"), released(PREVIOUS[level])
    try:
        for node in made.nodes:
            node.env = old
        first, second, _ = made.start(*PATIENT).nodes
        assert eventually(lambda: ask(second, *write), what=made.tails) == 1
        assert first.stop() == 0
        first.env = {}
        first.start()
        eventually(lambda: "stop them all and start them with this release" in first.text())
        assert eventually(lambda: ask(second, *write), what=made.tails) == 2
        assert first.stop() == 0
        first.env = old
        first.start()
        assert eventually(lambda: ask(first, *write), what=made.tails) == 3, "nothing has changed"

        restart_all(made, {})
        assert eventually(lambda: ask(first, *write), what=made.tails) == 4
        assert first.info()["raft_level"] == str(LEVEL_MIN)
    finally:
        made.cleanup()


SEATS = """
import os
from pyraft_fast import Machine, converts, raft, write

class First(Machine, name="seats"):
    prices: dict[int, float]

    @write
    def fill(self, start: int) -> None:
        self.prices.update(dict.fromkeys(range(start, start + 2000), 1.5))

class Second(Machine, name="seats", version=2, earlier=[First]):
    prices: dict[int, int]

    @converts("prices")
    @staticmethod
    def to_cents(old: float) -> int:
        return round(old * 100)

    @write
    def add(self, seat: int) -> int:
        self.prices[seat] = 1
        return sum(self.prices.values())

kind = Second if os.environ.get("SECOND") else First
raise SystemExit(raft.make_default_node(machines=[kind]).run())
"""


@pytest.mark.timeout(600)
def test_a_conversion_that_an_older_release_began_is_finished_first(tmp_path: Path) -> None:
    (tmp_path / "seats.py").write_text(SEATS)
    made, count = Cluster(tmp_path, 1, [str(tmp_path / "seats.py")]), 200_000
    (node,), old = made.nodes, released(PREVIOUS[LEVEL_MIN - 1])
    try:
        restart_all(made, old)
        for start in range(0, count, 2000):
            ask(node, "seats.fill", start)
        assert node.stop() == 0
        node.env = {**old, "SECOND": "1"}
        node.start()
        eventually(lambda: "converting" in str(ask(node, "RAFT.VERSIONS")), what=node.text)
        node.kill()
        node.env = {"SECOND": "1"}
        node.start()
        eventually(lambda: "converting" in str(ask(node, "RAFT.VERSIONS")), what=node.text)
        assert eventually(lambda: ask(node, "seats.add", -1), what=node.text) == 150 * count + 1
        assert node.info()["raft_level"] == str(LEVEL_MIN)
    finally:
        made.cleanup()
