"""Treat progress on a very large message as a sign of life.

Messages are not split, so heartbeats and their replies queue behind a large one. A 64 MB entry
takes half a second at 1 Gbit/s. If that counted as silence, the followers would start an election,
the leader would step down, and its successor would start sending the same entry. So moving bytes
reset the timeouts. They never extend a lease or a promise, which needs a complete message.
"""

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._consensus.transport.peers import PeerLinks
from pyraft_fast._consensus.transport.receiver import Caller
from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.replication import on_partial_message


class Transfers:
    """Reports progress on a node's links to its core."""

    def __init__(self, raft: Raft, links: PeerLinks) -> None:
        self._raft = raft
        self._links = links
        self._seen: dict[str, tuple[int, int]] = {}  # (queued, moved) bytes at the last tick

    def on_partial(self, caller: Caller) -> None:
        """Report that part of a message has arrived from `caller`."""
        on_partial_message(self._raft, caller.nid, caller.incarnation)

    def tick(self) -> None:
        """Report the links that have sent part of a large message since the last tick."""
        for peer in self._raft.peers:
            nid = peer.nid
            queued = self._links.queued_bytes(nid)
            if not queued and not (self._seen and nid in self._seen):
                continue
            moved = self._links.moved_bytes(nid)
            was_queued, had_moved = self._seen.pop(nid, (0, 0))
            if was_queued >= thresholds.long_queue_bytes_min and moved > had_moved:
                on_partial_message(self._raft, nid, peer.incarnation)
            if queued:
                self._seen[nid] = (queued, moved)
