"""The log writer syncs once per group, keeps order, separates index runs and reports errors."""

import asyncio
import contextlib
import errno
import os
import threading
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import ClassVar, cast

import pytest

from pyraft_fast._consensus.event_loop import LoopPoller
from pyraft_fast._consensus.log import writer
from pyraft_fast._consensus.log.opening import open_wal
from pyraft_fast._consensus.log.wal import Wal
from pyraft_fast._consensus.log.writer import (
    ALWAYS,
    EVERYSEC,
    NEVER,
    AfterJob,
    CallJob,
    LogWriter,
    WriteJob,
)
from pyraft_fast._consensus.system import OS, ConsensusSystem
from pyraft_fast._native._entry import KIND_COMMANDS, seal
from pyraft_fast._native._wal_writer import WalWriter
from pyraft_fast._native._wire import HardState
from pyraft_fast._runtime.platform import DESCRIPTORS
from pyraft_fast.errors import StorageError
from tests.unit.consensus.lone_driver import job_of


class FakeWal:
    """Records its calls. Every sync blocks until `gate` is set.

    It gives the WAL writer nothing to write, so all work happens on the helper thread; see RealWal.
    """

    def __init__(self) -> None:
        self.calls: list[tuple[object, ...]] = []
        self.gate = threading.Event()
        self.gate.set()
        self.broken = False

    def stage(self, state: HardState, records: Sequence[bytes], synced: bool) -> bytes | None:
        return None

    def append(self, state: HardState, records: Sequence[bytes]) -> None:
        if self.broken:
            raise StorageError("the disk is full")
        self.calls.append(("append", state.term, *records))

    def sync(self) -> None:
        self.gate.wait(20)
        self.calls.append(("sync",))

    def seal(self) -> None:
        self.calls.append(("seal",))

    def wants_upkeep(self) -> bool:
        return False


def run(
    test: Callable[[FakeWal, LogWriter, list[object]], Awaitable[None]],
    fsync: str = ALWAYS,
    system: ConsensusSystem = OS,
) -> FakeWal:
    wal = FakeWal()

    async def main() -> None:
        heard: list[object] = []
        disk = LogWriter(cast(Wal, wal), fsync, heard.append, heard.append, system)
        try:
            await asyncio.wait_for(test(wal, disk, heard), 20)
        finally:
            wal.gate.set()
            if not disk._is_stopped:
                assert disk.stop(20)

    asyncio.run(main())
    return wal


def write(first: int, *records: bytes, term: int = 1, done: Callable[[], None]) -> WriteJob:
    return job_of(HardState(term, "n1", 0), [*records], first, done)


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await asyncio.sleep(0.001)


