"""The program that makes the calls of one side, in a process of its own."""

import asyncio
import random
import time
from contextlib import closing

import uvloop

from tests.bench.ledger import ACCOUNTS, READ_ACCOUNTS


async def load(ledger, work, tasks, seconds):
    """Returns the number of calls, and their rate."""
    count, began = 0, time.perf_counter()

    async def call_on():
        nonlocal count
        while time.perf_counter() < began + seconds:
            if work == "statement":
                await ledger.statement(int(random.random() * READ_ACCOUNTS))
            else:
                source = 1 + int(random.random() * (ACCOUNTS - 1))
                target = int(random.random() * ACCOUNTS) if work == "transfer" else 0
                await ledger.transfer(source, target, 1)
            count += 1

    await asyncio.gather(*(call_on() for _ in range(tasks)))
    return count, count / (time.perf_counter() - began)


def program(pipe, kind, *place):
    """Takes jobs until it gets None."""

    async def serve():
        ledger = kind()
        await ledger.open(*place)
        with closing(ledger):
            for job, *words in iter(pipe.recv, None):
                if job == "load":
                    pipe.send(await load(ledger, *words))
                elif job == "prepare":
                    pipe.send(await ledger.prepare(*words))
                else:
                    pipe.send([*map(int, await ledger.totals())])

    uvloop.run(serve())
