"""Resumable transfer of snapshot files between nodes.

The sender offers its newest snapshot, and the receiver replies with how many of its bytes it
already has. Chunks follow from there, a few at a time, each with its offset and a checksum. A lost
link costs at most the chunks in flight.

The whole file is verified before it gets its final name. That takes seconds for a large one, so the
receiver sends keepalives meanwhile. The core decides what to do with the result. Chunks are read,
written and verified in a separate thread, which delays neither heartbeats nor the log.
"""

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Final

from msgspec import Struct
from msgspec.structs import asdict

from pyraft_fast._base.limits import SNAPSHOT_CHUNK_BYTES
from pyraft_fast._base.serialization import Unsigned, convert
from pyraft_fast._consensus.tasks import spawn
from pyraft_fast._consensus.throttled_log import ThrottledLog
from pyraft_fast._consensus.transport.frames import FrameType, Offset, SnapshotAck, SnapshotChunk
from pyraft_fast._consensus.transport.identity import PeerHost
from pyraft_fast._consensus.transport.transfer_progress import TransferProgress
from pyraft_fast._native import _entry
from pyraft_fast._native._wire import Frame, encode_frame
from pyraft_fast._raft.membership import Membership
from pyraft_fast._storage.disk import FULL, OS_DISK, Disk, failed, failing
from pyraft_fast._storage.history import HistoryFiles
from pyraft_fast._storage.snapshot import Meta, PartialSnapshot, prune, verify_snapshot
from pyraft_fast.errors import DamagedFile, ProtocolError, StorageError

CHUNKS_IN_FLIGHT_MAX: Final = 4
SILENCE_SECONDS_MAX: Final = 10.0  # a transfer is aborted after this long without an ack
CHECK_SECONDS: Final = 2.0  # between keepalives while a file is verified
SAME_TROUBLE_SECONDS: Final = 60.0  # before the same failure is logged again


@dataclass(frozen=True)
class SnapshotFile:
    """A finished snapshot on this node's disk; `membership` is encoded."""

    path: str
    index: int
    term: int
    time_ms: int
    membership: bytes

    @classmethod
    def of(cls, path: str, head: Meta | SnapshotOffer) -> SnapshotFile:
        """The file at `path`, as its header or its sender describes it."""
        return cls(path, head.index, head.term, head.time_ms, head.membership)


class SnapshotOffer(Struct, frozen=True):
    """What identifies a snapshot in transfer; chunks and acknowledgements repeat index and term."""

    index: Unsigned
    term: Unsigned
    time_ms: Unsigned
    total_bytes: Offset
    membership: bytes

    @property
    def place(self) -> tuple[int, int]:
        """Index and term."""
        return self.index, self.term

    @property
    def key(self) -> tuple[int, int, int]:
        """Equal keys mean the same bytes."""
        return self.index, self.term, self.total_bytes


SendFrame = Callable[[str, list[bytes]], bool]


class _Transfer:
    """One snapshot on its way to one node."""

    def __init__(
        self,
        nid: str,
        disk: Disk,
        fd: int,
        path: str,
        offer: SnapshotOffer,
        progress: TransferProgress,
        needs_log: bool,
    ) -> None:
        self._disk = disk
        self.nid = nid
        self.fd = fd
        self.path = path
        self.offer = offer
        self.progress = progress
        self.needs_log = needs_log  # False if the receiver has the log, and only wants other data
        self.acked = -1  # bytes the receiver said it has; -1 before its first answer
        self.sent = 0
        self.is_reading = False
        self.is_over = False
        self.last_contact = asyncio.get_running_loop().time()

    def close(self) -> None:
        """End the transfer. If a read is in progress, its completion closes the file."""
        if not self.is_over:
            self.is_over = True
            if not self.is_reading:
                self._disk.close(self.fd)


