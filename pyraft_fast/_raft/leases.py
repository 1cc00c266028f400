"""Leases, which let a leader serve reads without asking a majority (thesis section 6.4.1).

A node that answers a heartbeat promises not to vote for anyone else for `election_ticks_min` ticks
after it arrived. The leader counts from when it *sent* the heartbeat, on its own clock, and stops
early (`RaftConfig.lease_ms`). With the default settings and a network delay of 20 ms:

    ms        0   20  40                  216        320
    leader    S-------A===================|             S: heartbeat sent, A: answered
    follower      R----------------------------------|  R: received, promise begins
                      |<- usable lease  ->|<-margin->|

While a majority's answers are that recent, no other leader can have been elected, so this leader
knows every committed entry. The margin allows clocks to drift by a fifth, and no more.

Six rules keep this true:

- Nodes may have different settings. Each answer counts for as long as its own sender allows
  (`PeerSettings.lease_ms`), and never for longer than the leader's setting does. A node that has
  not said how long it promises supports no lease.
- The majority is counted in the membership that is in force when the lease is used. Majorities of
  consecutive memberships overlap, but those further apart may not.
- A leader that is not a voter has no lease, because a sole voter elects itself without waiting.
- The promise binds the node regardless of term and leader. Learning of a new term does not end it.
- A restarted node does not know what it promised, so at first it votes for nobody. If its
  timeout was longer before the restart, it waits for that long.
- A leadership transfer asks nodes to break their promise, so it voids the lease at once. Messages
  of an aborted transfer may arrive arbitrarily late, for example at a paused process. The leader
  therefore counts aborted transfers and sends the count in heartbeats. A node that has answered
  such a heartbeat ignores earlier transfers. The lease is valid again when a majority has answered
  heartbeats sent after the abort.

Here is the last rule at work. A leads term 3 and tries to hand over to B, whose process is paused:

      0 ms   A sends B a TIMEOUT_NOW with the count 0. Its lease is void.
    600 ms   A aborts the transfer, which makes the count 1.
    650 ms   C answers a heartbeat with the count 1. A has a lease again, until 866 ms.
    700 ms   B wakes up and obeys. It asks for votes in term 4, and names the count 0.
             C has seen the count 1 for term 3, so it ignores the request.

Without the count, C would vote, as it does in any transfer. B could then commit a write at 710 ms,
while A, if it is cut off from both, would serve the old value until 866 ms.

A sole voter needs no promise: no other node can lead until this one has made it a voter. Its lease
holds whatever the clocks do, so it serves linearizable reads too. It ends soon after the next tick
is due, only because the cluster time that comes with it must stay fresh.

The leader can lend part of its lease to followers; see `loans`.

A lease can be published (`Reads.by_lease_now`), so that readers need not ask the core. It then
stays correct until it expires, whatever happens to the leader. The driver must withdraw it before
anything leaves the node that reveals a later commit, a vote, a transfer or a new membership.
"""

from typing import Final

from pyraft_fast._native._quorum import commit_index
from pyraft_fast._native._wire import Message
from pyraft_fast._raft.base import BaseState
from pyraft_fast._raft.progress import Progress
from pyraft_fast._raft.work import RaftConfig

TICK_LATE_MS: Final = 2  # timers have a resolution of a millisecond


