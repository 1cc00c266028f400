"""Values that release 0.8 left to pydantic survive an upgrade, and the way back."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from pyraft_fast._store.agreement import LEVEL
from tests.e2e.cluster import PATIENT, ROOT, Cluster, Node, eventually
from tests.e2e.commands import ask
from tests.e2e.released import PREVIOUS, released
from tests.unit.machines import specimens

NEW = {"PYTHONPATH": str(ROOT)}


@pytest.mark.timeout(600)  # the release may have to be built first
def test_nodes_and_clients_of_both_releases_read_each_others_values(tmp_path: Path) -> None:
    made, old = Cluster(tmp_path, 3, [specimens.__file__]), released(PREVIOUS[8])
    keys: list[str] = []

    def shown(node: Node) -> list[object]:
        return [ask(node, f"specimens.get_{name}", keys[0]) for name in specimens.SPECIMENS]

    def call(*nodes: Node) -> None:
        for node in nodes:
            for env in old, NEW:
                keys.insert(0, str(len(keys)))
                words = [sys.executable, specimens.__file__, "call", node.addr, *keys]
                subprocess.run(words, env=os.environ | env, cwd=tmp_path, check=True)

    def swap(env: dict[str, str], *nodes: Node) -> None:
        for node in nodes:
            node.kill()  # so it reads the other release's log
            node.env = env
            node.start()
            made.wait_ready()

    def run_timers() -> None:
        ask(first, "specimens.ring")
        eventually(lambda: ask(first, "specimens.waiting") == 0, what=made.tails)
        assert ask(first, "specimens.check") == len(keys)

    try:
        for node in made.nodes:
            node.env = old
        first, second, third = made.start("--digests", "all", *PATIENT).nodes
        call(first)
        replies = shown(first)
        ask(first, "CHECKPOINT")
        swap(NEW, first)
        call(first, second)
        swap(NEW, second, third)
        call(second)
        ask(second, "CHECKPOINT")
        swap(old, first)
        call(first, third)
        swap(old, second, third)
        run_timers()
        call(second)
        swap(NEW, *made.nodes)
        assert eventually(lambda: ask(first, "RAFT.UPGRADE")) == LEVEL
        call(first)
        run_timers()
        swap(NEW, second)
        call(second)
        assert shown(second) == replies
        for node in made.nodes:
            assert node.info()["raft_digests_differing"] == ""
            assert "[ERROR]" not in node.text()
    finally:
        made.cleanup()
