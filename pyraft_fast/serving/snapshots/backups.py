"""Snapshots that clients fetch piece by piece, at their own pace; see RAFT.BACKUP.

An example: a client begins a backup, and a snapshot of that moment is written as always. Its file
is open from then on, so that it stays on the disk although newer ones take its place. Each piece is
read when it is asked for; nothing lies in memory for a client that is slow. Who has not asked for a
minute has left, and the file is closed.
"""

from __future__ import annotations

import asyncio
import os
import secrets
from collections.abc import Callable
from typing import Final

from pyraft_fast.errors import CommandError, RaftException, StorageError, TryAgain, own
from pyraft_fast.future import Future
from pyraft_fast.limits import BACKUPS_MAX, SNAPSHOT_CHUNK_BYTES

IDLE_SECONDS: Final = 60.0
UNFINISHED: Final = -1  # in place of the length of a file that is being written


class Backup:
    """One that a client fetches."""

    __slots__ = ("error", "fd", "size", "used")

    def __init__(self, now: float) -> None:
        self.fd = -1
        self.size = UNFINISHED
        self.error: RaftException | None = None
        self.used = now


class Backups:
    """Those of one node. Loop thread only.

    `want(future, None)` writes a snapshot of now and tells the future its path.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, want: Callable[[Future, None], None]
    ) -> None:
        self._loop = loop
        self._want = want
        self._known: dict[str, Backup] = {}

    def begin(self, answer: Future) -> None:
        """Begin one; the answer is its name."""
        if len(self._known) >= BACKUPS_MAX:
            answer.set(TryAgain(f"{BACKUPS_MAX} backups are being fetched from this node already"))
            return
        name = secrets.token_hex(8)
        backup = self._known[name] = Backup(self._loop.time())
        written = Future(("backup",))
        written.add_done_callback(lambda done: self._written(name, backup, done.value))
        self._want(written, None)
        self._loop.call_later(IDLE_SECONDS, self._look_after, name)
        answer.set(name)

    def _written(self, name: str, backup: Backup, path: str | RaftException) -> None:
        """The snapshot is there, or its error. Nobody has removed it yet: that is done later."""
        if isinstance(path, RaftException):
            backup.error = path
            return
        if name not in self._known:  # its client has left meanwhile, or the node ends
            return
        try:
            backup.fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
            backup.size = os.fstat(backup.fd).st_size
        except OSError as error:
            backup.error = StorageError(f"cannot read {path}: {error.strerror}")

    def read(self, answer: Future, name: str, offset: int) -> None:
        """Answer with the length of the file and the piece at `offset`, none behind the last.

        As long as it is being written, the length is UNFINISHED.
        """
        backup = self._known.get(name)
        if backup is None:
            answer.set(
                CommandError(
                    f"no backup {name!r:.40} is here: it was not read for {IDLE_SECONDS:.0f} s, or "
                    "the node was started anew; begin another one"
                )
            )
            return
        backup.used = self._loop.time()
        if backup.error is not None:
            answer.set(own(backup.error))
            self._forget(name)
        elif offset >= backup.size:
            answer.set([backup.size, b""])
            if backup.size != UNFINISHED:
                self._forget(name)
        else:
            try:  # it was written a moment ago, and is mostly in memory still
                answer.set([backup.size, os.pread(backup.fd, SNAPSHOT_CHUNK_BYTES, offset)])
            except OSError as error:
                answer.set(StorageError(f"the backup cannot be read: {error.strerror}"))

    def _look_after(self, name: str) -> None:
        backup = self._known.get(name)
        if backup is None:
            return
        left = backup.used + IDLE_SECONDS - self._loop.time()
        if left <= 0:
            self._forget(name)
        else:
            self._loop.call_later(left, self._look_after, name)

    def _forget(self, name: str) -> None:
        backup = self._known.pop(name)
        if backup.fd >= 0:
            os.close(backup.fd)
            backup.fd = -1

    def stop(self) -> None:
        """Close all files."""
        for name in list(self._known):
            self._forget(name)