class LeaderLease:
    """Both sides of the promise: a leader's lease, and what a follower has promised.

    - `contact_tick`: when this node last heard from a leader.
    - `vote_hold`: the tick before which it votes for nobody.
    - `given_up`: how many transfers it has aborted in the term it leads.
    - `ticked_ms`: the steady clock at its last tick as a leader.
    """

    def __init__(self, config: RaftConfig) -> None:
        self._lease_ms = config.lease_ms
        self.contact_tick = -config.election_ticks_min
        self.vote_hold = max(config.election_ticks_min, config.former_promise_ticks)
        self.given_up = 0
        self.ticked_ms = 0
        self._term = self._given_up = 0  # as the newest heartbeat gave them
        self._valid_after_ms = 0

    # Leading

    def begin(self) -> None:
        """Reset the lease for a term that this node leads."""
        self.given_up = 0
        self._valid_after_ms = 0

    def until_ms(self, raft: BaseState) -> int:
        """When the lease expires on the steady clock, or 0 if there is none.

        Until then no other node can lead, and this node knows all committed entries.
        """
        if raft.transferee or not raft.is_voter or raft.log.commit < raft.term_start:
            return 0
        if raft.log.commit < raft.delegated:
            return 0  # a follower may have committed more
        if not raft.voting_peers:
            return self.ticked_ms + raft.config.tick_ms + TICK_LATE_MS

        # The lease lasts while a majority's promises do, which is the same count as for a commit.
        # With promises that end at 900 and 700, and the leader's own at 950, it ends at 900.
        ends = raft.tally
        for peer in raft.voting_peers:
            ends.append(self._promise_end_ms(peer))
        ends.append(raft.steady_ms + self._lease_ms)
        return commit_index(ends)

    def _promise_end_ms(self, peer: Progress) -> int:
        if peer.answered_ms <= self._valid_after_ms:
            return 0
        return peer.answered_ms + min(peer.lease_ms, self._lease_ms)

    def clock_ms(self, raft: BaseState) -> int:
        """The cluster time that a majority has seen. No later leader can be behind it.

        The leader's own time would be unsafe: it can be ahead by the length of a lease, and the
        next leader's machine may have an earlier time.
        """
        seen = raft.tally
        for peer in raft.voting_peers:
            seen.append(peer.clock_ms)
        seen.append(raft.clock_ms)
        return commit_index(seen)

    def give_up_transfer(self, raft: BaseState) -> None:
        """Record that a transfer ended without a new term, as far as this leader knows."""
        self.given_up += 1
        self.promise(raft.term, self.given_up)
        self._valid_after_ms = raft.steady_ms

    def hold_vote(self, raft: BaseState) -> None:
        """Vote for nobody until every lease that this node has had as the leader is over."""
        self.vote_hold = max(self.vote_hold, raft.ticks + raft.config.election_ticks_min)

    # Following

    def promise(self, term: int, given_up: int) -> None:
        """Record a heartbeat from the leader of `term`, which has aborted `given_up` transfers."""
        if term > self._term or (term == self._term and given_up > self._given_up):
            self._term, self._given_up = term, given_up

    def hold_ms(self, raft: BaseState) -> int:
        """How much longer a node that has just started or lent refuses to vote or to campaign."""
        if raft.is_leader:
            return 0
        return max(0, self.vote_hold - raft.ticks) * raft.config.tick_ms

    def forbids_vote(self, raft: BaseState, message: Message) -> bool:
        """Whether a promise keeps this node from granting this PREVOTE or VOTE."""
        if raft.ticks < self.vote_hold:
            return True

        if not raft.is_leader:
            if raft.ticks - self.contact_tick >= raft.config.election_ticks_min:
                return False
            if _is_own_leader(raft, message):
                return False

        # In a transfer, the leader that chose the candidate led the previous term.
        return not message.flag or self._is_aborted(message.term - 1, message.context)

    def forbids_campaign(self, raft: BaseState, message: Message) -> bool:
        """Whether to ignore this TIMEOUT_NOW, because voting for ourselves breaks a promise."""
        return self._is_aborted(message.term, message.context) or raft.ticks < self.vote_hold

    def _is_aborted(self, term: int, given_up: int) -> bool:
        """Whether a later heartbeat has overtaken the transfer that began with these numbers."""
        return (term, given_up) < (self._term, self._given_up)

    def release(self, raft: BaseState, message: Message) -> None:
        """Drop the promise if the leader it was made to asks for a vote in a newer term."""
        if not raft.is_leader and _is_own_leader(raft, message):
            self.contact_tick = raft.ticks - raft.config.election_ticks_min


def _is_own_leader(raft: BaseState, message: Message) -> bool:
    """Whether the request is from our leader, which has then stepped down and holds no lease."""
    return raft.leader == message.sender and raft.known.get(raft.leader) == message.incarnation
