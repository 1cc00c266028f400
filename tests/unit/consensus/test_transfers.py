"""Snapshot transfers between two nodes resume where they stopped when the link breaks.

The sender, the receiver and the files are real. The link between them is a fake.
"""

import asyncio
import os
import threading
from collections.abc import Callable, Coroutine, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from pyraft_fast._consensus.transport import snapshots
from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.identity import Identity
from pyraft_fast._consensus.transport.snapshots import (
    CHUNKS_IN_FLIGHT_MAX,
    SnapshotFile,
    SnapshotOffer,
    SnapshotReceiver,
    SnapshotSender,
)
from pyraft_fast._native._wire import Frame, FrameReader
from pyraft_fast._storage.snapshot import Meta, snapshot_path, write_snapshot
from pyraft_fast.errors import ProtocolError
from tests.unit.raft.single import members

CHUNK = 1000  # bytes; small, so that there are many chunks
INDEX, TERM = 50, 3
MEMBERSHIP = members().encode()


@pytest.fixture(autouse=True)
def small_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "SNAPSHOT_CHUNK_BYTES", CHUNK)


def make_file(folder: Path, index: int = INDEX, items: int = 400) -> SnapshotFile:
    """A snapshot of node 1, of some twenty chunks."""
    folder.mkdir(exist_ok=True)
    path = snapshot_path(str(folder), "1", 100, index)
    meta = Meta(7, index, TERM, 100_000, MEMBERSHIP, {}, items)
    write_snapshot(path, meta, [(str(n), 0, f"{n:040d}", None) for n in range(items)])
    return SnapshotFile(path, index, TERM, 100_000, MEMBERSHIP)