class SnapshotSender:
    """Sends snapshots to the nodes that the core names.

    `on_end(nid, ok)` reports each outcome, and `on_damage(path, error)` a local file that is
    damaged or unreadable.
    """

    def __init__(
        self,
        host: PeerHost,
        send: SendFrame,
        pool: ThreadPoolExecutor,
        on_end: Callable[[str, bool], None],
        on_damage: Callable[[str, BaseException], None],
        disk: Disk = OS_DISK,
    ) -> None:
        self._disk = disk
        self._host = host
        self._send = send
        self._pool = pool
        self._on_end = on_end
        self._on_damage = on_damage
        self._verified = ""  # path of the file that was verified last
        self._trouble = ThrottledLog(host.log, SAME_TROUBLE_SECONDS)
        self._transfers: dict[str, _Transfer] = {}

    def indexes(self) -> list[int]:
        """The indexes of the snapshots being sent. The entries after them will be needed."""
        return [transfer.offer.index for transfer in self._transfers.values()]

    def catching_up(self) -> dict[str, int]:
        """The receivers that lack the log, with the indexes of their snapshots."""
        transfers = self._transfers.values()
        return {transfer.nid: transfer.offer.index for transfer in transfers if transfer.needs_log}

    def describe(self) -> list[str]:
        """The progress of each transfer."""
        return [transfer.progress.describe() for transfer in self._transfers.values()]

    def abort(self, nid: str, why: str) -> None:
        """End the transfer to `nid` as failed."""
        self._end(nid, False, why)

    def start(self, nid: str, snapshot: SnapshotFile, needs_log: bool = False) -> None:
        """Begin to send `snapshot` to `nid`, unless a transfer to it is under way.

        Raises StorageError when the file cannot be read.
        """
        if nid in self._transfers:
            return

        with failing("open", snapshot.path):
            fd = self._disk.open(snapshot.path)
        try:
            size_bytes = self._disk.size(fd)
        except OSError as error:
            self._disk.close(fd)
            raise failed("read", snapshot.path, error) from error

        offer = SnapshotOffer(
            snapshot.index, snapshot.term, snapshot.time_ms, size_bytes, snapshot.membership
        )
        progress = TransferProgress(f"sending a snapshot to node {nid}", size_bytes, self._host.log)
        self._transfers[nid] = _Transfer(
            nid, self._disk, fd, snapshot.path, offer, progress, needs_log
        )
        self._host.log(
            logging.INFO,
            f"sending the snapshot of index {offer.index} ({offer.total_bytes} bytes) to {nid}",
        )
        self._offer(self._transfers[nid])

    def link_up(self, nid: str) -> None:
        """Repeat the offer on a new link, so that the transfer resumes."""
        transfer = self._transfers.get(nid)
        if transfer is not None:
            transfer.last_contact = asyncio.get_running_loop().time()
            self._offer(transfer)

    def tick(self) -> None:
        """Abort transfers whose receiver is silent. The core will request them again."""
        now = asyncio.get_running_loop().time()
        for nid, transfer in list(self._transfers.items()):
            if now - transfer.last_contact > SILENCE_SECONDS_MAX:
                self._end(nid, False, "no answer")

    def stop_all(self) -> None:
        """Abort all transfers without reporting them."""
        for transfer in self._transfers.values():
            transfer.close()
        self._transfers.clear()

    def acknowledged(self, nid: str, header: object) -> None:
        """Handle an acknowledgement. Raises ProtocolError."""
        ack = convert(header, SnapshotAck, "a snapshot acknowledgement")
        offset, state = ack.offset, ack.state
        transfer = self._transfers.get(nid)
        if transfer is None or (ack.index, ack.term) != transfer.offer.place:
            return

        transfer.last_contact = asyncio.get_running_loop().time()
        if state == "done":
            self._end(nid, True, "done")
        elif state == "failed":
            self._end(nid, False, ack.reason)
            self._verify(transfer.path)
        elif offset > transfer.offer.total_bytes:
            raise ProtocolError("a snapshot acknowledgement lies past the end")
        else:
            if state == "resume":
                transfer.sent = offset
            elif transfer.acked < 0:
                return  # stale: the answer to the latest offer will say where to resume
            transfer.acked = offset
            transfer.progress.advance(offset)
            self._pump(transfer)

    def _offer(self, transfer: _Transfer) -> None:
        transfer.acked = -1
        self._send(transfer.nid, [encode_frame(FrameType.SNAPSHOT_OFFER, asdict(transfer.offer))])

    def _pump(self, transfer: _Transfer) -> None:
        window_end = transfer.acked + CHUNKS_IN_FLIGHT_MAX * SNAPSHOT_CHUNK_BYTES
        wanted = transfer.sent < min(window_end, transfer.offer.total_bytes)
        if wanted and not transfer.is_reading and not transfer.is_over:
            transfer.is_reading = True
            loop = asyncio.get_running_loop()
            read = loop.run_in_executor(
                self._pool, _read_chunk, self._disk, transfer.fd, transfer.path, transfer.sent
            )
            read.add_done_callback(lambda chunk: self._chunk_read(transfer, chunk))

    def _chunk_read(self, transfer: _Transfer, chunk: asyncio.Future[tuple[int, bytes]]) -> None:
        transfer.is_reading = False
        if transfer.is_over:
            self._disk.close(transfer.fd)
            return
        if chunk.cancelled():
            return

        error = chunk.exception()
        if error is not None:
            self._end(transfer.nid, False, str(error))
            self._on_damage(transfer.path, error)
            return

        offset, data = chunk.result()
        if offset == transfer.sent and transfer.acked >= 0:
            header = asdict(SnapshotChunk(*transfer.offer.place, offset, _entry.crc32c(data)))
            frame = encode_frame(FrameType.SNAPSHOT_CHUNK, header, len(data))
            if not self._send(transfer.nid, [frame, data]):
                return  # link_up offers again
            transfer.sent += len(data)
        if transfer.acked >= 0:
            self._pump(transfer)

    def _verify(self, path: str) -> None:
        """Check, once per file, whether a snapshot that a receiver rejected is damaged here."""
        if path != self._verified:
            self._verified = path
            loop = asyncio.get_running_loop()
            job = loop.run_in_executor(self._pool, verify_snapshot, path, self._disk)
            job.add_done_callback(lambda done: self._on_verified(path, done))

    def _on_verified(self, path: str, job: asyncio.Future[Meta]) -> None:
        error = None if job.cancelled() else job.exception()
        if error is not None:
            self._on_damage(path, error)

    def _end(self, nid: str, ok: bool, text: str) -> None:
        transfer = self._transfers.pop(nid, None)
        if transfer is None:
            return
        transfer.close()
        if ok:
            self._host.log(logging.INFO, f"snapshot of index {transfer.offer.index} to {nid}: done")
        else:
            self._trouble.log(logging.WARNING, f"the snapshot for {nid} was not delivered: {text}")
        self._on_end(nid, ok)


