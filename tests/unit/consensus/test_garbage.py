"""An idle consensus process frees cycles, though it never reaches the collector's threshold."""

import subprocess
import sys

PROGRAM = """
import asyncio, weakref
from unittest.mock import AsyncMock, Mock
from pyraft_fast._consensus import __main__ as main

class Connection:
    def __init__(self):
        self.cycle = self

async def drop_connections(pid):
    for _ in range(2):
        freed = asyncio.Event()
        weakref.finalize(Connection(), freed.set)
        await asyncio.wait_for(freed.wait(), 10)

main.GC_SECONDS, main.watch_parent, main.ParentPipe = 0.01, drop_connections, lambda *_: Mock()
process = main.ConsensusProcess(Mock(), 0)
process._connect = AsyncMock()
asyncio.run(process.run())
"""


def test_an_idle_process_frees_cycles() -> None:
    subprocess.run([sys.executable, "-c", PROGRAM], check=True)
