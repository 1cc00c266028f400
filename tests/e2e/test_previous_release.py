"""A cluster of an earlier release is upgraded node by node, with typed machines in use."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyraft_fast._commands.state.agreement import LEVEL
from pyraft_fast.client import Client
from tests.e2e.cluster import PATIENT, ROOT, Cluster, Node, eventually
from tests.e2e.commands import ask, refusal
from tests.e2e.released import PREVIOUS, released
from tests.e2e.writer import Writer
from tests.support.samples import IS_LONG
from tests.unit.machines.journal import Journal

SCRIPT = "eval return(redis.call('incr','scripted')) 0"


@pytest.mark.timeout(600)  # the release may have to be built first
@pytest.mark.parametrize("level", PREVIOUS)
def test_nodes_of_both_releases_store_the_same_until_the_upgrade_is_final(
    tmp_path: Path, level: int
) -> None:
    made = Cluster(tmp_path, 3, [str(ROOT / "tests/unit/machines/journal.py")])
    old = released(PREVIOUS[level])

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
            node.env = old
        first, second, third = made.start("--digests", "all", *PATIENT).nodes
        writer = Writer(made.nodes, "journal.note raw", "incr sum", "hset hash:# a b", SCRIPT)
        try:
            swap(first, {})
            eventually(lambda: "older release (2, 3)" in refusal(first, "RAFT.UPGRADE"))
            for env in ({}, old, {}) if IS_LONG or level == max(PREVIOUS) else ({},):
                swap(second, env)
                swap(third, env)
            assert {node.info()["raft_level"] for node in made.nodes} == {str(level)}
            assert eventually(lambda: ask(first, "RAFT.UPGRADE")) == LEVEL
            swap(first, {})
        finally:
            writer.stop()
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
