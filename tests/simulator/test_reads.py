"""Reads that need no round of heartbeats, on the scripted cluster."""

from __future__ import annotations

from contextlib import nullcontext

import pytest

from tests.core.invariants import Broken
from tests.simulator.bugs import named
from tests.simulator.cluster import Cluster, Node


def rounds_asked(node: Node) -> int:
    """How often the serving process has asked consensus for a read index."""
    return node.service.shard.read_queue._contexts


def test_a_sole_voter_reads_without_asking_consensus() -> None:
    with Cluster(1) as cluster:
        node, client = cluster.leader(), cluster.client()
        cluster.run(0.01)  # its first tick as the leader
        client.call("get", "n")
        asked = rounds_asked(node)
        for count in range(1, 50):
            client.call("incr", "n")
            assert client.call("get", "n") == str(count)
            cluster.run(0.003)
        assert rounds_asked(node) == asked


def test_a_sole_voter_shows_no_expired_key_while_consensus_is_paused() -> None:
    with Cluster(1) as cluster:
        node, client = cluster.leader(), cluster.client()
        client.call("set", "key", "value", "px", 50)
        assert client.call("get", "key") == client.call("get", "key") == "value"
        cluster.pause(node, which="consensus")
        cluster.run(0.013)
        reply = client.send("get", "key")
        cluster.run(0.05)
        assert not reply.done()


@pytest.mark.parametrize("has_bug", [False, True])
def test_a_voter_that_was_alone_reads_what_its_successor_wrote(has_bug: bool) -> None:
    bug = named("sole-among-voters").apply() if has_bug else nullcontext()
    with pytest.raises(Broken) if has_bug else nullcontext(), bug, Cluster(1) as cluster:
        first, client = cluster.leader(), cluster.client()
        client.call("set", "key", "old")
        cluster.add(), cluster.add()
        while len(first.voters) < 3:
            assert client.call("get", "key") == "old"
            cluster.run(0.01)
        cluster.pause(first)
        cluster.client().call("set", "key", "new")
        reply = client.send("get", "key")
        cluster.resume()
        assert reply.result() == "new"
