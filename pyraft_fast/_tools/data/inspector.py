"""Lets a running archiver find out that its files were deleted or damaged.

Otherwise the loss would show only in a restore, when it is too late. While the cluster is alive, a
new snapshot makes the archive usable again. Reading every file at each inspection would be too
slow, so results are cached until a file changes, or for an hour.
"""

import os
import time
from collections import deque
from collections.abc import Callable
from typing import Final

from pyraft_fast._storage.disk import OsDisk, failed
from pyraft_fast._storage.snapshot import verify_snapshot
from pyraft_fast._tools.data.archive import Archive, BackupFile, EntriesFile
from pyraft_fast._tools.data.timeline import missing
from pyraft_fast.errors import StorageError

TRUSTED_SECONDS: Final = 3600.0  # after which a file is read again, even if it looks the same


class _YieldingDisk(OsDisk):
    """Calls `meanwhile` before each read."""

    def __init__(self, meanwhile: Callable[[], None]) -> None:
        super().__init__()
        self._meanwhile = meanwhile

    def pread(self, fd: int, size: int, offset: int) -> bytes:
        self._meanwhile()
        return super().pread(fd, size, offset)


class Inspector:
    """Verifies an archive's files.

    That can take minutes, so it calls `meanwhile` between reads, which lets the archiver poll.
    """

    def __init__(self, meanwhile: Callable[[], None]) -> None:
        self._meanwhile = meanwhile
        self._verdicts: dict[tuple[str, int, int], str] = {}  # by path, size and time of change
        self._trusted_until = 0.0

    def problem(self, archive: Archive, last: int) -> str:
        """Return why the files do not lead from the newest snapshot to entry `last`, or ""."""
        if time.monotonic() >= self._trusted_until:
            self._verdicts, self._trusted_until = {}, time.monotonic() + TRUSTED_SECONDS

        if not archive.backups:
            return "the archive has no snapshot"
        if damage := self.damage(archive.backups[-1]):
            return damage

        # Files may overlap, so a damaged one does no harm if another has its entries.
        reached = archive.backups[-1].last
        for file in archive.entries:
            if file.first <= reached + 1 <= file.last and not (damage := self.damage(file)):
                reached = file.last
        if reached >= last:
            return ""

        # The gap ends just before the next file, or at `last` if there is none.
        following = (file.first - 1 for file in archive.entries if file.first > reached + 1)
        return damage or missing(reached, next(following, last))

    def damage(self, file: BackupFile | EntriesFile) -> str:
        """Describe the damage to a file, or return "" if it is sound."""
        try:
            found = os.stat(file.path)
        except OSError as error:
            return str(failed("read", file.path, error))

        key = file.path, found.st_size, found.st_mtime_ns
        if key not in self._verdicts:
            self._verdicts[key] = ""
            try:
                if isinstance(file, BackupFile):
                    verify_snapshot(file.path, _YieldingDisk(self._meanwhile))
                else:
                    self._meanwhile()
                    deque(file.read(), 0)  # reading verifies the records, and we keep none
            except StorageError as error:
                self._verdicts[key] = str(error)
        return self._verdicts[key]
