"""Remembers the programs, clocks and memory use that the other members have announced.

Each member announces itself every second. How long that stays valid depends on the question:

- Its level never expires. A node that is down must still be able to read the log when it returns.
- Its handlers count for SILENT_SECONDS, so that a dead node cannot hold up a deployment.
- Its clock and memory use count for REPORT_SECONDS.
"""

from collections.abc import Callable, Iterable
from typing import Final

from pyraft_fast._server.link.memory_status import MemoryStatus
from pyraft_fast._server.upgrades.agreement import Program
from pyraft_fast._store.agreement import LEVEL, Lacking

SILENT_SECONDS: Final = 10.0  # without an announcement, before a member is left out of agreements
JOINING_SECONDS: Final = 0.5  # in which a new member is expected to announce itself
REPORT_SECONDS: Final = 3.0  # for which a reported clock or memory use is valid
UNREPORTED: Final = Program(0, {})  # real levels start at 1, so `below(1)` finds these members


class PeerPrograms:
    """The newest announcement of each other member. `time` is a monotonic clock."""

    def __init__(self, time: Callable[[], float]) -> None:
        self._time = time
        self.members: dict[str, float] = {}  # by node id: when we learned of the member
        self._received: dict[str, tuple[Program, float]] = {}  # with the time of arrival
        self.has_seen_older = False  # some member has announced an older release

    def set_members(self, nids: Iterable[str]) -> None:
        """Set the other members, and forget the announcements of those that have left."""
        self.members = {nid: self.members.get(nid, self._time()) for nid in nids}
        self._received = {nid: self._received[nid] for nid in self.members if nid in self._received}

    def receive(self, nid: str, program: Program) -> None:
        self._received[nid] = program, self._time()
        self.has_seen_older |= program.level < LEVEL

    def program_of(self, nid: str) -> Program:
        """Return a member's last announcement, however old, or UNREPORTED."""
        return self._received.get(nid, (UNREPORTED, 0.0))[0]

    def below(self, level: int) -> list[str]:
        """The members, including absent ones, that have not reported at least this level."""
        return sorted(nid for nid in self.members if self.program_of(nid).level < level)

    def has_newcomers(self) -> bool:
        """Whether a member has only just joined, and is about to report."""
        return any(self._time() < self.members[nid] + JOINING_SECONDS for nid in self.below(1))

    def active(self, level: int) -> tuple[dict[str, Program], Lacking]:
        """Return the programs of the running members that know `level`, and the awaited members.

        A member that has never announced itself is awaited for SILENT_SECONDS after we learn of it.
        """
        since = self._time() - SILENT_SECONDS
        awaited = [nid for nid, at in self.members.items() if at > since]
        programs = {
            nid: program
            for nid, (program, at) in self._received.items()
            if at > since and program.level >= level and nid in self.members
        }
        return programs, tuple(sorted(nid for nid in awaited if nid not in self._received))

    def recent(self) -> dict[str, tuple[Program, float]]:
        """Return the announcements of the last REPORT_SECONDS, with their times of arrival."""
        since = self._time() - REPORT_SECONDS
        return {nid: report for nid, report in self._received.items() if report[1] > since}

    def shifts(self, since: float) -> dict[str, int]:
        """Return how far each member's wall clock is ahead of the log's clock, in milliseconds.

        Only recent announcements that arrived after `since` count.
        """
        shifts = {nid: one.shift_ms for nid, (one, at) in self.recent().items() if at > since}
        return {nid: shift_ms for nid, shift_ms in shifts.items() if shift_ms is not None}

    def fills(self) -> dict[str, tuple[MemoryStatus, float]]:
        """Return how full each member's memory has recently been, and when it said so."""
        return {nid: (program.memory, at) for nid, (program, at) in self.recent().items()}
