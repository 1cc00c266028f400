"""Collects keyspace notifications from a fake node and from redis-server."""

from typing import Any

from pyraft_fast._commands.notifications.observing import observed_write
from pyraft_fast._store.channels import PATTERN, PubSubMessage
from pyraft_fast._store.words import text
from pyraft_fast.errors import RaftException
from tests.unit.commands.fake_node import FakeNode


class Subscriber:
    """Collects the messages that are published on a node."""

    def __init__(self, node: FakeNode, pattern: str = "__key*") -> None:
        self.heard: list[list[str]] = []
        node.store.channels.join(self, PATTERN, pattern)

    def receive(self, message: PubSubMessage) -> None:
        self.heard.append(list(message._words)[2:])

    def take(self) -> list[list[str]]:
        heard, self.heard = self.heard, []
        return heard


class Telling(FakeNode):
    """A node that runs its writes as it would from the log."""

    def ask(self, *words: Any) -> Any:
        row = self.worker.table.resolve(words[0])
        if row is None or not row.write or not row.fits(words):
            return super().ask(*words)
        self.store.begin(self.clock_ms)
        try:
            return observed_write(self.store.changes, row, row.function)(self, list(words))
        except RaftException as error:
            return error


def listen(pubsub: Any) -> None:
    """Subscribe, and await both confirmations: a PUBLISH on another connection could overtake."""
    pubsub.psubscribe("__key*")
    pubsub.subscribe("end")
    assert [pubsub.parse_response()[0] for _ in range(2)] == [b"psubscribe", b"subscribe"]


def heard_of(pubsub: Any, client: Any) -> list[list[str]]:
    """All messages from redis-server so far."""
    client.publish("end", "")
    heard = []
    while True:
        message = pubsub.get_message(timeout=5) or {"channel": b""}  # nothing yet
        if message["channel"] == b"end":
            return heard
        if message["channel"]:
            heard.append([text(message["channel"]), text(message["data"])])
