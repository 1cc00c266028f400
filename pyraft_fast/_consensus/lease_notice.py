"""Publish a leader's lease or a follower's loan in shared memory, so that reads need no message.

While reads can use it, the lease is refreshed in every turn before any message leaves the node. So
no other node can learn of a commit that the published lease does not cover, or of a vote, transfer
or membership that ends it (`_raft.leases`). On a sole voter, linearizable reads can use it too.
Likewise, a follower withdraws its loan before it acknowledges an entry or returns the loan.
"""

from typing import Final

from pyraft_fast._ipc.ring import HORIZON_UNIT, SOLE_VOTER
from pyraft_fast._native._ring import Ring
from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.reads import LEASE_WANTED_TICKS, NO_LEASE, PublishedLease

# The process cannot sleep through ticks while it publishes. So the default level, which any health
# check uses, keeps a lease published for less time than a lease read does.
SOLE_WANTED_TICKS: Final = 100


class LeaseNotice:
    """The lease as the serving process sees it, on the ring's notice."""

    def __init__(self, raft: Raft, ring: Ring) -> None:
        self._raft = raft
        self._ring = ring
        self._ticks_left = 0
        self._shown = NO_LEASE

    def is_wanted(self) -> bool:
        """Whether a recent read could have used the lease."""
        return self._ticks_left > 0

    def asked(self, by_lease: bool) -> None:
        """Record that serving has asked for a read index."""
        if by_lease:
            self._ticks_left = LEASE_WANTED_TICKS
        elif self._raft.is_leader and not self._raft.voting_peers:
            self._ticks_left = max(self._ticks_left, SOLE_WANTED_TICKS)

    def tick(self, count: int) -> None:
        """Advance by `count` ticks."""
        self._ticks_left = max(self._ticks_left - count, 0)

    def show(self) -> None:
        """Publish the current lease if it has changed."""
        if self._ticks_left or self._shown is not NO_LEASE:
            raft = self._raft
            lease = raft.reads.by_lease_now(raft) if self._ticks_left else NO_LEASE
            if not lease.equals(self._shown):
                self._ring.post(lease.commit, lease.clock_ms, _expiry_word(lease))
            self._shown = lease


def _expiry_word(lease: PublishedLease) -> int:
    """The third word of the notice. It is 0, like an expired lease, if a horizon does not fit."""
    if not lease.horizon_ms:
        return lease.until_ms + (SOLE_VOTER if lease.is_sole else 0)
    span_ms = lease.horizon_ms - lease.clock_ms
    fits = 0 < span_ms < SOLE_VOTER // HORIZON_UNIT
    return lease.until_ms + span_ms * HORIZON_UNIT if fits else 0
