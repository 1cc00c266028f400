"""A burst of calls queues by the same rules for `retrying`, `AsyncClient` and a worker."""

import asyncio
import threading

import pytest

from pyraft_fast import Machine, Node, read, write
from pyraft_fast._calling import operation, pending
from pyraft_fast._commands.data.once import SESSIONS
from pyraft_fast.client import AsyncClient
from pyraft_fast.errors import TryAgain
from tests.e2e.cluster import free_port
from tests.unit.client.ways import second_worker

PLACES = 2
MAY_GO_ON = threading.Event()
pytestmark = pytest.mark.parametrize("way", ["retrying", "client", "worker"])


class Stock(Machine):
    rows: list[int]

    @write
    def put(self, row: int) -> None:
        assert MAY_GO_ON.wait(60)
        self.rows.append(row)

    @read
    def all(self) -> list[int]:
        return sorted(self.rows)


@pytest.fixture
def node(tmp_path, monkeypatch):
    monkeypatch.setattr(pending, "IN_FLIGHT_MAX", PLACES)
    MAY_GO_ON.clear()
    node = Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path, machines=[Stock])
    node.is_shared = True
    with node:
        yield node
        MAY_GO_ON.set()


def run(node, way, test, timeout=30):
    async def through_client():
        async with AsyncClient(node.addr, timeout=timeout) as client:
            await test(client[Stock])

    if way == "client":
        asyncio.run(through_client())
    elif way == "retrying":
        asyncio.run(test(node.retrying(timeout)[Stock]))
    else:
        with second_worker(node) as worker:
            asyncio.run(test(worker[Stock]))


def test_a_burst_takes_few_sessions_and_its_cancelled_calls_are_not_sent(node, way):
    async def test(stock):
        calls = [stock.put(row) for row in range(20)]
        for call in calls[5:15]:
            call.cancel()
        MAY_GO_ON.set()
        await asyncio.gather(*calls[:5], *calls[15:])
        assert await stock.all() == [*range(5), *range(15, 20)]
        assert len(node.store.databases.enter(SESSIONS).data) == PLACES

    run(node, way, test)


def test_queued_calls_time_out_while_no_answer_arrives(node, way, monkeypatch):
    async def test(stock):
        monkeypatch.setattr(operation, "TAKEOVER_SECONDS_MAX", 0.3)
        calls = [stock.put(row) for row in range(20)]
        with pytest.raises(TryAgain, match="too many writes were ahead"):
            await calls[-1]
        MAY_GO_ON.set()
        await asyncio.gather(*calls, return_exceptions=True)

    run(node, way, test, timeout=0.3)
    assert 19 not in node.sync[Stock].all()