class SenderAndReceiver:
    """The sender of node 1 and the receiver of node 2, joined by a link that can break.

    After `cut_after` chunks the link loses everything, which its ends notice some time later.
    `spoil` may change a frame in transit. Chunks are recorded as (offset, bytes) when sent and when
    received.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        folder.mkdir(exist_ok=True)
        self.pool = ThreadPoolExecutor(1)
        self.is_up = True
        self.is_losing = False
        self.mute_after = 1_000_000  # answers; then the receiver's own link is down
        self.cut_after = -1
        self.answers_max = 1_000_000  # answers beyond this many are held
        self.held: list[bytes] = []
        self.spoil: Callable[[bytearray], None] = lambda frame: None
        self.sent: list[tuple[int, int]] = []
        self.received: list[tuple[int, int]] = []
        self.states: list[tuple[str, int]] = []
        self.offers = self.answers = 0
        self.refused: list[str] = []
        self.ends: list[bool] = []
        self.installed: list[tuple[SnapshotOffer, str]] = []
        self.damaged: list[str] = []
        self.sender = SnapshotSender(
            self._host("1"), self._to_receiver, self.pool, self._end, self._found_damaged
        )
        self.start_receiver()

    def _host(self, nid: str) -> MagicMock:
        host = MagicMock()
        host.identity = Identity(7, nid, f"host{nid}:1", int(nid))
        return host

    def start_receiver(self) -> None:
        """Start node 2, which knows only what is in its folder."""
        self.receiver = SnapshotReceiver(
            self._host("2"), self._to_sender, self.pool, str(self.folder), self._done, self._commit
        )

    def _end(self, nid: str, ok: bool) -> None:
        self.ends.append(ok)

    def _done(self, nid: str, offer: SnapshotOffer, path: str) -> None:
        self.installed.append((offer, path))

    def _found_damaged(self, path: str, error: BaseException) -> None:
        self.damaged.append(path)

    def _commit(self) -> int:
        return max((offer.index for offer, _ in self.installed), default=0)

    def close(self) -> None:
        self.receiver.close()
        self.sender.stop_all()
        self.pool.shutdown()

    # The link. Frames arrive a turn of the loop after they were sent, or never.

    def heal(self, cut_after: int = -1) -> None:
        self.is_up = True
        self.is_losing = False
        self.cut_after = cut_after
        self.sender.link_up("2")

    def _to_receiver(self, nid: str, parts: Sequence[bytes]) -> bool:
        if self.is_up:
            frame = bytearray(b"".join(parts))
            self._note(frame)
            self.spoil(frame)
            asyncio.get_running_loop().call_soon(self._receive, bytes(frame))
        return self.is_up

    async def cut(self) -> None:
        """Report the link as down, once a window is lost and all that arrived is processed."""
        await until(lambda: self.is_losing)
        await until(lambda: self.answers == self.offers + len(self.received))
        window_end = self.states[-1][1] + CHUNKS_IN_FLIGHT_MAX * CHUNK
        await until(lambda: sum(self.sent[-1]) == window_end)
        await asyncio.sleep(0)  # lose what is in flight now; later it would be delivered
        self.is_up = False

    def _to_sender(self, nid: str, parts: Sequence[bytes]) -> bool:
        self.answers += 1
        if self.is_up and self.answers <= self.mute_after:
            asyncio.get_running_loop().call_soon(self._acknowledge, b"".join(parts))
        return self.is_up

    def _note(self, data: bytes | bytearray) -> None:
        for frame in _frames(data):
            if frame.type == FrameType.SNAPSHOT_CHUNK:
                self.sent.append((frame.header["offset"], len(frame.body)))

    def _receive(self, data: bytes) -> None:
        for frame in _frames(data):
            if self.is_losing:
                return
            if frame.type == FrameType.SNAPSHOT_OFFER:
                self.offers += 1
                self.receiver.offered("1", frame.header)
                continue
            try:
                self.receiver.chunk("1", frame)
            except ProtocolError as error:  # this cuts the link that carried it
                self.refused.append(str(error))
                self.is_losing = True
                return
            self.received.append((frame.header["offset"], len(frame.body)))
            if len(self.received) == self.cut_after:
                self.is_losing = True

    def answer(self) -> None:
        """Deliver the answers that were held."""
        held, self.held = self.held, []
        for data in held:
            self._acknowledge(data)

    def _acknowledge(self, data: bytes) -> None:
        if len(self.states) >= self.answers_max:
            self.held.append(data)
            return
        for frame in _frames(data):
            if not self.is_losing:
                self.states.append((frame.header["state"], frame.header["offset"]))
                self.sender.acknowledged("2", frame.header)


def _frames(data: bytes | bytearray) -> Iterator[Frame]:
    reader = FrameReader(1 << 20)
    reader.feed(data)
    return reader.frames()


async def until(condition: Callable[[], object]) -> None:
    async def wait() -> None:
        while not condition():
            await asyncio.sleep(0.001)

    await asyncio.wait_for(wait(), 20)


def run(
    folder: Path, test: Callable[[SenderAndReceiver, SnapshotFile], Coroutine[None, None, None]]
) -> None:
    """Run a test with a fresh pair and a snapshot of node 1."""

    async def main() -> None:
        pair = SenderAndReceiver(folder / "n2")
        try:
            await test(pair, make_file(folder / "n1"))
        finally:
            pair.close()

    asyncio.run(main())


def size_of(file: SnapshotFile) -> int:
    return Path(file.path).stat().st_size


def carried(chunks: list[tuple[int, int]]) -> int:
    return sum(count for _, count in chunks)


def check_installed(pair: SenderAndReceiver, file: SnapshotFile) -> None:
    """Check that the offered file was installed once, intact, under its name, and is alone."""
    ((offer, path),) = pair.installed
    assert offer.place == (file.index, TERM)
    assert Path(path).read_bytes() == Path(file.path).read_bytes()
    assert [str(found) for found in pair.folder.iterdir()] == [path]


def test_every_byte_is_sent_once_with_a_few_chunks_in_flight(tmp_path: Path) -> None:
    async def test(pair: SenderAndReceiver, file: SnapshotFile) -> None:
        pair.sender.start("2", file)
        await until(lambda: pair.ends)
        assert pair.ends == [True]
        size = size_of(file)
        assert size > 3 * CHUNKS_IN_FLIGHT_MAX * CHUNK
        assert [offset for offset, _ in pair.sent] == list(range(0, size, CHUNK))
        assert carried(pair.sent) == size
        check_installed(pair, file)

    run(tmp_path, test)


def test_a_receiver_that_does_not_answer_is_sent_a_window_and_no_more(tmp_path: Path) -> None:
    async def test(pair: SenderAndReceiver, file: SnapshotFile) -> None:
        pair.answers_max = 1  # the answer to the offer
        pair.sender.start("2", file)
        await until(lambda: len(pair.received) == CHUNKS_IN_FLIGHT_MAX)
        await until(lambda: len(pair.held) == CHUNKS_IN_FLIGHT_MAX)  # each was written
        assert len(pair.sent) == CHUNKS_IN_FLIGHT_MAX
        pair.answers_max = 1_000_000
        pair.answer()
        await until(lambda: pair.ends)
        check_installed(pair, file)

    run(tmp_path, test)


def test_a_transfer_cut_in_the_middle_goes_on_where_the_receiver_is(tmp_path: Path) -> None:
    async def test(pair: SenderAndReceiver, file: SnapshotFile) -> None:
        size = size_of(file)
        pair.cut_after = 7
        pair.sender.start("2", file)
        for arrived, cut_after in ((7, 12), (12, 13), (13, -1)):
            await pair.cut()
            assert len(pair.received) == arrived
            assert not pair.ends
            before = len(pair.sent)
            pair.heal(cut_after)
            await until(lambda n=before: len(pair.sent) > n)
            assert pair.sent[before][0] == arrived * CHUNK, "not from the beginning"
        await until(lambda: pair.ends)
        assert pair.ends == [True]
        assert [offset for offset, _ in pair.received] == list(range(0, size, CHUNK))
        lost = carried(pair.sent) - size
        assert 0 < lost <= 3 * CHUNKS_IN_FLIGHT_MAX * CHUNK, "what was in flight"
        check_installed(pair, file)

    run(tmp_path, test)


def test_a_receiver_that_starts_again_goes_on_with_what_is_on_its_disk(tmp_path: Path) -> None:
    async def test(pair: SenderAndReceiver, file: SnapshotFile) -> None:
        pair.cut_after = 9
        pair.sender.start("2", file)
        await pair.cut()
        pair.receiver.close()
        pair.start_receiver()
        before = len(pair.sent)
        pair.heal()
        await until(lambda: pair.ends)
        assert pair.sent[before][0] == 9 * CHUNK
        assert carried(pair.received) == size_of(file)
        check_installed(pair, file)

    run(tmp_path, test)


@pytest.mark.parametrize("answers", [0, 3])
def test_answers_that_were_lost_with_the_receivers_link_are_given_again(
    tmp_path: Path, answers: int
) -> None:
    """The sender's link stayed up, so it does not offer again, and would wait for ten seconds."""

    async def test(pair: SenderAndReceiver, file: SnapshotFile) -> None:
        pair.mute_after = answers
        pair.sender.start("2", file)
        await until(lambda: pair.answers > answers and len(pair.states) == answers)
        if answers:  # a window is then in flight, and its answers are lost
            window = CHUNKS_IN_FLIGHT_MAX * CHUNK
            await until(lambda: sum(pair.sent[-1]) == pair.states[-1][1] + window)
            await until(lambda: pair.answers == pair.offers + len(pair.sent))
        assert not pair.ends
        pair.mute_after = 1_000_000
        pair.receiver.link_up("3")
        pair.receiver.link_up("1")
        await until(lambda: pair.ends)
        assert pair.ends == [True]
        assert carried(pair.received) == size_of(file), "nothing is sent twice"
        check_installed(pair, file)

    run(tmp_path, test)


