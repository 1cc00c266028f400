"""Commands about the node and the cluster, sent to real nodes. Their unit tests use fakes."""

import re
from collections.abc import Iterator

import pytest

from pyraft_fast._commands.spec import READ, SPECS, WRITE
from tests.sim.cluster import Cluster

# These stop the node, take over the connection, or wait for another program.
LEFT_OUT = {"shutdown", "raft|shutdown", "sync", "client|reply"}
ARGUMENTS = {"name": "mymaster", "username": "somebody", "nid": "9", "address": "[::1"}
# An error of Python's that has reached the client.
CRASH = re.compile(r"internal|[a-z]Error\b|RESP form", re.IGNORECASE)


def calls() -> Iterator[list[str]]:
    """Each such command and subcommand, with made-up values for the arguments that it needs."""
    for parent in SPECS.values():
        for spec in [*parent.subcommands.values()] or [parent]:
            if parent.kind not in (READ, WRITE) and spec.name not in LEFT_OUT:
                needed = re.sub(r"\[.*\]|\.\.\.|\|[^>]*>|<", "", spec.docs.syntax).split()
                words = [one if one.isupper() else ARGUMENTS.get(one, "1") for one in needed]
                yield [*spec.name.split("|"), *words]


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_every_command_has_an_answer_of_its_own(cluster: Cluster, role: str) -> None:
    for words in calls():
        client = cluster.client(getattr(cluster, role)())
        error = client.send(*words).error
        assert not CRASH.search(error), words
        client.close()


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_sentinel_failover_answers_once_another_node_leads(cluster: Cluster, role: str) -> None:
    old, client = cluster.leader(), cluster.client(getattr(cluster, role)())
    assert client.call("sentinel", "failover", "mymaster") == "OK"
    assert not old.raft.is_leader


def test_sentinel_failover_says_why_no_other_node_can_lead() -> None:
    with Cluster(1) as cluster:
        error = cluster.client().send("sentinel", "failover", "mymaster").error
        assert error == "TRYAGAIN no other voter answers"


def test_the_id_of_a_client_means_nobody_on_another_node(cluster: Cluster) -> None:
    clients = [cluster.client(node) for node in cluster.nodes]
    ids = [client.call("client", "id") for client in clients]
    assert len(set(ids)) == 3 and max(ids) < 2**53
    assert "does not exist" in clients[0].send("client", "tracking", "on", "redirect", ids[1]).error
    assert cluster.client(cluster.nodes[0]).call("client", "id") > ids[0]
