"""The same requests go to a node and to a real ZooKeeper. Replies and notifications must match."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest

from tests.e2e.zookeeper import protocol as zk
from tests.e2e.zookeeper.ensembles import HAS_ZOOKEEPER, ensemble, real_zookeeper
from tests.e2e.zookeeper.requests import random_request

pytestmark = [
    pytest.mark.process,
    pytest.mark.long,
    pytest.mark.skipif(not HAS_ZOOKEEPER, reason="needs Debian's zookeeper"),
]
STAT = struct.Struct("!qqqqiiiqiiq")
WITH_STAT = {3, 4, 5, 6, 7, 12, 15, 19}  # opcodes whose reply ends in one


@pytest.fixture(scope="module")
def ports(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[int]]:
    folder: Path = tmp_path_factory.mktemp("servers")
    with real_zookeeper(folder, 1) as real, ensemble(folder, 1) as ours:
        yield [*real, *ours.ports.values()]


class Transcript:
    """Two clients of one server. It numbers zxids and sessions by their first appearance."""

    def __init__(self, port: int) -> None:
        self.clients = [zk.Client(port), zk.Client(port)]
        self.clients[0].call(zk.auth("ann:secret"))
        self._numbers = {0: 0}

    def _stat(self, data: bytes) -> tuple[int, ...]:
        czxid, mzxid, _, _, *versions, owner, size, count, pzxid = STAT.unpack(data)
        ids = [self._numbers.setdefault(one, len(self._numbers)) for one in (czxid, mzxid, pzxid)]
        sessions = [0, *(client.session for client in self.clients)]
        return *ids, *versions, sessions.index(owner), size, count

    def _body(self, op: int, body: bytes) -> Any:
        if op in WITH_STAT and body:
            return self._body(8 if op == 12 else 0, body[: -STAT.size]), self._stat(body[-68:])
        if op == 8 and body:  # the order of children is undefined
            names, at = [], 4
            while at < len(body):
                end = at + 4 + int.from_bytes(body[at : at + 4], "big")
                names, at = [*names, body[at:end]], end
            return sorted(names)
        if op == 14 and len(body) > 9:
            part = int.from_bytes(body[:4], "big", signed=True)
            end = 9 + {-1: 4, 5: 68, 15: 68}.get(part, 0)
            if part in (1, 15):
                end += 4 + int.from_bytes(body[9:13], "big")
            return body[:9], self._body(part, body[9:end]), self._body(14, body[end:])
        return body

    def step(self, who: int, request: zk.Request) -> list[Any]:
        """What the sender receives up to its reply, and then what both are notified of."""
        if request[0] == 17:  # for checkWatches, ZooKeeper 3.8.0 counts any client's watch
            return [max(client.call(request).error for client in self.clients)]
        replies = self.clients[who].exchange(request)
        for client in self.clients:
            replies += client.exchange(zk.sync("/"))
        return [
            (one.xid, one.error, self._body(request[0] if at == first else 0, one.body))
            for first in [[reply.xid for reply in replies].index(1)]
            for at, one in enumerate(replies)
        ]


@pytest.mark.parametrize("seed", range(8))
def test_replies_and_notifications_match_zookeeper(ports: list[int], seed: int) -> None:
    rng, root = Random(seed), f"/{seed}"
    real, ours = (Transcript(port) for port in ports)
    try:
        steps = [(0, zk.create(root))]
        steps += [(rng.randrange(2), random_request(rng, root)) for _ in range(400)]
        for number, (who, request) in enumerate(steps):
            assert ours.step(who, request) == real.step(who, request), (number, who, request)
    finally:
        for client in (*real.clients, *ours.clients):
            client.close()


def test_missed_changes_and_a_closed_session_notify_as_in_zookeeper(ports: list[int]) -> None:
    def events(port: int) -> list[bytes]:
        with zk.Client(port) as writer, zk.Client(port) as watcher:
            paths = ["/w", "/w/same", "/w/changed", "/w/gone"]
            writer.exchange(*map(zk.create, paths))
            seen = writer.call(zk.exists("/w")).zxid
            writer.exchange(
                zk.put("/w/changed", b"1"), zk.delete("/w/gone"),
                zk.create("/w/new", flags=zk.EPHEMERAL),
            )  # fmt: skip
            restore = zk.set_watches(seen, paths, ["/w/new", "/w/no"], paths, ["/w"], ["/w/new"])
            replies = watcher.exchange(restore)
            writer.exchange(zk.put("/w/same", b""), zk.CLOSE)
            assert writer.is_closed()
            return [one.body for one in replies + watcher.exchange(zk.sync("/"))]

    real, ours = map(events, ports)
    assert ours == real
    assert len(real) == 10
