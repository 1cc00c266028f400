"""Reads a node's history from its snapshots and log files.

It never writes. It accepts the files of a node that was killed or is still running, and copies made
while it ran. If the log ends early or has a gap, it reports why.

The log is a series of files, or *segments*. Each holds *write groups*: the entries of one write to
disk, with the commit index at that time. The files are only appended to, so they also hold entries
that a later leader has replaced. `NodeHistory.entries` filters those out.

A small file beside the log, the *manifest*, names the newest segment and says how far it is synced.
Without it, a log that has lost its end would look complete. `synced_offset` and `has_lost_end` read
it.
"""

import contextlib
import errno
import os
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Collection, Generator, Iterator, Sequence
from typing import Final, NamedTuple

from pyraft_fast._native._entry import HEADER_SIZE, KIND_CONFIG, KIND_RESET, header
from pyraft_fast._runtime.platform import DESCRIPTORS
from pyraft_fast._server.link.members import Members, read_members
from pyraft_fast._storage import names
from pyraft_fast._storage.disk import OsDisk, failing, read_file
from pyraft_fast._storage.history import SEGMENT, SNAPSHOT, RetiredFile, retired_files
from pyraft_fast._storage.manifest import has_lost_end, lost_tail, synced_offset
from pyraft_fast._storage.outcomes import OutcomeFiles, OutcomeRecord
from pyraft_fast._storage.segments import Segment, find_segments, read_head
from pyraft_fast._storage.snapshot import Meta, verify_snapshot
from pyraft_fast._storage.write_groups import WriteGroup, parse_group
from pyraft_fast.errors import ConfigError, DamagedFile, StorageError


class StartingPoint(NamedTuple):
    """A starting point for a replay: a snapshot, or the start of the log if `path` is empty."""

    path: str
    index: int  # type: ignore[assignment]  # in place of tuple.index, which nobody calls


BEGINNING: Final = StartingPoint("", 0)  # the empty state before entry 1
LISTINGS_MAX: Final = 5  # of a folder whose files a running node renames while we open them


class _PinningDisk(OsDisk):
    """A view of a folder with only the given files, which it opens at once and keeps open.

    A running node may delete old logs and snapshots at any time, but an open file stays readable.
    """

    def __init__(self, folder: str, file_names: Sequence[str], retired: Collection[str]) -> None:
        self._file_names = file_names
        self._held: dict[str, int] = {}
        try:
            for name in file_names:
                if name.endswith((*names.SEGMENT_ENDINGS, names.SNAPSHOT)) or name in retired:
                    path = names.joined(folder, name)
                    with failing("read", path):
                        self._held[path] = super().open(path)
        except StorageError:
            self.release()
            raise

    def release(self) -> None:
        while self._held:
            os.close(self._held.popitem()[1])

    def pinned_path(self, path: str) -> str:
        """A path to the file that stays valid in this process and its forks."""
        return f"{DESCRIPTORS}/{self._held[path]}"

    def open(self, path: str, *, writable: bool = False) -> int:
        return os.dup(self._held[path])

    def listdir(self, folder: str) -> list[str]:
        return list(self._file_names)


class History(ABC):
    """Snapshots, and the log that leads on from them, in a node's folder or in an archive.

    `entries` reports on its progress through attributes, so only one pass may run at a time.
    """

    nid: str
    first: int  # the index of the oldest entry; 0 if there is none

    def __init__(self) -> None:
        self.warnings: list[str] = []  # what could not be read

        # The latest damage that `entries` has met, or "". While it yields the first record after a
        # gap, this is the cause of the gap. It is cleared after that record, if that is committed.
        # So if it is still set at the end, no committed entry has followed the damage.
        self.read_error = ""

        # How many entries at the end are not known to be committed. It is 0 until `entries` is
        # about to yield the first of them.
        self.uncommitted = 0

        self.snapshots: list[StartingPoint] = []  # oldest first
        self.metas: dict[int, Meta] = {}  # their headers, by index
        self.members = Members(0, (), ())

    def _add(self, path: str, meta: Meta) -> None:
        self.snapshots.append(StartingPoint(path, meta.index))
        self.metas[meta.index] = meta
        self.members = read_members(meta.membership)

    @property
    def addr(self) -> str:
        known = (member.addr for member in self.members.members if member.nid == self.nid)
        return next(known, "127.0.0.1:5010")

    def starting_points(self) -> list[StartingPoint]:
        """Return the states from which the log leads on, oldest first."""
        known = [BEGINNING, *self.snapshots]
        return [start for start in known if 0 < self.first <= start.index + 1]

    @abstractmethod
    def entries(self, after: int) -> Iterator[bytes]:
        """The log records after index `after`, in order. There may be gaps."""

    @abstractmethod
    def outcomes(self, after: int, last: int) -> Iterator[OutcomeRecord]:
        """Yield the recorded outcomes after index `after`, in order, up to `last` at least.

        An outcome is the digest of what handlers and scripts did when the entry first ran.
        """


