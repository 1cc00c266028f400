"""Derives the cluster's time from the members' wall clocks.

Each node reports its shift: how far its wall clock is ahead of the log's clock. A majority that
agrees within TOGETHER_MS sets the cluster's shift, and the leader logs any change. So one wrong
clock out of three has no effect, and a single node follows its own.

After a leader's machine reboots, it is unknown how long the log's clock stood still. The wall
clocks' lead is taken as that downtime, and keys expire accordingly. Clients wait until it is known,
for at most WAIT_SECONDS.
"""

import asyncio
from collections.abc import Callable, Mapping
from math import inf
from typing import Any, Final

from pyraft_fast._ipc.system import OS, System
from pyraft_fast._legacy.rules import AGREEMENTS
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.upgrades.announcer import Announcer
from pyraft_fast._server.upgrades.negotiator import Negotiator
from pyraft_fast._server.upgrades.peers import REPORT_SECONDS

TOGETHER_MS: Final = 1000  # clocks this close count as agreeing
MOVED_MS: Final = 250  # a shift that is further off is corrected
WAIT_SECONDS: Final = 1.5  # for the clocks of a majority
WRONG_MS: Final = 1000  # a clock that is further off causes a warning
WARN_SECONDS: Final = 2.5  # after which it does; a shift of the cluster's time takes less
WARN_AGAIN_SECONDS: Final = 600.0
UNSET_MS: Final = 20 * 365 * 24 * 3_600_000  # a larger shift means the log's clock is unset


