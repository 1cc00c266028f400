"""Move leadership to the ready voter with the highest priority.

Elections do not compare priorities, because the node with the longest log must be able to win. A
node with priority 0 merely campaigns later. Whoever wins hands over once a better voter has been
ready for a while, and has caught up with the log as it was when that time began.

A transfer holds up writes, and the preferred node may fail again and again. So the wait doubles
with each attempt: 1 s, 2 s, 4 s and so on up to 64 s. It starts over after ten calm minutes.
"""

from __future__ import annotations

from typing import Final

from pyraft_fast._raft import transfer
from pyraft_fast._raft.progress import REPLICATE, Progress
from pyraft_fast._raft.state import RaftState

WAIT_TICKS: Final = 100
WAIT_TICKS_MAX: Final = 6400
CALM_TICKS: Final = 60_000


class Placement:
    """When to hand over. It outlives terms, since a failed successor gives leadership back."""

    __slots__ = ("_attempt_tick", "_due", "_priority", "_since_tick", "_wait_ticks")

    def __init__(self) -> None:
        self._priority = 0  # of the preferred voter, or 0 if there is none
        self._since_tick = 0  # when that last changed
        self._due = 0  # the end of the log at that time
        self._wait_ticks = WAIT_TICKS
        self._attempt_tick = 0

    def on_heartbeat_due(self, raft: RaftState) -> None:
        """Start a transfer if one is due."""
        peer = _preferred(raft)
        priority = 0 if peer is None else raft.settings_of(peer.nid).priority
        if priority != self._priority:
            self._priority, self._since_tick, self._due = priority, raft.ticks, raft.log.last
        if peer is None:
            return
        if raft.ticks - self._attempt_tick > CALM_TICKS:
            self._wait_ticks = WAIT_TICKS
        if raft.ticks - self._since_tick >= self._wait_ticks and peer.match >= self._due:
            self._priority, self._attempt_tick = 0, raft.ticks
            self._wait_ticks = min(2 * self._wait_ticks, WAIT_TICKS_MAX)
            transfer.start(raft, peer.nid)


def _preferred(raft: RaftState) -> Progress | None:
    """The voter that should lead instead of this node, if a transfer is possible now."""
    if raft.transferee or raft.log.commit < max(raft.term_start, raft.log.config_index):
        return None
    for peer in raft.voting_peers:
        if raft.settings_of(peer.nid).priority > raft.config.priority:
            break
    else:
        return None
    best = transfer.best_successor(raft)
    if best is None or best.state != REPLICATE or not transfer.is_ready(raft, best):
        return None
    return best if raft.settings_of(best.nid).priority > raft.config.priority else None
