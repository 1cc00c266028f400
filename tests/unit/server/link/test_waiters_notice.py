"""Serving tells consensus whether its clients are waiting for writes made on other nodes."""

from pathlib import Path

from tests.unit.server.fake import eventually, running


def test_consensus_learns_whether_clients_wait(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        assert not node.consensus().has_waiters
        with node.client() as waiter:
            waiter.send("BLPOP queue 0")
            eventually(lambda: node.consensus().has_waiters)
            client.ask("RPUSH queue x")
            assert waiter.reply() == ["queue", "x"]
        eventually(lambda: not node.consensus().has_waiters)
        with node.client() as ear:
            ear.ask("SUBSCRIBE news")
            client.ask("PUBLISH news x")
            eventually(lambda: node.consensus().has_waiters)
        eventually(lambda: not node.store.channels.clients)
        client.ask("SET key value")
        eventually(lambda: not node.consensus().has_waiters)
        client.ask("CLIENT TRACKING ON", "GET key")
        eventually(lambda: node.consensus().has_waiters)
        client.ask("CLIENT TRACKING OFF")
        client.ask("SET key value")
        eventually(lambda: not node.consensus().has_waiters)
