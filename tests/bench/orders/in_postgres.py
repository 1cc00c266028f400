"""The company in PostgreSQL. asyncpg sends prepared statements over a Unix socket."""

import asyncio
from pathlib import Path

import asyncpg

from tests.bench.orders import DISTRICTS, TABLES, WAREHOUSE
from tests.bench.orders.checks import checksum, leaves
from tests.bench.orders.usage import wait_until_idle
from tests.bench.postgres import USER, Postgres
from tests.e2e.cluster import free_port

TUNING = ["--plan_cache_mode=force_generic_plan"]


def columns_of(row):
    """An address takes five columns, whereas a list stays an array."""
    return leaves(row) if hasattr(row, "address") else tuple(vars(row).values())


class InPostgres:
    """`style` is one of the classes in `sql`."""

    has_pool = True

    def __init__(self, programs, style, folder, servers):
        self.title = style.title
        self._style = style
        self._servers = Postgres(programs, folder, [free_port() for _ in range(servers)], TUNING)
        self._free = []

    def create(self):
        self._servers.create()

    def restart(self):
        self._servers.restart()

    async def kill(self):
        while self._free:
            self._free.pop().db.terminate()
        self._servers.kill()

    def pids(self):
        return [process.pid for process in self._servers.processes]

    async def connect(self, pool_size):
        servers = self._servers
        while len(self._free) < pool_size:
            db = await asyncpg.connect(
                host=servers.folder, port=servers.ports[0], user=USER, database="postgres"
            )
            self._free.append(self._style(db))
        self._turns = asyncio.Semaphore(pool_size)

    async def call(self, method, *arguments):
        async with self._turns:  # asyncpg's own pool would send a reset after every call
            connection = self._free.pop()
            try:
                return await getattr(connection, method)(*arguments)
            finally:
                self._free.append(connection)

    async def load(self, rows):
        db = self._free[0].db
        for name in ("tables.sql", "functions.sql"):
            await db.execute(Path(__file__).with_name(name).read_text())
        for table in TABLES:
            await db.copy_records_to_table(table, records=map(columns_of, rows[table]))
        await db.execute("VACUUM ANALYZE")

    def save(self):
        for port in self._servers.ports:
            assert self._servers.run("CHECKPOINT", port=port)
            wait_until_idle(self.pids())  # a standby must first replay the primary's checkpoint

    async def books(self):
        """The books of all districts, only for the primary: a standby may lag."""
        return [[await self.call("books", WAREHOUSE, d_id) for d_id in DISTRICTS]]

    async def checksums(self):
        db = self._free[0].db
        return {table: checksum(await db.fetch(f"SELECT * FROM {table}")) for table in TABLES}
