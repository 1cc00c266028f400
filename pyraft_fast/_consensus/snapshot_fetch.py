"""Fetch a snapshot from another node when our serving process cannot apply an entry.

This happens if the log has commands that only other nodes can run, if a replay has other results,
and in a repair. The serving process names a member to ask for a snapshot that includes the entry.
That member sends its newest snapshot or has one written. The transfer works like any other, and
publishing resumes after the snapshot.
"""

from typing import Protocol

from pyraft_fast._base.serialization import convert
from pyraft_fast._consensus.publisher import Publisher, SnapshotPlace
from pyraft_fast._consensus.transport.frames import FetchHeader, FrameType
from pyraft_fast._consensus.transport.snapshots import (
    SnapshotFile,
    SnapshotReceiver,
    SnapshotSender,
)
from pyraft_fast._native._wire import encode_frame
from pyraft_fast._raft.raft import Raft
from pyraft_fast.errors import StorageError


class FetchingHost(Protocol):
    """The parts of the driver that fetching needs."""

    raft: Raft
    publisher: Publisher
    sender: SnapshotSender
    receiver: SnapshotReceiver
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
        self._delivered = 0  # the index of the last snapshot that was published
        self._repeated = 0  # the entry from which the log was published again
        self._wanting: dict[str, int] = {}  # other nodes, with the entry that each needs

    @property
    def has(self) -> int:
        """The index up to which offered snapshots are of no use to this node."""
        commit = self._driver.raft.log.commit
        return min(commit, self._wanted - 1) if self._wanted else commit

    def want(self, index: int, nid: str) -> None:
        """Request a snapshot that includes `index` from `nid`; see `pipe.Fetch`.

        Requests are repeated until the serving process is done, but each is fulfilled only once.
        """
        driver, is_own = self._driver, nid == self._driver.raft.nid
        if index <= self._delivered or (is_own and index == self._repeated):
            return
        self._wanted, self._repeated = index, 0
        if self.arrived():
            return
        if is_own:
            self._wanted, self._repeated = 0, index
            driver.publisher.go_back(SnapshotPlace("", index - 1, 0))
            driver.wake()
        elif not driver.receiver.is_busy:  # a second sender would displace the first
            driver.send_frame(nid, encode_frame(FrameType.SNAPSHOT_WANTED, {"index": index}))

    def arrived(self) -> bool:
        """Resume publishing from our newest snapshot if it includes the wanted entry."""
        driver = self._driver
        place = driver.snapshot_place()
        if not 0 < self._wanted <= place.index:
            return False
        self._wanted, self._delivered = 0, place.index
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
