"""Today's nodes open the files of every release, and answer as that release did."""

import json
import lzma
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pytest

from pyraft_fast._store.agreement import LEVEL, LEVEL_MIN
from tests import ROOT
from tests.e2e.cluster import Node, eventually
from tests.e2e.groups.nodes import free_ports
from tests.stored.conversions import converted
from tests.stored.folders import (
    FOLDERS,
    UNACKNOWLEDGED,
    Expected,
    connected,
    differences,
    kill,
    start,
    unpack,
)
from tests.stored.releases import COMMITS
from tests.support.samples import IS_LONG

# `make test` opens these, and every release's single node.
QUICK: Final = {"three-05", "migration-04", "archive-05", "groups-12", "handlers-12"}
QUICK_RESTARTS: Final = {"node-03"}  # each start takes over a second


def stored(*kinds: str) -> list[Any]:
    names = [path.name.partition(".")[0] for kind in kinds for path in FOLDERS.glob(f"{kind}-*")]
    return [
        name
        if name in QUICK or name.startswith("node-")
        else pytest.param(name, marks=pytest.mark.long)
        for name in sorted(names)
    ]


class Opened:
    """An unpacked folder. Its nodes get new ports, as if they had moved to other hosts."""

    def __init__(self, name: str, place: Path) -> None:
        self.expected: Expected = unpack(name, place)
        self.name, self.place = name, place
        self.nodes = [
            Node(nid, place / f"n{nid}", free_ports(2 * self.expected.groups), ["program.py"])
            for nid in ("123" if (place / "n3").exists() else "1")
        ]
        for node in self.nodes:
            node.env = self.expected.environment

    def start(self, *nodes: Node) -> None:
        groups = ["--groups", str(self.expected.groups)] if self.expected.groups > 1 else []
        start(nodes, self.nodes, "--digests", "all", *groups)

    def check(self) -> None:
        """All nodes have the old data, take more writes, and keep both through a crash."""
        for node in self.nodes:
            assert not differences(node, self.expected.reads)
        assert not differences(self.nodes[0], self.expected.writes)
        assert int(self.nodes[0].info()["raft_level"]) >= LEVEL_MIN
        if IS_LONG or self.name in QUICK_RESTARTS:
            for node in self.nodes:
                kill(node)
            self.start(*self.nodes)
        for node in self.nodes:
            assert not differences(node, self.expected.later_reads)
            assert node.info()["raft_digests_differing"] == ""
            assert node.info()["raft_repairs_uncleared"] == "0"
            assert "[ERROR]" not in node.text()


class JumpedAhead:
    """Stands for a lock's token or a value's version, which a restore raises to 16 digits."""

    def __eq__(self, number: object) -> bool:
        return isinstance(number, int) and number >= 10**15


@pytest.fixture
def folder(name: str, tmp_path: Path) -> Iterator[Opened]:
    opened = Opened(name, tmp_path)
    yield opened
    for node in opened.nodes:
        kill(node)


def test_every_release_has_a_stored_node() -> None:
    assert stored("node") == [f"node-{level:02}" for level in COMMITS]
    assert max(COMMITS) >= LEVEL - 1, "only the release in the making may lack one"


@pytest.mark.parametrize(
    "name", stored("node", "groups", "migration", "deadlines", "handlers", "values")
)
def test_killed_node_has_its_data(folder: Opened) -> None:
    folder.start(*folder.nodes)
    folder.check()


@pytest.mark.parametrize("name", ["aliases-11"])
def test_the_types_of_release_0_11_become_exact_at_level_12(folder: Opened) -> None:
    (node,) = folder.nodes
    folder.start(node)
    with connected(node) as connection:
        ask = connection.ask
        recorded = {words[-1]: answer for words, answer in folder.expected.reads}
        before = {name: recorded[name] for name in ("ann", "bob", "cy")}
        rest = recorded["venue.rest"]
        eventually(lambda: ask("venue.fill", 0) and ask("venue.fill", 600) == 1203, what=node.text)

        assert ask("venue.rest") == rest
        for name, shown in before.items():
            shown[2] = "Decimal('9.50')"  # in place of its text
            assert ask("venue.show", name) == shown
        assert "tuple would come back as a list" in ask("venue.note", "ann")["error"]
        assert ask("everywhere", "edit", "ann") is None
        edited = ask("venue.show", "ann")
        assert "'left': Seat(holder='ann')" in edited[1]
        assert edited[4] == "{'name': 'ann', 'maths': 14}"

    kill(node)
    folder.start(node)
    assert not differences(node, [(["venue.show", "ann"], edited), (["venue.rest"], rest)])
    assert "[ERROR]" not in node.text()


@pytest.mark.parametrize("name", stored("three"))
@pytest.mark.parametrize("late", ["1", pytest.param("2", marks=pytest.mark.long)])
def test_three_nodes_settle_their_different_logs(folder: Opened, late: str) -> None:
    """Node 3 lags, so the node that starts with it leads. Only node 1 has unacknowledged writes."""
    late_node = folder.nodes[int(late) - 1]
    folder.start(*(node for node in folder.nodes if node is not late_node))
    with connected(folder.nodes[2]) as connection:
        assert connection.ask("GET", "last") == "acknowledged"
    folder.start(late_node)
    folder.check()
    for node in folder.nodes:
        with connected(node) as connection:
            keys = [f"{UNACKNOWLEDGED}{number}" for number in range(3)]
            assert connection.ask("EXISTS", *keys) == (0 if late == "1" else 3)


@pytest.mark.parametrize("name", stored("backup", "archive"))
def test_backup_or_archive_is_restored(folder: Opened) -> None:
    (node,) = folder.nodes
    words = ["restore", "backup", "-i", "1", "--dir", "n1"]
    if (folder.place / "backup").is_dir():  # an archive has writes that must run again
        # Below level 13, the outcomes of handlers cannot be checked.
        words += ["--program", "program.py", "--accept-changes"]
    done = subprocess.run(
        [sys.executable, "-m", "pyraft_fast", *words],
        cwd=folder.place,
        env=os.environ | node.env | {"PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    for (command, *_), answer in (*folder.expected.reads, *folder.expected.later_reads):
        if command in ("config.get", "locks.holder"):
            answer[-1] = JumpedAhead()
    folder.start(node)
    folder.check()


def test_generated_values_are_converted_as_in_release_0_5() -> None:
    pairs = json.loads(lzma.decompress((FOLDERS / "conversions-05.json.xz").read_bytes()))
    cases, old = zip(*pairs[: None if IS_LONG else 100], strict=True)
    new = converted([*cases], sys.executable, {"PYTHONPATH": str(ROOT)})
    assert "refused" not in new
    triples = zip(cases, old, new, strict=True)
    different = [found for found in triples if found[1] not in (found[2], "refused")]
    assert not different, (len(different), min(different, key=lambda found: len(str(found))))
