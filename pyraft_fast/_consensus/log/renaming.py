"""Renames a node's `*.log` files to `*.wal`, which no cleanup job takes for log output.

Logs below level 12 have the old names. Those stay until the serving process reports that the level
has risen, since the release that wrote them can still take over until then. The node renames them
while it runs:

1. It renames the segments, oldest first, and syncs the folder after each.
2. It renames the segments in its history, and those that `recover` has set aside.

Everything that reads a log takes both endings in any mixture, so a crash may come between any two
steps. If one segment has its new name, the next start goes through all steps again.
"""

import asyncio
import logging
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.driver import Driver
from pyraft_fast._consensus.log.between_writes import between_writes
from pyraft_fast._consensus.log.wal import Wal
from pyraft_fast._consensus.throttled_log import ThrottledLog
from pyraft_fast._storage import names
from pyraft_fast._storage.history import rename_retired_segments
from pyraft_fast._storage.leftovers import rename_recovered_segments
from pyraft_fast.errors import StorageError

AGAIN_SECONDS: Final = 1.0
WARN_SECONDS: Final = 600.0  # between warnings


async def rename_log(
    is_due: asyncio.Event, driver: Driver, wal: Wal, settings: Settings, pool: ThreadPoolExecutor
) -> None:
    """Wait until the renaming `is_due`, and try it until it works.

    `pool` is the thread that trims the history, to which a file in mid-move would look like a gap.
    """
    if wal.ending != names.WAL:
        await is_due.wait()
    loop, place = asyncio.get_running_loop(), (driver.system.disk, settings.folder, settings.nid)
    throttled_log = ThrottledLog(driver.log, WARN_SECONDS)
    while True:
        try:
            await between_writes(driver.disk, wal, wal.rename_segments)
            await loop.run_in_executor(pool, rename_retired_segments, *place)
            await loop.run_in_executor(pool, rename_recovered_segments, *place)
            return
        except StorageError as error:
            throttled_log.log(logging.WARNING, f"will try again: {error}", "renaming")
        await asyncio.sleep(AGAIN_SECONDS)
