"""Fetch a snapshot from another node when our serving process cannot apply an entry.

This happens after a program changes, if the log has commands that only other nodes can run. This
node asks each member in turn, starting with the leader, for a snapshot that includes the entry. The
member sends its newest snapshot or has one written. The transfer works like any other, and
publishing resumes after the snapshot.
"""

from __future__ import annotations

from typing import Protocol

from pyraft_fast._consensus.publisher import Publisher, SnapshotPlace
from pyraft_fast._consensus.transport.frames import FetchHeader, FrameType
from pyraft_fast._consensus.transport.snapshots import SnapshotFile, SnapshotSender
from pyraft_fast._native._wire import encode_frame
from pyraft_fast._raft.raft import Raft
from pyraft_fast._serialization import convert
from pyraft_fast.errors import StorageError


class FetchingHost(Protocol):
    """The parts of the driver that fetching needs."""

    raft: Raft
    publisher: Publisher
    sender: SnapshotSender
    snapshot: SnapshotFile | None

    def snapshot_place(self) -> SnapshotPlace: ...
    def send_frame(self, nid: str, frame: bytes) -> None: ...
    def want_snapshot(self) -> None: ...
    def wake(self) -> None: ...


class SnapshotFetcher:
    """This node's request for a snapshot, and other nodes' requests to it."""

    def __init__(self, driver: FetchingHost) -> None:
        self._driver = driver
        self._wanted = 0  # the index that the snapshot must include; 0 for none
        self._asked = 0  # attempts so far
        self._wanting: dict[str, int] = {}  # other nodes, with the entry that each needs

    @property
    def has(self) -> int:
        """The index up to which offered snapshots are of no use to this node."""
        commit = self._driver.raft.log.commit
        return min(commit, self._wanted - 1) if self._wanted else commit

    def want(self, index: int) -> None:
        """Request a snapshot that includes `index`. Each call tries the next member."""
        if index != self._wanted:
            self._wanted, self._asked = index, 0
        if self.arrived():
            return
        driver = self._driver
        me, leader = driver.raft.nid, driver.raft.leader
        nids = [member.nid for member in driver.raft.membership.members if member.nid != me]
        nids.sort(key=lambda nid: (nid != leader, nid))
        if nids:
            nid = nids[self._asked % len(nids)]
            self._asked += 1
            driver.send_frame(nid, encode_frame(FrameType.SNAPSHOT_WANTED, {"index": index}))

    def arrived(self) -> bool:
        """Resume publishing from our newest snapshot if it includes the wanted entry."""
        driver = self._driver
        place = driver.snapshot_place()
        if not 0 < self._wanted <= place.index:
            return False
        self._wanted = 0
        driver.publisher.go_back(place)
        driver.wake()
        return True

    def asked(self, nid: str, header: object) -> None:
        """Handle a request for a snapshot from node `nid`. Raises ProtocolError."""
        self._wanting[nid] = convert(header, FetchHeader, "a request for a snapshot").index
        self.serve()
        if self._wanting:
            self._driver.want_snapshot()

    def serve(self) -> None:
        """Send the newest snapshot to every waiting node for which it is recent enough."""
        newest = self._driver.snapshot
        for nid, index in list(self._wanting.items()):
            if newest is not None and newest.index >= index:
                del self._wanting[nid]
                try:
                    self._driver.sender.start(nid, newest)
                except StorageError:  # they ask again
                    return
