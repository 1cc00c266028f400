"""The ledger in SQL, tuned as well as we could. Both databases return bare rows."""

import asyncio
import sqlite3
from functools import partial

from tests.bench.ledger import ACCOUNTS, FUNDS, PAGE_ITEMS, READ_ACCOUNTS
from tests.bench.postgres import USER, Postgres

CONNECTIONS_MAX = 64
TABLES = """
CREATE TABLE accounts (
    id integer PRIMARY KEY, owner text NOT NULL, balance bigint NOT NULL CHECK (balance >= 0)
) {storage};
CREATE TABLE history (
    id {serial} PRIMARY KEY, source int NOT NULL, target int NOT NULL, amount int NOT NULL,
    at timestamptz NOT NULL DEFAULT CURRENT_TIMESTAMP
);
CREATE INDEX by_source ON history (source, id);
"""
FILL = f"""
WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < {ACCOUNTS - 1})
INSERT INTO accounts SELECT i, 'owner ' || i, {FUNDS} FROM n;
INSERT INTO history (source, target, amount)
SELECT id % {READ_ACCOUNTS}, 0, 0 FROM accounts WHERE id < {READ_ACCOUNTS * PAGE_ITEMS};
"""
# One round trip per transfer. Rows are locked in one order, so transfers cannot deadlock.
FUNCTION = """
CREATE FUNCTION transfer(s int, t int, a int) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE rest bigint;
BEGIN
    INSERT INTO history (source, target, amount) VALUES (s, t, a);
    IF t > s THEN UPDATE accounts SET balance = balance + a WHERE id = t; END IF;
    UPDATE accounts SET balance = balance - a WHERE id = s RETURNING balance INTO rest;
    IF t <= s THEN UPDATE accounts SET balance = balance + a WHERE id = t; END IF;
    RETURN rest;
END $$
"""
STATEMENT = f"""
SELECT a.*, h.* FROM accounts a
LEFT JOIN (SELECT * FROM history WHERE source = $1 ORDER BY id DESC LIMIT {PAGE_ITEMS}) h ON true
WHERE a.id = $1
"""
TOTALS = "SELECT sum(balance), (SELECT count(*) FROM history) FROM accounts"


def start_postgres(programs, folder, ports, stack):
    """Start servers that hold the ledger, until `stack` closes."""
    servers = Postgres(programs, folder, ports)
    stack.callback(servers.kill)
    servers.create()
    tables = TABLES.format(serial="bigserial", storage="WITH (fillfactor = 90)")
    assert servers.run(tables, FILL, FUNCTION, "VACUUM ANALYZE", "CHECKPOINT")


class InPostgres:
    """A program with prepared statements over a Unix socket."""

    async def open(self, folder, port, ports):
        import asyncpg

        connect = partial(asyncpg.connect, host=folder, port=port, user=USER)
        self._free = [await connect(database="postgres") for _ in range(CONNECTIONS_MAX)]
        self.transfer = partial(self._ask, "fetchval", "SELECT transfer($1, $2, $3)")
        self.statement = partial(self._ask, "fetch", STATEMENT)
        self.totals = partial(self._ask, "fetchrow", TOTALS)

    async def prepare(self, connections):
        self._turns = asyncio.Semaphore(connections)
        return True

    async def _ask(self, method, *words):
        async with self._turns:  # asyncpg's own pool would send a reset after every call
            connection = self._free.pop()
            answer = await getattr(connection, method)(*words)
            self._free.append(connection)
        return answer

    def close(self):
        for connection in self._free:
            connection.terminate()


class InSqlite:
    """A program that commits all waiting transfers together."""

    async def open(self, folder, port, ports):
        self._db = sqlite3.connect(f"{folder}/ledger.sqlite", isolation_level=None)
        self._db.executescript(
            "PRAGMA journal_mode=WAL; PRAGMA synchronous=FULL; PRAGMA cache_size=-262144;"
            f"PRAGMA wal_autocheckpoint=10000; {TABLES.format(serial='integer', storage='')} {FILL}"
        )
        self._statement = STATEMENT.replace("$1", "?1")

    async def prepare(self, connections):
        return True

    async def transfer(self, source, target, amount):
        run, loop = self._db.execute, asyncio.get_running_loop()
        if not self._db.in_transaction:
            run("BEGIN IMMEDIATE")
            self._committed = committed = loop.create_future()
            loop.call_soon(lambda: committed.set_result(self._db.commit()))
        change = "UPDATE accounts SET balance = balance + ? WHERE id = ?"
        [(rest,)] = run(f"{change} RETURNING balance", (-amount, source))
        run(change, (amount, target))
        item = (source, target, amount)
        run("INSERT INTO history (source, target, amount) VALUES (?, ?, ?)", item)
        await self._committed
        return rest

    async def statement(self, account):
        return self._db.execute(self._statement, (account,)).fetchall()

    async def totals(self):
        return self._db.execute(TOTALS).fetchone()

    def close(self):
        self._db.close()
