"""The ledger in SQL, tuned as well as we could. Both databases return bare rows."""

import asyncio
import os
import pwd
import signal
import sqlite3
import subprocess
from functools import partial

from tests.bench.ledger import ACCOUNTS, FUNDS, PAGE_ITEMS, READ_ACCOUNTS
from tests.e2e.cluster import eventually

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
TUNING = [
    "--shared_buffers=512MB", "--max_wal_size=4GB", "--jit=off", "--random_page_cost=1.1",
    "--enable_bitmapscan=off", "--listen_addresses=127.0.0.1",
]  # fmt: skip


def start_postgres(programs, folder, ports, stack):
    """Start a primary, and standbys of which one must have synced each commit."""
    owner = pwd.getpwnam("nobody") if os.getuid() == 0 else None  # it refuses to run as root
    options = {"cwd": folder, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    if owner:
        os.chown(folder, owner.pw_uid, owner.pw_gid)
        options.update(user=owner.pw_uid, group=owner.pw_gid, extra_groups=[])

    def start(program, *words):
        return subprocess.Popen([f"{programs}/{program}", *map(str, words)], **options)

    def succeeds(program, *words):
        return start(program, *words).wait() == 0

    primary = ["-h", folder, "-p", ports[0], "-U", "bench"]

    def run(*statements):
        words = [f"--command={statement}" for statement in statements]
        return succeeds("psql", *primary, "-d", "postgres", "-v", "ON_ERROR_STOP=1", *words)

    for port in ports:
        if port == ports[0]:
            assert succeeds("initdb", "-U", "bench", "-A", "trust", "--no-locale", "-D", port)
        else:
            assert succeeds("pg_basebackup", *primary, "-R", "-c", "fast", "-D", port)
        server = start("postgres", "-D", port, "-p", port, "-k", folder, *TUNING)
        stack.callback(server.wait)
        stack.callback(server.send_signal, signal.SIGQUIT)
        eventually(partial(succeeds, "pg_isready", "-h", folder, "-p", port))
    tables = TABLES.format(serial="bigserial", storage="WITH (fillfactor = 90)")
    assert run(tables, FILL, FUNCTION, "VACUUM ANALYZE", "CHECKPOINT")
    if ports[1:]:
        quorum = "ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'"
        assert run(quorum, "SELECT pg_reload_conf()")
        count = "SELECT 1 / (count(*) = 2)::int FROM pg_stat_replication WHERE sync_state='quorum'"
        eventually(partial(run, count))


class InPostgres:
    """A program with prepared statements over a Unix socket."""

    async def open(self, folder, port, ports):
        import asyncpg

        connect = partial(asyncpg.connect, host=folder, port=port, user="bench")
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
