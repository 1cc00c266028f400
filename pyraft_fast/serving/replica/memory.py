"""How much memory this node uses, and what follows when that is more than it may.

What counts is what this process holds, without what is free inside it and goes to its next objects.
A snapshot's fork is another process, and shares these pages.

Near the limit the leader removes keys (`evicting`), if the policy allows that, for its own sake and
for that of nodes that are fuller. Above it commands that may need more memory are refused before
they get into the log: on the node that is full, since nobody else knows, and on all nodes where the
leader is full. What the others write a follower has to apply, however full it is. So it says so.
"""

from __future__ import annotations

import asyncio
import os
import time
from typing import Any, Final

from pyraft_fast._memory import Uses, free_bytes
from pyraft_fast.limits import MIB
from pyraft_fast.serving.host import Host
from pyraft_fast.serving.replica.evicting import Evicting
from pyraft_fast.serving.replica.fill import Fill
from pyraft_fast.serving.upgrades.versions import Versions
from pyraft_fast.settings import NO_EVICTION, Settings
from pyraft_fast.worker.commands.eviction import Policy
from pyraft_fast.worker.notifications.changes import TICKS_PER_SECOND

LOOK_SECONDS: Final = 0.1
LOOK_SECONDS_NEAR: Final = 0.01  # when there is not much left
LOOK_SHARE_MAX: Final = 0.02  # of the time
NEAR: Final = 0.9  # of the limit
REMOVE_FROM: Final = 0.97  # of the limit on keys go
REMOVE_TO: Final = 0.95
REMOVING_SHARE_MAX: Final = 0.1  # as `LOOK_SHARE_MAX`, between commands that remove keys
AHEAD_MAX: Final = 0.2  # of its limit, by which another node may be fuller and count here
BEHIND_MAX: Final = 0.05  # of the limit, by which writes may pass it while keys are removed
BEHIND_BYTES_MAX: Final = 16 * MIB  # and beside that: small limits are passed within a moment
SAY_AGAIN_SECONDS: Final = 600.0


def held_bytes() -> int:
    """Resident memory of this process; 0 where /proc cannot tell."""
    try:
        with open("/proc/self/statm", encoding="ascii") as file:
            return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    except (OSError, ValueError, IndexError):
        return 0


def used_bytes() -> int:
    """The same without what is free inside."""
    return max(0, held_bytes() - free_bytes())


