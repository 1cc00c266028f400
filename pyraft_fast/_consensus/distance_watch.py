"""Warns when a follower is too far away to read under a loan, and names the setting that helps.

A loan must last from the follower's request until the next loan arrives, which is a round trip plus
a heartbeat interval. The holder uses two thirds of a loan, and the leader's lease may already be
that old when it lends. So the lease must be two and a half times that long.
"""

import logging
from collections.abc import Callable
from typing import Final

from pyraft_fast._raft.loans import LOAN_MS_MAX
from pyraft_fast._raft.progress import Progress
from pyraft_fast._raft.raft import Raft

CHECKS: Final = 3  # in a row, so that a stall is not taken for distance


class DistanceWatch:
    """Call `check` every second. A leader warns once about each follower."""

    def __init__(self, raft: Raft, log: Callable[[int, str], None]) -> None:
        self._raft = raft
        self._log = log
        self._counts: dict[str, int] = {}

    def check(self) -> None:
        """Count the followers that lack loans because of their distance."""
        far = [peer for peer in self._raft.voting_peers if self._is_far(peer)]
        self._counts = {peer.nid: self._counts.get(peer.nid, 0) + 1 for peer in far}
        for peer in far:
            if self._counts[peer.nid] == CHECKS:
                self._log(
                    logging.WARNING,
                    f"node {peer.nid} is {peer.round_trip_ms} ms away, so its lease reads have to "
                    f"ask the leader; {self._advice(peer)}",
                )

    def _renewal_ms(self, peer: Progress) -> int:
        config = self._raft.config
        return peer.round_trip_ms + config.heartbeat_ticks * config.tick_ms

    def _is_far(self, peer: Progress) -> bool:
        lease_ms = min(self._raft.config.lease_ms, peer.lease_ms or self._raft.config.lease_ms)
        renewal_ms = self._renewal_ms(peer)
        return peer.lacks_loan and (2.5 * renewal_ms > lease_ms or 1.5 * renewal_ms > LOAN_MS_MAX)

    def _advice(self, peer: Progress) -> str:
        renewal_ms = self._renewal_ms(peer)
        if 1.5 * renewal_ms > LOAN_MS_MAX:
            return f"that plus --heartbeat-ms must stay below {LOAN_MS_MAX * 2 // 3} ms"
        timeout_ms = (int(2.5 * renewal_ms / 0.8) + 30) // 100 * 100 + 100  # see `lease_ms`
        return f"give all nodes --election-ms {timeout_ms} or more"
