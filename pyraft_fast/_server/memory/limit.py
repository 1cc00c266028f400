"""Enforces maxmemory, using the measurements of `_store.footprint`.

Near the limit the leader evicts keys (`evictor`) if the policy allows it, both for itself and for
nodes that are fuller. Above the limit, writes wait for that. If there is nothing to evict, those
that may need more memory are refused before they reach the log. A full leader makes all nodes
refuse them. A full follower refuses only its own clients; it still has to apply the writes of other
nodes, and logs a warning about that.
"""

import asyncio
from typing import Any, Final, Protocol

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.data.eviction import Policy
from pyraft_fast._config.settings import NO_EVICTION, Settings
from pyraft_fast._ipc.system import System
from pyraft_fast._native._memory import Uses
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.memory_status import MemoryStatus
from pyraft_fast._server.memory.eviction import Evictor
from pyraft_fast._server.upgrades.announcer import Announcer
from pyraft_fast._server.writes.propose import Proposer
from pyraft_fast._store.footprint import Footprint
from pyraft_fast._store.observers import TICKS_PER_SECOND

POLL_SECONDS: Final = 0.1
POLL_SECONDS_NEAR: Final = 0.01  # when close to the limit
POLL_SHARE_MAX: Final = 0.02  # of the time may be spent on measuring
NEAR: Final = 0.9  # of the limit
REMOVE_FROM: Final = 0.97  # eviction starts at this share of the limit
REMOVE_TO: Final = 0.95
REMOVING_SHARE_MAX: Final = 0.1  # like `POLL_SHARE_MAX`, between eviction commands
AHEAD_MAX: Final = 0.2  # the leader makes up for a node that is fuller by up to this share
BEHIND_MAX: Final = 0.05  # writes may exceed the limit by this share during eviction,
BEHIND_BYTES_MAX: Final = 16 * MIB  # plus this much, since a small limit is exceeded quickly
POSTPONED_MAX: Final = 10  # checks in a row that may wait for the memory of evicted clients
HANDOVER_SECONDS_MAX: Final = 30.0  # for a node with room to take over from one that won when full
# A node that stays full for longer is not just waiting for the leader's evictions.
BURST_SECONDS_MAX: Final = 3.0
WARN_AGAIN_SECONDS: Final = 600.0
FULL_LEADER: Final = "writes that may need more memory are refused on all nodes"
FULL_FOLLOWER: Final = (
    "writes of its own clients are refused, but it still has to apply those of other nodes. "
    "Delete data, or raise maxmemory; it should be the same on all nodes"
)
LATE_EVICTION: Final = (
    "writes are refused, because the leader's evictions have not made room in time. Delete data, "
    "or raise maxmemory on all nodes"
)


class MemoryOwner(Protocol):
    """The service, which has the clients and reports readiness."""

    def evict_clients(self) -> bool: ...
    def full_changed(self) -> None: ...


