"""Finds the first entry, and the commands in it, whose results differ from another node's.

Running sums show only that something differs. The operator needs the command's name, and so does a
repair that suspends it. If node 2 agreed with us at entry 100 and differs at entry 140:

1. We ask it for the digests of entries 101 to 140. The first that differs from ours is 117.
2. We ask for entry 117 alone. That reply has the digests of its commands, and `pay` differs.

Later commands may differ only because they read what the first one stored, so they are not blamed.
The search may end without a name, since nodes keep only their recent digests.
"""

from collections.abc import Callable
from typing import Final

from pyraft_fast._commands.envelope import ONCE
from pyraft_fast._server.digests.comparer import (
    PAIRS_MAX,
    DigestReply,
    DigestRequest,
    PeerDigests,
    encode,
    first_difference,
)
from pyraft_fast._server.digests.running_digest import ENTRIES_MAX, RunningDigest

NAMES_SHOWN: Final = 10


class CulpritSearch:
    """Asks for the digests of a range of entries, and then for those of one entry's commands."""

    def __init__(
        self, running_digest: RunningDigest, send_note: Callable[[str, bytes], None]
    ) -> None:
        self._running_digest = running_digest
        self._send_note = send_note
        self.index = 0  # the first entry that is known to differ
        self.names: list[str] = []  # its commands that differ, in order

    def clear(self) -> None:
        """Forget the result."""
        self.index, self.names = 0, []

    def begin(self, nid: str, peer: PeerDigests) -> None:
        """Start or repeat the search with a node that differs.

        This does nothing if that node has another mode. The modes sample different entries, so the
        digests of single entries would differ even for the same data.
        """
        if peer.mode == self._running_digest.mode:
            self._ask(nid, min(peer.agreed + 1, peer.differs), peer.differs)

    def _ask(self, nid: str, low: int, high: int) -> None:
        self._send_note(nid, encode(DigestRequest(low, high)))

    def answer(self, nid: str, ask: DigestRequest) -> None:
        """Answer the request of another node's search."""
        details = self._running_digest.details(ask.low) if ask.low == ask.high else None
        commands = [] if details is None else list(details.digests)
        pairs = self._running_digest.between(ask.low, ask.high, PAIRS_MAX)
        self._send_note(nid, encode(DigestReply(ask.low, ask.high, pairs, commands)))

    def receive(self, nid: str, reply: DigestReply) -> None:
        """Narrow the search down with a reply, and ask the next question if there is one."""
        mine = self._running_digest.between(reply.low, reply.high, ENTRIES_MAX)
        index = first_difference(mine, reply.pairs)
        if not index:
            if len(reply.pairs) == PAIRS_MAX:  # the reply was full, so ask for the rest
                self._ask(nid, reply.pairs[-1][0] + 1, reply.high)
            return

        # Several nodes may reply, and questions are repeated. The earliest difference wins.
        is_earliest = not self.index or index < self.index
        lacks_names = index == self.index and not self.names
        if not (is_earliest or lacks_names):
            return

        self.index, self.names = index, []
        if reply.low != reply.high:
            self._ask(nid, index, index)
        elif (details := self._running_digest.details(index)) and reply.commands:
            theirs = set(reply.commands)
            commands = zip(details.names, details.digests, strict=True)
            self.names = [name for name, digest in commands if digest not in theirs]

    def describe(self, peers: list[PeerDigests]) -> str:
        """Say where these nodes began to differ, as exactly as it is known."""
        if self.names:
            return f"in entry {self.index}, {self.names[0]!r} had a different result"

        # The search has not found the command. Name all that ran in the remaining range.
        high = self.index or min(peer.differs for peer in peers)
        low = self.index or min(high, *(peer.agreed + 1 for peer in peers))
        where = f"entry {high}" if low == high else f"entries {low} to {high}"
        # ONCE is only the wrapper that makes a retry safe, so its name would not help the operator.
        names = [name for name in self._running_digest.names_between(low, high) if name != ONCE]
        more = f" and {len(names) - NAMES_SHOWN} more" if len(names) > NAMES_SHOWN else ""
        what = f"one of {', '.join(map(repr, names[:NAMES_SHOWN]))}{more}" if names else "a command"
        return f"in {where}, {what} had a different result"
