"""The cost of readers of different selections: python -m tests.bench.feed_readers [ITEMS]."""

import asyncio
import resource
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from pyraft_fast import Index, Machine, Node, write
from tests.e2e.cluster import LOOPBACK, free_port

READERS = 1000
WRITES = 5000


@dataclass
class Event:
    tenant: str
    note: str


class Usage(Machine):
    events: dict[int, Event]
    by_tenant: Index[Event] = Index("events", "tenant")

    @write
    def add(self, first: int, count: int, tenant: str | None = None) -> None:
        for id in range(first, first + count):
            self.events[id] = Event(tenant or f"t{id % READERS}", f"{id:200}")


def resident_mb() -> float:
    return int(Path("/proc/self/statm").read_text().split()[1]) * resource.getpagesize() / 1e6


async def follow(node: Node, tenant: str, counts: asyncio.Queue[int]) -> None:
    async for change in node.changes(Usage).of(lambda usage: usage.by_tenant[tenant]):
        counts.put_nowait(len(change.items))


async def time_writes(node: Node, title: str, tenant: str | None) -> None:
    begun = time.process_time()
    for first in range(0, WRITES, 50):
        await asyncio.gather(*(node[Usage].add(id, 1, tenant) for id in range(first, first + 50)))
    print(f"{title}: {(time.process_time() - begun) / WRITES * 1e6:.0f} µs of CPU per write")


async def main(folder: str, items: int) -> None:
    async with Node("1", f"{LOOPBACK}:{free_port()}", folder=folder, machines=[Usage]) as node:
        for first in range(0, items, 1000):
            await node.retrying()[Usage].add(first, 1000)
        await time_writes(node, "no readers", None)

        counts: asyncio.Queue[int] = asyncio.Queue()
        before, begun = resident_mb(), time.process_time()
        tasks = [asyncio.create_task(follow(node, f"t{at}", counts)) for at in range(READERS)]
        total = sum([await counts.get() for _ in tasks])
        print(
            f"{READERS} readers got {total} items: {resident_mb() - before:.0f} MB, "
            f"{time.process_time() - begun:.1f} s of CPU"
        )
        await time_writes(node, "each write concerns one reader", None)
        await time_writes(node, "the writes move items out of the selections", "nobody")
        await time_writes(node, "no write concerns a reader", "nobody")
        print(f"afterwards: {resident_mb() - before:.0f} MB")
        for task in tasks:
            task.cancel()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as data:
        asyncio.run(main(data, int(sys.argv[1]) if sys.argv[1:] else 300_000))
