"""Snapshots that clients download in pieces, at their own pace; see RAFT.BACKUP.

Starting a backup writes an ordinary snapshot. Its file is kept open, so it stays readable after
newer snapshots replace it. Pieces are read on request, so a slow client costs no memory. The file
is closed after a minute without a request.
"""

import asyncio
import os
import secrets
from collections.abc import Callable
from typing import Final

from pyraft_fast._base.limits import BACKUPS_MAX, SNAPSHOT_CHUNK_BYTES
from pyraft_fast.errors import CommandError, RaftException, StorageError, TryAgain, own
from pyraft_fast.future import Future

IDLE_SECONDS: Final = 60.0
STUCK_SECONDS_MAX: Final = 20  # an unfinished backup fails if the disk hangs for this long
UNFINISHED: Final = -1  # reported as the size while the file is being written


class Backup:
    """One download."""

    __slots__ = ("error", "fd", "size", "used")

    def __init__(self, now: float) -> None:
        self.fd = -1
        self.size = UNFINISHED
        self.error: RaftException | None = None
        self.used = now  # when the client last asked for it


class Backups:
    """The downloads from one node. Loop thread only.

    `want(future, copy_to)` writes a new snapshot and sets the future to its path. We need no copy.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, want: Callable[[Future, None], None]
    ) -> None:
        self._loop = loop
        self._want = want
        self._known: dict[str, Backup] = {}

    def begin(self, answer: Future) -> None:
        """Start a backup, and answer with its name."""
        if len(self._known) >= BACKUPS_MAX:
            answer.set(TryAgain(f"this node is already sending {BACKUPS_MAX} backups"))
            return
        name = secrets.token_hex(8)
        backup = self._known[name] = Backup(self._loop.time())
        written = Future(("backup",))
        written.add_serving_callback(lambda done: self._written(name, backup, done.value))
        self._want(written, None)
        self._loop.call_later(IDLE_SECONDS, self._expire, name)
        answer.set(name)

    def _written(self, name: str, backup: Backup, path: str | RaftException) -> None:
        """Open the finished snapshot before it can be pruned, or record its error."""
        if isinstance(path, RaftException):
            backup.error = path
            return
        if name not in self._known:  # the client has left, or the node is stopping
            return
        try:
            backup.fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
            backup.size = os.fstat(backup.fd).st_size
        except OSError as error:
            backup.error = StorageError(f"cannot read {path}: {error.strerror}")

    def read(self, answer: Future, name: str, offset: int, why_stuck: str = "") -> None:
        """Answer with the file's size and the piece at `offset`. Reading the end closes the backup.

        The piece is empty at the end, and also while the file is being written. In that case the
        size is UNFINISHED, and the client asks again. If the node's disk hangs, the caller says so
        in `why_stuck`, and an unfinished backup fails rather than keep its client waiting.
        """
        backup = self._known.get(name)
        if backup is None:
            answer.set(
                CommandError(
                    f"no backup {name!r:.40} is here: it was not read for {IDLE_SECONDS:.0f} s, or "
                    "the node has restarted; start a new backup"
                )
            )
            return

        backup.used = self._loop.time()
        if why_stuck and backup.size == UNFINISHED:
            backup.error = StorageError(f"{why_stuck}; take the backup from another node")
        if backup.error is not None:
            answer.set(own(backup.error))  # a copy, since other waiters may have the same error
            self._forget(name)
        elif offset >= backup.size:  # always true for UNFINISHED
            answer.set([backup.size, b""])
            if backup.size != UNFINISHED:
                self._forget(name)
        else:
            try:  # rarely blocks: the new file is still in the page cache
                answer.set([backup.size, os.pread(backup.fd, SNAPSHOT_CHUNK_BYTES, offset)])
            except OSError as error:
                answer.set(StorageError(f"the backup cannot be read: {error.strerror}"))

    def _expire(self, name: str) -> None:
        """Close a backup that has been idle for IDLE_SECONDS, or else look again later."""
        backup = self._known.get(name)
        if backup is None:
            return
        left = backup.used + IDLE_SECONDS - self._loop.time()
        if left <= 0:
            self._forget(name)
        else:
            self._loop.call_later(left, self._expire, name)

    def _forget(self, name: str) -> None:
        backup = self._known.pop(name)
        if backup.fd >= 0:
            os.close(backup.fd)
            backup.fd = -1

    def stop(self) -> None:
        """Close all files."""
        for name in list(self._known):
            self._forget(name)
