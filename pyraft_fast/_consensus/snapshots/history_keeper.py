"""Keeps a node's history within its duration and its share of the disk.

`_storage.history` has the files, and `_storage.retention` the rules. `DiskSpace` calls `trim` after
each look at the disk. The work runs in the thread that also retires snapshots, so none of them
changes its name meanwhile.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.log.wal import Wal
from pyraft_fast._consensus.throttled_log import ThrottledLog
from pyraft_fast._ipc.system import System
from pyraft_fast._storage import names
from pyraft_fast._storage.disk import failing, list_folder
from pyraft_fast._storage.history import HistoryFiles, delete_files, retired_files
from pyraft_fast._storage.retention import Inventory, RetentionPlan, plan
from pyraft_fast.errors import StorageError

WARN_SECONDS: Final = 600.0  # between warnings


def history_files(settings: Settings, system: System) -> HistoryFiles:
    """The place where a node with these settings retires its files."""
    files = HistoryFiles(system.disk, settings.folder, settings.nid, system.wall_ms)
    files.set_open(settings.undo_seconds > 0)
    return files


class HistoryKeeper:
    """Deletes what has expired or does not fit. Loop thread only."""

    def __init__(
        self,
        settings: Settings,
        system: System,
        wal: Wal,
        pool: ThreadPoolExecutor,
        log: Callable[[int, str], None],
    ) -> None:
        self._settings = settings
        self._system = system
        self._wal = wal
        self._pool = pool
        self._throttled_log = ThrottledLog(log, WARN_SECONDS)
        self._plan = RetentionPlan([], 0, None)  # the latest that was carried out
        self._is_trimming = False
        self.files = history_files(settings, system)
        wal.retire_into(self.files)

    def describe(self) -> dict[str, int]:
        """For INFO: the size, and the oldest state that a restore reaches, if that is known."""
        figures, reach = {"history_bytes": self._plan.size_bytes}, self._plan.reach
        if reach is not None:
            figures.update(history_index=reach.last, history_time=reach.seconds)
        return figures

    def trim(self, room_bytes: int) -> None:
        """Shorten the history in the background, so that it takes at most `room_bytes`."""
        duration_seconds = self._settings.undo_seconds
        self.files.set_open(duration_seconds > 0 and room_bytes > 0)
        if not self._is_trimming:
            self._is_trimming = True
            now_seconds = self._system.wall_ms() // 1000
            job = asyncio.get_running_loop().run_in_executor(
                self._pool, self._trim, now_seconds, duration_seconds, room_bytes
            )
            job.add_done_callback(self._trimmed)

    def _trim(
        self, now_seconds: int, duration_seconds: int, room_bytes: int
    ) -> RetentionPlan | None:
        """Runs in a thread. Returns None if the log is being compacted. Raises StorageError."""
        disk, folder, nid = self._system.disk, self._settings.folder, self._settings.nid
        beginning = self._wal.settled_beginning()
        listed = list_folder(disk, folder)
        # A segment on its way into the history would look like a gap, and cost us all before it.
        if beginning is None or beginning != self._wal.settled_beginning():
            return None

        retired, snapshots = retired_files(listed, nid), names.snapshots(listed, nid)
        sizes = {}
        for name in [file.name for file in retired] + [file.name for file in snapshots]:
            path = names.joined(folder, name)
            with failing("measure", path), contextlib.suppress(FileNotFoundError):
                sizes[name] = disk.stat(path).size_bytes
        retired = [file for file in retired if file.name in sizes]
        snapshots = [file for file in snapshots if file.name in sizes]

        found = Inventory(retired, snapshots, sizes, *beginning)
        chosen = plan(found, now_seconds, duration_seconds, room_bytes)
        kept = {file.name for file in chosen.kept}
        delete_files(disk, folder, (file.name for file in retired if file.name not in kept))
        return chosen

    def _trimmed(self, job: asyncio.Future[RetentionPlan | None]) -> None:
        self._is_trimming = False
        if job.cancelled():
            return
        try:
            self._plan = job.result() or self._plan
        except StorageError as error:
            self._throttled_log.log(logging.WARNING, f"could not shorten the history: {error}")
