"""This node's estimate of the cluster time, which is used to stamp log entries.

The estimate starts from the latest time seen in the log or in messages, and advances with the
machine's steady clock. A jump of the wall clock therefore has no effect. The offset from the wall
clock is reported to the serving process, which compares the clocks of all members.

At level 1 the leader stamps entries with its wall clock, as release 0.1 does (`follows_wall`).

To know how long it was down, a node keeps the offset between cluster time and the steady clock in a
small file. That offset is valid until the machine reboots.
"""

from typing import Final, Protocol

from pyraft_fast._ipc.system import System
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.small_files import read_small, write_small

MOVED_MS: Final = 100  # how far the offset may drift before the file is rewritten


class TimeSource(Protocol):
    """The source of the latest cluster time seen, which is the Raft core."""

    clock_ms: int
    estimate_ms: int
    is_leader: bool


class ClusterClock:
    """The cluster time. `is_sure` is false while an unknown downtime may be missing from it."""

    def __init__(
        self, source: TimeSource, folder: str, nid: str, cluster: int, system: System
    ) -> None:
        self._system = system
        self._source = source
        self._cluster = cluster
        self._path = NodeFile.CLOCK.path(folder, nid)
        self._read_steady_ms = system.steady_ms
        self.steady_ms = system.steady_ms()
        self._now_ms = source.clock_ms  # the cluster time at `steady_ms`
        self._seen_ms = source.clock_ms
        self.follows_wall = False
        noted = self._read()
        self.is_sure = noted is not None
        self._noted = 0 if noted is None else noted  # the offset stored in the file
        if noted is not None:
            self._now_ms = max(self._now_ms, self.steady_ms + noted)

    def now(self) -> int:
        """The cluster time, after catching up with any later time that peers have sent."""
        steady = self._read_steady_ms()
        now = self._now_ms + steady - self.steady_ms
        seen_ms = self._source.clock_ms
        # A machine that booted before the leader's is ahead by that much. Its shift would agree
        # with nobody's, and the downtime would go uncounted.
        is_told = not self.is_sure and seen_ms != self._seen_ms and not self._source.is_leader
        if seen_ms > now or is_told:
            now = seen_ms
        if not self.is_sure and self._source.is_leader:  # a voter may know how long it was down
            now = max(now, self._source.estimate_ms)
        self._seen_ms = seen_ms
        self.steady_ms, self._now_ms = steady, now
        return self._system.wall_ms() if self.follows_wall else now

    def advance(self, by_ms: int) -> None:
        """Add time during which this node was down."""
        self.now()
        self._now_ms += by_ms

    def adjust(self, follows_wall: bool, advance_ms: int) -> None:
        self.follows_wall = follows_wall
        self.advance(advance_ms)
        self.settle()

    @property
    def shift_ms(self) -> int:
        """How far this host's wall clock is ahead of the cluster time."""
        self.now()
        return self._system.wall_ms() - self._now_ms

    def settle(self) -> None:
        """Mark the time as correct, and save it for restarts until the next reboot."""
        self.is_sure = True
        self.now()
        difference = self._now_ms - self.steady_ms
        if abs(difference - self._noted) > MOVED_MS:
            self._noted = difference
            write_small(
                self._path, [self._cluster, self._system.boot_id(), difference], self._system.disk
            )

    def _read(self) -> int | None:
        match read_small(self._path, self._system.disk):
            case [self._cluster, str(boot), int(difference)] if boot == self._system.boot_id():
                return difference
        return None
