"""Clients see three nodes as one server, whichever node each connection happens to reach."""

from contextlib import ExitStack

from tests.e2e.cluster import eventually

EVENTS = "notify-keyspace-events"


def test_subscribers_and_event_settings_belong_to_the_cluster(three):
    leader = three.leader()
    first, second = (node for node in three.running() if node is not leader)
    many = [f"{number:0100}" for number in range(1500)]  # more than fits in one note
    with ExitStack() as stack:
        clients = [stack.enter_context(node.client()) for node in (leader, first, second)]
        for client in clients:
            listener = stack.enter_context(client.pubsub())
            listener.psubscribe("news.*")
            listener.subscribe("requests", *(many if client is clients[2] else ()))
        for client in clients:
            eventually(lambda c=client: c.pubsub_numsub("requests") == [("requests", 3)])
            assert client.pubsub_numpat() == 1
            # A node that takes more than half a second to answer is left out.
            eventually(lambda c=client: sorted(c.pubsub_channels("0*")) == many)

        assert clients[1].config_set(EVENTS, "Ex")
        for client in clients:
            client.get("catch up")
            assert client.config_get(EVENTS) == {EVENTS: "xE"}
        clients[2].save()
        second.kill()
        eventually(lambda: clients[0].pubsub_numsub("requests") == [("requests", 2)])
    second.start()
    with second.client() as client:
        eventually(lambda: client.config_get(EVENTS) == {EVENTS: "xE"})
