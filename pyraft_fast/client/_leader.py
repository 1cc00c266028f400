"""Decides whether a client sends machines' writes straight to the leader.

Only the leader runs such a write. A follower has to pass it on, and answers once it has applied the
result itself, which takes five more wake-ups. So the client keeps its own member for everything
else, and opens a second connection for these writes:

    reads, commands, blocking calls ──► the current member ─┐ if the leader fails
    machines' writes ─────────────────► the leader ◄────────┘

The leader is only a shortcut. Every node takes every write, so a stale address costs nothing but
time. Each handshake names the leader, and a client in use repeats it every 30 seconds.

A weak read level promises that a caller sees its own writes, which holds because its member has
applied them before it answers. The leader's answer may come before that. So once any connection has
had such a level, all writes stay with the current member.

A firewall may hide the leader, or its announced address may work only inside the cluster's network.
A write therefore waits only briefly for the connection, and after a failure we avoid that address
for a time that doubles.

Nothing here does I/O or reads a clock.
"""

from math import inf
from typing import Final

from pyraft_fast._config.address import Address
from pyraft_fast.read_level import LEASE, LINEARIZABLE

# How long a write waits for each step of a connection to the leader. If the leader is silent for
# this long later on, the client asks its own member whether another node leads by now.
LEADER_WAIT_SECONDS: Final = 0.5
LEADER_WAIT_FRACTION: Final = 0.125  # of the time that a write has left, if that is shorter
AVOID_SECONDS: Final = 20.0
AVOID_SECONDS_MAX: Final = 600.0
CURRENT_LEVELS: Final = (LINEARIZABLE, LEASE)  # these see every acknowledged write on any node


class KnownLeader:
    """A client's knowledge of one group's leader. Threads may share it."""

    def __init__(self) -> None:
        self.address: Address | None = None  # None while writes must go to the current member
        self.heard_at = -inf  # when a handshake has last named the leader
        self._has_weak_reads = False
        self._avoided: Address | None = None
        self._avoided_until = -inf
        self._avoid_seconds = AVOID_SECONDS

    def learn(self, leader: Address | None, member: Address, level: str, now: float) -> None:
        """Note that a handshake with `member` has named this leader and this read level."""
        self.heard_at = now
        if level not in CURRENT_LEVELS:
            self._has_weak_reads = True
        if member == self._avoided:  # it can be reached after all
            self._avoid_seconds = AVOID_SECONDS
        is_avoided = leader == self._avoided and now < self._avoided_until
        self.address = None if is_avoided else leader
        if self._has_weak_reads:  # tested last, since another thread may have just set it
            self.address = None

    def give_up(self, member: Address, now: float) -> bool:
        """Avoid `member` for a while if it is the leader, and return whether it was."""
        if member != self.address:
            return False
        self.address = None
        if member != self._avoided:
            self._avoided = member
            self._avoid_seconds = AVOID_SECONDS
        self._avoided_until = now + self._avoid_seconds
        self._avoid_seconds = min(2 * self._avoid_seconds, AVOID_SECONDS_MAX)
        return True
