"""A member that only one node has had keeps its number after that node is rolled back."""

from enum import Enum

import pytest

from pyraft_fast import read, write
from tests.sim.cluster import Cluster
from tests.unit.machines.bench import machine


def orders(members):
    states = Enum("State", members)

    def put(self, name: str) -> None:
        self.t["a"] = states[name]

    def get(self) -> str:
        return self.t["a"].name

    return machine({"t": dict[str, states]}, {"put": write(put), "get": read(get)})


@pytest.mark.parametrize(
    ("members", "is_refused"),
    [("NEW SHIPPED", True), ("NEW REFUNDED", False), ("NEW REFUNDED SHIPPED", False)],
)
def test_the_next_release_cannot_reuse_the_number(members, is_refused):
    def deploy(nids, members):
        for nid in nids:
            cluster.restart(nid, machines=[orders(members)])
            cluster.run(3)

    with Cluster(3, machines=[orders("NEW")]) as cluster:
        cluster.client().call("m.put", "NEW")
        cluster.run(2)
        canary = cluster.followers()[:1]
        deploy(canary, "NEW REFUNDED")
        deploy(canary, "NEW")
        assert cluster.client().call("m.get") == "NEW"

        deploy([*cluster.followers(), cluster.leader()], members)
        refusal = cluster.client().info("details")["raft_machines_refused"]
        if is_refused:
            assert "may hold REFUNDED as 2" in refusal
        else:
            assert not refusal
            deploy(canary, members.replace("REFUNDED", "REPAID"))
            assert cluster.client(*canary).call("m.get") == "NEW", "it can be renamed by now"
