"""A cluster of release 0.4 with znodes and sessions is upgraded node by node."""

from pathlib import Path

import pytest

from pyraft_fast._server.zookeeper.wire import Code
from pyraft_fast._store.agreement import LEVEL_MIN
from tests.e2e.cluster import PATIENT, Node, eventually
from tests.e2e.released import PREVIOUS, released
from tests.e2e.zookeeper import protocol as zk
from tests.e2e.zookeeper.ensembles import Ensemble, kazoo


@pytest.mark.timeout(600)  # the release may have to be built first
def test_znodes_and_sessions_survive_an_upgrade_and_the_way_back(tmp_path: Path) -> None:
    made, old = Ensemble(tmp_path, 3, "--digests", "all", *PATIENT), released(PREVIOUS[LEVEL_MIN])
    made_so_far: list[str] = []

    def create_ttl(node: Node) -> int:
        with zk.Client(made.ports[node]) as bare:
            return bare.call(zk.create_ttl("/ttl", 1)).error

    def swap(node: Node, env: dict[str, str]) -> None:
        assert node.stop() == 0
        node.env = env
        made.launch(node)
        with kazoo(made.hosts(node)) as here:
            made_so_far.append(here.retry(here.create, "/a/", b"1", sequence=True)[3:])
            assert sorted(here.get_children("/a")) == made_so_far
            assert here.exists("/mine")

    try:
        for node in made.nodes:
            node.env = old
        made.launch()
        with kazoo(made.hosts(), timeout=60) as client:
            client.create("/mine", ephemeral=True)
            client.create("/a")
            for env in ({}, old, {}):
                for node in made.nodes:
                    swap(node, env)
            eventually(lambda: made.nodes[0].client().execute_command("RAFT.UPGRADE"))
            eventually(lambda: create_ttl(made.nodes[1]) == Code.OK)
            swap(made.nodes[2], {})
            eventually(lambda: not client.retry(client.exists, "/ttl"), poll_seconds=0.5)
        assert not any("Traceback" in node.text() for node in made.nodes), made.tails()
    finally:
        made.cleanup()
