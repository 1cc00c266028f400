"""Measures one database, and keeps the figures for its row of the table."""

import time
from collections import defaultdict
from statistics import mean, median
from typing import NamedTuple

from pyraft_fast._tools.bench.processes import memory_bytes
from tests.bench.orders import WAREHOUSE
from tests.bench.orders.callers import run_calls
from tests.bench.orders.checks import Audit
from tests.bench.orders.usage import total_cpu_seconds, wait_until_idle, with_descendants


class Speed(NamedTuple):
    per_second: float
    cpu_seconds: float  # per transaction


class Side:
    """`database` is an `InMachine` or an `InPostgres`."""

    def __init__(self, name, database):
        self.name = name
        self.database = database
        self.load_seconds = None
        self.memory_bytes = None
        self.restart_seconds = None
        self._audit = None
        self._rounds = defaultdict(lambda: defaultdict(list))  # by callers, then by pool size

    async def load(self, rows):
        database = self.database
        database.create()
        await database.connect(1)
        began = time.perf_counter()
        await database.load(rows)
        self.load_seconds = time.perf_counter() - began
        wait_until_idle(database.pids())
        self.memory_bytes = max(memory_bytes(with_descendants([pid])) for pid in database.pids())
        copies = await database.books()
        self._audit = Audit(copies[0])

    async def run(self, calls, callers, pool_size, is_measured=True):
        """Run one round, and return its answers."""
        database = self.database
        await database.connect(pool_size)
        pids = database.pids()
        servers_before = total_cpu_seconds(pids)
        caller_before = time.process_time()
        began = time.perf_counter()
        answers = await run_calls(database, calls, callers)
        seconds = time.perf_counter() - began
        cpu_seconds = time.process_time() - caller_before
        wait_until_idle(pids)
        cpu_seconds += total_cpu_seconds(pids) - servers_before
        if is_measured:
            rounds = self._rounds[callers][pool_size if database.has_pool else None]
            rounds.append(Speed(len(calls) / seconds, cpu_seconds / len(calls)))
        for call, answer in zip(calls, answers, strict=True):
            self._audit.enter(call, answer)
        return answers

    def speed(self, callers):
        """The median rate and the mean CPU time, with the pool size that has the better rate."""
        speeds = []
        for rounds in self._rounds[callers].values():
            rates, cpu_times = zip(*rounds, strict=True)
            speeds.append(Speed(median(rates), mean(cpu_times)))
        return max(speeds)

    async def crash_and_restart(self):
        await self.database.kill()
        began = time.perf_counter()
        self.database.restart()
        await self.database.connect(1)
        await self.database.call("stock_level", WAREHOUSE, 1, 15)
        self.restart_seconds = time.perf_counter() - began

    async def check_books(self):
        for districts in await self.database.books():
            self._audit.check(districts)