class Memory:
    """Measures memory periodically, and refuses writes or evicts keys. Loop thread only."""

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        settings: Settings,
        evictor: Evictor,
        announcer: Announcer,
        system: System,
        owner: MemoryOwner,
        proposer: Proposer,
    ) -> None:
        self._system, self._owner = system, owner
        self._host = host
        self._proposer = proposer
        self._loop = loop
        self._settings = settings
        self._evictor = evictor
        self._announcer = announcer
        self._leader = ""
        self._timer: asyncio.TimerHandle | None = None
        self._check_at = 0.0  # when the timer fires
        self._leads = False
        self._evict_from = 0.0  # the time until which a full leader waits to hand over
        self._footprint = Footprint(host.store, system.memory_bytes)
        self._received: dict[str, tuple[float, float]] = {}  # how much fuller others are, and when
        self._is_removing = False
        self._cost_seconds = 0.0  # of one measurement
        self._warned_at: dict[str, float] = {}
        self._full_since = 0.0
        self._postponed = 0
        self.uses: Uses | None = None
        self.used_bytes = 0  # at the last measurement
        self.fill = MemoryStatus()

    def lead(self, leads: bool, leader: str) -> None:
        """Note whether this node leads, and which one does."""
        self._leader = leader
        if leads != self._leads:
            self._leads = leads
            self._evict_from = self._loop.time() + HANDOVER_SECONDS_MAX * self.fill.is_over
            self.check()

    def second_passed(self) -> None:
        """Return free memory, and run a check unless one is scheduled."""
        self._footprint.second_passed()
        if self._timer is None:
            self.check()

    def check(self) -> None:
        """Check memory use against the limit, act on it, and schedule the next check."""
        self.stop()
        self._track_uses()
        limit, share = self._settings.memory_bytes_max, 0.0
        if limit or self._settings.clients_bytes_max:
            began = self._system.cpu_seconds()
            if self._owner.evict_clients() and self._postponed < POSTPONED_MAX:
                self._postponed += 1  # no key should go for memory that is about to be free
                self._check_in(POLL_SECONDS_NEAR)
                return
            self._postponed = 0
            self.used_bytes = self._footprint.used_bytes()
            self._cost_seconds = self._system.cpu_seconds() - began
            share = self.used_bytes / limit if limit else 0.0
            pause = POLL_SECONDS_NEAR if share > NEAR else POLL_SECONDS
            self._check_in(max(pause, self._cost_seconds / POLL_SHARE_MAX))
        jobs = self._host.store.background_jobs
        if share > NEAR and jobs.has_garbage:  # again, no key should go for that memory
            with self._host.data_lock:
                jobs.free_some()
            self._check_in(0)
        elif self._leads:
            self._remove(share)
        self._judge(share)

    def _check_in(self, seconds: float) -> None:
        """Schedule a check, unless an earlier one is already scheduled."""
        at = self._loop.time() + seconds
        if self._timer is None or at < self._check_at:
            self.stop()
            self._check_at = at
            self._timer = self._loop.call_later(seconds, self.check)

    def stop(self) -> None:
        """Cancel the next check."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    # Refusing

    def _judge(self, share: float) -> None:
        evicts = self._evicts and not (self._leads and self._evictor.finds_none)
        limit = self._settings.memory_bytes_max
        spare = BEHIND_MAX * limit + BEHIND_BYTES_MAX if evicts else 0
        is_full = limit > 0 and self.used_bytes > limit + spare
        before = self.fill
        self.fill = MemoryStatus(is_full, round(1000 * share) if evicts else 0)
        if is_full and not before.is_full:
            self._full_since = self._loop.time()
        is_burst = is_full and evicts and self._loop.time() < self._full_since + BURST_SECONDS_MAX
        if is_full != before.is_full or self.fill.is_over != before.is_over:
            self._announcer.announce()
            self._owner.full_changed()
        leader = self._leaders_fill()
        gate = self._host.command_gate
        has_candidates = leader.permille > 0
        was_late = gate.is_eviction_late
        gate.set_memory(is_full or leader.is_full, has_candidates if leader.is_full else is_burst)
        self._proposer.set_out_of_memory(gate.is_full)
        if is_full and not gate.is_making_room:
            self._warn(share, FULL_LEADER if self._leads else FULL_FOLLOWER)
        elif was_late:
            self._warn(share, LATE_EVICTION)

    def _leaders_fill(self) -> MemoryStatus:
        if self._leads:
            return self.fill
        fill, _ = self._announcer.peers.fills().get(self._leader, (MemoryStatus(), 0.0))
        return fill

    def _warn(self, share: float, consequence: str) -> None:
        """Warn that writes are refused, at most once every ten minutes."""
        used = f"this node uses {self.used_bytes // MIB:,} MB, {share:.0%} of its maxmemory"
        now = self._loop.time()
        if now - self._warned_at.get(consequence, -WARN_AGAIN_SECONDS) >= WARN_AGAIN_SECONDS:
            self._warned_at[consequence] = now
            self._host.log_warn(f"{used}: {consequence}")

    # Evicting

    @property
    def _evicts(self) -> bool:
        return self._settings.eviction != NO_EVICTION and self._settings.memory_bytes_max > 0

    def _track_uses(self) -> None:
        """Track key accesses for as long as the policy needs them. That costs over 10 % of GETs."""
        how = Policy.of(self._settings.eviction).how if self._evicts else ""
        has_policy = self._settings.eviction.endswith(tuple(TICKS_PER_SECOND))
        self._host.store.changes.note_missing_limit(has_policy and not self._evicts)
        uses = None
        if how in TICKS_PER_SECOND:
            now = int(self._system.monotonic() * TICKS_PER_SECOND[how]) + 1
            uses = self.uses
            if uses is None or uses.counts != (how == "lfu"):
                uses = Uses(how == "lfu", now, self._system.wall_ms())
            uses.now = now
            uses.fit(self._host.store.databases.count_keys())
        if uses is not self.uses:
            self.uses = uses
            self._host.store.changes.track_uses(uses)

    def _remove(self, share: float) -> None:
        """Evict keys if this node, or a fuller one, is too close to its limit."""
        if not self._evicts or self._will_hand_over():
            return
        share += self._ahead(share)
        if share <= (REMOVE_TO if self._is_removing else REMOVE_FROM):
            self._is_removing = False
            return
        self._is_removing = True
        settings = self._settings
        if self._evictor.remove(
            Policy.of(settings.eviction),
            1 - REMOVE_TO / share,
            settings.eviction_samples,
            self.uses,
            self._removed,
        ):
            self._check_in(0)  # continue after the next turn, to keep pace with incoming writes

    def _will_hand_over(self) -> bool:
        """A node that was full when it won must not shrink everyone's data to its own limit."""
        peers = self._announcer.peers
        if not (self.fill.is_over and peers.members and self._loop.time() < self._evict_from):
            return False
        fills = [fill.is_over for fill, _ in peers.fills().values()]
        return not (fills and all(fills))

    def _removed(self) -> None:
        """Called when an eviction command has finished."""
        self._check_in(self._cost_seconds / REMOVING_SHARE_MAX)

    def _ahead(self, share: float) -> float:
        """How much fuller than this node the fullest other node is, capped at AHEAD_MAX."""
        fills = self._announcer.peers.fills()
        for nid, (fill, at) in fills.items():
            if self._received.get(nid, (0.0, 0.0))[1] != at:
                self._received[nid] = fill.permille / 1000 - share, at
        ahead = [more for nid, (more, _) in self._received.items() if nid in fills]
        return min(AHEAD_MAX, max(0.0, *ahead)) if ahead else 0.0

    def info(self) -> dict[str, Any]:
        """The figures for INFO."""
        return {
            **self._footprint.info(),
            "maxmemory": self._settings.memory_bytes_max,
            "maxmemory_policy": self._settings.eviction,
            "evicted_keys": self._host.store.changes.evicted,
            "expired_keys": self._host.store.databases.expired_keys,
        }
