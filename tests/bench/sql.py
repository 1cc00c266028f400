"""Compares the CPU time of `pyraft-fast sql` with that of a node's restart on the same data, and
that of a later query in its shell with PostgreSQL's.

python -m tests.bench.sql [--items N] [--postgres /usr/lib/postgresql/15/bin]
"""

import argparse
import resource
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal

import psutil

from pyraft_fast import Index, Machine, Node, read, write
from tests.bench.postgres import USER, Postgres
from tests.e2e.cluster import free_port

STEP = 2000
REPEATS = 20
QUERY = "SELECT tenant, sum(cents), sum(price), max(created) FROM events GROUP BY 1"


@dataclass
class Event:
    tenant: str
    kind: str
    cents: int
    price: Decimal
    created: datetime


class Billing(Machine):
    events: dict[int, Event]
    by_tenant: Index[Event] = Index("events", "tenant", "created")

    @write
    def fill(self, start: int) -> None:
        for id in range(start, start + STEP):
            self.events[id] = Event(f"t{id % 100}", "usage", id, Decimal(id % 9999) / 100, self.now)

    @read
    def count(self) -> int:
        return self.by_tenant["t0"].count()


def cpu_seconds(*words: str) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([sys.executable, "-m", *words], check=True, capture_output=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def later_query(shell: list[str], servers: list[int]) -> str:
    """The CPU time of a shell and its servers for a query after the first, and the least time."""
    with subprocess.Popen(shell, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as run:

        def ask() -> float:
            start = time.perf_counter()
            print(f"{QUERY}; SELECT 'done' AS x;", file=run.stdin, flush=True)
            next(line for line in run.stdout if "done" in line)
            return time.perf_counter() - start

        def used() -> float:
            roots = [*map(psutil.Process, [run.pid, *servers])]
            processes = [one for root in roots for one in (root, *root.children())]
            return sum(sum(one.cpu_times()[:4]) for one in processes)

        ask()
        before = used()
        least = min(ask() for _ in range(REPEATS))
        return f"{(used() - before) / REPEATS * 1000:4.0f} ms of CPU, {least * 1000:.0f} ms at best"


def later_query_in_postgres(programs: str, csv: bytes) -> str:
    with tempfile.TemporaryDirectory() as folder:
        server = Postgres(programs, folder, [free_port()])
        psql = [
            f"{programs}/psql",
            "-h",
            folder,
            "-p",
            str(server.ports[0]),
            "-U",
            USER,
            "postgres",
        ]
        try:
            server.create()
            assert server.run(
                "CREATE TABLE events (key bigint, tenant text, kind text, cents bigint, "
                "price numeric, created timestamptz)"
            )
            subprocess.run(
                [*psql, "-qc", "COPY events FROM STDIN CSV HEADER"], input=csv, check=True
            )
            assert server.run("VACUUM ANALYZE", "CHECKPOINT")
            return later_query(psql, [server.processes[0].pid])
        finally:
            server.kill()


def main(item_count: int, postgres: str | None) -> None:
    with tempfile.TemporaryDirectory() as folder:
        node, backup = f"{folder}/n1", f"{folder}/backup"
        with Node("1", "127.0.0.1:0", folder=node, machines=[Billing]) as running:
            for start in range(0, item_count, STEP):
                running.sync[Billing].fill(start)
            running.request("SAVE")
            cpu_seconds("pyraft_fast", "backup", running.addr, backup)
            of_cluster = cpu_seconds("pyraft_fast", "sql", running.addr, QUERY)
        restart = cpu_seconds("tests.bench.sql", "--restart", node)
        figures = {
            "restart": restart,
            "sql of a cluster": of_cluster,
            "sql of a backup": cpu_seconds("pyraft_fast", "sql", backup, QUERY),
            "sql of a folder": cpu_seconds("pyraft_fast", "sql", node, QUERY),
        }
        for name, seconds in figures.items():
            print(f"{name:18}{seconds:5.2f} s  {seconds / restart:.1f} times a restart")

        sql = [sys.executable, "-u", "-m", "pyraft_fast", "sql", backup]
        print(f"{'a later query':18}{later_query(sql, [])}")
        if postgres:
            csv = subprocess.check_output([*sql, "SELECT * FROM events", "--csv"])
            print(f"{'in PostgreSQL':18}{later_query_in_postgres(postgres, csv)}")


if __name__ == "__main__":
    if sys.argv[1:2] == ["--restart"]:
        with Node("1", "127.0.0.1:0", folder=sys.argv[2], machines=[Billing]) as restarted:
            restarted.sync[Billing].count()
    else:
        parser = argparse.ArgumentParser(description=__doc__)
        parser.add_argument("--items", type=int, default=300_000)
        parser.add_argument("--postgres", metavar="FOLDER", help="where its programs are")
        args = parser.parse_args()
        main(args.items, args.postgres)