def _read_chunk(disk: Disk, fd: int, path: str, offset: int) -> tuple[int, bytes]:
    with failing("read", path):
        data = disk.pread(fd, SNAPSHOT_CHUNK_BYTES, offset)
    if not data:
        raise DamagedFile(f"{path} has shrunk to {offset} bytes")
    return offset, data


class SnapshotReceiver:
    """Receives one snapshot at a time; hands a verified one to `on_done(sender, offer, path)`.

    `commit` tells up to which index this node has everything.
    """

    def __init__(
        self,
        host: PeerHost,
        send: SendFrame,
        pool: ThreadPoolExecutor,
        folder: str,
        on_done: Callable[[str, SnapshotOffer, str], None],
        commit: Callable[[], int],
        disk: Disk = OS_DISK,
    ) -> None:
        self._disk = disk
        self._host = host
        self._send = send
        self._pool = pool
        self._folder = folder
        self._on_done = on_done
        self._commit = commit
        self._trouble = ThrottledLog(host.log, SAME_TROUBLE_SECONDS)
        self._offer: SnapshotOffer | None = None
        self._partial: PartialSnapshot | None = None
        self._progress: TransferProgress | None = None
        # The latest acknowledgement and its recipient.
        self._answer: tuple[str, bytes] | None = None
        self._answered_at = 0.0
        self._unfit_index = 0  # of the last snapshot, if the disk had no room for it
        self._work: asyncio.Queue[tuple[str, SnapshotOffer, int, bytes]] = asyncio.Queue()
        self._task = spawn(self._run(), host.crash)

    @property
    def is_busy(self) -> bool:
        """Whether a transfer is making progress."""
        silence = asyncio.get_running_loop().time() - self._answered_at
        return self._partial is not None and silence < 2 * CHECK_SECONDS

    @property
    def lacks_room(self) -> bool:
        """Whether this node needs a snapshot that does not fit on its disk."""
        return self._unfit_index > self._commit()

    def describe(self) -> str:
        """The progress of the transfer, or "" if there is none or its sender has given up."""
        silence = asyncio.get_running_loop().time() - self._answered_at
        if self._partial is None or self._progress is None or silence > SILENCE_SECONDS_MAX:
            return ""
        return self._progress.describe()

    def close(self) -> None:
        """Stop receiving. The partial file stays on disk, so the transfer can resume."""
        self._task.cancel()

    def link_up(self, nid: str) -> None:
        """Repeat the last acknowledgement, which may have been lost with the old link."""
        if self._answer is not None and self._answer[0] == nid:
            self._send(nid, [self._answer[1]])

    def prune(self, kept: int, history: HistoryFiles, *besides: str) -> None:
        """Retire all but the newest `kept` snapshots, and delete older partial ones.

        The paths in `besides` are also kept.
        """
        nid = self._host.identity.nid
        pruning = asyncio.get_running_loop().run_in_executor(
            self._pool, prune, self._folder, nid, besides, kept, self._disk, history
        )
        pruning.add_done_callback(self._pruned)

    def _pruned(self, pruning: asyncio.Future[list[str]]) -> None:
        error = None if pruning.cancelled() else pruning.exception()
        if error is not None:
            self._host.log(logging.WARNING, f"could not delete older snapshots: {error}")

    def offered(self, nid: str, header: object) -> None:
        """Handle an offer from `nid`. Raises ProtocolError."""
        offer = convert(header, SnapshotOffer, "a snapshot offer")
        Membership.decode(offer.membership)  # validate it while the offer can still be refused
        if self._has(offer):
            self._acknowledge(nid, offer, offer.total_bytes, "done")
            return
        if self._work.qsize() > 4 * CHUNKS_IN_FLIGHT_MAX:
            raise ProtocolError("more snapshot offers than answers")
        self._work.put_nowait((nid, offer, -1, b""))

    def chunk(self, nid: str, frame: Frame) -> None:
        """Handle a chunk from `nid`. Raises ProtocolError."""
        chunk = convert(frame.header, SnapshotChunk, "a snapshot chunk")
        if len(frame.body) > SNAPSHOT_CHUNK_BYTES or self._work.qsize() > 4 * CHUNKS_IN_FLIGHT_MAX:
            raise ProtocolError("more snapshot chunks than agreed")
        if _entry.crc32c(frame.body) != chunk.crc:
            raise ProtocolError("a snapshot chunk does not match its checksum")
        offer = self._offer
        if offer is not None and (chunk.index, chunk.term) == offer.place:
            self._work.put_nowait((nid, offer, chunk.offset, bytes(frame.body)))

    async def _run(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            nid, offer, offset, data = await self._work.get()
            try:
                if offset < 0:
                    await self._begin(nid, offer)
                elif self._partial is not None and offer == self._offer:
                    partial = self._partial
                    fits = await loop.run_in_executor(self._pool, partial.write, offset, data)
                    state = "more" if fits else "resume"
                    await self._advance(nid, offer, partial, state)
            except DamagedFile as error:
                self._forget()
                self._fail(nid, offer, error)
            except StorageError as error:
                self._unfit_index = offer.index if error.errno in FULL else 0
                self._keep()
                self._fail(nid, offer, error)

    def _has(self, offer: SnapshotOffer) -> bool:
        return offer.index <= self._commit()

    async def _begin(self, nid: str, offer: SnapshotOffer) -> None:
        if self._has(offer):  # it was verified while this offer waited
            self._acknowledge(nid, offer, offer.total_bytes, "done")
            return

        loop = asyncio.get_running_loop()
        if self._partial is None or self._offer is None or self._offer.key != offer.key:
            self._forget()
            self._partial = await loop.run_in_executor(
                self._pool,
                PartialSnapshot,
                self._folder,
                self._host.identity.nid,
                offer.index,
                offer.term,
                offer.total_bytes,
                self._disk,
            )
            self._host.log(
                logging.INFO,
                f"receiving the snapshot of index {offer.index} ({offer.total_bytes} bytes) "
                f"from {nid}",
            )

        self._offer, self._unfit_index = offer, 0
        title = f"receiving a snapshot from node {nid}"
        self._progress = TransferProgress(title, offer.total_bytes, self._host.log)
        await self._advance(nid, offer, self._partial, "resume")

    async def _advance(
        self, nid: str, offer: SnapshotOffer, partial: PartialSnapshot, state: str
    ) -> None:
        if self._progress is not None:
            self._progress.advance(partial.offset)
        if partial.offset < offer.total_bytes:
            self._acknowledge(nid, offer, partial.offset, state)
            return
        finishing = asyncio.get_running_loop().run_in_executor(self._pool, partial.finish)
        while not (await asyncio.wait([finishing], timeout=CHECK_SECONDS))[0]:
            self._acknowledge(nid, offer, offer.total_bytes, "more")
        path = finishing.result()
        self._partial = self._offer = None
        self._acknowledge(nid, offer, offer.total_bytes, "done")
        self._on_done(nid, offer, path)

    def _forget(self) -> None:
        if self._partial is not None:
            self._partial.discard()
        self._partial = self._offer = None

    def _keep(self) -> None:
        if self._partial is not None:
            self._partial.close()
        self._partial = self._offer = None

    def _acknowledge(
        self, nid: str, offer: SnapshotOffer, offset: int, state: str, reason: str = ""
    ) -> None:
        header = asdict(SnapshotAck(*offer.place, offset, state, reason))
        self._answer = (nid, encode_frame(FrameType.SNAPSHOT_ACK, header))
        self._answered_at = asyncio.get_running_loop().time()
        self._send(nid, [self._answer[1]])

    def _fail(self, nid: str, offer: SnapshotOffer, error: Exception) -> None:
        self._trouble.log(logging.WARNING, f"the snapshot from {nid} cannot be stored: {error}")
        self._acknowledge(nid, offer, 0, "failed", str(error))