def test_another_snapshot_begins_at_its_beginning(tmp_path: Path) -> None:
    """Chunks received for an older snapshot are not reused."""

    async def test(pair: SenderAndReceiver, file: SnapshotFile) -> None:
        pair.cut_after = 5
        pair.sender.start("2", file)
        await pair.cut()
        pair.sender.stop_all()
        newer = make_file(tmp_path / "n1", INDEX + 1, items=500)
        before = len(pair.sent)
        pair.heal()
        pair.sender.start("2", newer)
        await until(lambda: pair.ends)
        assert pair.sent[before][0] == 0
        assert carried(pair.sent[before:]) == size_of(newer)
        check_installed(pair, newer)

    run(tmp_path, test)


def test_a_chunk_that_does_not_match_its_checksum_is_refused_and_asked_for_again(
    tmp_path: Path,
) -> None:
    async def test(pair: SenderAndReceiver, file: SnapshotFile) -> None:
        def spoil(frame: bytearray) -> None:
            if len(pair.sent) == 6:
                frame[-1] ^= 1

        pair.spoil = spoil
        pair.sender.start("2", file)
        await pair.cut()
        assert pair.refused == ["a snapshot chunk does not match its checksum"]
        assert len(pair.received) == 5
        assert not pair.installed
        pair.spoil = lambda frame: None
        before = len(pair.sent)
        pair.heal()
        await until(lambda: pair.ends)
        assert pair.ends == [True]
        assert pair.sent[before][0] == 5 * CHUNK
        check_installed(pair, file)

    run(tmp_path, test)


