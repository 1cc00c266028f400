"""What the files of a node still tell of its past: snapshots, and the log between and behind them.

It only reads, and takes what there is: of a node that was killed, that still runs, or of a copy
that was made while it ran. Where the log ends early it says why.
"""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from pyraft_fast._entry import HEADER_SIZE, KIND_CONFIG, KIND_RESET, header
from pyraft_fast.errors import ConfigError, DamagedFile
from pyraft_fast.serving.replica.members import Members, read_members
from pyraft_fast.storage import names
from pyraft_fast.storage.disk import OsDisk, failed
from pyraft_fast.storage.groups import Broken, parse_group
from pyraft_fast.storage.segments import find_segments, read_segment
from pyraft_fast.storage.snapshot import Meta, verify_snapshot


class Place(NamedTuple):
    """A state of the data from which the log goes on: a snapshot, or with no path the beginning."""

    path: str
    index: int  # type: ignore[assignment]  # in place of tuple.index, which nobody calls


BEGINNING: Final = Place("", 0)


class _Held(OsDisk):
    """Some files of a folder, held open: a node that runs may remove them meanwhile."""

    def __init__(self, folder: str, shown: Sequence[str]) -> None:
        self._shown = shown
        self._held: dict[str, int] = {}
        for name in shown:
            if name.endswith((names.LOG, names.SNAPSHOT)):
                path = names.joined(folder, name)
                try:
                    self._held[path] = super().open(path)
                except OSError as error:
                    raise failed("read", path, error) from error

    def lasting(self, path: str) -> str:
        """A path to the same file that stays as long as this process, and those it forks."""
        return f"/proc/self/fd/{self._held[path]}"

    def open(self, path: str, *, writable: bool = False) -> int:
        return os.dup(self._held[path])

    def listdir(self, folder: str) -> list[str]:
        return list(self._shown)


class Past:
    """The files of one node: `files` are its folder, or some of the logs and snapshots in it.

    `notes` say what could not be read. Raises ConfigError for files that are none of a node, or of
    several and `nid` does not say which, StorageError for a log that cannot be read.
    """

    def __init__(self, files: Sequence[str], nid: str | None = None) -> None:
        folder, shown = _listed(files)
        self.nid = _chosen_node(files, shown, nid)
        self.disk = _Held(folder, shown)
        self._segments = find_segments(self.disk, folder, self.nid)
        self._newest = read_segment(self.disk, self._segments[-1])  # a node may go on writing it
        self.notes: list[str] = []
        self.ended = ""  # why the log ended where it did, after `entries`
        self.snapshots: list[Place] = []  # oldest first
        self.members = Members(0, (), ())
        for name in reversed(names.snapshots(shown, self.nid)):
            try:
                self._take(names.joined(folder, name.name))
            except DamagedFile as error:
                self.notes.append(str(error))
        first = next(self.entries(0), None)
        self.first = 0 if first is None else header(first).index  # of the log; 0: it is empty
        if first is not None and header(first).kind == KIND_CONFIG and not self.snapshots:
            self.members = read_members(first[HEADER_SIZE:])

    def _take(self, path: str) -> None:
        meta: Meta = verify_snapshot(path, self.disk)
        if meta.cluster == self._segments[0].head.identity.cluster:
            self.snapshots.append(Place(self.disk.lasting(path), meta.index))
            self.members = read_members(meta.membership)

    @property
    def addr(self) -> str:
        """The node's address, as far as that is known."""
        known = (member.addr for member in self.members.members if member.nid == self.nid)
        return next(known, "127.0.0.1:5010")

    def places(self) -> list[Place]:
        """The states from which the log goes on without a gap, oldest first."""
        known = [BEGINNING, *self.snapshots]
        return [place for place in known if 0 < self.first <= place.index + 1]

    def entries(self, behind: int) -> Iterator[bytes]:
        """The records of the log behind entry `behind`, in order.

        An entry that is not known to be committed waits for the end of the log: another may have
        taken its place.
        """
        waiting: deque[tuple[int, bytes]] = deque()
        for commit, index, record in self._written():
            while waiting and (waiting[-1][0] >= index or not record):
                waiting.pop()
            if record and index > behind:
                waiting.append((index, record))
            while waiting and waiting[0][0] <= commit:
                yield waiting.popleft()[1]
        for _, record in waiting:
            yield record

    def _written(self) -> Iterator[tuple[int, int, bytes]]:
        """What the log says, as it was written: (commit index by then, index, record).

        Without a record: the log begins anew behind that index.
        """
        self.ended = ""
        for segment in self._segments:
            is_newest = segment is self._segments[-1]
            data = self._newest if is_newest else read_segment(self.disk, segment)
            offset = segment.begin
            while (group := parse_group(data, segment.head, offset)) is not None:
                if isinstance(group, Broken):
                    self.ended = (
                        f"{segment.path} is not whole from offset {offset} on, as a crash leaves "
                        f"it, or a copy of a running node: {group.reason}"
                    )
                    return
                for at, found in group.records:
                    record = b"" if found.kind == KIND_RESET else data[at : at + found.length]
                    yield group.state.commit, found.index, record
                offset = group.end


def _listed(files: Sequence[str]) -> tuple[str, list[str]]:
    """The folder, and which of its files are meant."""
    if len(files) == 1 and os.path.isdir(files[0]):
        return files[0], os.listdir(files[0])
    for path in files:
        if not os.path.isfile(path):
            what = "a folder beside other files" if os.path.isdir(path) else "no file"
            raise ConfigError(f"{path} is {what}: give the folder of a node, or files of it")
    folders = {os.path.dirname(path) or "." for path in files}
    if len(folders) > 1:
        raise ConfigError(f"the files of a node lie in one folder, not in {', '.join(folders)}")
    return folders.pop(), [os.path.basename(path) for path in files]


def _chosen_node(files: Sequence[str], shown: Sequence[str], nid: str | None) -> str:
    parsed = [names.parse_segment(name) for name in shown]
    found = sorted({segment.nid for segment in parsed if segment is not None})
    where = files[0] if len(files) == 1 else "these files"
    if not found:
        raise ConfigError(f"no log of a node is in {where}")
    if nid is None and len(found) > 1:
        raise ConfigError(f"{where}: there are several nodes ({', '.join(found)}); choose with -i")
    if nid is not None and nid not in found:
        raise ConfigError(f"{where}: there is no log of node {nid}, but of {', '.join(found)}")
    return nid or found[0]
