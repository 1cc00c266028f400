"""Preallocates log segments: full-length, zero-filled, synced files with temporary names.

Zero-filling takes milliseconds but makes every later sync cheaper, so a background thread keeps one
file ready. If disk space is short, the files are smaller, so that old ones can be deleted sooner.

Zeros also double the bytes that go to the disk, which halves the rate of large writes. While writes
are large, the blocks are therefore only reserved. They read as zeros too, but each sync then has to
record which of them were written.

This module knows nothing about a segment's content.
"""

import contextlib
import errno
import os
import threading
from collections.abc import Callable
from typing import NamedTuple

from pyraft_fast._storage import names
from pyraft_fast._storage.disk import Disk, failed, failing, write_zeros
from pyraft_fast.errors import StorageError

BLOCK_BYTES = 4096
UNABLE = (errno.EINVAL, errno.EOPNOTSUPP)  # direct I/O, or reserving blocks, is not supported
STEP_BYTES = 1 << 20  # between syncs; larger steps delay the syncs of all logs on the disk
CACHED_STEP_BYTES = 1 << 17  # the same, when writing through the page cache
FREE_SHARE = 16  # a file takes at most 1/16 of the free space
SHORTEST_BYTES = 1 << 18  # but is never shrunk below this size


class Spare(NamedTuple):
    """A zero-filled, durable file under a temporary name."""

    fd: int
    path: str
    size_bytes: int