def test_a_file_that_rotted_where_it_lay_is_never_installed(tmp_path: Path) -> None:
    """Each chunk matches what was read, but the whole does not match what was written."""

    async def test(pair: SenderAndReceiver, file: SnapshotFile) -> None:
        path = Path(file.path)
        good = path.read_bytes()
        rotten = bytearray(good)
        rotten[len(good) // 2] ^= 1
        path.write_bytes(rotten)
        pair.sender.start("2", file)
        await until(lambda: pair.ends)
        assert pair.ends == [False]
        assert carried(pair.received) == len(good)
        assert pair.states[-1] == ("failed", 0)
        assert not pair.installed
        assert list(pair.folder.iterdir()) == []
        await until(lambda: pair.damaged == [file.path])
        path.write_bytes(good)
        before = len(pair.sent)
        pair.sender.start("2", file)
        await until(lambda: len(pair.ends) == 2)
        assert pair.ends[1]
        assert pair.sent[before][0] == 0
        check_installed(pair, file)

    run(tmp_path, test)


def held_check(
    monkeypatch: pytest.MonkeyPatch,
) -> tuple[threading.Event, threading.Event]:
    """Stall the check of a whole file: it sets the first event, and waits for the second."""
    began, may_end = threading.Event(), threading.Event()
    finish = snapshots.PartialSnapshot.finish

    def finish_later(partial: snapshots.PartialSnapshot) -> str:
        began.set()
        assert may_end.wait(20)
        return finish(partial)

    monkeypatch.setattr(snapshots.PartialSnapshot, "finish", finish_later)
    monkeypatch.setattr(snapshots, "CHECK_SECONDS", 0.01)
    return began, may_end


def test_a_receiver_that_verifies_a_large_file_is_not_taken_for_silent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    began, may_end = held_check(monkeypatch)

    async def test(pair: SenderAndReceiver, file: SnapshotFile) -> None:
        pair.sender.start("2", file)
        await until(began.is_set)
        all_of_it = ("more", size_of(file))
        (transfer,) = pair.sender._transfers.values()
        for _ in range(3):
            transfer.last_contact -= 2 * snapshots.SILENCE_SECONDS_MAX
            said = pair.states.count(all_of_it)
            await until(lambda n=said: pair.states.count(all_of_it) > n)
            pair.sender.tick()
        assert not pair.ends
        may_end.set()
        await until(lambda: pair.ends)
        assert pair.ends == [True]
        assert carried(pair.sent) == size_of(file), "once"
        check_installed(pair, file)

    try:
        run(tmp_path, test)
    finally:
        may_end.set()


def test_a_snapshot_that_is_offered_again_during_verification_is_not_sent_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    began, may_end = held_check(monkeypatch)

    async def test(pair: SenderAndReceiver, file: SnapshotFile) -> None:
        pair.sender.start("2", file)
        await until(began.is_set)
        pair.sender.link_up("2")
        await until(lambda: pair.offers == 2)
        may_end.set()
        await until(lambda: pair.states.count(("done", size_of(file))) == 2)
        await until(lambda: pair.ends)
        assert pair.ends == [True]
        assert carried(pair.sent) == size_of(file)
        check_installed(pair, file)

    try:
        run(tmp_path, test)
    finally:
        may_end.set()


def test_an_offer_without_a_membership_is_refused_before_anything_is_sent(tmp_path: Path) -> None:
    async def test(pair: SenderAndReceiver, file: SnapshotFile) -> None:
        offer = {"index": INDEX, "term": TERM, "time_ms": 1, "total_bytes": 9}
        for membership in (b"", b"\xc1", MEMBERSHIP[:-1]):
            with pytest.raises(ProtocolError):
                pair.receiver.offered("1", {**offer, "membership": membership})
        assert not pair.answers

    run(tmp_path, test)


def test_a_file_that_gets_shorter_ends_its_transfer(tmp_path: Path) -> None:
    """It ends with a log line that names the file, instead of hanging or retrying forever."""

    async def test(pair: SenderAndReceiver, file: SnapshotFile) -> None:
        pair.answers_max = 3
        pair.sender.start("2", file)
        await until(lambda: len(pair.held) == CHUNKS_IN_FLIGHT_MAX)
        os.truncate(file.path, (2 + CHUNKS_IN_FLIGHT_MAX) * CHUNK)
        pair.answers_max = 1_000_000
        pair.answer()
        await until(lambda: pair.ends)
        assert pair.ends == [False]
        (*_, (_, text)) = [call.args for call in pair.sender._host.log.call_args_list]
        assert f"{file.path} has shrunk to 6000 bytes" in text
        assert pair.damaged == [file.path]

    run(tmp_path, test)