class NodeHistory(History):
    """The files of one node. `files` is its folder, or a list of logs and snapshots in it.

    With `has_history`, the files that the node keeps only for a restore are read too.

    Raises ConfigError if the files belong to no node, or to several and `nid` is not given. Raises
    StorageError if the log is unreadable.
    """

    def __init__(
        self, files: Sequence[str], nid: str | None = None, has_history: bool = False
    ) -> None:
        super().__init__()
        for listings_left in reversed(range(LISTINGS_MAX)):
            folder, file_names = _listed(files)
            file_names = _without_former_names(file_names)
            self.nid = _chosen_node(files, file_names, nid)
            retired = retired_files(file_names, self.nid) if has_history else []
            pinned = {file.name for file in retired if file.contents.kind in (SEGMENT, SNAPSHOT)}
            try:
                self.disk = _PinningDisk(folder, file_names, pinned)
                break
            except StorageError as error:
                if error.errno != errno.ENOENT or not listings_left:
                    raise
        self._segments = find_segments(self.disk, folder, self.nid, is_strict=False)
        if not self._segments:
            raise DamagedFile(
                f"no log file in {folder} has an intact header. To restore the data of a snapshot, "
                "name that file in place of the folder"
            )

        # The last entry of each retired segment, by sequence.
        self._retired_ends: dict[int, int] = {}
        self._add_retired_segments(folder, retired)

        # Read how far the newest file was synced before we read the file. In the other order, a
        # running node could sync more in between, and our copy would seem to have lost its end.
        self._synced = synced_offset(folder, self._segments[-1].head)
        self._newest = self._read(self._segments[-1])

        incarnation = self._segments[-1].head.identity.incarnation
        self._outcomes = OutcomeFiles(os.path.abspath(folder), self.nid, incarnation)
        # If the user has picked single files, later ones may be left out on purpose.
        self._has_lost_end = folder in files and self._lacks_newest(folder, file_names)
        snapshots = [(f.contents.last, f.name) for f in retired if f.contents.kind == SNAPSHOT]
        snapshots += [(one.index, one.name) for one in names.snapshots(file_names, self.nid)]
        for _, name in sorted(snapshots):
            try:
                self._add_snapshot(names.joined(folder, name))
            except DamagedFile as error:
                self.warnings.append(str(error))

        first = next(self.entries(0), None)
        self.first = 0 if first is None else header(first).index
        # Without a snapshot, the members come from the configuration entry that begins the log.
        if first is not None and header(first).kind == KIND_CONFIG and not self.snapshots:
            self.members = read_members(first[HEADER_SIZE:])

    def _add_retired_segments(self, folder: str, retired: list[RetiredFile]) -> None:
        """Put them in front of the log. A copy of a running node may have one under both names."""
        oldest = self._segments[0].head
        for file in retired:
            if file.contents.kind != SEGMENT or file.contents.number >= oldest.sequence:
                continue
            try:
                segment = read_head(self.disk, names.joined(folder, file.name), is_strict=False)
            except DamagedFile:
                self.warnings.append(f"{names.joined(folder, file.name)} has no intact header")
                continue
            is_new = segment.head.sequence not in self._retired_ends
            if is_new and segment.head.identity == oldest.identity:
                self._segments.append(segment)
                self._retired_ends[segment.head.sequence] = file.contents.last
        self._segments.sort(key=lambda segment: segment.head.sequence)

    def _read(self, segment: Segment) -> bytes:
        with failing("read", segment.path):
            return read_file(self.disk, segment.path, segment.head.size_bytes)

    def _lacks_newest(self, folder: str, file_names: list[str]) -> bool:
        """Whether the manifest names a segment after the last readable one, which is lost."""
        last, listed = self._segments[-1], names.segments(file_names, self.nid)
        if not has_lost_end(folder, last.head):
            return False
        # A running node may have begun a new file since the folder was listed.
        return names.segments(_without_former_names(os.listdir(folder)), self.nid) == listed

    def _add_snapshot(self, path: str) -> None:
        """Verify a snapshot, and add it unless it belongs to another cluster than the log."""
        meta: Meta = verify_snapshot(path, self.disk)
        if meta.cluster == self._segments[0].head.identity.cluster:
            self._add(self.disk.pinned_path(path), meta)

    def entries(self, after: int) -> Iterator[bytes]:
        """Yield the records after index `after`, without those that were replaced.

            first write     entries 7, 8, 9    commit index 7    yield 7
            second write    another entry 8    commit index 8    drop 8 and 9, yield the new 8

        So an entry waits until a commit index covers it. Those that still wait at the end of the
        log are yielded last, with `uncommitted` set.

        An empty record from `_write_groups` marks a break in the log, and drops all waiting
        entries. Some may have been committed, but the part that we lack may also have replaced
        them. The caller can report a gap, whereas a wrong entry would give wrong data unnoticed.
        """
        self.uncommitted = 0
        waiting: deque[tuple[int, bytes]] = deque()
        for commit, records in self._write_groups(after):
            for index, record in records:
                while waiting and (waiting[-1][0] >= index or not record):
                    waiting.pop()
                if record and index > after:
                    waiting.append((index, record))
                elif record:
                    self.read_error = ""  # any damage lies before the entries that are wanted
            while waiting and waiting[0][0] <= commit:
                yield waiting.popleft()[1]
                self.read_error = ""  # only now, when the caller has seen it with the record

        self.uncommitted = len(waiting)
        for _, record in waiting:
            yield record

    def outcomes(self, after: int, last: int) -> Iterator[OutcomeRecord]:
        """Yield the outcomes after index `after`, sorted by index.

        An entry has two if the node has replayed it with another result, under --accept-changes.
        The sort is stable, so the newer outcome comes last, and wins.
        """
        with contextlib.suppress(OSError):  # the entries then count as unchecked
            records = [*self._outcomes.read_history(after), *self._outcomes.read(after)]
            yield from sorted(records, key=lambda record: record.index)

    def _write_groups(self, after: int) -> Iterator[tuple[int, list[tuple[int, bytes]]]]:
        """The log's groups in the order they were written, as (commit index, [(index, record)]).

        An empty record means that the log starts afresh after a snapshot, or goes on after a
        damaged file. Either way, the uncommitted entries before it cannot be trusted.

        Retired segments that end with entry `after` or earlier are skipped, to save time.
        """
        skipped = [sequence for sequence, last in self._retired_ends.items() if last <= after]
        sequence = max(skipped, default=self._segments[0].head.sequence - 1) + 1
        segments = [segment for segment in self._segments if segment.head.sequence >= sequence]
        self.read_error = ""
        # The damage directly before the next segment. `read_error` cannot tell us that, because it
        # stays set across intact segments until an entry is committed.
        damage = ""
        for segment in segments:
            if segment.head.sequence != sequence:
                damage = self.read_error = f"log files before {segment.path} are missing or damaged"
            if damage:
                self.warnings += {damage}.difference(self.warnings)
                yield 0, [(0, b"")]
            sequence = segment.head.sequence + 1
            damage = yield from self._groups(segment)
            self.read_error = damage or self.read_error

        if self._has_lost_end and not self.read_error:
            self.read_error = (
                f"the log files after {self._segments[-1].path} are missing or damaged, or were "
                "created while a running node was copied"
            )

    def _groups(
        self, segment: Segment
    ) -> Generator[tuple[int, list[tuple[int, bytes]]], None, str]:
        """Yield one segment's write groups. Return why it cannot be read to its end, or ""."""
        data = self._newest if segment is self._segments[-1] else self._read(segment)
        size, offset = len(data), segment.begin
        # A segment is created at its full size, filled with zeros. Padding one that was cut off
        # lets us read the groups that it still has.
        data = data.ljust(segment.head.size_bytes, b"\0")
        while isinstance(group := parse_group(data, segment.head, offset), WriteGroup):
            records = [
                (found.index, b"" if found.kind == KIND_RESET else data[at : at + found.length])
                for at, found in group.records
            ]
            yield group.state.commit, records
            offset = group.end

        if size < len(data):
            return f"{segment.path} is cut off after {size} of {len(data)} bytes"
        if segment is self._segments[-1] and offset < self._synced:
            return (
                f"{segment.path} is incomplete from offset {offset} on: {lost_tail(self._synced)}. "
                "That is normal in a copy of a running node; otherwise the file is damaged"
            )
        if group is not None:
            # None is the clean end. A broken group is `blank` if it has zeros where data must be,
            # which indicates an interrupted write.
            return (
                f"{segment.path} is incomplete from offset {offset} on, which is normal after a "
                f"crash or in a copy of a running node: {group.reason}"
                if group.blank
                else f"{segment.path} is damaged at offset {offset}: {group.reason}"
            )
        return ""


