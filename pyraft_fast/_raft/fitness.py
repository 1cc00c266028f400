"""Whether a node would make a good leader: its serving process' reports, and its disk."""

from typing import Final, NamedTuple

LATE_TICKS: Final = 100  # an entry that has not reached a disk by then is late
LATE_CHECKS: Final = 3


class Fitness(NamedTuple):
    """A node's latest report."""

    takes_writes: bool = True  # it is not paused, and has memory and disk space left
    applied: int = 0  # the last entry that it has applied
    tick: int = 0  # when the report arrived


UNREPORTED: Final = Fitness()


class DiskProgress:
    """Notices the members whose disks are stuck or very slow. Such a node still heartbeats."""

    def __init__(self) -> None:
        self.stuck: set[str] = set()
        self._term = self._tick = self._due = 0  # of the last check; `_due` was the log's end
        self._late: dict[str, int] = {}  # checks in a row that a member has failed

    def check(self, term: int, on_disk: dict[str, int], last: int, tick: int) -> None:
        """The leader calls this once per heartbeat, with each member's last entry on disk."""
        if term != self._term:
            self._late = {}
        elif tick - self._tick >= LATE_TICKS:
            behind = [nid for nid, index in on_disk.items() if index < self._due]
            self._late = {nid: self._late.get(nid, 0) + 1 for nid in behind}
        else:
            return
        self._term, self._tick, self._due = term, tick, last
        self.stuck = {nid for nid, count in self._late.items() if count >= LATE_CHECKS}
