"""A cluster that was upgraded raises its level when a command needs that."""

from typing import Any

import pytest

from pyraft_fast._server.upgrades.versions import Versions
from pyraft_fast._store import rules
from pyraft_fast._store.agreement import LEVEL_MIN
from tests.sim.cluster import Cluster


@pytest.fixture(autouse=True)
def old_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    lead = Versions.lead
    monkeypatch.setattr(Versions, "lead", lambda self, leads, is_young: lead(self, leads, False))


def test_a_repair_raises_the_level_once_every_node_has_reported_its_release() -> None:
    odd_ones: set[str] = set()

    def prepare(node: Any) -> None:
        def stamp(node: Any, words: Any) -> None:
            node.data["stamp"] = str(node.nid in odd_ones)

        node.worker.handler["stamp"] = (stamp, "we", 0, 0)

    with Cluster(prepare=prepare) as cluster:
        leader, (odd, other) = cluster.leader(), cluster.followers()
        versions, client = leader.service.replica.agreement.versions, cluster.client(leader)
        cluster.run(1.0)
        assert leader.info["level"] == LEVEL_MIN
        cluster.simulation.diverging.struck = cluster.now  # so the alarm is not a false one
        odd_ones.add(odd.nid)
        with pytest.MonkeyPatch.context() as patch:  # as if the leader had only just started
            announcer = other.service.replica.agreement.versions.announcer
            patch.setattr(announcer, "announce", lambda: None)
            del versions.announcer.peers._received[other.nid]
            client.call("stamp")
            cluster.run_until(lambda: leader.host.store.databases.repairs.count)
        cluster.run_until(lambda: leader.info["level"] == rules.RECURRING_DIFFERENCES, 3.0)
