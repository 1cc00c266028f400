"""The files in which a node records the outcomes of log entries, to compare a replay with them.

A file is a sequence of records of one size, each with its own checksum. The checksum depends on the
node's incarnation, so records that outlive their log do not count. A node can do without these
files: a damaged or missing record only leaves its entries unchecked.

Records are appended to one file. After a snapshot, it replaces the previous file.
"""

from __future__ import annotations

import contextlib
import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

from pyraft_fast._native._entry import crc32c
from pyraft_fast._storage import names
from pyraft_fast._storage.disk import OS_DISK, Disk, opened, read_file, write_all

BODY: Final = struct.Struct("<5Q")
CHECK_BYTES: Final = 4
RECORD_BYTES: Final = BODY.size + CHECK_BYTES


class OutcomeRecord(NamedTuple):
    """The two digests of an entry's outcome. Entries between `since` and `index` had none."""

    since: int
    index: int  # type: ignore[assignment]  # in place of tuple.index, which nobody calls
    term: int
    machines: int
    keys: int


class OutcomeFiles:
    """The two files of one node. Methods raise OSError, and only `sync` is thread-safe."""

    def __init__(self, folder: str, nid: str, incarnation: int, disk: Disk = OS_DISK) -> None:
        self._folder = folder
        self.path, self._previous = (
            names.joined(folder, name) for name in names.outcome_names(nid)
        )
        self._salt = incarnation & 0xFFFFFFFF
        self._disk = disk
        self._fd: int | None = None
        self._end = 0  # of the last whole record
        self._is_new = False  # the files' names are not durable yet

    def read(self) -> Iterator[OutcomeRecord]:
        """Yield the intact records, oldest first."""
        for path in (self._previous, self.path):
            try:
                data = read_file(self._disk, path)
            except FileNotFoundError:
                continue
            for at in range(0, len(data) - RECORD_BYTES + 1, RECORD_BYTES):
                fields = BODY.unpack_from(data, at)
                if self.encode(*fields) == data[at : at + RECORD_BYTES]:
                    yield OutcomeRecord(*fields)

    def encode(self, since: int, index: int, term: int, machines: int, keys: int) -> bytes:
        """The bytes of a record."""
        body = BODY.pack(since, index, term, machines, keys)
        return body + (crc32c(body) ^ self._salt).to_bytes(CHECK_BYTES, "little")

    def append(self, records: bytes) -> None:
        """Write encoded records. They survive the process, but a power cut only after `sync`."""
        if self._fd is None:
            self._fd = self._open()
        write_all(self._disk, self._fd, records, self._end)
        self._end += len(records)

    def _open(self) -> int:
        try:
            fd = self._disk.open(self.path, writable=True)
        except FileNotFoundError:
            fd, self._is_new = self._disk.create(self.path), True
        size = self._disk.size(fd)
        self._end = size - size % RECORD_BYTES
        return fd

    def sync(self) -> None:
        """Make the records durable. It opens the files itself, so `close` need not wait for it."""
        is_new, self._is_new = self._is_new, False
        for path in (self._previous, self.path) if is_new else (self.path,):
            with contextlib.suppress(FileNotFoundError), opened(self._disk, path) as fd:
                self._disk.fdatasync(fd)
        if is_new:
            self._disk.fsync_dir(self._folder)

    def rotate(self) -> None:
        """Drop the previous file, and let the current one take its place."""
        self.close()
        self._is_new = True
        with contextlib.suppress(FileNotFoundError):
            self._disk.rename(self.path, self._previous)

    def close(self) -> None:
        """Close the file. The next `append` opens it again."""
        fd, self._fd = self._fd, None
        if fd is not None:
            self._disk.close(fd)
