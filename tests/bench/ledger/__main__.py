"""Measures one ledger as a typed machine, in PostgreSQL and in SQLite, and prints a table.

    python -m tests.bench.ledger [--postgres /usr/lib/postgresql/15/bin] [--rounds 3] [--seconds 2]

A transfer changes two accounts and adds an indexed history item. A statement reads an account and
its ten newest items. Every side syncs before it answers, and the sides take turns. PostgreSQL needs
the package asyncpg.
"""

import argparse
import multiprocessing
import statistics
import tempfile
from collections import defaultdict
from contextlib import ExitStack

from pyraft_fast._tools.bench.processes import free_ports
from tests.bench.ledger import ACCOUNTS, FUNDS, PAGE_ITEMS, READ_ACCOUNTS
from tests.bench.ledger.machine import InMachine, InWorker
from tests.bench.ledger.program import program
from tests.bench.ledger.sql import CONNECTIONS_MAX, InPostgres, InSqlite, start_postgres
from tests.e2e.cluster import eventually

SIDES = {  # the ledger, and its number of servers
    "1 node": (InMachine, 1), "PostgreSQL": (InPostgres, 1), "SQLite": (InSqlite, 1),
    "3 nodes, at the leader": (InMachine, 3), "3 nodes, another worker": (InWorker, 3),
    "PostgreSQL, 3 servers": (InPostgres, 3),
}  # fmt: skip
WORKS = [(work, tasks) for work in ("transfer", "hot transfer", "statement") for tasks in (1, 64)]


def ask(pipe, *job):
    pipe.send(job)
    return pipe.recv()


class Side:
    """The servers and programs of one column."""

    def __init__(self, kind, servers, postgres, stack):
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        first = free_ports(2 * servers)
        ports = [*range(first, first + 2 * servers, 2)]
        self.kind, self.pipes, self.items = kind, [], READ_ACCOUNTS * PAGE_ITEMS
        if kind is InPostgres:
            start_postgres(postgres, folder, ports, stack)
        context = multiprocessing.get_context("spawn")
        for port in {InMachine: ports, InWorker: ports + ports[1:]}.get(kind, ports[:1]):
            ours, theirs = context.Pipe()
            process = context.Process(target=program, args=(theirs, kind, folder, port, ports))
            process.start()
            theirs.close()
            stack.callback(process.join)
            stack.callback(ours.send, None)
            self.pipes.append(ours)
        self.rate("transfer", 64, 0.5, 8)  # warms up

    def rate(self, work, tasks, seconds, connections):
        pipes = eventually(lambda: [one for one in self.pipes if ask(one, "prepare", connections)])
        count, rate = ask(pipes[0], "load", work, tasks, seconds)
        self.items += 0 if work == "statement" else count
        return rate

    def check(self):
        assert ask(self.pipes[0], "totals") == [ACCOUNTS * FUNDS, self.items]


def measure(sides, work, tasks, rounds, seconds):
    """The median rate of each side. PostgreSQL gets the better of two pool sizes."""
    rates = {name: defaultdict(list) for name in sides}
    for name, side in [*sides.items()] * rounds:
        for size in (8, CONNECTIONS_MAX) if side.kind is InPostgres and tasks > 1 else (1,):
            rates[name][size].append(side.rate(work, tasks, seconds, size))
    return [max(map(statistics.median, runs.values())) for runs in rates.values()]


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.bench.ledger", description=__doc__)
    parser.add_argument("--postgres", help="the folder of its programs; without it, it is left out")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2, help="per round and side")
    arguments = parser.parse_args()
    with ExitStack() as stack:
        sides = {
            name: Side(kind, servers, arguments.postgres, stack)
            for name, (kind, servers) in SIDES.items()
            if arguments.postgres or kind is not InPostgres
        }
        print(f"| per second | {' | '.join(sides)} |\n|{' --- |' * (len(sides) + 1)}")
        for work, tasks in WORKS:
            rates = measure(sides, work, tasks, arguments.rounds, arguments.seconds)
            cells = " | ".join(f"{float(f'{rate:.3g}'):,.0f}" for rate in rates)
            print(f"| {work}, {tasks} task{'s' * (tasks > 1)} | {cells} |", flush=True)
        for side in sides.values():
            side.check()


if __name__ == "__main__":
    main()
