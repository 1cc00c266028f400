"""Lets a task do something that only the log's writer may do."""

import asyncio
from collections.abc import Callable

from pyraft_fast._consensus.log.wal import Wal
from pyraft_fast._consensus.log.writer import CallJob, LogWriter
from pyraft_fast.errors import StorageError


async def between_writes[T](writer: LogWriter, wal: Wal, call: Callable[[], T]) -> T:
    """Run `call` as the log's writer. Its StorageError stops the node only if the log is dead."""
    outcome: list[T | StorageError] = []
    done = asyncio.Event()

    def run() -> None:
        try:
            outcome.append(call())
        except StorageError as error:
            if not wal.is_alive:
                raise
            outcome.append(error)

    writer.submit(CallJob(run, done.set))
    await done.wait()
    (result,) = outcome
    if isinstance(result, StorageError):
        raise result
    return result
