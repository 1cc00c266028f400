"""The log writer with its real threads and files, in random orders, stopped at random points.

For more seeds:
PYRAFT_FAST_TEST_LOG_SEEDS=2000 python -m pytest tests/unit/consensus/test_log_writer_order.py
"""

import asyncio
import errno
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import pytest

from pyraft_fast._consensus.log.opening import open_wal
from pyraft_fast._consensus.log.writer import (
    ALWAYS,
    EVERYSEC,
    NEVER,
    AfterJob,
    CallJob,
    LogWriter,
)
from pyraft_fast._consensus.system import ConsensusSystem
from pyraft_fast._native._entry import KIND_COMMANDS, seal
from pyraft_fast._native._wal_writer import WalWriter
from pyraft_fast._native._wire import HardState
from tests.support.samples import IS_LONG
from tests.unit.consensus.lone_driver import job_of

pytestmark = pytest.mark.from_source

SEEDS = int(os.environ.get("PYRAFT_FAST_TEST_LOG_SEEDS", "16" if IS_LONG else "8"))
JOBS = 60
SEGMENT_BYTES = 1 << 14
SIZES = (1, 1, 300, 5000, 40_000)  # of entries; the last is longer than a segment


class Kept(NamedTuple):
    """The expected log after a job: the terms and sizes of the entries after `base`."""

    state: HardState
    base: int  # of the newest snapshot that replaced the log
    may_go_to: int  # entries up to this index may be gone
    entries: tuple[tuple[int, int], ...]

    @property
    def last(self) -> int:
        return self.base + len(self.entries)


class FailingWalWriter:
    """A WAL writer whose write number `fails_at` fails, whether or not it reached the file."""

    fails_at = 0
    arrives = True

    def __init__(self, wakeup: int, blank_behind: bool) -> None:
        self._wal_writer = WalWriter(wakeup, blank_behind)
        self.stop, self.wait = self._wal_writer.stop, self._wal_writer.wait
        self.release = self._wal_writer.release
        self._count = 0

    def write(self, fd: int, data: bytes, *rest: int) -> None:
        self._wal_writer.write(fd, self._arriving(data), *rest)

    def write_here(self, fd: int, data: bytes, *rest: int) -> None:
        self._wal_writer.write_here(fd, self._arriving(data), *rest)

    def _arriving(self, data: bytes) -> bytes:
        self._count += 1
        return data if self._count != self.fails_at or self.arrives else b""

    def take(self) -> int:
        took_us = self._wal_writer.take()
        if self._count == self.fails_at:
            raise OSError(errno.EIO, "the disk is gone")
        return took_us


