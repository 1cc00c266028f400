"""Concurrent callers, which never pause between calls."""

import asyncio
from contextlib import suppress

from tests.bench.orders.records import UnknownItem


async def run_calls(database, calls, callers):
    """Return the answers in the order of the calls, with None for an order that was rolled back."""
    answers = [None] * len(calls)
    remaining = enumerate(calls)

    async def call_on():
        for at, call in remaining:
            with suppress(UnknownItem):
                answers[at] = await database.call(call.method, *call.arguments)

    await asyncio.gather(*(call_on() for _ in range(callers)))
    return answers
