"""Reads wait for a generated default, so no later rollout may hold up its filling."""

from dataclasses import field, make_dataclass
from uuid import UUID, uuid4

import pytest

from pyraft_fast import read, write
from pyraft_fast.machines._versions import registry
from pyraft_fast.machines._versions.serving import completion
from tests.sim.cluster import Cluster
from tests.unit.machines.bench import machine

COUNT = 1500
REF, NOTE = ("ref", UUID, field(default_factory=uuid4)), ("note", str, "")


def release(*fields):
    row = make_dataclass("Row", [("n", int), *fields])

    def add(self) -> None:
        self.t.update({n: row(n) for n in range(COUNT)})

    def get(self, n: int) -> str:
        return str(getattr(self.t[n], "ref", ""))

    return [machine({"t": dict[int, row]}, {"add": write(add), "get": read(get)})]


@pytest.mark.long
@pytest.mark.parametrize("does_canary_lead", [False, True])
def test_filling_goes_on_beside_a_node_of_the_next_release(monkeypatch, does_canary_lead) -> None:
    monkeypatch.setattr(registry, "DefaultWriter", lambda cluster: None)  # only the leader fills
    monkeypatch.setattr(completion, "PAGE_NAMES", 1)
    with Cluster(machines=release()) as cluster:
        cluster.client().call("m.add")
        for node in (*cluster.followers(), cluster.leader()):
            cluster.wait_ready(cluster.restart(node, machines=release(REF)))
        cluster.run_until(lambda: not cluster.client().send("m.get", 0).error)
        canary = cluster.restart(cluster.follower(), machines=release(REF, NOTE))
        cluster.wait_ready(canary)
        if does_canary_lead:
            cluster.client().call("raft", "transfer", canary.nid)
        assert cluster.client().send("m.get", COUNT - 1).error.startswith("TRYAGAIN")
        cluster.run(20)
        assert len({cluster.client(node).call("m.get", COUNT - 1) for node in cluster.nodes}) == 1


@pytest.mark.long
def test_a_hotfix_of_the_default_leaves_old_items_as_they_read(monkeypatch) -> None:
    monkeypatch.setattr(completion, "PAGE_NAMES", 1)
    with Cluster(machines=release()) as cluster:
        cluster.client().call("m.add")
        for default in "first", "second":
            for node in (*cluster.followers(), cluster.leader()):
                cluster.wait_ready(cluster.restart(node, machines=release(("ref", str, default))))
            cluster.run_until(lambda: "filling" in str(cluster.client().call("raft.versions")))
        for _ in "during", "after":
            read = {cluster.client(node).call("m.get", COUNT - 1) for node in cluster.nodes}
            assert read == {"first"}
            cluster.run_until(lambda: "filling" not in str(cluster.client().call("raft.versions")))
