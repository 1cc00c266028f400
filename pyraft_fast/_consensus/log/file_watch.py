"""Checks once a second that the node's files are still in its folder.

Writing to a deleted file succeeds, so nothing else would notice before the next start. Stopping is
the last resort: a cleanup job may run on all hosts at once, and then the running nodes hold the
only copies of the data.

    what is gone or replaced     what the node does
    a log segment                writes it again, from its open descriptor
    the newest snapshot          has the serving process write a new one
    the lock file, the manifest  creates it again
    a segment's content          stops writing, saves a snapshot and stops
    the folder                   stops
"""

import asyncio
import contextlib
import logging
from typing import Final, NamedTuple

from pyraft_fast._consensus.driver import Driver
from pyraft_fast._consensus.log.writer import CallJob
from pyraft_fast._consensus.parts import MemberParts
from pyraft_fast._storage.disk import Disk
from pyraft_fast._storage.lock import HeldLock
from pyraft_fast._storage.manifest import record_synced, write_manifest
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.segment_repair import is_in_place
from pyraft_fast._storage.write_groups import Head
from pyraft_fast.errors import RaftException, StartError, StorageError

CHECK_SECONDS: Final = 1.0
SETTLE_SECONDS: Final = 0.25  # before replacing a file, so that an `rm -r` in progress can finish
SAVE_SECONDS_MAX: Final = 60  # for the last snapshot of a node whose log is lost
ADVICE: Final = "Keep cleanup jobs and log rotation out of this folder: its files are data"


class Findings(NamedTuple):
    """The result of one check. `snapshot_bytes` is -1 if the snapshot is gone."""

    is_log_in_place: bool
    is_rest_in_place: bool  # the lock file and the manifest
    snapshot_bytes: int


class FileWatch:
    """Watches the files of a running member. `lock` is None if the caller holds none."""

    def __init__(self, driver: Driver, parts: MemberParts, lock: HeldLock | None) -> None:
        self._driver = driver
        self._serving = parts.serving
        self._disk = parts.system.disk
        self._wal = parts.wal
        self._newest = parts.newest_snapshot
        self._folder = parts.folder
        self._manifest = NodeFile.MANIFEST.path(parts.folder, parts.host.identity.nid)
        self._lock = lock
        self._checking = asyncio.Lock()
        self._recorded = 0  # the segment that the manifest names
        self._synced = 0  # and the offset in it
        self._snapshot = ("", 0)  # the path and size of the snapshot at the last check

    async def run(self) -> None:
        """Check until the node has to stop. Raises StartError with the reason."""
        while True:
            await self.check()
            await asyncio.sleep(CHECK_SECONDS)

    async def check(self) -> None:
        """Look for missing files, and replace them. Raises StartError if the node has to stop."""
        async with self._checking:
            path = self._newest.place.path
            loop = asyncio.get_running_loop()
            try:
                found = await loop.run_in_executor(None, self._check, path)
                if not (found.is_log_in_place and found.is_rest_in_place):
                    await asyncio.sleep(SETTLE_SECONDS)
                    await loop.run_in_executor(None, self._renew)
            except OSError:  # a segment was closed meanwhile, or the log writer will fail too
                return

            if path and path == self._newest.place.path:
                self._check_snapshot(path, found.snapshot_bytes)
            if not found.is_log_in_place:
                await self._rewrite_log()

    async def stop_after_check(self, error: StorageError) -> None:
        """Raise `error`, unless a check finds its cause, saves the data and raises StartError."""
        await self.check()
        raise error

    def _check(self, snapshot: str) -> Findings:
        """Runs in a thread, because the file system may be slow."""
        segments = self._wal.segments
        is_whole = all(is_in_place(self._disk, file) for file in segments)
        is_rest_there = (self._lock is None or self._lock.is_in_place) and (
            not self._recorded or _size(self._disk, self._manifest) > 0
        )
        if segments and is_whole and is_rest_there:
            self._update_manifest(segments[-1].head)
        return Findings(is_whole, is_rest_there, _size(self._disk, snapshot) if snapshot else 0)

    def _update_manifest(self, newest: Head) -> None:
        if newest.sequence != self._recorded:
            if not write_manifest(self._folder, newest, self._disk):
                return
            self._recorded, self._synced = newest.sequence, 0
        synced = self._wal.synced_bytes(newest)
        if synced > self._synced and record_synced(self._folder, newest, synced, self._disk):
            self._synced = synced

    def _renew(self) -> None:
        """Lock the folder again, and have the next check write the manifest. Runs in a thread."""
        if self._lock is not None:
            self._lock.renew()
        self._recorded = 0

    def _check_snapshot(self, path: str, size_bytes: int) -> None:
        if self._snapshot[0] != path:
            self._snapshot = (path, size_bytes)
        if size_bytes <= 0 or size_bytes != self._snapshot[1]:
            self._snapshot = ("", 0)  # its successor may get the same name
            reason = f"another program has removed or changed {path}"
            self._newest.damage_found(path, StorageError(reason))
        if self._newest.is_damaged:
            self._serving.want_snapshot()

    async def _rewrite_log(self) -> None:
        outcome: list[list[str] | StorageError] = []
        done = asyncio.Event()

        def rewrite() -> None:
            try:
                outcome.append(self._wal.rewrite_missing())
            except StorageError as error:  # the log writer would stop the node at once
                outcome.append(error)

        self._driver.disk.submit(CallJob(rewrite, done.set))
        await done.wait()
        if isinstance(outcome[0], StorageError):
            raise StartError(await self._save(outcome[0]))
        if paths := outcome[0]:
            more = f" and {len(paths) - 1} more log files" if len(paths) > 1 else ""
            self._driver.log(
                logging.ERROR,
                f"another program has removed or replaced {paths[0]}{more}. The node has written "
                f"the log again, and nothing is lost. {ADVICE}",
            )

    async def _save(self, error: StorageError) -> str:
        """Save what only memory still has, and return the message to stop with."""
        driver = self._driver
        driver.disk.halt()
        driver.log(logging.ERROR, f"{error}; the node saves its data in a snapshot, and then stops")
        with contextlib.suppress(RaftException):  # it does not lead, or it is alone
            driver.raft.transfer(None)
        driver.rest()

        await asyncio.sleep(CHECK_SECONDS)  # a write in progress may still be acknowledged
        needed = driver.raft.log.commit
        saved = "its data could not be saved"
        for _ in range(SAVE_SECONDS_MAX):
            if self._newest.place.index >= needed and not self._newest.is_damaged:
                saved = f"its data are saved in {self._newest.place.path}"
                break
            self._serving.want_snapshot()
            await asyncio.sleep(CHECK_SECONDS)

        return (
            f"{error}; {saved}. If the other nodes can form a majority, start those that are down, "
            "rename this folder and start the node with -e. Only if they never can, make a new "
            "cluster from the latest data of any node: `pyraft-fast recover` a folder, or "
            "`pyraft-fast restore` a snapshot into an empty folder. `recover --dry-run` shows a "
            f"folder's last index, and a snapshot's name ends in its own. {ADVICE}"
        )


def _size(disk: Disk, path: str) -> int:
    try:
        return disk.stat(path).size_bytes
    except FileNotFoundError:
        return -1
