"""Fetch a snapshot from another node when our serving process cannot apply an entry.

This happens if the log has commands that only other nodes can run, if a replay has other results,
and in a repair. The serving process names a member to ask for a snapshot that includes the entry.
That member sends its newest snapshot or has one written. The transfer works like any other, and
publishing resumes after the snapshot.
"""

from collections.abc import Callable

from pyraft_fast._base.serialization import convert
from pyraft_fast._consensus.parts import MemberParts
from pyraft_fast._consensus.publisher import SnapshotPlace
from pyraft_fast._consensus.transport.frames import FetchHeader, FrameType
from pyraft_fast._consensus.transport.snapshots import SnapshotReceiver, SnapshotSender
from pyraft_fast._native._wire import encode_frame
from pyraft_fast.errors import StorageError


class SnapshotFetcher:
    """This node's request for a snapshot, and other nodes' requests to it."""

    def __init__(
        self,
        parts: MemberParts,
        sender: SnapshotSender,
        receiver: SnapshotReceiver,
        wake: Callable[[], None],
    ) -> None:
        self._raft = parts.raft
        self._serving = parts.serving
        self._publisher = parts.publisher
        self._links = parts.links
        self._newest = parts.newest_snapshot
        self._sender = sender
        self._receiver = receiver
        self._wake = wake

        self._wanted = 0  # the index that the snapshot must include; 0 for none
        self._delivered = 0  # the index of the last snapshot that was published
        self._repeated = 0  # the entry from which the log was published again
        self._wanting: dict[str, int] = {}  # other nodes, with the entry that each needs

    @property
    def has(self) -> int:
        """The index up to which offered snapshots are of no use to this node."""
        commit = self._raft.log.commit
        return min(commit, self._wanted - 1) if self._wanted else commit

    def want(self, index: int, nid: str) -> None:
        """Request a snapshot that includes `index` from `nid`; see `pipe.Fetch`.

        Requests are repeated until the serving process is done, but each is fulfilled only once.
        """
        is_own = nid == self._raft.nid
        if index <= self._delivered or (is_own and index == self._repeated):
            return
        self._wanted, self._repeated = index, 0
        if self.arrived():
            return
        if is_own:
            self._wanted, self._repeated = 0, index
            self._publisher.go_back(SnapshotPlace("", index - 1, 0))
            self._wake()
        elif not self._receiver.is_busy:  # a second sender would displace the first
            self._links.send(nid, [encode_frame(FrameType.SNAPSHOT_WANTED, {"index": index})])

    def arrived(self) -> bool:
        """Resume publishing from our newest snapshot if it includes the wanted entry."""
        place = self._newest.place
        if not 0 < self._wanted <= place.index:
            return False
        self._wanted, self._delivered = 0, place.index
        self._publisher.go_back(place)
        self._wake()
        return True

    def asked(self, nid: str, header: object) -> None:
        """Handle a request for a snapshot from node `nid`. Raises ProtocolError."""
        self._wanting[nid] = convert(header, FetchHeader, "a request for a snapshot").index
        self.serve()
        if self._wanting:
            self._serving.want_snapshot()

    def serve(self) -> None:
        """Send the newest snapshot to every waiting node for which it is recent enough."""
        newest = self._newest.file
        for nid, index in list(self._wanting.items()):
            if newest is not None and newest.index >= index:
                del self._wanting[nid]
                try:
                    self._sender.start(nid, newest)
                except StorageError:  # they ask again
                    return