class Memory:
    """Loop thread only."""

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        settings: Settings,
        evicting: Evicting,
        versions: Versions,
    ) -> None:
        self._host = host
        self._loop = loop
        self._settings = settings
        self._evicting = evicting
        self._versions = versions
        self._leader = ""
        self._timer: asyncio.TimerHandle | None = None
        self._look_at = 0.0  # loop time of that
        self._leads = False
        self._empty_bytes = used_bytes()  # before there are data
        self._heard: dict[str, tuple[float, float]] = {}  # how much fuller others are, and when
        self._is_removing = False
        self._cost_seconds = 0.0  # of a look
        self._said: dict[str, float] = {}
        self.uses: Uses | None = None
        self.used_bytes = 0  # when it was looked at last
        self.fill = Fill()

    def lead(self, leads: bool, leader: str) -> None:
        """Note whether this node leads, and which one does."""
        self._leader = leader
        if leads != self._leads:
            self._leads = leads
            self.look()

    def second_passed(self) -> None:
        """Look, if nothing else does."""
        if self._timer is None:
            self.look()

    def look(self) -> None:
        """Do what follows from the memory, the settings and what others say; and look again."""
        self.stop()
        self._note_uses()
        limit, share = self._settings.memory_bytes_max, 0.0
        if limit:
            began = time.thread_time()
            self.used_bytes = used_bytes()
            self._cost_seconds = time.thread_time() - began
            share = self.used_bytes / limit
            pause = LOOK_SECONDS_NEAR if share > NEAR else LOOK_SECONDS
            self._look_in(max(pause, self._cost_seconds / LOOK_SHARE_MAX))
        if self._leads:
            self._remove(share)
        self._judge(share)

    def _look_in(self, seconds: float) -> None:
        """Look by then, or sooner if that is due."""
        at = self._loop.time() + seconds
        if self._timer is None or at < self._look_at:
            self.stop()
            self._look_at = at
            self._timer = self._loop.call_later(seconds, self.look)

    def stop(self) -> None:
        """Look no more."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    # Refusing

    def _judge(self, share: float) -> None:
        evicts = self._evicts and not (self._leads and self._evicting.finds_none)
        limit = self._settings.memory_bytes_max
        spare = BEHIND_MAX * limit + BEHIND_BYTES_MAX if evicts else 0
        is_full = limit > 0 and self.used_bytes > limit + spare
        was_full = self.fill.is_full
        self.fill = Fill(is_full, round(1000 * share) if evicts else 0)
        if is_full != was_full:
            self._versions.tell()
        others = {} if self._leads else self._versions.fills()
        leader, _ = others.get(self._leader, (Fill(), 0.0))
        self._host.store.databases.gate.is_full = is_full or leader.is_full
        if is_full:
            self._say(share)

    def _say(self, share: float) -> None:
        """Writes are refused, or worse."""
        used = f"this node uses {self.used_bytes // MIB:,} MB, {share:.0%} of its maxmemory"
        if self._leads:
            more = "writes that may need more are refused on all nodes"
        else:
            more = (
                "writes of its own clients are refused, but what other nodes write comes here all "
                "the same: give it more memory, or the leader a lower maxmemory"
            )
        now = self._loop.time()
        if now - self._said.get(more, -SAY_AGAIN_SECONDS) >= SAY_AGAIN_SECONDS:
            self._said[more] = now
            self._host.log_warn(f"{used}: {more}")

    # Removing keys

    @property
    def _evicts(self) -> bool:
        return self._settings.eviction != NO_EVICTION and self._settings.memory_bytes_max > 0

    def _note_uses(self) -> None:
        """Know which keys are used as long as the policy asks for that."""
        how = Policy.of(self._settings.eviction).how if self._evicts else ""
        uses = None
        if how in TICKS_PER_SECOND:
            now = int(time.monotonic() * TICKS_PER_SECOND[how]) + 1
            uses = self.uses
            if uses is None or uses.counts != (how == "lfu"):
                uses = Uses(how == "lfu", now, time.time_ns())
            uses.now = now
            uses.fit(self._host.store.databases.count_keys())
        if uses is not self.uses:
            self.uses = uses
            self._host.store.changes.note_uses(uses)

    def _remove(self, share: float) -> None:
        """Let keys go, if this node or a fuller one has less room than there should be."""
        if not self._evicts:
            return
        share += self._ahead(share)
        if share <= (REMOVE_TO if self._is_removing else REMOVE_FROM):
            self._is_removing = False
            return
        self._is_removing = True
        surplus = self.used_bytes * (1 - REMOVE_TO / share)
        of_keys = max(self.used_bytes - self._empty_bytes, surplus)
        settings = self._settings
        if self._evicting.remove(
            Policy.of(settings.eviction), surplus / of_keys, settings.eviction_samples, self.uses,
            self._removed,
        ):  # fmt: skip
            self._look_in(0)  # when what has come meanwhile is done: as much goes as comes

    def _removed(self) -> None:
        """A command that removes keys has ended."""
        self._look_in(self._cost_seconds / REMOVING_SHARE_MAX)

    def _ahead(self, share: float) -> float:
        """How much fuller another node is; one that is much fuller has to look after itself."""
        fills = self._versions.fills()
        for nid, (fill, at) in fills.items():
            if self._heard.get(nid, (0.0, 0.0))[1] != at:
                self._heard[nid] = fill.permille / 1000 - share, at
        ahead = [more for nid, (more, _) in self._heard.items() if nid in fills]
        return min(AHEAD_MAX, max(0.0, *ahead)) if ahead else 0.0

    def facts(self) -> dict[str, Any]:
        """What INFO shows."""
        return {
            "used_memory": used_bytes(),
            "used_memory_rss": held_bytes(),
            "used_memory_startup": self._empty_bytes,
            "maxmemory": self._settings.memory_bytes_max,
            "maxmemory_policy": self._settings.eviction,
            "evicted_keys": self._host.store.changes.evicted,
        }
