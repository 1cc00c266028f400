"""Publish committed entries to the ring in order, with a snapshot where the log has a gap.

The log is the source of truth, and the ring only delivers it. The publisher remembers the last
record that it has offered, and continues from there when there is room. It never waits and never
skips: the next record is always the next entry, or a snapshot that includes it. That snapshot's
file must survive until the reader has loaded it, however long that takes. So its path is kept in
`named`, and only one is outstanding at a time.

When the reader is woken depends on who is waiting:

- Entries from this node's own clients, and answers to reads, wake it at once. So do all entries
  while this node holds a loan.
- Other nodes' entries may wait a few milliseconds, so that a busy follower applies a hundred
  commands at a time instead of ten. Reads are not affected, because they ask for an index.
- If local clients wait for other nodes' writes (`BLPOP`, `SUBSCRIBE`), those wake it at once too.
  But entries with many commands indicate load. The first of them wakes the reader, and the
  following ones accumulate for those few milliseconds.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from pyraft_fast._base.serialization import packb
from pyraft_fast._native._entry import (
    ANY_SENDER,
    KIND_COMMANDS,
    KIND_READ,
    KIND_READ_FAILED,
    KIND_SNAPSHOT,
    Header,
    header,
    seal,
)
from pyraft_fast._native._queues import Queue
from pyraft_fast._native._ring import Ring
from pyraft_fast._raft.log import EntryLog
from pyraft_fast.errors import broken, check

READ_BYTES_MAX: Final = 4 * 1024 * 1024  # entries fetched from the log at once
LAZY_SECONDS: Final = 0.01  # how long non-urgent entries may wait in the ring
LAZY_BYTES_MAX: Final = 256 * 1024  # how many bytes of them may accumulate
CROWD_MIN: Final = 8  # an entry with this many commands indicates load


@dataclass(frozen=True)
class SnapshotPlace:
    """The details that the serving process needs to load a snapshot."""

    path: str
    index: int
    term: int


class Publisher:
    """Delivers committed entries to the serving process.

    `later` must have `wake_late` called after LAZY_SECONDS. Without it, every record wakes the
    reader at once. `snapshot_place` finds the newest snapshot on this node's disk.
    """

    def __init__(
        self,
        ring: Ring,
        wake: Callable[[], None],
        later: Callable[[], None] | None,
        snapshot_place: Callable[[], SnapshotPlace],
    ) -> None:
        self.ring = ring
        self._snapshot_place = snapshot_place
        self._wake = wake
        self._later = later
        self._incarnation = 0  # identifies entries from this node's clients
        self._has_begun = False  # the first APPLIED has come
        self.published = 0  # the last index given to the ring
        self.named = ""  # path of a snapshot that was announced and is not loaded yet
        self._again: SnapshotPlace | None = None  # a snapshot to resume from; see `go_back`
        self._blocked: bytes | None = None  # the record that found no room
        self._answers: Queue[bytes] = Queue()  # answers to reads
        self._lazy_bytes = 0  # published without waking the reader
        self._is_urgent = False  # a client is waiting for a published record
        self._awaited = 0  # the highest index that reads depend on
        self.has_waiters = False  # clients are waiting for other nodes' writes
        self._is_late = False  # `wake_late` is scheduled

    def snapshot_announced(self, path: str) -> None:
        self.named = path

    def waiters_changed(self, has_waiters: bool) -> None:
        self.has_waiters = has_waiters

    @property
    def is_blocked(self) -> bool:
        """True while the ring is full."""
        return self._blocked is not None

    def has_published(self, index: int) -> bool:
        """Whether the ring has taken everything up to entry `index`."""
        return self.published >= index and not self.is_blocked

    def begin(self, applied: int, incarnation: int) -> None:
        """Start publishing after `applied` to the serving process, whose batches have this
        `incarnation`.

        Called again whenever that process has loaded the `named` snapshot.
        """
        check(not self._has_begun or self.named, "the serving side says twice", applied)
        self.named = ""
        if not self._has_begun:
            self._has_begun = True
            self._incarnation = incarnation
            self.published = applied

    def go_back(self, place: SnapshotPlace) -> None:
        """Resume from this snapshot, because the serving process cannot apply an entry."""
        self._again = place

    def expect(self, index: int) -> None:
        """Wake the reader at once for entries up to `index`, because reads depend on them."""
        self._awaited = max(self._awaited, index)

    def hasten(self, index: int) -> None:
        """Like `expect`, for entries that may be in the ring already."""
        self.expect(index)
        if self._lazy_bytes:
            self._is_urgent = True

    def add_read(self, context: int, index: int, clock_ms: int) -> None:
        """Queue the answer that a read may run once `index` is applied."""
        self.expect(index)
        self._answers.append(seal(KIND_READ, index, 0, clock_ms, 0, 0, context, 0, b""))

    def add_failed_read(self, context: int) -> None:
        """Queue the answer that a read found no leader."""
        self._answers.append(seal(KIND_READ_FAILED, 0, 0, 0, 0, 0, context, 0, b""))

    def pump(self, commit: int, log: EntryLog) -> None:
        """Publish as much as fits, and wake the reader at most once."""
        if not self._has_begun:
            return
        if self._blocked is None or self._put(self._blocked):
            self._publish(commit, log)
        if self._is_urgent or self._lazy_bytes > LAZY_BYTES_MAX or self._blocked is not None:
            self._wake_reader()
        elif self._lazy_bytes and not self._is_late:
            if self.has_waiters:
                self._wake_reader()
            self._schedule_wake()

    def _wake_reader(self) -> None:
        self._is_urgent = False
        self._lazy_bytes = 0
        if self.ring.wake_needed():
            self._wake()

    def _schedule_wake(self) -> None:
        if self._later is not None:
            self._is_late = True
            self._later()

    def wake_late(self) -> None:
        """Wake the reader for the records that nobody was waiting for."""
        self._is_late = False
        if self._lazy_bytes:
            self._wake_reader()
            if self.has_waiters:
                self._schedule_wake()

    def _publish(self, commit: int, log: EntryLog) -> None:
        published = self.published
        if self._again is not None and not self.named:
            place, self._again = self._again, None
            self.published = published = place.index
            self.named = place.path
            if not self._put(_seal_snapshot(place)):
                return

        while published < commit:
            # If the reader has 500 and the log now starts at 801, only a snapshot can fill the gap.
            if published + 1 < log.first:
                if self.named:
                    return  # wait until the previous snapshot is loaded
                place = self._snapshot_place()
                check(published < place.index <= commit, "no snapshot fills the gap", published)
                self.published = published = place.index
                self.named = place.path
                if not self._put(_seal_snapshot(place)):
                    return
                continue

            entries = log.read(published + 1, commit + 1, READ_BYTES_MAX)
            if not entries:
                raise broken("a committed entry is not in the log", published + 1, commit)
            for entry in entries:
                if entry.index != published + 1:
                    raise broken("gap in what is published", entry.index)
                # This counts even if the ring is full, since `_put` then keeps the record.
                self.published = published = entry.index
                if not self._put(entry.record):
                    return

        while self._answers.size:
            if not self._put(self._answers.popleft()):
                return

    def _put(self, record: bytes) -> bool:
        """Try to publish `record`. If the ring is full, keep it for next time and return False."""
        took = self.ring.publish(record)
        self._blocked = None if took else record
        if not self._is_urgent:
            head = header(record)
            if self._is_waited_for(head):
                self._is_urgent = True
            else:
                self._lazy_bytes += head.length
        return took

    def _is_waited_for(self, head: Header) -> bool:
        return (
            self._later is None
            or (self.has_waiters and head.count < CROWD_MIN)
            or head.kind != KIND_COMMANDS
            or head.incarnation == self._incarnation
            or head.incarnation == ANY_SENDER
            or head.index <= self._awaited
        )


def _seal_snapshot(place: SnapshotPlace) -> bytes:
    payload = packb([place.path, place.index, place.term])
    return seal(KIND_SNAPSHOT, place.index, place.term, 0, 0, 0, 0, 0, payload)
