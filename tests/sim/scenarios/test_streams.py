"""Blocked readers of streams on several nodes, and which of them get new entries."""

import pytest

from tests.sim.cluster import Client, Cluster, Node, Reply


@pytest.fixture
def writer(cluster: Cluster) -> Client:
    """A client of the leader that has created the stream `jobs`, with the group `group`."""
    client = cluster.client()
    client.call("xgroup", "create", "jobs", "group", "$", "mkstream")
    return client


def consume(cluster: Cluster, node: Node, name: str, *options: object) -> Reply:
    words = ("group", "group", name, *options, "block", 0, "streams", "jobs", ">")
    return cluster.client(node).block("xreadgroup", *words)


def ids(reply: Reply) -> list[str]:
    ((key, entries),) = reply.result()
    assert key == "jobs"
    return [id for id, _ in entries]


def test_all_readers_get_the_next_entry(cluster: Cluster, writer: Client) -> None:
    writer.call("xadd", "jobs", "5-1", "n", 0)
    words = ("xread", "block", 0, "streams", "none", "jobs", "0", "$")
    replies = [cluster.client(node).block(*words) for node in cluster.followers() * 2]
    writer.call("xdel", "jobs", "5-1")  # touches the stream, and adds nothing
    writer.call("xadd", "jobs", "6-1", "n", 1)
    assert [reply.result() for reply in replies] == [[["jobs", [["6-1", ["n", "1"]]]]]] * 4


def test_the_longest_waiting_consumer_gets_the_next_entry(cluster: Cluster, writer: Client) -> None:
    replies = [consume(cluster, cluster.follower(), name, "count", 1) for name in "abc"]
    assert [one[1] for one in writer.call("xinfo", "consumers", "jobs", "group")] == list("abc")
    for number, reply in enumerate(replies, 1):
        writer.call("xadd", "jobs", f"{number}-1", "n", 0)
        assert ids(reply) == [f"{number}-1"]


@pytest.mark.parametrize(
    "command, code",
    [
        ("xgroup destroy jobs group", "NOGROUP"),
        ("del jobs", "NOGROUP"),
        ("set jobs x", "WRONGTYPE"),
    ],
)
def test_consumers_are_told_when_their_group_goes(
    cluster: Cluster, writer: Client, command: str, code: str
) -> None:
    replies = [consume(cluster, cluster.follower(), "ann") for _ in range(3)]
    writer.call(*command.split())
    assert [reply.error.split()[0] for reply in replies] == [code] * 3


def test_reads_that_find_nothing_add_no_log_entry(cluster: Cluster, writer: Client) -> None:
    client, log = cluster.client(cluster.follower()), cluster.leader().raft.log
    writer.call("xgroup", "createconsumer", "jobs", "group", "ann")
    last = log.last
    for _ in range(3):
        assert client.call("xread", "block", 10, "streams", "jobs", "$") is None
        words = ("group", "group", "ann", "block", 10, "streams", "jobs", ">")
        assert client.call("xreadgroup", *words) is None
    assert log.last == last


def test_a_consumer_that_takes_all_entries_wakes_alone(cluster: Cluster, writer: Client) -> None:
    node = cluster.follower()
    replies = [consume(cluster, node, name) for name in "abc"]
    for number, reply in enumerate(replies, 1):
        writer.call("multi")
        writer.call("xadd", "jobs", f"{number}-1", "n", 0)
        writer.call("xadd", "jobs", f"{number}-2", "n", 0)
        writer.call("exec")
        assert ids(reply) == [f"{number}-1", f"{number}-2"]
        assert node.info["waiting_clients"] == 3 - number
