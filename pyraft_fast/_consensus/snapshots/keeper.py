"""Adopts and sends snapshots, and drops the files that they replace."""

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._consensus.parts import MemberParts
from pyraft_fast._consensus.snapshots.disk_space import DiskSpace
from pyraft_fast._consensus.snapshots.fetch import SnapshotFetcher
from pyraft_fast._consensus.snapshots.log_export import LogExport
from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.snapshots import (
    SnapshotFile,
    SnapshotOffer,
    SnapshotReceiver,
    SnapshotSender,
)
from pyraft_fast._native._wire import Frame, Message
from pyraft_fast._raft.membership import Membership
from pyraft_fast._raft.messages import MessageKind
from pyraft_fast.errors import ProtocolError, StorageError

SEND_AGAIN_SECONDS: Final = 2.0  # the pause after a failed transfer


class SnapshotKeeper:
    """Sees to it that every entry stays available, from either the log or the newest snapshot.

    Loop thread only. `wake` schedules a turn of the driver.
    """

    def __init__(self, parts: MemberParts, wake: Callable[[], None]) -> None:
        host, send, disk = parts.host, parts.links.send, parts.system.disk
        self._raft = parts.raft
        self._serving = parts.serving
        self._publisher = parts.publisher
        self._links = parts.links
        self._wal = parts.wal
        self._writer = parts.writer
        self._newest = parts.newest_snapshot
        self._history = parts.history
        self._log = host.log
        self._wake = wake
        self._loop = asyncio.get_running_loop()

        self._sender = SnapshotSender(
            host, send, parts.pool, self._transfer_ended, self._newest.damage_found, disk
        )
        self._receiver = SnapshotReceiver(
            host, send, parts.pool, parts.folder, self._received, lambda: self.fetcher.has, disk
        )
        self.fetcher: SnapshotFetcher = SnapshotFetcher(parts, self._sender, self._receiver, wake)
        self.disk_space = DiskSpace(parts, self._receiver, self.drop_old_files, wake)
        self.log_export = LogExport(self._raft.log, self._loop.time)

    # A new snapshot

    def taken(self, path: str, index: int, term: int) -> None:
        """Adopt the snapshot at `index` that the serving process has written.

        It must match our log, and be no older than the one we have. One of the same index counts,
        or both would be kept: ours, and the newest by its name.
        """
        if index >= self._newest.place.index and self._raft.log.term(index) == term:
            membership = self._raft.log.membership_at(index).encode()
            self._newest.replace(SnapshotFile(path, index, term, self._raft.clock_ms, membership))
            self._log(logging.INFO, f"snapshot of index {index} taken: {path}")
            self.fetcher.serve()
            self.disk_space.snapshot_taken(index)
        self.drop_old_files()

    def _received(self, nid: str, offer: SnapshotOffer, path: str) -> None:
        """Show the core a snapshot that `nid` has sent, and adopt it if it is committed then."""
        known = self._newest.place.index
        if offer.index > self._raft.log.commit:
            self._log(logging.INFO, f"snapshot of index {offer.index} received from {nid}")
            self._raft.step(_arrived(offer, nid, self._raft.nid))
            self._wake()
        if known < offer.index <= self._raft.log.commit:  # a leader installs no snapshot
            self._newest.replace(SnapshotFile.of(path, offer))
            self.fetcher.arrived()
        self._prune()

    # Retention

    def drop_old_files(self, purged: int = 0) -> None:
        """Retire what the newest snapshot replaces: older ones, and all but a tail of the log.

        The entries up to `purged` stay only for a reader that needs them now.
        """
        snapshot = self._newest.intact
        if snapshot is not None:
            self._raft.compact(self._keep_from(snapshot.index, purged) - 1)
            self._writer.compact(self._raft.log.first)  # the core may not have heard of the commit
            self._end_useless_transfers()
        self._prune()

    def _keep_from(self, index: int, purged: int) -> int:
        """The first entry to keep for peers that lag a little or are receiving a snapshot."""
        lowest = max(
            index + 1 - thresholds.tail_entries,
            self._wal.begin_of_last(self.disk_space.tail_bytes, index),
            purged + 1,
        )

        # Keep more for peers that are up, but not without limit, or one slow peer could fill the
        # disk. A peer that falls behind `floor` needs a snapshot.
        floor = self._wal.begin_of_last(self.disk_space.tail_bytes_max, index)
        for nid, progress in self._raft.progress.items():
            if self._links.is_up(nid):
                lowest = min(lowest, progress.match + 1)
        for sent in self._sender.indexes():
            lowest = min(lowest, sent + 1)

        stable = self._raft.log.stable + 1
        return max(1, min(stable, max(self.log_export.keep_from(lowest), floor)))

    def _prune(self) -> None:
        """Retire older snapshots, except one that the serving process is about to load."""
        spared = self._publisher.named, self._newest.place.path
        self._receiver.prune(self.disk_space.snapshots_kept, self._history.files, *spared)

    # Transfers

    def send(self, nid: str) -> None:
        """Send the newest snapshot to a follower whose next entry has left the log."""
        snapshot = self._newest.intact
        if snapshot is None:
            self._log(logging.WARNING, f"node {nid} needs a snapshot, and there is none yet")
            self._serving.want_snapshot()
            self._transfer_ended(nid, False)
            return
        try:
            self._sender.start(nid, snapshot, needs_log=True)
        except StorageError as error:
            self._newest.damage_found(snapshot.path, error)
            self._transfer_ended(nid, False)

    def _transfer_ended(self, nid: str, ok: bool) -> None:
        """Report the outcome to the core. Failures are delayed, because it retries at once."""
        if ok:
            self._report_transfer(nid, ok)
        else:
            self._loop.call_later(SEND_AGAIN_SECONDS, self._report_transfer, nid, ok)

    def _report_transfer(self, nid: str, ok: bool) -> None:
        self._raft.snapshot_sent(nid, ok)
        self._wake()

    def peer_frame(self, nid: str, frame: Frame) -> None:
        """Handle a frame about snapshots. Raises ProtocolError, also for any other frame."""
        match frame.type:
            case FrameType.SNAPSHOT_OFFER:
                self._receiver.offered(nid, frame.header)
            case FrameType.SNAPSHOT_CHUNK:
                self._receiver.chunk(nid, frame)
            case FrameType.SNAPSHOT_ACK:
                self._sender.acknowledged(nid, frame.header)
            case FrameType.SNAPSHOT_WANTED:
                self.fetcher.asked(nid, frame.header)
            case _:
                raise ProtocolError(f"unexpected frame of type {frame.type}")

    def link_up(self, nid: str) -> None:
        """Resume a transfer to or from `nid`."""
        self._sender.link_up(nid)
        self._receiver.link_up(nid)

    def check_transfers(self) -> None:
        """End the transfers that are silent or of no use. Call this once a second."""
        self._sender.tick()
        self._end_useless_transfers()

    def _end_useless_transfers(self) -> None:
        """A snapshot helps a member to catch up only if this leader can send the log behind it."""
        for nid, index in self._sender.catching_up().items():
            if not self._raft.is_leader or nid not in self._raft.progress:
                self._sender.abort(nid, "this node is not its leader any more")
            elif index + 1 < self._raft.log.first:
                self._sender.abort(
                    nid,
                    "the log behind it grew too large to keep, so the transfer starts over. The "
                    "link must be faster than the writes, and this node's disk needs room for them",
                )

    def close(self) -> None:
        """Stop all transfers."""
        self._sender.stop_all()
        self._receiver.close()

    def describe(self) -> dict[str, object]:
        """The figures for INFO."""
        return {
            "snapshot_index": self._newest.place.index,
            "history": self._history.describe(),
            "is_disk_full": self.disk_space.holds_up_log,
            "lacks_room": self._receiver.lacks_room,
            "sending": self._sender.describe(),
            "receiving": self._receiver.describe(),
        }


def _arrived(offer: SnapshotOffer, nid: str, to_nid: str) -> Message:
    """The message that tells the core that a received snapshot is on disk."""
    return Message(
        MessageKind.SNAPSHOT,
        nid,
        to_nid,
        0,
        index=offer.index,
        log_term=offer.term,
        clock_ms=offer.time_ms,
        membership=Membership.decode(offer.membership),
    )