@pytest.fixture
def no_timers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep a stall from adding a seal or a periodic sync to the work that a test counts."""
    monkeypatch.setattr(writer, "REST_SECONDS", 600.0)
    monkeypatch.setattr(writer, "SYNC_SECONDS", 600.0)


@pytest.mark.from_source
def test_writes_queued_behind_a_sync_become_one_group(no_timers: None) -> None:
    async def test(wal: FakeWal, disk: LogWriter, heard: list[object]) -> None:
        wal.gate.clear()
        disk.submit(write(1, b"1", done=lambda: heard.append(1)))
        await until(lambda: wal.calls)
        for index in (2, 3, 4):
            disk.submit(write(index, b"%d" % index, done=lambda i=index: heard.append(i)))
        assert heard == []
        wal.gate.set()
        await until(lambda: disk.is_idle())
        assert heard == [1, 2, 3, 4]

    wal = run(test)
    assert wal.calls == [
        ("append", 1, b"1"),
        ("sync",),
        ("append", 1, b"2", b"3", b"4"),
        ("sync",),
    ]


@pytest.mark.from_source
def test_a_replaced_tail_is_written_apart_and_calls_stand_between(no_timers: None) -> None:
    async def test(wal: FakeWal, disk: LogWriter, heard: list[object]) -> None:
        wal.gate.clear()
        disk.submit(write(1, b"1", done=lambda: heard.append("a")))
        await until(lambda: wal.calls)
        disk.submit(write(2, b"2", b"3", done=lambda: heard.append("b")))
        disk.submit(write(3, b"3'", term=2, done=lambda: heard.append("c")))
        disk.submit(CallJob(lambda: wal.calls.append(("call",)), lambda: heard.append("d")))
        disk.submit(AfterJob(lambda: heard.append("e")))
        disk.submit(write(4, b"4", term=2, done=lambda: heard.append("f")))
        wal.gate.set()
        await until(lambda: disk.is_idle())
        assert heard == ["a", "b", "c", "d", "e", "f"]

    wal = run(test)
    assert wal.calls[2:] == [
        ("append", 1, b"2", b"3"),
        ("sync",),
        ("append", 2, b"3'"),
        ("sync",),
        ("call",),
        ("append", 2, b"4"),
        ("sync",),
    ]


@pytest.mark.from_source
def test_without_syncs_a_new_vote_is_synced_all_the_same() -> None:
    async def test(wal: FakeWal, disk: LogWriter, heard: list[object]) -> None:
        for term, index in ((1, 1), (1, 2), (2, 3)):
            disk.submit(write(index, b"x", term=term, done=lambda i=index: heard.append(i)))
            await until(lambda i=index: i in heard)

    wal = run(test, NEVER)
    kinds = [call[0] for call in wal.calls]
    assert kinds[:5] == ["append", "sync", "append", "append", "sync"]


@pytest.mark.from_source
@pytest.mark.parametrize("fsync", [EVERYSEC, NEVER])
def test_a_vote_in_a_known_term_is_synced_before_it_is_reported(fsync: str) -> None:
    async def test(wal: FakeWal, disk: LogWriter, heard: list[object]) -> None:
        for vote in "", "n2":
            heard.clear()
            disk.submit(job_of(HardState(5, vote, 0), [], 0, lambda: heard.append(wal.calls[-1])))
            await until(lambda: heard)
            assert heard == [("sync",)]

    run(test, fsync)


@pytest.mark.from_source
def test_an_idle_log_is_sealed_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "REST_SECONDS", 0.01)

    async def test(wal: FakeWal, disk: LogWriter, heard: list[object]) -> None:
        for index in (1, 2):
            disk.submit(write(index, b"x", done=lambda: heard.append(0)))
            await until(lambda: ("seal",) in wal.calls)
            assert disk.is_idle()
            wal.calls.clear()
        disk.submit(CallJob(lambda: None, lambda: heard.append("last")))
        await until(lambda: "last" in heard)

    wal = run(test)
    assert wal.calls == []


@pytest.mark.from_source
def test_once_a_second_is_synced_under_load_and_at_rest(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "REST_SECONDS", 0.01)
    clock = SimpleNamespace(seconds=0.0)

    async def test(wal: FakeWal, disk: LogWriter, heard: list[object]) -> None:
        index = 0
        while wal.calls.count(("sync",)) < 4:  # the first one for the new term
            index += 1
            clock.seconds += 1 / 16
            disk.submit(write(index, b"x", done=lambda i=index: heard.append(i)))
            await until(lambda i=index: i in heard)
        assert index == 2 + 3 * 16
        clock.seconds += 1
        await until(lambda: wal.calls[-2:] == [("sync",), ("seal",)])

    monkeypatch.setattr(LoopPoller, "time", lambda _: clock.seconds)
    run(test, EVERYSEC)


@pytest.mark.from_source
def test_stop_carries_out_what_was_handed_over() -> None:
    async def test(wal: FakeWal, disk: LogWriter, heard: list[object]) -> None:
        wal.gate.clear()
        for index in (1, 2, 3):
            disk.submit(write(index, b"%d" % index, done=lambda: heard.append("done")))
        disk.submit(CallJob(lambda: wal.calls.append(("close",)), lambda: heard.append("done")))
        await until(lambda: wal.calls)
        threading.Timer(0.02, wal.gate.set).start()
        assert disk.stop(20)
        assert heard == []

    wal = run(test)
    assert wal.calls == [
        ("append", 1, b"1"),
        ("sync",),
        ("append", 1, b"2"),
        ("sync",),
        ("append", 1, b"3"),
        ("sync",),
        ("close",),
    ]


@pytest.mark.from_source
def test_a_disk_that_hangs_does_not_hold_up_the_end() -> None:
    async def test(wal: FakeWal, disk: LogWriter, heard: list[object]) -> None:
        wal.gate.clear()
        disk.submit(write(1, b"1", done=lambda: heard.append("done")))
        await until(lambda: wal.calls)
        assert not disk.stop(0.05)
        wal.gate.set()

    run(test)


# Through the WAL writer, into files


def opened(folder: Path, segment_bytes: int = 1 << 16) -> Wal:
    return open_wal(str(folder), "n1", cluster=1, incarnation=5, segment_bytes=segment_bytes)[0]


def record(index: int, term: int, size: int) -> bytes:
    return seal(KIND_COMMANDS, index, term, 1, 5, 1, index, 1, b"x" * size)


@pytest.mark.parametrize("fsync", [ALWAYS, EVERYSEC, NEVER])
def test_groups_over_many_segments_are_found_again(tmp_path: Path, fsync: str) -> None:
    async def main() -> None:
        wal = opened(tmp_path)
        heard: list[object] = []
        disk = LogWriter(wal, fsync, heard.append, heard.append)
        for index in range(1, 301):
            term = 1 + index // 100
            records = [record(index, term, 1 + index * 7 % 2000)]
            done = partial(heard.append, index)
            disk.submit(job_of(HardState(term, "n1", index - 1), records, index, done))
            if index % 3 == 0:
                await until(lambda: disk.is_idle())
        await until(lambda: disk.is_idle())
        assert heard == list(range(1, 301))
        stats = disk.stats()
        assert 0 < stats.fsyncs <= stats.groups <= 300
        assert (stats.fsyncs == stats.groups) == (fsync == ALWAYS)
        disk.submit(CallJob(wal.close, lambda: None))
        assert disk.stop(20)

    asyncio.run(main())
    wal, found = open_wal(str(tmp_path), "n1", segment_bytes=1 << 16)
    assert (found.first, found.last, found.last_term, found.state.term) == (1, 300, 4, 4)
    assert found.torn is None
    wal.close()


@pytest.mark.parametrize("fsync", [ALWAYS, EVERYSEC])
def test_a_deleted_segment_is_not_held_open(tmp_path: Path, fsync: str) -> None:
    """The first write is synced, so it opens the file for direct I/O. The others begin segments."""

    async def main() -> None:
        wal = opened(tmp_path)
        heard: list[object] = []
        disk = LogWriter(wal, fsync, heard.append, heard.append)
        first = os.stat(path := wal.segments[0].path)
        for index, size in enumerate((10, 70_000, 70_000, 70_000), 1):
            records = [record(index, 1, size)]
            disk.submit(job_of(HardState(1, "n1", index - 1), records, index, lambda: None))
            await until(disk.is_idle)
        disk.submit(CallJob(partial(wal.compact, 4), lambda: None))
        await until(disk.is_idle)
        assert disk.stop(20)
        wal.delete_old()
        assert not os.path.exists(path)
        for fd in os.listdir(DESCRIPTORS):
            with contextlib.suppress(OSError):
                assert not os.path.samestat(os.fstat(int(fd)), first)
        wal.close()

    asyncio.run(main())


def test_the_wal_writer_replaces_a_tail(tmp_path: Path) -> None:
    async def main() -> None:
        wal = opened(tmp_path)
        heard: list[object] = []
        disk = LogWriter(wal, ALWAYS, heard.append, heard.append)
        state = HardState(1, "n1", 0)
        for first, term in ((1, 1), (2, 1), (2, 2), (3, 2)):
            records = [record(first, term, 10), record(first + 1, term, 10)]
            done = partial(heard.append, (first, term))
            disk.submit(job_of(HardState(term, state.vote, state.commit), records, first, done))
        await until(lambda: disk.is_idle())
        assert heard == [(1, 1), (2, 1), (2, 2), (3, 2)]
        assert [entry.term for entry in wal.read(1, 5, 10_000)] == [1, 2, 2, 2]
        assert disk.stop(20)

    asyncio.run(main())


class TimedWalWriter:
    """A WAL writer that reports a preset duration for its writes, and records their threads."""

    took_us = 0
    made: ClassVar[list[str]] = []

    def __init__(self, wakeup: int, blank_behind: bool) -> None:
        self._wal_writer = WalWriter(wakeup, blank_behind)
        self.stop, self.wait = self._wal_writer.stop, self._wal_writer.wait
        self.release = self._wal_writer.release
        self.made.clear()

    def write(self, fd: int, data: bytes, *rest: int) -> None:
        self.made.append("pen")
        self._wal_writer.write(fd, data, *rest)

    def write_here(self, fd: int, data: bytes, *rest: int) -> None:
        self.made.append("loop")
        self._wal_writer.write_here(fd, data, *rest)

    def take(self) -> int:
        self._wal_writer.take()
        return self.took_us


@pytest.mark.from_source
@pytest.mark.parametrize("fsync", [ALWAYS, EVERYSEC, NEVER])
def test_the_loop_writes_while_the_disk_is_quick(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fsync: str, no_timers: None
) -> None:
    """The WAL writer takes the first writes, large ones, and for a while all after a slow one."""
    system = ConsensusSystem(make_wal_writer=TimedWalWriter)
    stall, large = writer.SLOW_US * 100, writer.QUICK_BYTES_MAX
    steps = [
        *[(0, True, 9, "pen")] * 6, (0, True, 9, "loop"), (stall, True, 9, "loop"),
        *[(0, True, 9, "pen")] * 14,
        *[(writer.QUICK_US_MAX // 2, True, 9, "")] * 40,
        *[(writer.QUICK_US_MAX // 2, True, 9, "loop")] * 3,
        (0, False, 9, "pen"), (0, True, large, "pen"), (0, True, 9, "loop"),
        *[(2 * writer.QUICK_US_MAX, True, 9, "")] * 40,
        *[(2 * writer.QUICK_US_MAX, True, 9, "pen")] * 3,
    ]  # fmt: skip

    async def main() -> None:
        wal = opened(tmp_path, 1 << 20)
        heard: list[object] = []
        disk = LogWriter(wal, fsync, heard.append, heard.append, system)
        for index, (took_us, may_wait, size, who) in enumerate(steps, start=1):
            monkeypatch.setattr(TimedWalWriter, "took_us", took_us)
            job = job_of(
                HardState(1, "n1", 0),
                [record(index, 1, size)],
                index,
                partial(heard.append, index),
                may_wait,
            )
            disk.submit(job)
            assert who in ("", TimedWalWriter.made[-1]), index
            assert (heard[-1:] == [index]) == (TimedWalWriter.made[-1] == "loop")
            await until(lambda: disk.is_idle() and not disk._is_busy)
        assert heard == list(range(1, len(steps) + 1))
        disk.submit(CallJob(wal.close, lambda: None))
        assert disk.stop(20)

    asyncio.run(main())
    wal, found = open_wal(str(tmp_path), "n1", segment_bytes=1 << 20)
    assert (found.last, found.torn) == (len(steps), None)
    wal.close()


@pytest.mark.from_source
@pytest.mark.parametrize("by_loop", [False, True])
def test_a_write_that_fails_ends_the_log(tmp_path: Path, by_loop: bool) -> None:
    async def main() -> None:
        wal = opened(tmp_path)
        heard: list[object] = []
        disk = LogWriter(wal, ALWAYS, heard.append, heard.append)
        if by_loop:
            disk._usual_us = 0
        os.close(wal._files[-1].fd)
        state = HardState(1, "n1", 0)
        for index in (1, 2):
            disk.submit(job_of(state, [record(index, 1, 9)], index, heard.clear, by_loop))
        await until(lambda: heard)
        assert len(heard) == 1
        assert isinstance(heard[0], StorageError)
        assert "cannot append to" in str(heard[0])
        with pytest.raises(StorageError, match="cannot be written"):
            wal.sync()
        assert not disk.stop(20)

    asyncio.run(main())


@pytest.mark.from_source
@pytest.mark.parametrize("is_heard", [True, False])
def test_nothing_is_written_behind_a_group_that_was_lost(tmp_path: Path, is_heard: bool) -> None:
    """Otherwise the log could hold the end of a replaced tail without its beginning."""

    async def main() -> None:
        wal = opened(tmp_path, 8192)
        heard: list[object] = []
        disk = LogWriter(wal, ALWAYS, heard.append, heard.append)
        state = HardState(1, "n1", 0)
        first = [record(index, 1, 10) for index in range(1, 10)]
        disk.submit(job_of(state, first, 1, lambda: None))
        await until(lambda: disk.is_idle())

        def full(*_: object) -> None:
            raise StorageError("the disk is full")

        wal._rotate = full  # type: ignore[method-assign]
        new = HardState(2, "n1", 0)
        lost = [record(5, 2, 4000), record(6, 2, 4000)]  # need a new segment
        disk.submit(job_of(new, lost, 5, lambda: heard.append("done")))
        disk.submit(job_of(new, [record(7, 2, 10)], 7, lambda: heard.append("done")))
        if is_heard:
            await until(lambda: heard)
        disk.submit(CallJob(wal.close, lambda: None))
        assert not disk.stop(20)
        assert "done" not in heard

    asyncio.run(main())
    wal, found = open_wal(str(tmp_path), "n1", segment_bytes=8192)
    assert (found.last, found.last_term) == (9, 1)
    wal.close()


class FullWal(FakeWal):
    """Refuses everything but compaction while it is full."""

    is_alive = True
    is_full = True

    def append(self, state: HardState, records: Sequence[bytes]) -> None:
        if self.is_full:
            raise StorageError("there is no room", errno.ENOSPC)
        super().append(state, records)

    def compact(self, keep_from: int) -> None:
        self.calls.append(("compact", keep_from))


@pytest.mark.from_source
def test_a_full_disk_is_waited_for_and_only_old_log_goes_meanwhile() -> None:
    """A vote is synced in every mode, however many attempts it takes."""
    wal = FullWal()
    heard: list[object] = []

    async def main() -> None:
        disk = LogWriter(cast(Wal, wal), NEVER, heard.append, heard.append)
        tries = []

        def on_full(error: StorageError) -> None:
            tries.append(error)
            disk.compact(7)
            wal.is_full = len(tries) < 3

        disk.on_full = on_full
        for index in (1, 2, 3):
            disk.submit(write(index, b"%d" % index, term=2, done=partial(heard.append, index)))
        await until(lambda: disk.is_idle())
        assert len(tries) == 3
        assert disk.stop(20)

    asyncio.run(main())
    assert heard == [1, 2, 3]
    assert wal.calls == [("compact", 7), ("append", 2, b"1", b"2", b"3"), ("sync",)]


@pytest.mark.from_source
def test_a_full_disk_stops_the_writer_with_the_chosen_error() -> None:
    wal = FullWal()

    async def main() -> None:
        heard: list[object] = []
        disk = LogWriter(cast(Wal, wal), ALWAYS, heard.append, heard.append)
        ending = StorageError("make room")
        disk.on_full = lambda error: ending
        disk.submit(write(1, b"1", done=lambda: heard.append("done")))
        await until(lambda: heard)
        disk.submit(write(2, b"2", done=lambda: heard.append("done")))
        wal.is_full = False
        assert not disk.stop(20)
        assert heard == [ending]

    asyncio.run(main())
    assert wal.calls == [], "nothing is written behind what was lost"


@pytest.mark.from_source
def test_an_error_is_reported_and_no_write_is_confirmed() -> None:
    async def test(wal: FakeWal, disk: LogWriter, heard: list[object]) -> None:
        wal.broken = True
        disk.submit(write(1, b"1", done=lambda: heard.append("done")))
        await until(lambda: heard)
        assert len(heard) == 1
        assert isinstance(heard[0], StorageError)

    run(test)
