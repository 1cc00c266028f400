"""The two steps of a purge that touch a node's files; `_server.snapshots.purge` calls them.

`cut` ends the current segment, so that old entries share no file with new ones. Once a snapshot
covers them, `drop` deletes everything before the cut. Neither keeps any state.
"""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.driver import Driver
from pyraft_fast._consensus.log.between_writes import between_writes
from pyraft_fast._consensus.log.wal import Wal
from pyraft_fast._storage.history import delete_history
from pyraft_fast._storage.leftovers import delete_leftovers
from pyraft_fast._storage.snapshot import prune
from pyraft_fast.errors import TryAgain

COMMIT_SECONDS_MAX: Final = 2.0
POLL_SECONDS: Final = 0.02


class FilePurge:
    """Loop thread only. `pool` is the thread that retires snapshots and trims the history."""

    def __init__(
        self, driver: Driver, wal: Wal, settings: Settings, pool: ThreadPoolExecutor
    ) -> None:
        self._driver = driver
        self._wal = wal
        self._folder, self._nid = settings.folder, settings.nid
        self._pool = pool

    async def cut(self) -> int:
        """Begin a new segment, and return the last entry before it. Raises RaftException."""
        sequence = await between_writes(self._driver.disk, self._wal, self._wal.begin_segment)
        # Until the entries before it are committed, a new leader may replace them with fewer.
        for _ in range(round(COMMIT_SECONDS_MAX / POLL_SECONDS)):
            last = self._wal.last_before(sequence)
            if last <= self._driver.raft.log.commit:
                return last
            await asyncio.sleep(POLL_SECONDS)
        raise TryAgain("its last writes are not committed; it needs a leader and a majority")

    async def drop(self, last: int) -> bool:
        """Delete the log up to a cut, and all snapshots but the newest. Raises RaftException.

        Returns False while a member, an archiver or the serving process still needs any of that.
        """
        driver = self._driver
        newest = driver.snapshot_place()
        if newest.index < last or driver.lacks_snapshot:
            raise TryAgain("its new snapshot was lost")
        driver.drop_old_files(last)
        if driver.raft.log.first <= last or driver.publisher.named not in ("", newest.path):
            return False
        await between_writes(driver.disk, self._wal, partial(self._wal.compact, last + 1))
        await asyncio.get_running_loop().run_in_executor(self._pool, self._delete, newest.path)
        driver.disk_space.check(is_due=True)
        return True

    def _delete(self, newest: str) -> None:
        disk = self._driver.system.disk
        self._wal.delete_old()
        prune(self._folder, self._nid, [newest], 1, disk)
        delete_history(disk, self._folder, self._nid)
        delete_leftovers(disk, self._folder, self._nid)  # last, because it syncs the folder
