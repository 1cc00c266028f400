"""A node's history: the snapshots and log segments that only a restore still needs.

Such a file is *retired*, which renames it. Nothing is copied, and neither a start nor an older
release knows the new name. That name says all that `retention` needs, so no file is ever opened:

    raft_<nid>_<retired at>_<first>-<last>.<sequence>.wal.history    a segment with these entries
    raft_<nid>_<retired at>_1-<index>.<taken at>.dat.history         a snapshot
    raft_<nid>_<retired at>_1-<last>.0.outcomes.history              the outcomes up to an entry

A segment keeps its ending, which is .log below level 12. Times are in seconds since the epoch. A
node can do without any of these files.
"""

import contextlib
import re
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from pyraft_fast._storage import names
from pyraft_fast._storage.disk import Disk, failing, list_folder

SEGMENT: Final = "wal"
_OLD_SEGMENT: Final = "log"
SNAPSHOT: Final = "dat"
OUTCOMES: Final = "outcomes"
ENDING: Final = ".history"
_NAME: Final = re.compile(
    r"(\d{1,20})_(\d{1,20})-(\d{1,20})\.(\d{1,20})\.(wal|log|dat|outcomes)\.history", re.ASCII
)


class Contents(NamedTuple):
    """What a file holds. `number` is a segment's sequence, or the time of a snapshot.

    A segment whose entries were all replaced has `last < first`.
    """

    kind: str
    first: int
    last: int
    number: int = 0


class RetiredFile(NamedTuple):
    """A parsed name."""

    name: str
    contents: Contents
    retired_seconds: int


def retired_files(listed: Iterable[str], nid: str, kind: str = "") -> list[RetiredFile]:
    """This node's history among the names of a folder, or only one `kind`, oldest first."""
    start, found = names.prefix(nid), []
    for name in listed:
        match = _NAME.fullmatch(name, len(start)) if name.startswith(start) else None
        if match is None:
            continue
        its_kind = SEGMENT if match[5] == _OLD_SEGMENT else match[5]
        if kind in ("", its_kind):
            contents = Contents(its_kind, int(match[2]), int(match[3]), int(match[4]))
            found.append(RetiredFile(name, contents, int(match[1])))
    return sorted(found, key=lambda file: (file.contents.last, file.contents.number, file.name))


class HistoryFiles:
    """Adds files to one node's history. Any thread."""

    def __init__(self, disk: Disk, folder: str, nid: str, wall_ms: Callable[[], int]) -> None:
        self._disk = disk
        self._folder = folder
        self._nid = nid
        self._wall_ms = wall_ms
        self._is_open = True

    def set_open(self, is_open: bool) -> None:
        """Choose whether `retire` keeps files or deletes them."""
        self._is_open = is_open

    def retire(self, path: str, contents: Contents) -> None:
        """Move a file into the history, or delete it if that is not possible. Raises OSError."""
        if self._is_open:
            kind, first, last, number = contents
            kind = _OLD_SEGMENT if path.endswith(names.LOG) else kind
            rest = f"{max(self._wall_ms() // 1000, 0)}_{first}-{last}.{number}.{kind}{ENDING}"
            with contextlib.suppress(OSError):  # on a full disk, even a longer name may not fit
                self._disk.rename(path, names.joined(self._folder, names.prefix(self._nid) + rest))
                return
        self._disk.unlink(path)


def rename_retired_segments(disk: Disk, folder: str, nid: str) -> None:
    """Give the segments in a node's history the ending WAL. Raises StorageError."""
    for file in retired_files(list_folder(disk, folder), nid, SEGMENT):
        path = names.joined(folder, file.name)
        new_path = names.as_wal(path.removesuffix(ENDING)) + ENDING
        if new_path != path:
            with failing("rename", path), contextlib.suppress(FileNotFoundError):
                disk.rename(path, new_path)


def delete_files(disk: Disk, folder: str, file_names: Iterable[str]) -> None:
    """Delete those of the files that exist. Raises StorageError."""
    for name in file_names:
        path = names.joined(folder, name)
        with failing("delete", path), contextlib.suppress(FileNotFoundError):
            disk.unlink(path)


def delete_history(disk: Disk, folder: str, nid: str, beyond: int = -1) -> None:
    """Delete a node's history, or only its files that reach `beyond` an index.

    Raises StorageError.
    """
    found = retired_files(list_folder(disk, folder), nid)
    delete_files(disk, folder, (file.name for file in found if file.contents.last > beyond))
