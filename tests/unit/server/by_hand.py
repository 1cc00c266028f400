"""Snapshot children and time slices for a serving process on a `HandLoop`.

Nothing happens by itself. A test decides when a forked child finishes its file and when a slice
ends, so one seed determines the order of all events.
"""

import itertools
import os
import signal
from collections.abc import Callable, Iterable
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._runtime import forked_child
from pyraft_fast._server.replica import turn
from pyraft_fast._server.snapshots import loader, snapshot
from pyraft_fast._storage.disk import OS_DISK
from pyraft_fast._storage.snapshot import Meta, write_temporary

PIDS = itertools.count(1 << 30)  # for fake children; above any real pid


class Child:
    """A fake child that was forked to write a snapshot: the data that it saw, and how it exits."""

    def __init__(self, pid: int, writer: int, meta: Meta, path: str, items: list[Any]) -> None:
        self.pid = pid
        self.writer = writer
        self.meta = meta
        self.path = path
        self.items = items
        self.status = 0
        self.is_slow_to_end = False  # its pipe closes before it exits

    def end(self, result: bytes, status: int) -> None:
        """Exit with `status`, after writing `result` and closing the pipe."""
        if self.writer >= 0:
            os.write(self.writer, result)
            os.close(self.writer)
            self.writer = -1
            self.status = status


class Children:
    """Fakes the forks, pipes and signals of `_server.snapshots.snapshot`. The files are real."""

    def __init__(self, patch: pytest.MonkeyPatch, may_fork: Callable[[], bool]) -> None:
        self.alive: list[Child] = []
        self._all: dict[int, Child] = {}
        self._pipe = -1
        self._seen: tuple[Meta, list[Any]] | None = None
        children = self
        start = snapshot.SnapshotWriter.start

        def watched(
            writer: snapshot.SnapshotWriter, meta: Meta, items: Callable[[], Iterable[Any]]
        ) -> None:
            assert may_fork()
            was_busy = writer.busy
            children._seen = meta, list(items())
            start(writer, meta, items)
            if not was_busy:
                children._born(writer)

        patch.setattr(snapshot.SnapshotWriter, "start", watched)
        patch.setattr(
            snapshot.SnapshotWriter,
            "_in_thread",
            lambda writer, job: writer._loop.run_in_executor(None, job),
        )
        patch.setattr(forked_child, "fork", lambda: next(PIDS))
        patch.setattr(snapshot, "StallWatch", lambda *_: None)
        replaced = {"pipe": self._make_pipe, "waitpid": self._waitpid, "kill": self._kill}
        patch.setattr(forked_child, "os", SimpleNamespace(**{**vars(os), **replaced}))
        for sync in ("fdatasync", "fsync_dir"):  # these tests have no power cuts
            patch.setattr(type(OS_DISK), sync, lambda *_: None)

    def _make_pipe(self) -> tuple[int, int]:
        reader, writer = os.pipe()
        self._pipe = os.dup(writer)
        return reader, writer

    def _born(self, writer: snapshot.SnapshotWriter) -> None:
        assert self._seen is not None
        child = Child(writer._child.pid, self._pipe, self._seen[0], writer._path, self._seen[1])
        self.alive.append(child)
        self._all[child.pid] = child

    def _kill(self, pid: int, _: int) -> None:
        child = self._all[pid]
        if child in self.alive:
            child.end(b"", signal.SIGKILL)
            self.alive.remove(child)

    def _waitpid(self, pid: int, options: int) -> tuple[int, int]:
        child = self._all[pid]
        if child.writer >= 0:
            assert options == os.WNOHANG, "nobody waits for a child that still writes"
            return 0, 0
        if child.is_slow_to_end:
            child.is_slow_to_end = False
            return 0, 0
        return pid, child.status

    def work(self, rng: Random, may_fail: bool = True) -> None:
        """Let the oldest child exit, usually after it has written its file."""
        if not self.alive:
            return
        child = self.alive.pop(0)
        child.is_slow_to_end = rng.random() < 0.3
        fate = rng.random() if may_fail else 1.0
        if fate < 0.1:
            child.end(b"", signal.SIGKILL)
        elif fate < 0.2:
            child.end(b"no space left", 1 << 8)
        else:
            write_temporary(child.path, child.meta, child.items)
            child.end(snapshot.DONE, 0)


def small_slices(patch: pytest.MonkeyPatch, rng: Random) -> Callable[[], float]:
    """Make loads and drains take many turns of random length. Returns the clock for them."""
    now = 0.0
    longest = rng.choice([0.0, 0.004, 0.02, 0.02])  # the most that the clock advances per call

    def monotonic() -> float:
        nonlocal now
        now += rng.random() * longest
        return now

    patch.setattr(turn, "SLICE_SECONDS", rng.choice([0.0, 0.01]))
    patch.setattr(loader, "SLICE_SECONDS", turn.SLICE_SECONDS)
    patch.setattr(turn, "TAKE_BYTES", rng.choice([1, 300, 1 << 20]))
    patch.setattr(loader, "ITEMS_PER_SLICE", rng.choice([1, 1, 3, 1000]))
    return monotonic
