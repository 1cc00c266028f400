"""Whether a node would make a good leader: its serving process' reports, and its disk."""

from __future__ import annotations

from typing import Final, NamedTuple

STUCK_TICKS: Final = 300


class Fitness(NamedTuple):
    """A node's latest report. Releases before 0.6.0 do not say whether they take writes."""

    takes_writes: bool = True  # it is not paused, and has memory and disk space left
    applied: int = 0  # the last entry that it has applied
    tick: int = 0  # when the report arrived


UNREPORTED: Final = Fitness()


class DiskProgress:
    """Notices the members whose logs do not grow. A node with a stuck disk still heartbeats."""

    def __init__(self) -> None:
        self.stuck: set[str] = set()
        self._term = 0
        self._moved: dict[str, tuple[int, int]] = {}  # the last entry on disk, and since which tick

    def check(self, term: int, on_disk: dict[str, int], last: int, tick: int) -> None:
        """The leader calls this once per heartbeat, with each member's last entry on disk."""
        before = self._moved if term == self._term else {}
        self._term, self._moved = term, {nid: (index, tick) for nid, index in on_disk.items()}
        for nid, (index, since) in before.items():
            if on_disk.get(nid) == index < last:
                self._moved[nid] = index, since
        self.stuck = {nid for nid, (_, since) in self._moved.items() if tick - since >= STUCK_TICKS}