def majority_shift(shifts: Mapping[str, int], voters: int) -> int | None:
    """The median shift of the majority that agrees best, or None if no majority agrees."""
    known = sorted(shifts.values())
    size = voters // 2 + 1
    groups = [known[at : at + size] for at in range(len(known) - size + 1)]
    best = min(groups, key=lambda group: group[-1] - group[0], default=None)
    if best is None or best[-1] - best[0] > TOGETHER_MS:
        return None
    return best[size // 2]


class Clocks:
    """This node's view of the cluster's time. Loop thread only."""

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        link: Link,
        announcer: Announcer,
        negotiator: Negotiator,
        on_settled: Callable[[], None],
        system: System = OS,
    ) -> None:
        self._steady_ms = system.steady_ms
        self._host = host
        self._loop = loop
        self._link = link
        self._announcer = announcer
        self._negotiator = negotiator
        self._on_settled = on_settled
        self.is_settled = False
        self.shift_ms: int | None = None  # of this host, as consensus last said
        self._voters = 1
        self._leads = False
        self._is_sure = True
        self._since = 0.0  # when this node began to lead
        self._stale_until = 0.0  # the others' shifts may date from before the clock was advanced
        self._differs_since: float | None = None  # a majority, from the cluster's time
        self._steady_to_log_ms: int | None = None
        self._warn_at: dict[str, float] = {}  # for each clock that is off

    @property
    def _follows_wall(self) -> bool:
        """Until its first agreement, the log has no clock of its own."""
        return self._host.store.level < AGREEMENTS

    def now_ms(self) -> int:
        """Estimate the current time of the log's clock."""
        if self._steady_to_log_ms is None:
            return self._host.store.now_ms
        return self._steady_ms() + self._steady_to_log_ms

    def set_voters(self, count: int) -> None:
        self._voters = count

    def role_changed(self, leads: bool, serves: bool) -> None:
        """A new leader must establish the time before it serves."""
        began = leads and not self._leads
        self._leads = leads
        if not serves:
            self.is_settled = False
        elif self._follows_wall or not leads:
            if not self._is_sure:  # the leader may be waiting for this node's shift
                self._link.ask_status(self.update_status)
            self._settle(0)
        elif began or not self.is_settled:
            self._since = self._loop.time()
            self._link.ask_status(self.update_status)

    def agreed(self) -> None:
        """Tell consensus which clock to use under a new agreement level."""
        if self.is_settled:
            self._link.set_clock(self._follows_wall, 0)
            if self._leads:
                self._link.ask_status(self.update_status)  # the write pipeline reads that clock

    def _settle(self, advance_ms: int) -> None:
        self._link.set_clock(self._follows_wall, advance_ms)
        if self._steady_to_log_ms is not None:
            self._steady_to_log_ms += advance_ms
        if not self.is_settled:
            self.is_settled = True
            self._on_settled()

    def update_status(self, status: dict[str, Any], *, is_replaying: bool = False) -> None:
        """Read the clock from a status of consensus. Called about every second.

        During a replay no clock is blamed, because the shift in the data may be an old one.
        """
        if "clock_ms" not in status:
            return
        before, self.shift_ms = self.shift_ms, status["clock_shift_ms"]
        if before is not None and abs(self.shift_ms - before) > MOVED_MS:
            self._announcer.announce()
        self._steady_to_log_ms = status["clock_ms"] - status["steady_ms"]
        self._is_sure = status["clock_is_sure"]
        if not self._follows_wall:
            if self._leads:
                self._judge()
            if self._loop.time() >= self._stale_until and not is_replaying:
                self._warn_about_skew()

    def _judge(self) -> None:
        """On the leader: correct the cluster's time if a majority disagrees with it."""
        if self.shift_ms is None or (self.is_settled and self._loop.time() < self._stale_until):
            return
        in_force = self._host.store.shift_ms
        majority = majority_shift({**self._others(), "": self.shift_ms}, self._voters)
        ahead = 0 if majority is None else majority - in_force
        if self._is_sure:
            self._settle(0)
        elif ahead > MOVED_MS:
            self._settle(ahead)  # it stood still meanwhile
            self._stale_until = self._loop.time() + REPORT_SECONDS
            return
        elif majority is not None or self._loop.time() - self._since > WAIT_SECONDS:
            self._settle(0)
        else:
            self._loop.call_later(0.05, self._link.ask_status, self.update_status)
            return
        if majority is None or abs(ahead) <= MOVED_MS:
            self._differs_since = None
        elif self._is_confirmed(majority, self.shift_ms):
            self._differs_since = None
            self._negotiator.propose_shift(majority)

    def _is_confirmed(self, majority: int, own: int) -> bool:
        """Whether a majority still has this shift, in reports that came after it was first seen.

        Otherwise a dead node's last reading could join a clock that went wrong later.
        """
        now = self._loop.time()
        if self._differs_since is None or now > self._differs_since + REPORT_SECONDS:
            self._differs_since = now
        again = majority_shift({**self._others(self._differs_since), "": own}, self._voters)
        return not self._is_sure or (again is not None and abs(again - majority) <= TOGETHER_MS)

    def _others(self, since: float = -inf) -> Mapping[str, int]:
        """The other voters' shifts. Once the log's clock is set, older reports are ignored.

        Example: in a new cluster, node 1 leads and sets the log's clock. Nodes 2 and 3 have just
        reported that their wall clocks are 57 years ahead of it.
        """
        others = self._announcer.peers.shifts(since)
        if not self._is_sure:
            return others
        latest = self._host.store.shift_ms + UNSET_MS
        return {nid: at for nid, at in others.items() if at < latest}

    def _warn_about_skew(self) -> None:
        """Wait a moment first, since a shift of the cluster's time may be under way."""
        off = {"this host": self.off_ms}
        if self._leads:
            in_force = self._host.store.shift_ms
            off.update((f"node {nid}", at - in_force) for nid, at in self._others().items())
        now = self._loop.time()
        for who, ms in off.items():
            if abs(ms) <= WRONG_MS:
                self._warn_at.pop(who, None)
            elif now >= self._warn_at.setdefault(who, now + WARN_SECONDS):
                self._warn_at[who] = now + WARN_AGAIN_SECONDS
                way = "ahead of" if ms > 0 else "behind"
                self._host.log_warn(
                    f"the clock of {who} is {abs(ms) / 1000:.1f} s {way} the cluster's time: "
                    "correct it (NTP); this is harmless as long as most clocks are right"
                )

    @property
    def off_ms(self) -> int:
        """How far this host's clock is ahead of the cluster's time."""
        ahead = 0 if self.shift_ms is None else self.shift_ms - self._host.store.shift_ms
        return ahead if ahead < UNSET_MS else 0
