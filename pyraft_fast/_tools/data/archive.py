"""An archive: a folder with snapshots of one cluster, and its committed log entries.

    <cluster>-<index>-<time of the download>.backup    an ordinary backup
    <cluster>-<first index>-<last index>.entries       log records, and then their outcomes

A restore loads a backup, and replays the entries after it. `archiver` writes the files, and this
module lists and reads them.

Files never change once they have their name. Those with entries may overlap: the archiver merges
11-12, 13-14 and 15-16 into 11-16, and removes the small files only later. Readers accept that, so
a mirror of the folder from which nothing is ever deleted is a valid archive too.

Files from release 0.9 have no outcomes.
"""

import contextlib
import os
import re
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import Final, NamedTuple

from pyraft_fast._native._entry import header, records
from pyraft_fast._storage.disk import failing
from pyraft_fast._storage.outcomes import OutcomeRecord, decode_outcomes
from pyraft_fast._storage.snapshot import read_meta
from pyraft_fast._tools.replay.history import History
from pyraft_fast.errors import DamagedFile, ProtocolError, StorageError

STAMP: Final = "%Y%m%dT%H%M%SZ"
# This captures the cluster, an index, and either the last index or the time of the download.
NAME: Final = re.compile(
    r"([0-9a-f]{16})-(\d{12,20})-(?:(\d{12,20})\.entries|(\d{8}T\d{6}Z)\.backup)", re.ASCII
)
# Small files stay this long after they were merged, since a reader may have just listed them.
MERGED_SECONDS: Final = 300.0


class EntriesFile(NamedTuple):
    """A file with the entries from `first` up to and including `last`."""

    first: int
    last: int
    path: str

    def read(self) -> Iterator[bytes]:
        """Yield the verified records. Raises StorageError after the last good one."""
        with failing("read", self.path), open(self.path, "rb") as file:
            data = file.read()

        index = self.first
        with contextlib.suppress(ProtocolError):
            for record in records(data, 0, 1):  # from offset 0, without padding
                if header(record).index != index or index > self.last:
                    break
                yield record
                index += 1
        if index <= self.last:
            raise DamagedFile(f"{self.path} is damaged or cut off at entry {index}")

    def outcomes(self) -> Iterator[OutcomeRecord]:
        """Yield the intact outcomes behind the entries. Raises StorageError."""
        with failing("read", self.path), open(self.path, "rb") as file:
            file.seek(sum(map(len, self.read())))
            yield from decode_outcomes(file.read())


class BackupFile(NamedTuple):
    """The snapshot of entry `last`, downloaded at `seconds` since the epoch."""

    last: int
    seconds: float
    path: str


class Archive:
    """The files in `folder` at this moment, oldest first. Raises StorageError."""

    def __init__(self, folder: str) -> None:
        self.entries: list[EntriesFile] = []
        self.backups: list[BackupFile] = []
        with failing("list", folder):
            found = [match for name in os.listdir(folder) if (match := NAME.fullmatch(name))]

        clusters = sorted({match[1] for match in found})
        if len(clusters) > 1:
            raise StorageError(
                f"{folder} has files of the clusters {' and '.join(clusters)}; move those of one "
                "cluster to a folder of their own"
            )
        self.cluster = "".join(clusters)  # its id, or "" if the folder has no files of an archive

        for match in found:
            path = os.path.join(folder, match[0])
            if match[3]:
                self.entries.append(EntriesFile(int(match[2]), int(match[3]), path))
                continue
            with contextlib.suppress(ValueError):  # no date, so not one of our files
                taken = datetime.strptime(match[4], STAMP).replace(tzinfo=UTC)
                self.backups.append(BackupFile(int(match[2]), taken.timestamp(), path))
        self.entries.sort(key=lambda file: (file.first, -file.last))  # merged files come first
        self.backups.sort()

    def obsolete(
        self, now: float, keep_seconds: float, objection: Callable[[BackupFile], str]
    ) -> Iterator[str]:
        """Yield the paths that no restore to a moment of the last `keep_seconds` needs.

        The oldest such moment needs the last backup from before it. With seven days to keep, and
        backups that are 10, 8 and 6 days old, the second stays, and so do all entries after it.

        `objection` returns a reason not to rely on a backup, such as damage, or else "". If there
        is one, we fall back on the backup before.
        """
        old = [backup for backup in self.backups if backup.seconds <= now - keep_seconds]
        while old and objection(old[-1]):
            old.pop()
        yield from (backup.path for backup in old[:-1])

        # Entries up to `covered` are in that backup, or in a file that stays. A merged file is
        # sorted before its parts, and so makes them obsolete.
        covered = old[-1].last if old else 0
        for file in self.entries:
            if file.last <= covered:
                yield file.path
            elif os.path.getmtime(file.path) <= now - MERGED_SECONDS:
                covered = file.last


def entries_name(cluster: str, first: int, last: int) -> str:
    """The name of a file with entries."""
    return f"{cluster}-{first:012d}-{last:012d}.entries"


def backup_name(cluster: str, index: int, seconds: float) -> str:
    """The name of a snapshot."""
    return f"{cluster}-{index:012d}-{datetime.fromtimestamp(seconds, UTC):{STAMP}}.backup"


class ArchiveHistory(History):
    """The history in an archive. Of the snapshots, only the headers are verified."""

    def __init__(self, folder: str) -> None:
        super().__init__()
        self._folder = os.path.abspath(folder)  # a program that replays it may change its folder
        archive = Archive(self._folder)
        self.first = archive.entries[0].first if archive.entries else 0
        self.last = max((file.last for file in archive.entries), default=0)
        for backup in archive.backups:
            try:
                self._add(backup.path, read_meta(backup.path))
            except DamagedFile as error:
                self.warnings.append(str(error))
        # An archive belongs to no particular node, but a replay needs an id, so take any member's.
        self.nid = next((member.nid for member in self.members.members), "1")

    def outcomes(self, after: int, last: int) -> Iterator[OutcomeRecord]:
        for file in Archive(self._folder).entries:
            if file.last > after and file.first <= last:
                with contextlib.suppress(StorageError):  # `entries` reports the damage
                    yield from (record for record in file.outcomes() if record.index > after)
                    after = file.last

    def entries(self, after: int) -> Iterator[bytes]:
        """Yield each record after index `after` once, in order, and skip those that are lost.

        While the caller handles the first record after a damaged part, `read_error` describes the
        damage. It stays set at the end if no good record has followed.
        """
        self.read_error = ""
        for file in Archive(self._folder).entries:
            if file.last <= after:
                continue
            try:
                for record in file.read():
                    index = header(record).index
                    if index > after:
                        yield record
                        after = index
                        self.read_error = ""
            except StorageError as error:
                # Carry on, since an overlapping file may have the same entries.
                self.read_error = str(error)
                if self.read_error not in self.warnings:  # a restore reads the log several times
                    self.warnings.append(self.read_error)
