"""Which blocked clients are retried when data arrive on a key that many wait for."""

from pathlib import Path

import pytest

from pyraft_fast._server.clients.features import waiters
from tests.support.spies import spy
from tests.unit.server.fake import eventually, running, service

CLIENTS = 40


def test_an_element_does_not_make_every_waiter_check_its_keys(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    looks: list[tuple[object, ...]] = []
    monkeypatch.setattr(waiters, "_capacity", spy(waiters._capacity, looks))
    with running(tmp_path) as node, node.client() as client:
        clients = [node.client() for _ in range(CLIENTS)]
        for number, waiter in enumerate(clients):
            waiter.send("BLPOP queue other 0")
            eventually(lambda n=number: node.in_loop(service(node).waits.count_parked) == n + 1)
        client.ask("GET settled")
        looks.clear()
        client.ask("RPUSH queue a b")
        assert [waiter.reply() for waiter in clients[:2]] == [["queue", "a"], ["queue", "b"]]
        client.ask("GET settled")
        assert 0 < len(looks) <= 6
        for waiter in clients:
            waiter.close()
        eventually(lambda: not service(node).waits.waiters)
        assert not any(service(node).waits._queues.values())