class Spares:
    """Creates segment files and keeps at most one ready.

    One background thread may run `prepare` while the writer calls `take`. The lock covers only the
    handover, never the writing. If the writer arrives early, it waits for the file in progress,
    since filling two at once would be slower.
    """

    def __init__(
        self,
        disk: Disk,
        folder: str,
        nid: str,
        size_bytes: int,
        leave_bytes: Callable[[], int] = lambda: 0,
    ) -> None:
        self._disk = disk
        self._folder = folder
        self._nid = nid
        self._size_bytes = _whole_blocks(size_bytes)
        self._leave_bytes = leave_bytes  # disk space reserved for other files
        self._lock = threading.Lock()
        self._made_one = threading.Condition(self._lock)
        self._ready: Spare | None = None
        self._busy = False
        self._busy_bytes = 0  # size of the file in progress
        self._awaited = False  # the writer is waiting for that file
        self._closed = False
        self._made = 0
        self.has_large_writes = False

    def expect_writes(self, are_large: bool) -> None:
        self.has_large_writes = are_large

    def wanted(self) -> bool:
        """Whether no file is ready or in progress. Takes no lock; `prepare` checks again."""
        return self._ready is None and not self._busy and not self._closed

    def prepare(self, uncached: bool = False) -> None:
        """Prepare a file unless one is ready. On StorageError, no file is left behind.

        `uncached` uses direct I/O if possible. Set it only if the log is written the same way,
        because cached writes would have to read the blocks first.
        """
        size_bytes = self.usual(self._size_bytes)
        if not self._begin(size_bytes):
            return
        try:
            made = self._make(size_bytes, CACHED_STEP_BYTES, self._leave_bytes(), uncached)
        except BaseException:
            self._finish(None)
            raise
        self._finish(made)

    def _begin(self, size_bytes: int) -> bool:
        with self._lock:
            if self._ready is not None or self._busy or self._closed:
                return False
            self._busy, self._busy_bytes = True, size_bytes
            return True

    def _finish(self, made: Spare | None) -> None:
        with self._lock:
            self._busy = False
            late = self._closed
            if not late:
                self._ready = made
            self._made_one.notify()
        if late and made is not None:
            self.discard(made)

    def usual(self, size_bytes: int) -> int:
        """Reduce `size_bytes` to suit the free disk space. Raises StorageError."""
        free_bytes = self._free_bytes()
        return min(size_bytes, _whole_blocks(max(free_bytes // FREE_SHARE, SHORTEST_BYTES)))

    def _free_bytes(self) -> int:
        with failing("check the free space in", self._folder):
            return self._disk.free_bytes(self._folder)

    def take(self, least_bytes: int, size_bytes: int = 0, is_urgent: bool = False) -> Spare:
        """Return a file of at least `least_bytes`.

        This is the prepared file if it is long enough, or else a new one, of `size_bytes` if space
        allows. With `is_urgent`, reserved space may be used. Raises StorageError with an errno, and
        then leaves no file behind.
        """
        with self._lock:
            while self._busy and self._busy_bytes >= least_bytes:
                self._awaited = True
                self._made_one.wait()
            self._awaited = False
            ready = self._ready
            if ready is not None and ready.size_bytes >= least_bytes:
                self._ready = None
            else:
                ready = None

        if ready is not None:
            if self._is_in_place(ready):
                return ready
            self.discard(ready)

        size_bytes = _whole_blocks(max(least_bytes, self.usual(size_bytes)))
        return self._make(size_bytes, size_bytes, 0 if is_urgent else self._leave_bytes())

    def _is_in_place(self, spare: Spare) -> bool:
        """Whether the file is still there. A cleanup job may have removed `*.tmp`."""
        try:
            return self._disk.stat(spare.path) == (
                self._disk.stat(spare.fd).inode,
                spare.size_bytes,
            )
        except OSError:
            return False

    def discard(self, spare: Spare) -> None:
        """Close and remove a file that was not used after all."""
        with contextlib.suppress(OSError):
            self._disk.close(spare.fd)
        with contextlib.suppress(OSError):
            self._disk.unlink(spare.path)

    def close(self) -> None:
        """Remove the prepared file. A file in progress is abandoned after its current step."""
        with self._lock:
            self._closed = True
            ready, self._ready = self._ready, None
        if ready is not None:
            self.discard(ready)

    def _make(
        self, size_bytes: int, step_bytes: int, leave_bytes: int, uncached: bool = False
    ) -> Spare:
        if self._free_bytes() < size_bytes + leave_bytes:
            reason = os.strerror(errno.ENOSPC)
            text = f"cannot make a file of {size_bytes} bytes in {self._folder}: {reason}"
            raise StorageError(text, errno.ENOSPC)

        with self._lock:
            self._made += 1
            name = names.temporary_segment_name(self._nid, self._made)
        path = names.joined(self._folder, name)
        with failing("make", path):
            fd = self._disk.create(path)

        spare = Spare(fd, path, size_bytes)
        try:
            if self.has_large_writes and self._reserve(spare):
                return spare
            if not (uncached and self._fill_uncached(spare)):
                self._fill(spare, fd, step_bytes)
        except OSError as error:
            self.discard(spare)
            raise failed("fill", path, error) from error
        return spare

    def _reserve(self, spare: Spare) -> bool:
        """Reserve the blocks. Returns False if the file system does not support it."""
        try:
            self._disk.allocate(spare.fd, spare.size_bytes)
        except OSError as error:
            if error.errno not in UNABLE:
                raise
            return False
        self._disk.fdatasync(spare.fd)
        return True

    def _fill(self, spare: Spare, fd: int, step_bytes: int) -> None:
        """Write and sync zeros in steps, which get larger once the writer is waiting."""
        begin = 0
        while begin < spare.size_bytes and not self._closed:  # if closed, `_finish` discards it
            step = max(step_bytes, STEP_BYTES) if self._awaited else step_bytes
            end = min(begin + step, spare.size_bytes)
            write_zeros(self._disk, fd, begin, end)
            self._disk.fdatasync(spare.fd)
            begin = end

    def _fill_uncached(self, spare: Spare) -> bool:
        """Like `_fill`, with direct I/O. Returns False if the file system does not support it."""
        try:
            fd = self._disk.open_uncached(spare.path)
        except OSError:
            return False
        try:
            self._fill(spare, fd, STEP_BYTES)
        except OSError as error:
            if error.errno not in UNABLE:
                raise
            return False
        finally:
            self._disk.close(fd)
        return True


def remove_temporary(disk: Disk, folder: str, nid: str) -> None:
    """Remove unfinished segments left by an earlier process. Raises StorageError."""
    with failing("clean up", folder):
        for name in names.temporary_segments(disk.listdir(folder), nid):
            disk.unlink(names.joined(folder, name))


def _whole_blocks(size_bytes: int) -> int:
    return max(-(-size_bytes // BLOCK_BYTES), 1) * BLOCK_BYTES
