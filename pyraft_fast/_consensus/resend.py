"""Decide when the serving process should resend batches that may not have reached the leader."""

import asyncio
from typing import Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._consensus.parent import ParentPipe
from pyraft_fast._consensus.transport.peers import PeerLinks
from pyraft_fast._raft.raft import Raft

WAIT_SECONDS: Final = 0.05  # after another node refused a batch of ours
WAIT_SECONDS_MAX: Final = 0.8  # the wait doubles up to this while refusals continue
UNSENT_BYTES_MAX: Final = 1 * MIB  # with more queued for the leader, copies would only pile up


class Resender:
    """Requests pending batches again, at once or after a backoff."""

    def __init__(
        self, raft: Raft, links: PeerLinks, serving: ParentPipe, loop: asyncio.AbstractEventLoop
    ) -> None:
        self._raft = raft
        self._links = links
        self._serving = serving
        self._loop = loop
        self._timer: asyncio.TimerHandle | None = None
        self._seconds = WAIT_SECONDS

    def now(self) -> None:
        """Request a resend, unless many bytes are still queued for the leader."""
        if self._links.queued_bytes(self._raft.leader) > UNSENT_BYTES_MAX:
            self.later()
        else:
            self._serving.resend()

    def later(self) -> None:
        """Request a resend after a backoff, because the leader refused a batch."""
        if self._timer is None:
            self._timer = self._loop.call_later(self._seconds, self._again)
            self._seconds = min(2 * self._seconds, WAIT_SECONDS_MAX)

    def reset_backoff(self) -> None:
        """Reset the backoff, because the leader or its willingness to accept has changed."""
        self._seconds = WAIT_SECONDS

    def close(self) -> None:
        """Cancel any scheduled resend."""
        if self._timer is not None:
            self._timer.cancel()

    def _again(self) -> None:
        self._timer = None
        self.now()
