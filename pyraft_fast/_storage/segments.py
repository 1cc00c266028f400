"""Reads a log back from disk and finds its end.

A log consists of a node's segments with consecutive sequence numbers. Their groups are read in
order:

  - The last STATE record wins.
  - An entry with an index that already exists replaces that entry and all later ones.
  - A RESET discards all entries, and the log continues after a snapshot.

Reading is repeatable and writes nothing. The caller is told what to truncate.

Only the end of the last segment can be torn, because a segment is fully synced before the next one
gets its name. Any other change raises `DamagedFile`. A node that has lost a vote or an acknowledged
entry must not rejoin, since the others still rely on it (thesis section 3.8).

A bad checksum at the end does not prove that a write was torn. Say group B was written to three
sectors. Below, 0 is a sector of zeros, and x is one with other wrong bytes:

    on disk                         verdict
    A │ B 0 B │ 0                   torn: one sector never arrived, so the log ends after A
    A │ B x B │ 0                   damaged: a crash leaves the old zeros, and no other bytes
    A │ B 0 B │ C, "B was synced"   damaged: B was complete once, and may have been acknowledged
    A │ B 0 B │ C, "A was synced"   torn: B and C were both unsynced, so the log ends after A
    A │ 0 0 0 │ 0                   the log ends after A

In every row that ends the log after A, `open_wal` also asks the `manifest`. If that knows that B
was synced, the log is damaged after all. `write_groups` explains how zeros in the data are kept
from looking like a missing sector.
"""

from itertools import pairwise
from typing import NamedTuple

from pyraft_fast._native._entry import KIND_CONFIG, KIND_RESET, Header
from pyraft_fast._native._queues import Numbers
from pyraft_fast._native._wire import Entry, HardState, entry_of
from pyraft_fast._storage import names
from pyraft_fast._storage.disk import Disk, failing, list_folder, opened, read_exactly, too_new
from pyraft_fast._storage.write_groups import (
    BrokenGroup,
    Head,
    LogIdentity,
    WriteGroup,
    claims_beyond,
    decode_head,
    parse_group,
)
from pyraft_fast.errors import DamagedFile, NewerFile, StorageError, broken

_HEAD_BYTES_MAX = 4096


class RecoveredLog(NamedTuple):
    """The content of a log when it was opened.

    fresh        the log was just created
    first, last  its entries; it is empty if `last < first`
    last_term    the term of `last`; in an empty log, that of the preceding entry, or 0
    reset        (index, term) of the snapshot at the last RESET, or None if none is known
    configs      the membership entries in `first`..`last`
    start        the number of this opening, already durable
    before       the number of the previous opening, or 0
    torn         a description of the unacknowledged bytes cut off the end, or None
    """

    fresh: bool
    identity: LogIdentity
    state: HardState
    first: int
    last: int
    last_term: int
    reset: tuple[int, int] | None
    configs: list[Entry]
    start: int
    before: int
    torn: str | None


class Segment(NamedTuple):
    """One file of a log; groups begin at `begin`."""

    path: str
    head: Head
    begin: int


class TornTail(NamedTuple):
    """From `offset` on, the last segment holds the remains of writes interrupted by a crash."""

    path: str
    offset: int
    reason: str

    def __str__(self) -> str:
        cause = "probably written but never synced"
        return f"{self.path}: cut off at offset {self.offset}, {cause}: {self.reason}"


class Positions:
    """The disk position of each entry in `first`..`last`.

    A position takes 16 bytes, and its entry at least 64 on disk. Positions increase with the index,
    because overwriting an entry discards all later ones. They are dropped only when their segment
    is deleted, even if the log grows long without a snapshot: an entry without a position cannot be
    read.
    """

    def __init__(self, first: int) -> None:
        self.first = first
        self.last = first - 1  # of the newest entry
        self._sequences = Numbers()
        self._offsets = Numbers()

    def put(self, index: int, sequence: int, offset: int) -> None:
        """Record that entry `index` is at `offset` of segment `sequence`, and drop later ones."""
        if index != self.last + 1:
            self._cut(index)
        self._sequences.append(sequence)
        self._offsets.append(offset)
        self.last = index

    def _cut(self, index: int) -> None:
        """Drop entry `index`, which is being overwritten, and all later ones."""
        if index > self.last + 1:
            raise broken("no gap in the log", index, self.last)
        if index <= self.first:
            self.restart(index)
        else:
            self._sequences.keep(index - self.first)
            self._offsets.keep(index - self.first)

    def restart(self, first: int) -> None:
        """Forget all entries; the next one is `first`."""
        self.first, self.last = first, first - 1
        self._sequences.keep(0)
        self._offsets.keep(0)

    def forget_below(self, index: int) -> None:
        """Forget any entries below `index`."""
        count = min(max(index - self.first, 0), self._offsets.size)
        self._sequences.drop(count)
        self._offsets.drop(count)
        self.first += count

    def locate(self, index: int) -> tuple[int, int]:
        """(sequence, offset) of an entry among `first`..`last`."""
        return self._sequences.at(index - self.first), self._offsets.at(index - self.first)

    def first_behind(self, sequence: int) -> int:
        """The lowest index in a segment newer than `sequence`; `last + 1` if there is none."""
        return self.first + self._sequences.count_up_to(sequence)


