"""The change feed of a node in a cluster."""

from pyraft_fast import Machine, write
from pyraft_fast.machines._instance import changed_key
from tests.sim.cluster import Cluster


class Ledger(Machine):
    debits: dict[str, int]
    credits: dict[str, int]

    @write
    def book(self, name: str) -> None:
        self.debits[name] = self.credits[name] = 1


def test_readers_wake_once_a_command_is_complete() -> None:
    with Cluster(prepare=lambda node: node.machines.add(Ledger)) as cluster:
        node = cluster.follower()
        feed = node.host.machines.feed
        feed.keep()
        topic, seen = feed.topic(changed_key(Ledger)), []
        first = topic.next
        feed.wait(topic, first).add_done_callback(lambda _: seen.append(topic.next - first))
        cluster.client(node).call("ledger.book", "a")
        assert seen == [2]


def test_readers_end_although_a_command_hangs() -> None:
    """`shutdown` gives up on the serving thread after its timeout, and ends the feed itself."""
    with Cluster(1, prepare=lambda node: node.machines.add(Ledger)) as cluster:
        host = cluster.leader().host
        feed = host.machines.feed
        topic = feed.topic(changed_key(Ledger))
        waiting = feed.wait(topic, topic.next)
        host.store.changes.deferred = {}  # as while an entry is applied
        feed.end()
        assert waiting.done()
