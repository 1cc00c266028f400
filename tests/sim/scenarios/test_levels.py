"""A cluster that was upgraded raises its level when a command needs that."""

from __future__ import annotations

import pytest

from pyraft_fast._commands.state import rules
from pyraft_fast._server.upgrades.versions import Versions
from tests.sim.cluster import Cluster


def test_a_command_raises_the_level_although_it_was_first_sent_in_an_outage(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lead = Versions.lead
    monkeypatch.setattr(Versions, "lead", lambda self, leads, is_young: lead(self, leads, False))
    with Cluster() as cluster:
        leader, (node, other) = cluster.leader(), cluster.followers()
        node.flags["priority"] = 0  # a leader would repeat its proposal in any case
        cluster.stop(node)
        cluster.start(node)
        cluster.wait_ready()
        client, words = cluster.client(node), ("hexpire", "h", "100", "fields", "1", "f")
        cluster.run(1.0)
        client.call("hset", "h", "f", "v")
        cluster.kill(leader)
        cluster.kill(other)
        cluster.run(1.0)
        assert client.send(*words).error.startswith("CLUSTERDOWN")
        cluster.start(leader)
        cluster.start(other)
        cluster.wait_ready()
        assert cluster.leader() is not node
        assert client.call(*words) == [1]
        assert node.info["level"] == rules.FIELD_EXPIRY
