"""Move leadership to the fit voter with the highest priority.

Elections do not compare priorities, because the node with the longest log must be able to win. A
node with priority 0 merely campaigns later. Whoever wins hands over once a better voter has been
fit for a while, has caught up with the log as it was when that time began, and then reports again.

A node that refuses writes when it is elected hands over to any fit voter, even if an operator has
chosen it. A leader that fills up later stays, because its `maxmemory` is what stops the cluster's
data from growing. A leader whose disk is stuck hands over too, if the others are a majority.

Priorities never refuse a transfer. After an operator's transfer they have no effect for ten
minutes, unless one of them changes or another node is elected.

A transfer holds up writes, and the preferred node may fail again and again. So the wait doubles
with each attempt: 1 s, 2 s, 4 s and so on up to 64 s. It starts over after ten calm minutes.
"""

from typing import Final

from pyraft_fast._raft import transfer
from pyraft_fast._raft.fitness import UNREPORTED
from pyraft_fast._raft.progress import REPLICATE, Progress
from pyraft_fast._raft.state import RaftState

WAIT_TICKS: Final = 100
WAIT_TICKS_MAX: Final = 6400
CALM_TICKS: Final = 60_000
HOLD_TICKS: Final = 60_000
NOBODY: Final = -1  # below every priority


class Placement:
    """When to hand over. It outlives terms, since a failed successor gives leadership back."""

    def __init__(self) -> None:
        self._priority = NOBODY  # of the preferred voter
        self._since_tick = 0  # when that last changed
        self._due = 0  # the end of the log at that time
        self._wait_ticks = WAIT_TICKS
        self._attempt_tick = 0
        self._term = 0  # the last one that this node has led
        self._is_stopgap = False  # it has refused writes since it was elected
        self._held_until_tick = 0
        self._priorities: dict[str, int] = {}

    def hold(self, raft: RaftState) -> None:
        """Keep the leadership here, because an operator wants that."""
        self._notice_changes(raft)
        self._held_until_tick = raft.ticks + HOLD_TICKS

    def on_heartbeat_due(self, raft: RaftState) -> None:
        """Start a transfer if one is due."""
        self._notice_changes(raft)
        is_unfit = self._is_stopgap or (raft.nid in raft.disks.stuck and _can_be_spared(raft))
        own = NOBODY if is_unfit else raft.config.priority
        is_held = raft.ticks < self._held_until_tick and not is_unfit
        peer = None if is_held else _preferred(raft, own)

        priority = NOBODY if peer is None else raft.settings_of(peer.nid).priority
        if priority != self._priority:
            self._priority, self._since_tick, self._due = priority, raft.ticks, raft.log.last
        if peer is None:
            return

        if raft.ticks - self._attempt_tick > CALM_TICKS:
            self._wait_ticks = WAIT_TICKS
        waited = raft.fitness[peer.nid].tick - self._since_tick  # a node that hangs stops this
        if waited >= self._wait_ticks and peer.match >= self._due:
            self._priority, self._attempt_tick = NOBODY, raft.ticks
            self._wait_ticks = min(2 * self._wait_ticks, WAIT_TICKS_MAX)
            transfer.start(raft, peer.nid)

    def _notice_changes(self, raft: RaftState) -> None:
        if raft.term != self._term:
            self._term, self._is_stopgap, self._held_until_tick = raft.term, True, 0
            self._priority = NOBODY
        if raft.fitness.get(raft.nid, UNREPORTED).takes_writes:
            self._is_stopgap = False
        priorities = {peer.nid: raft.settings_of(peer.nid).priority for peer in raft.voting_peers}
        priorities[raft.nid] = raft.config.priority
        if any(self._priorities.get(nid, now) != now for nid, now in priorities.items()):
            self._held_until_tick, self._wait_ticks = 0, WAIT_TICKS
        self._priorities = priorities


def _can_be_spared(raft: RaftState) -> bool:
    """Whether an election can do without this node's vote, which would wait for its disk."""
    alive = {peer.nid for peer in raft.voting_peers if transfer.is_alive(raft, peer)}
    return 2 * len(alive - raft.disks.stuck) > len(raft.log.membership.voters)


def _preferred(raft: RaftState, own: int) -> Progress | None:
    """The fit voter whose priority is above `own`, if a transfer is possible now."""
    if raft.transferee or raft.log.commit < max(raft.term_start, raft.log.config_index):
        return None
    if all(raft.settings_of(peer.nid).priority <= own for peer in raft.voting_peers):
        return None
    best = transfer.best_successor(raft)
    if best is None or best.state != REPLICATE or not transfer.is_fit(raft, best):
        return None
    return best if raft.settings_of(best.nid).priority > own else None
