"""Publish the leader's lease in shared memory, so that lease reads need no round trip.

While clients use lease reads, the lease is refreshed in every turn before any message leaves the
node. So no other node can learn of a commit that the published lease does not cover, or of a vote,
transfer or membership that ends it (`core.leases`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyraft_fast.core.raft import Raft
from pyraft_fast.core.reads import NO_LEASE

WANTED_TICKS: Final = 1000  # how long to keep publishing after a lease read came through the pipe


class LeaseNotice:
    """The lease as the serving process sees it. `post` writes it to shared memory."""

    def __init__(self, raft: Raft, post: Callable[[int, int, int], None]) -> None:
        self._raft = raft
        self._post = post
        self._ticks_left = 0
        self._shown = NO_LEASE

    @property
    def is_wanted(self) -> bool:
        """Whether there was a lease read recently."""
        return self._ticks_left > 0

    def want(self) -> None:
        """Record a lease read."""
        self._ticks_left = WANTED_TICKS

    def tick(self, count: int) -> None:
        """Advance by `count` ticks."""
        self._ticks_left = max(self._ticks_left - count, 0)

    def show(self) -> None:
        """Publish the current lease if it has changed."""
        if self._ticks_left or self._shown is not NO_LEASE:
            raft = self._raft
            lease = raft.reads.by_lease_now(raft) if self._ticks_left else NO_LEASE
            if lease != self._shown:
                self._post(*lease)
            self._shown = lease