def _listed(files: Sequence[str]) -> tuple[str, list[str]]:
    """The folder, and the selected file names in it."""
    if len(files) == 1 and os.path.isdir(files[0]):
        return files[0], os.listdir(files[0])
    for path in files:
        if not os.path.isfile(path):
            what = "a folder beside other files" if os.path.isdir(path) else "no file"
            raise ConfigError(f"{path} is {what}: give a node's folder, or files from it")
    folders = {os.path.dirname(path) or "." for path in files}
    if len(folders) > 1:
        raise ConfigError(f"the files of a node must be in one folder, not in {', '.join(folders)}")
    return folders.pop(), [os.path.basename(path) for path in files]


def _without_former_names(file_names: list[str]) -> list[str]:
    """A copy that was made while the node renamed its segments may have one under both names."""
    listed = set(file_names)
    return [name for name in file_names if (new := names.as_wal(name)) == name or new not in listed]


def _chosen_node(files: Sequence[str], file_names: list[str], nid: str | None) -> str:
    found = names.nids(file_names)
    where = files[0] if len(files) == 1 else "these files"
    if not found:
        raise ConfigError(f"no log of a node is in {where}")
    if nid is None and len(found) > 1:
        raise ConfigError(f"{where}: there are several nodes ({', '.join(found)}); choose with -i")
    if nid is not None and nid not in found:
        raise ConfigError(f"{where}: there is no log of node {nid}, only of {', '.join(found)}")
    return nid or found[0]
