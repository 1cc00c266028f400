"""Subscribers on all nodes see messages and writes in one order, whichever node leads."""

from contextlib import nullcontext

import pytest

from tests.sim.bugs import named
from tests.sim.cluster import Client, Cluster, Node

COUNT = "redis.call('publish', 'numbers', redis.call('incr', 'n'))"


def subscriber(cluster: Cluster, node: Node, *words: str, protocol: int = 2) -> Client:
    client = cluster.client(node)
    client.call("hello", protocol)
    assert list(client.call(*words)) == [*words, 1]
    return client


def texts(client: Client) -> list[str]:
    return [message[-1] for message in client.messages]


def test_a_failover_loses_no_message_and_keeps_the_order(cluster: Cluster) -> None:
    leader, (one, other) = cluster.leader(), cluster.followers()
    doomed, *listeners = (
        subscriber(cluster, node, "psubscribe", "num*", protocol=protocol)
        for node, protocol in ((leader, 2), (one, 2), (other, 3))
    )

    async def publish(client: Client) -> None:
        for _ in range(25):
            await client.send("eval", COUNT, 0)

    tasks = [cluster.spawn(publish(cluster.client(node))) for node in (one, other) * 2]
    cluster.run_until(lambda: len(doomed.messages) >= 30)
    cluster.kill(leader)
    cluster.run_until(lambda: all(task.done() for task in tasks))
    cluster.run(0.1)
    numbers = [str(number) for number in range(1, 101)]
    assert [texts(client) for client in listeners] == [numbers, numbers]
    assert texts(doomed) == numbers[: len(doomed.messages)] != numbers
    assert cluster.client().call("get", "n") == "100"


@pytest.mark.from_source
@pytest.mark.parametrize("has_bug", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_node_without_a_leader_delivers_what_it_still_applies(has_bug: bool) -> None:
    bug = named("messages-need-a-leader").apply() if has_bug else nullcontext()
    with bug, Cluster() as cluster:
        leader, node = cluster.leader(), cluster.follower()
        listener = subscriber(cluster, node, "subscribe", "news")
        cluster.pause(node, which="serving")
        cluster.client(leader).call("publish", "news", "late")
        cluster.run(0.1)
        cluster.cut(node)
        cluster.run(2)
        # A process that wakes may look at its pipe, and learn the new role, before its ring.
        node.serving.deferred.sort(key=lambda event: event.function == node.child._receive)
        cluster.resume(node)
        cluster.run(0.1)
        assert texts(listener) == ([] if has_bug else ["late"])


def test_publish_counts_the_subscribers_of_its_own_node(cluster: Cluster) -> None:
    first, second, _ = cluster.nodes
    listeners = [subscriber(cluster, node, "subscribe", "a") for node in (first, second, second)]
    clients = [cluster.client(node) for node in cluster.nodes]
    assert [client.call("publish", "a", client.node.nid) for client in clients] == [1, 2, 0]
    assert [client.call("pubsub", "numsub", "a") for client in clients] == [["a", 3]] * 3
    for listener in listeners:
        assert texts(listener) == ["1", "2", "3"]
        listener.close()
    cluster.run(0.01)
    assert [client.info("stats")["pubsub_channels"] for client in clients] == ["0"] * 3


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_a_restarted_node_delivers_no_old_message(cluster: Cluster, end: str) -> None:
    node, client = cluster.follower(), cluster.client()
    client.call("publish", "a", "before")
    getattr(cluster, end)(node)
    for number in range(20):
        client.call("publish", "a", f"missed {number}")
    listener = subscriber(cluster, cluster.start(node), "subscribe", "a")
    client.call("publish", "a", "new")
    cluster.run(0.5)
    assert texts(listener) == ["new"]


def test_a_removed_node_disconnects_its_subscribers(cluster: Cluster) -> None:
    listener = subscriber(cluster, cluster.follower(), "subscribe", "a")
    cluster.remove(listener.node)
    cluster.run_until(lambda: listener.is_closed, 0.1)


def test_all_nodes_report_the_same_keyspace_events(cluster: Cluster) -> None:
    cluster.client().call("config", "set", "notify-keyspace-events", "EA")
    listeners = [subscriber(cluster, n, "psubscribe", "__keyevent@0__:*") for n in cluster.nodes]

    async def write(client: Client) -> None:
        for number in range(10):
            await client.send("set", f"{client.node.nid}:{number}", 1, "px", 10)
            await client.send("rpush", "list", number)
            await client.send("eval", "redis.call('lpop', 'list')", 0)

    for node in cluster.nodes:
        cluster.spawn(write(cluster.client(node)))
    cluster.run(1)
    assert listeners[0].messages == listeners[1].messages == listeners[2].messages
    events = [channel.partition(":")[2] for _, _, channel, _ in listeners[0].messages]
    assert [events.count(name) for name in ("set", "expired", "rpush", "lpop")] == [30] * 4


def test_sentinel_clients_hear_of_a_new_leader(cluster: Cluster) -> None:
    old, node = cluster.leader(), cluster.follower()
    listener = subscriber(cluster, node, "subscribe", "+switch-master")
    cluster.kill(old)
    new = cluster.leader()
    elected = cluster.now
    cluster.run_until(lambda: listener.messages)
    assert 0.99 < cluster.now - elected < 2.01, "ioredis gives up if it hears of it sooner"
    assert texts(listener) == [f"mymaster {old.host_ip} {old.port} {new.host_ip} {new.port}"]
    found = cluster.client(node).call("sentinel", "get-master-addr-by-name", "mymaster")
    assert found == [new.host_ip, str(new.port)]


def test_a_wildcard_gets_sentinels_events_only_in_a_cluster_with_such_clients(
    cluster: Cluster,
) -> None:
    """Lettuce asks one node for the master, and listens to all others with `PSUBSCRIBE *`."""
    node = cluster.follower()
    named = subscriber(cluster, node, "psubscribe", "+switch*")
    wildcard = subscriber(cluster, node, "psubscribe", "*")

    def wildcard_hears_a_handover() -> bool:
        named.messages.clear()
        wildcard.messages.clear()
        cluster.client(cluster.leader()).call("sentinel", "failover", "mymaster")
        cluster.run_until(lambda: named.messages)
        cluster.run(0.1)
        return bool(wildcard.messages)

    assert not wildcard_hears_a_handover()
    other = cluster.client(next(each for each in cluster.nodes if each is not node))
    other.call("sentinel", "get-master-addr-by-name", "mymaster")
    assert wildcard_hears_a_handover()
    other.call("config", "set", "sentinel-clients", "no")
    assert not wildcard_hears_a_handover()