class LogWriterRun:
    """One run of a log, from opening to stopping."""

    def __init__(self, rng: Random, folder: Path) -> None:
        self.rng = rng
        self.wal = open_wal(
            str(folder), "n1", cluster=1, incarnation=5, segment_bytes=SEGMENT_BYTES
        )[0]
        self.errors: list[BaseException] = []
        self.disk = LogWriter(
            self.wal,
            rng.choice((ALWAYS, ALWAYS, EVERYSEC, NEVER)),
            self.errors.append,
            print,
            ConsensusSystem(make_wal_writer=FailingWalWriter),
        )
        self.steps = [Kept(HardState(0, "", 0), 0, 0, ())]  # the state after each job
        self.reported = 0

    def done(self, number: int) -> None:
        assert not self.errors
        assert number == self.reported + 1
        self.reported = number

    def submit(self, make: Callable[[Callable[[], None]], Any], kept: Kept) -> None:
        self.steps.append(kept)
        self.disk.submit(make(partial(self.done, len(self.steps) - 1)))

    def write(self) -> None:
        """Append entries. Sometimes they start a newer term, and then they replace others."""
        rng, kept = self.rng, self.steps[-1]
        state, entries = kept.state, kept.entries
        if rng.random() < 0.2 or state.term == 0:
            state = HardState(state.term + 1, rng.choice(("n1", "n2")), state.commit)
            entries = entries[: rng.randint(state.commit - kept.base, len(entries))]
        first = kept.base + len(entries) + 1
        sizes = [rng.choice(SIZES) for _ in range(rng.randrange(4))]
        if not sizes:  # the entries to be replaced stay for now
            entries = kept.entries
        records = [
            seal(KIND_COMMANDS, first + at, state.term, 1, 5, 1, 1, 1, b"x" * size)
            for at, size in enumerate(sizes)
        ]
        entries += tuple((state.term, size) for size in sizes)
        after = Kept(state, kept.base, kept.may_go_to, entries)
        commit = rng.randint(state.commit, after.last if rng.random() < 0.5 else state.commit)
        waits = rng.random() < 0.5
        self.submit(
            lambda done: job_of(state, records, first, done, waits),
            after._replace(state=HardState(state.term, state.vote, commit)),
        )

    def compact(self) -> None:
        kept = self.steps[-1]
        upto = self.rng.randint(kept.may_go_to, max(kept.may_go_to, kept.state.commit))
        self.submit(
            lambda done: CallJob(partial(self.wal.compact, upto + 1), done),
            kept._replace(may_go_to=upto),
        )

    def reset(self) -> None:
        """Replace the log with a snapshot."""
        kept = self.steps[-1]
        index = self.rng.randint(kept.state.commit + 1, kept.last + 9)
        term = max(kept.state.term, 1)
        state = HardState(term, kept.state.vote, index)
        self.submit(
            lambda done: CallJob(partial(self.wal.reset, index, term, state), done),
            Kept(state, index, index, ()),
        )

    async def play(self) -> None:
        rng = self.rng
        for _ in range(JOBS):
            action = rng.random()
            if action < 0.8:
                self.write()
            elif action < 0.9:
                self.compact()
            elif action < 0.93:
                self.reset()
            else:
                self.submit(AfterJob, self.steps[-1])
            if self.errors:
                return
            goal = len(self.steps) - 1 - rng.choice((0, 1, 4, 30, 30))
            while self.reported < goal and not self.errors:
                await asyncio.sleep(0)


def check_found(folder: Path, run: LogWriterRun, is_whole: bool) -> None:
    """Check that the files hold the state after the last reported job, or after a later one."""
    wal, found = open_wal(str(folder), "n1", segment_bytes=SEGMENT_BYTES)
    entries = [
        (entry.term, len(entry.payload))
        for index in range(found.first, found.last + 1)
        for entry in wal.read(index, index + 1, 1)
    ]
    wal.close()
    from_job = len(run.steps) - 1 if is_whole else run.reported
    assert any(
        (found.last, found.state.term, found.state.vote)
        == (kept.last, kept.state.term, kept.state.vote)
        and kept.base < found.first <= kept.may_go_to + 1
        and entries == list(kept.entries[found.first - kept.base - 1 :])
        for kept in run.steps[from_job:]
    ), (found.first, found.last, found.state, run.reported, len(run.steps))


@pytest.mark.parametrize("seed", range(1, SEEDS + 1))
def test_submitted_writes_are_found_after_a_restart(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The run records what the log should hold after each job. The files must match the last of
    these states, or, if a write may have failed, any state since the last reported job."""
    rng = Random(seed)
    fails = rng.random() < 0.4
    monkeypatch.setattr(FailingWalWriter, "fails_at", rng.randint(1, 20) if fails else 0)
    monkeypatch.setattr(FailingWalWriter, "arrives", rng.random() < 0.3)

    async def main() -> LogWriterRun:
        run = LogWriterRun(rng, tmp_path)
        await asyncio.wait_for(run.play(), 60)
        if rng.random() < 0.5:
            run.disk.submit(CallJob(run.wal.close, lambda: None))
        assert run.disk.stop(60) or fails
        return run

    run = asyncio.run(main())
    check_found(tmp_path, run, is_whole=not fails)