class LogOnDisk(NamedTuple):
    """The result of `read_log`.

    In the last segment, the last good group ends at `end`, and the bytes up to `durable` are known
    to have been synced.
    """

    segments: list[Segment]
    positions: Positions
    state: HardState
    last_term: int
    reset: tuple[int, int] | None
    configs: list[Entry]
    start: int
    end: int
    durable: int
    torn: TornTail | None


def damaged(path: str, offset: int, reason: str) -> DamagedFile:
    """Build the error for a damaged log, with instructions for the operator."""
    return DamagedFile(
        f"{path} is damaged at offset {offset}: {reason}. The node may have acknowledged what is "
        "lost here, so it must stop. Check the disk, and whether files from an older copy were "
        "mixed in; `pyraft-fast dump` shows their content. If no other node has the data, keep the "
        "files: `pyraft-fast restore FOLDER` says how to save what came before the damage. Ask it "
        "on every node, and take the one that reaches the latest entry. Otherwise move all files "
        "of this node out of its folder and start it again with -e: the cluster takes it back as a "
        "new member and gives it all data. Do not put back an old copy: it would lack the votes "
        "cast since then."
    )


def find_segments(disk: Disk, folder: str, nid: str, is_strict: bool = True) -> list[Segment]:
    """List a node's log segments, oldest first.

    Raises DamagedFile if a segment or its header is missing, NewerFile for an unknown format, and
    StorageError if the log is unreadable or belongs to another node. Without `is_strict`, segments
    may be missing or cut off, and those without a header are left out.
    """
    found = []
    for each in names.segments(list_folder(disk, folder), nid):
        try:
            found.append(read_head(disk, names.joined(folder, each.name), is_strict))
        except DamagedFile:
            if is_strict:
                raise

    found.sort(key=lambda segment: segment.head.sequence)
    for older, newer in pairwise(found):
        step = newer.head.sequence - older.head.sequence
        if step != 1 and (is_strict or not step):
            reason = (
                f"it is segment {newer.head.sequence} of the log, and the one before it is "
                f"{older.head.sequence} ({older.path}): files are missing"
            )
            raise damaged(newer.path, 0, reason)
        if newer.head.identity != older.head.identity:
            raise damaged(newer.path, 0, f"it belongs to another log than {older.path}")

    if found and (other := found[-1].head.identity.nid) != nid:
        raise StorageError(
            f"{found[-1].path} belongs to the log of node {other} but was renamed. Files of one "
            "node cannot become those of another: a new node begins with an empty folder"
        )
    return found


def read_head(disk: Disk, path: str, is_strict: bool) -> Segment:
    """Read a segment's header. Raises like `find_segments`."""
    with failing("read", path), opened(disk, path) as fd:
        data = read_exactly(disk, fd, _HEAD_BYTES_MAX, 0)
        size = disk.size(fd)
    try:
        head, begin = decode_head(data)
    except NewerFile as error:
        raise too_new(path, error) from error
    except StorageError as error:
        raise damaged(path, 0, str(error)) from error
    if size != head.size_bytes and is_strict:
        raise damaged(path, size, f"it has {size} bytes and should have {head.size_bytes}")
    return Segment(path, head, begin)


def read_segment(disk: Disk, segment: Segment) -> bytes:
    """All bytes of a segment. Raises StorageError, DamagedFile if the file got shorter."""
    with failing("read", segment.path), opened(disk, segment.path) as fd:
        data = read_exactly(disk, fd, segment.head.size_bytes, 0)
    if len(data) != segment.head.size_bytes:
        raise damaged(segment.path, len(data), "the file ends here")
    return data


