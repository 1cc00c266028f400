"""The company on nodes. An AsyncClient calls over TCP, at a follower if there is one."""

from pathlib import Path

from pyraft_fast.client import AsyncClient
from tests.bench.orders import DISTRICTS, TABLES, WAREHOUSE
from tests.bench.orders.callers import run_calls
from tests.bench.orders.checks import checksum
from tests.bench.orders.machine import Company
from tests.bench.orders.workload import Call
from tests.e2e.cluster import Cluster, eventually

LOAD_BATCH_ROWS = 500
LOAD_CALLERS = 3


class InMachine:
    title = "machine"
    has_pool = False

    def __init__(self, folder, servers):
        self._cluster = Cluster(Path(folder), servers, program=("-m", Company.__module__))
        self._client = None

    def create(self):
        self._cluster.start()

    def restart(self):
        for node in self._cluster.nodes:
            node.start()
        for node in self._cluster.nodes:
            eventually(node.is_ready, what=self._cluster.tails, poll_seconds=0.05)

    async def kill(self):
        try:
            await self._disconnect()
        finally:
            for node in self._cluster.running():
                node.kill()

    def pids(self):
        return [node.pid for node in self._cluster.nodes]

    async def connect(self, pool_size):
        """Connect anew, since the leader may have changed. All callers share the client."""
        await self._disconnect()
        cluster = self._cluster
        node = cluster.follower() if len(cluster.nodes) > 1 else cluster.leader()
        self._client = AsyncClient(node.addr)
        self._company = self._client[Company]
        await self._company.load([])  # a client connects at its first call

    async def _disconnect(self):
        if self._client is not None:
            await self._client.close()
            self._client = None

    def call(self, method, *arguments):
        return getattr(self._company, method)(*arguments)

    async def load(self, rows):
        calls = []
        for table in rows.values():
            for at in range(0, len(table), LOAD_BATCH_ROWS):
                calls.append(Call("load", (table[at : at + LOAD_BATCH_ROWS],)))
        await run_calls(self, calls, LOAD_CALLERS)

    def save(self):
        for node in self._cluster.nodes:
            with node.client() as client:
                client.save()

    async def books(self):
        """The books of all districts, once for each node."""
        copies = []
        for node in self._cluster.nodes:
            async with AsyncClient(node.addr) as client:
                copies.append([await client[Company].books(WAREHOUSE, d_id) for d_id in DISTRICTS])
        return copies

    async def checksums(self):
        async with self._client.snapshot(Company) as company:
            return {table: checksum(getattr(company, table).values()) for table in TABLES}
