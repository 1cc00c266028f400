"""Manage the disk space that the log and the next snapshot share.

Old log can be deleted once a snapshot covers it, but that snapshot needs space too: at most the
size of the newest one plus the log after it. The log leaves that much free. Well before space runs
out, the node deletes older snapshots and the log kept for slow peers, and requests a snapshot.

The history counts as free space in all of this, since it goes first. It may take half of what is
free beyond the point at which space counts as short.

If the log runs out of space anyway, it waits for any snapshot in progress, and a little longer in
case an operator frees space. A leader hands over in the meantime. After that the node stops with
advice. Its files are intact, and it can be restarted once there is space.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import Final, NamedTuple

from pyraft_fast._base.limits import MIB, SNAPSHOTS_KEPT
from pyraft_fast._consensus.parts import MemberParts
from pyraft_fast._consensus.throttled_log import ThrottledLog
from pyraft_fast._consensus.transport.snapshots import SnapshotReceiver
from pyraft_fast._storage import names
from pyraft_fast._storage.disk import ENDLESS_BYTES, Disk
from pyraft_fast._storage.history import retired_files
from pyraft_fast.errors import RaftException, StorageError

TAIL_BYTES: Final = 64 * MIB  # log kept for lagging peers although a snapshot covers it
TAIL_BYTES_MAX: Final = 1024 * MIB  # the same for live peers that need it,
TAIL_SNAPSHOTS: Final = 4  # plus this many times the size of the snapshot
SHORT_SHARE: Final = 4  # space is short if under 1/4 is free after the next snapshot
GAIN_SHARE: Final = 16  # a snapshot is worthwhile if it frees 1/16 of the space
TRY_SECONDS: Final = 5.0  # how long the log yields all space to a snapshot that may not fit
WAIT_SECONDS: Final = 15.0  # how long to wait for space if no snapshot is in progress
HISTORY_SHARE: Final = 2  # the history takes at most 1/2 of the space that nothing else needs
IDLE_SECONDS: Final = 10.0  # between checks while nothing is written, so that the history expires
WARN_SECONDS: Final = 600.0  # between warnings


class DiskUsage(NamedTuple):
    """Sizes in bytes: free space, the newest snapshot, the one being written, and the others.

    `free` includes what the `history` takes.
    """

    free: int
    newest: int
    written: int
    others: int
    history: int = 0


class DiskSpace:
    """Checks the disk once a second and whenever the log runs out of space. Loop thread only.

    While space is short it calls `drop_old_files`, which must respect the limits below.
    """

    def __init__(
        self,
        parts: MemberParts,
        receiver: SnapshotReceiver,
        drop_old_files: Callable[[], None],
        wake: Callable[[], None],
    ) -> None:
        self._raft = parts.raft
        self._serving = parts.serving
        self._publisher = parts.publisher
        self._disk = parts.system.disk
        self._folder = parts.folder
        self._nid = parts.host.identity.nid
        self._wal = parts.wal
        self._newest = parts.newest_snapshot
        self._history = parts.history
        self._receiver = receiver
        self._drop_old_files = drop_old_files
        self._wake = wake
        self._loop = asyncio.get_running_loop()

        self._found = DiskUsage(ENDLESS_BYTES, 0, 0, 0)
        self._is_measuring = False
        self._measured_at = -1  # the last log index at the previous check
        self._due_at = 0.0  # the time of the next check, even if there are no writes
        self._is_full = False  # the log has run out of space since that check
        self._is_short = False
        self._has_yielded = False  # the history was given up for the log since that check
        self._throttled_log = ThrottledLog(parts.host.log, WARN_SECONDS)
        self._asked: dict[int, float] = {}  # time of the first snapshot request, by log start
        self._full_at = -1  # index at which the log found no room
        self._wait_until = 0.0

    @property
    def _usable(self) -> int:
        return self._found.free + self._wal.size_bytes

    @property
    def tail_bytes(self) -> int:
        """How much log is kept for peers that are a little behind."""
        return min(TAIL_BYTES, self._usable // 8)

    @property
    def tail_bytes_max(self) -> int:
        """The same for live peers that need it, while the disk has room.

        If a link is faster than the writes, less than a snapshot's size is logged while that
        snapshot crosses it. A peer that is several times as far behind will not catch up.
        """
        wanted_bytes = TAIL_BYTES_MAX + TAIL_SNAPSHOTS * self._found.newest
        return min(wanted_bytes, self._usable // (4 if self._is_short else 2))

    @property
    def snapshots_kept(self) -> int:
        """How many of the newest snapshots stay."""
        return 1 if self._is_short else SNAPSHOTS_KEPT

    @property
    def holds_up_log(self) -> bool:
        """Whether the log has found no room, and has not grown since."""
        return self._wal.last == self._full_at

    def check(self, is_due: bool = False) -> None:
        """Measure free space in a thread, and reclaim some if it is running short."""
        is_news = self._is_short or self._is_full or self._wal.last != self._measured_at
        now = self._loop.time()
        if is_due:
            self._due_at = now
        if (is_news or now >= self._due_at) and not self._is_measuring:
            self._is_measuring = True
            self._due_at = now + IDLE_SECONDS
            self._measured_at = self._wal.last
            job = self._loop.run_in_executor(
                None, _measure, self._disk, self._folder, self._nid, self._newest.place.path
            )
            job.add_done_callback(self._on_measured)

    def snapshot_taken(self, index: int) -> None:
        """Keep the room that the older snapshot frees, which a log that catches up would take."""
        self._wal.leave(max(self._found.newest, self._found.written), index + 1)
        self._measured_at = -1

    def _on_measured(self, job: asyncio.Future[DiskUsage]) -> None:
        self._is_measuring = False
        if job.cancelled() or job.exception() is not None:
            return  # the log writer will notice a broken disk

        free, newest, written, others, _ = self._found = job.result()
        is_full, self._is_full = self._is_full, False
        self._has_yielded = is_full

        first = self._newest.place.index + 1  # the first entry not in it
        behind = self._wal.bytes_from(first)
        need = newest + behind
        self._is_short = is_full or free < need + self._usable // SHORT_SHARE

        spare = free - need - self._usable // SHORT_SHARE
        is_needed = self._is_short or self._receiver.lacks_room
        self._history.trim(0 if is_needed else spare // HISTORY_SHARE)

        # Tell the log how much space to leave for the next snapshot. `written` is the part of it
        # that is already on disk.
        if written:
            self._wal.leave(max(need - written, 0))
        elif free >= need:
            self._wal.leave(newest, first)
        elif free + others >= newest and self._may_fit(first):  # the others are about to go
            self._wal.leave(free + others)
        else:
            self._wal.leave(0)

        if self._is_short:
            self._drop_old_files()
            worth = 0 if is_full else max(self._usable // GAIN_SHARE, newest // SHORT_SHARE)
            is_published = self._publisher.has_published(self._raft.log.commit)
            if behind > worth and not written and (is_full or is_published):
                self._warn(need)
                self._asked.setdefault(first, self._loop.time())
                self._serving.want_snapshot()

    def _may_fit(self, first: int) -> bool:
        """Whether to keep trying a snapshot, which may be smaller than the log it replaces."""
        self._asked = {at: time for at, time in self._asked.items() if at == first}
        return self._loop.time() - self._asked.get(first, self._loop.time()) < TRY_SECONDS

    def full(self, error: StorageError) -> StorageError | None:
        """Handle a full disk. Returns None to retry shortly, or the error to stop with."""
        now = self._loop.time()
        if self._found.history and not self._has_yielded:
            # This is no reason to hand over yet, so give the history time to go.
            self._has_yielded = True
            self._history.trim(0)
            return None

        if self._wal.last != self._full_at:  # there was progress since the last time
            self._full_at = self._wal.last
            self._wait_until = now + WAIT_SECONDS
            with contextlib.suppress(RaftException):  # alone, or nobody else could lead
                self._raft.transfer(None)
                self._wake()

        self._is_full = True
        self.check()
        if self._found.written or now < self._wait_until:
            return None
        return StorageError(
            f"{error}. The disk is full: {_shown(self._found.free)} are free in {self._folder}, "
            f"where this node has a log of {_shown(self._wal.size_bytes)}, and there was no room "
            "for the snapshot that would replace it. Nothing that was acknowledged is lost. Make "
            "room, or give the folder a larger disk, and start the node again",
            error.errno,
        )

    def _warn(self, need: int) -> None:
        free = self._found.free
        free_text = f"{_shown(free)} are free in {self._folder}, and the next snapshot may need "
        if free >= need:
            topic = "short"
            outlook = "It is written now to free old log; more space would make this less frequent"
        else:
            topic = "too little"
            outlook = (
                "If it finds no room, old log stays, and the node has to stop when the disk is "
                "full: make room, or give the folder a larger disk"
            )
        self._throttled_log.log(logging.WARNING, f"{free_text}{_shown(need)}. {outlook}", topic)


def _measure(disk: Disk, folder: str, nid: str, newest: str) -> DiskUsage:
    """Measure the disk. Runs in a thread, and raises OSError."""
    listed = disk.listdir(folder)
    temporary = names.temporary_snapshots(listed, nid)
    written = sum(max(_size(disk, names.joined(folder, name)), 1) for name in temporary)
    paths = [names.joined(folder, found.name) for found in names.snapshots(listed, nid)]
    others = sum(_size(disk, path) for path in paths if path != newest)
    retired = [names.joined(folder, file.name) for file in retired_files(listed, nid)]
    history = sum(_size(disk, path) for path in retired)
    free = disk.free_bytes(folder) + history
    return DiskUsage(free, _size(disk, newest) if newest else 0, written, others, history)


def _size(disk: Disk, path: str) -> int:
    """Length of a file, 0 for one that is gone. Raises OSError."""
    try:
        return disk.stat(path).size_bytes
    except FileNotFoundError:
        return 0


def _shown(count: int) -> str:
    return f"{count / 1e6:.0f} MB"