def read_log(disk: Disk, folder: str, nid: str) -> LogOnDisk | None:
    """Read a whole log, one segment in memory at a time; None if there is none. Writes nothing.

    Raises StorageError when a file cannot be read, DamagedFile when it cannot be trusted.
    """
    segments = find_segments(disk, folder, nid)
    if not segments:
        return None
    replay = _Replay(segments[0].head)
    for segment in segments:
        replay.segment(read_segment(disk, segment), segment, last=segment is segments[-1])
    return LogOnDisk(
        segments,
        replay.positions,
        replay.state,
        replay.last_term,
        replay.reset,
        replay.configs,
        replay.start,
        replay.end,
        replay.durable,
        replay.torn,
    )


def is_blank(disk: Disk, folder: str, nid: str) -> bool:
    """Whether the log was created but never used, so that no other node relies on it.

    This changes nothing; a torn end is truncated and reported when the log is opened. Raises like
    `read_log`.
    """
    segments = find_segments(disk, folder, nid)
    if len(segments) != 1 or segments[0].head.sequence != 1:
        return False
    log = read_log(disk, folder, nid)
    return log is not None and log.positions.last == 0 and log.state.term == 0


class _Replay:
    """The log as far as it has been read."""

    def __init__(self, oldest: Head) -> None:
        self.positions = Positions(oldest.first_index)
        self.state = HardState(0, "", 0)
        self.last_term = oldest.last_term
        self._is_bare = True  # no record yet, so only the headers tell where the log starts
        self.reset: tuple[int, int] | None = None
        self.configs: list[Entry] = []
        self.start = 0
        self.end = 0
        self.durable = 0
        self.torn: TornTail | None = None

    def segment(self, data: bytes, segment: Segment, *, last: bool) -> None:
        """Go through the groups of one segment."""
        self.end = segment.begin
        self.durable = 0
        if self._is_bare:
            self.positions.restart(segment.head.first_index)
            self.last_term = segment.head.last_term

        while (group := parse_group(data, segment.head, self.end)) is not None:
            if isinstance(group, BrokenGroup):
                self.torn = self._judge(data, segment, group, last)
                break
            self._group(data, segment, group)
            self.end = group.end
            # The first group was synced before the file had its name.
            self.durable = max(group.durable_offset, self.durable or group.end)

        if self.end == segment.begin:
            raise damaged(segment.path, segment.begin, "its first group is missing")

    def _judge(self, data: bytes, segment: Segment, broken: BrokenGroup, last: bool) -> TornTail:
        """Return the tail if an interrupted write explains a bad group, or raise DamagedFile."""
        if not last:
            reason = f"{broken.reason}, and the log continues in a newer file"
        elif broken.offset == segment.begin:
            reason = broken.reason
        elif claim := claims_beyond(data, segment.head, broken.offset):
            reason = f"{broken.reason}, and a group at offset {claim} says it was synced"
        elif not broken.blank:
            reason = f"{broken.reason}, which an interrupted write cannot explain"
        else:
            return TornTail(segment.path, broken.offset, broken.reason)
        raise damaged(segment.path, broken.offset, reason)

    def _group(self, data: bytes, segment: Segment, group: WriteGroup) -> None:
        for offset, found in group.records:
            if found.kind == KIND_RESET:
                self.positions.restart(found.index + 1)
                self.reset = (found.index, found.term)
                self.configs.clear()
            else:
                self._entry(data, segment, offset, found)
            self.last_term = found.term
            self._is_bare = False
        self.state = group.state
        self.start = group.start

    def _entry(self, data: bytes, segment: Segment, offset: int, found: Header) -> None:
        if self._is_bare and self._was_to_replace(segment.head, found.index):
            self.positions.restart(found.index)

        last = self.positions.last
        if found.index > last + 1:
            raise damaged(segment.path, offset, f"entry {found.index} follows entry {last}")
        if found.index <= min(last, self.state.commit):
            raise damaged(
                segment.path, offset, f"entry {found.index} replaces one that was committed"
            )

        self.positions.put(found.index, segment.head.sequence, offset)
        while self.configs and self.configs[-1].index >= found.index:
            self.configs.pop()
        if found.kind == KIND_CONFIG:
            self.configs.append(entry_of(data[offset : offset + found.length]))

    def _was_to_replace(self, head: Head, index: int) -> bool:
        """Whether this segment was started to overwrite entries, but got later ones instead.

        Say the log ends at 9, and a segment is started to overwrite 7. If the power fails first,
        the log continues at 10, although the header says 7. Once the older segments are deleted,
        only entry 10 itself tells where the log starts.
        """
        return head.sequence > 1 and head.last_term == 0 and head.first_index < index
