"""Checks that both ends treat the progress of a long message as a sign of life.

A message that takes longer than an election timeout must not cause an election. A follower that is
receiving its leader's message must not campaign, and a leader whose long messages are leaving must
not step down. The network reports the progress, and the rules are checked when a core gives up on
its leader or steps down.
"""

from typing import TYPE_CHECKING

from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.work import Role
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.network import Stream


class Moving:
    """Progress on each link, in the cores' ticks. Keys are (incarnation, the peer's nid).

    Progress counts at the sender only while at least `long_bytes` are unsent.
    """

    def __init__(self, long_bytes: int) -> None:
        self.long_bytes = long_bytes
        self.pieces: dict[tuple[int, str], int] = {}  # how many pieces have left
        self.seen: dict[tuple[int, str], tuple[int, int]] = {}  # (pieces, tick when first seen)
        self.leaving: dict[tuple[int, str], Stream] = {}  # the core will notice at its next tick
        self.left: dict[tuple[int, str], int] = {}  # the last progress that the core must notice
        self.arrived: dict[tuple[int, str], int] = {}  # the last piece from the leader

    def began(self, raft: Raft) -> None:
        """Forget a starting node's progress, because its ticks restart."""
        for known in (self.seen, self.leaving, self.left, self.arrived):
            for key in [key for key in known if key[0] == raft.incarnation]:
                del known[key]

    # Called by the network

    def leaves(self, sender: Stream, receiver: Stream) -> None:
        """Record that a piece is about to leave."""
        raft = sender.process.machine.raft
        if raft is None:
            return
        key = (raft.incarnation, receiver.process.machine.nid)
        self.pieces[key] = self.pieces.get(key, 0) + 1
        if sender.queued < self.long_bytes:
            sender.long_since = -1
        elif sender.long_since < 0:
            sender.long_since = raft.ticks
        elif raft.ticks > sender.long_since:  # the core has seen the queue since it became long
            self.leaving[key] = sender
        if sender.queue and sender.queued - len(sender.queue[0][0]) < self.long_bytes:
            sender.long_since = -1  # the next tick may find it short, even if it grows again

    def arrives(self, sender: Stream, receiver: Stream) -> None:
        """Record that part of a message has arrived."""
        raft, other = receiver.process.machine.raft, sender.process.machine
        if raft is None:
            return
        key = (raft.incarnation, other.nid)
        if raft.is_leader:  # also from a node that has died since
            self.pieces[key] = self.pieces.get(key, 0) + 1
        if other.raft is None or raft.known.get(other.nid) != other.raft.incarnation:
            return
        if raft.leader == other.nid:
            self.arrived[key] = raft.ticks
        elif raft.is_leader:
            self.left[key] = raft.ticks

    # Called by the checks

    def last_seen(self, raft: Raft, nid: str) -> int:
        """Return the latest tick at which this core may have noticed progress towards `nid`."""
        key = (raft.incarnation, nid)
        count = self.pieces.get(key, 0)
        known, tick = self.seen.get(key, (count, -1))
        if count != known:
            tick = raft.ticks
        self.seen[key] = (count, tick)
        return tick

    def ticked(self, raft: Raft, role: Role, leader: str, answers: dict[int, int]) -> None:
        """Check a tick, given the previous role and leader, and when each peer last answered."""
        for key in [key for key in self.leaving if key[0] == raft.incarnation]:
            if not self.leaving.pop(key).is_closed:  # on a broken link, progress is unknown
                self.left[key] = raft.ticks - 1
        if role is Role.LEADER and raft.role is not Role.LEADER:
            if raft.is_voter or raft.log.config_index > raft.log.commit:  # else it was removed
                self._stepped_down(raft, answers)
        elif role is Role.FOLLOWER and leader and raft.leader != leader:
            came = self.arrived.get((raft.incarnation, leader))
            require(
                came is None or raft.ticks - came >= raft.config.election_ticks_min,
                "a partial message delays an election",
                raft.nid,
                leader,
                raft.ticks,
                came,
            )

    def _stepped_down(self, raft: Raft, answers: dict[int, int]) -> None:
        """Check that no majority showed signs of life in the last half of an election timeout."""
        since = raft.ticks - raft.config.election_ticks_max // 2
        voters = raft.membership.voters
        there = [
            member.nid
            for member in voters
            if member.incarnation == raft.incarnation
            or answers.get(member.incarnation, -1) > since
            or self.left.get((raft.incarnation, member.nid), -1) > since
        ]
        require(
            2 * len(there) <= len(voters),
            "a leader that hears a majority leads on",
            raft.nid,
            raft.term,
            raft.ticks,
            there,
        )
