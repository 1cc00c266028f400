"""Compares the CPU time of `pyraft-fast sql` with that of a node's restart on the same data.

python -m tests.bench.sql [ITEMS]
"""

import resource
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal

from pyraft_fast import Index, Machine, Node, read, write

STEP = 2000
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


def main(item_count: int) -> None:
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


if __name__ == "__main__":
    if sys.argv[1:2] == ["--restart"]:
        with Node("1", "127.0.0.1:0", folder=sys.argv[2], machines=[Billing]) as restarted:
            restarted.sync[Billing].count()
    else:
        main(int(sys.argv[1]) if sys.argv[1:] else 300_000)
