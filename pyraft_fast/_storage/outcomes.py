"""The files in which a node records the outcomes of log entries, to compare a replay with them.

A file is a sequence of records of one size, each with its own checksum. The checksum depends on the
node's incarnation, so records that outlive their log do not count. A node can do without these
files: a damaged or missing record only leaves its entries unchecked.

Records are appended to one file. It replaces the previous file once the log has dropped all entries
of that one, so whatever a restore or an archive can still get from the log has its outcomes. The
replaced file follows those entries into the history.
"""

import contextlib
import struct
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final, NamedTuple

from pyraft_fast._native._entry import crc32c
from pyraft_fast._storage import names
from pyraft_fast._storage.disk import OS_DISK, Disk, opened, read_exactly, read_file, write_all
from pyraft_fast._storage.history import OUTCOMES, Contents, HistoryFiles, retired_files

BODY: Final = struct.Struct("<5Q")
CHECK_BYTES: Final = 4
RECORD: Final = struct.Struct("<5QI")  # the body and its checksum
RECORD_BYTES: Final = RECORD.size


class OutcomeRecord(NamedTuple):
    """The two digests of an entry's outcome. Entries between `since` and `index` had none."""

    since: int
    index: int  # type: ignore[assignment]  # in place of tuple.index, which nobody calls
    term: int
    machines: int
    keys: int


def encode_outcomes(records: Iterable[OutcomeRecord]) -> bytes:
    """The bytes of records for an archive, which belongs to no node and so has no salt."""
    return b"".join(RECORD.pack(*record, crc32c(BODY.pack(*record))) for record in records)


def decode_outcomes(data: bytes, salt: int = 0, behind: int = 0) -> Iterator[OutcomeRecord]:
    """Yield the intact records of the entries after index `behind`."""
    whole = memoryview(data)[: len(data) // RECORD_BYTES * RECORD_BYTES]
    for fields in RECORD.iter_unpack(whole):
        if fields[1] > behind and crc32c(BODY.pack(*fields[:-1])) ^ salt == fields[-1]:
            yield OutcomeRecord(*fields[:-1])


class RecordedOutcomes:
    """The outcomes that entries had when they first ran, for a replay to look up."""

    def __init__(self) -> None:
        self._by_index: dict[int, OutcomeRecord] = {}
        self._spans: list[tuple[int, int, int]] = []  # (since, index, term) that records cover

    def add(self, record: OutcomeRecord) -> None:
        """Take the next record. It replaces an earlier one of the same entry."""
        since, index, term, machines, keys = record
        if machines or keys or index in self._by_index:
            self._by_index[index] = record
        if self._spans and self._spans[-1][1:] == (since, term):
            since = self._spans.pop()[0]
        self._spans.append((since, index, term))

    def take(self, index: int, term: int, has_outcome: bool) -> tuple[int, int] | None:
        """The two digests that an entry had, or None if they are not known.

        With `--fsync everysec`, a power cut can take entries that were recorded. Those that get
        their indexes later have a higher term.
        """
        record = self._by_index.pop(index, None)
        if record is not None:
            return (record.machines, record.keys) if record.term == term else None
        spans = self._spans if has_outcome else ()
        is_covered = any(low < index <= high and term <= last for low, high, last in spans)
        return (0, 0) if is_covered else None


class OutcomeFiles:
    """The two files of one node. Methods raise OSError, and only `sync` is thread-safe."""

    def __init__(self, folder: str, nid: str, incarnation: int, disk: Disk = OS_DISK) -> None:
        self._folder = folder
        self._nid = nid
        self.path, self._previous = (
            names.joined(folder, name) for name in names.outcome_names(nid)
        )
        self._salt = incarnation & 0xFFFFFFFF
        self._disk = disk
        self._fd: int | None = None
        self._end = 0  # of the last whole record
        self._is_new = False  # the files' names are not durable yet

    def read(self, behind: int = 0) -> Iterator[OutcomeRecord]:
        """Yield the intact records of the entries after index `behind`, oldest first."""
        for path in (self._previous, self.path):
            with contextlib.suppress(FileNotFoundError):
                yield from decode_outcomes(read_file(self._disk, path), self._salt, behind)

    def read_history(self, behind: int) -> Iterator[OutcomeRecord]:
        """Like `read`, for the older records that only a restore needs."""
        for file in retired_files(self._disk.listdir(self._folder), self._nid, OUTCOMES):
            if file.contents.last > behind:
                with contextlib.suppress(FileNotFoundError):
                    data = read_file(self._disk, names.joined(self._folder, file.name))
                    yield from decode_outcomes(data, self._salt, behind)

    def read_range(self, first: int, last: int) -> Iterator[OutcomeRecord]:
        """Like `read`, but it reads only the part of each file that has these entries.

        Records are sorted, except that a replay with accepted changes records entries again. The
        search may then miss some, which leaves them unchecked.
        """
        for path in (self._previous, self.path):
            with contextlib.suppress(FileNotFoundError), opened(self._disk, path) as fd:
                end = self._disk.size(fd) // RECORD_BYTES * RECORD_BYTES
                offsets = range(0, end, RECORD_BYTES)
                start = bisect_left(offsets, first, key=partial(self._index_at, fd)) * RECORD_BYTES
                size = min(end - start, (last - first + 1) * RECORD_BYTES)
                data = read_exactly(self._disk, fd, size, start)
                records = decode_outcomes(data, self._salt, first - 1)
                yield from (record for record in records if record.index <= last)

    def _index_at(self, fd: int, offset: int) -> int:
        return OutcomeRecord(*BODY.unpack(read_exactly(self._disk, fd, BODY.size, offset))).index

    def previous_index(self) -> int:
        """The entry with which the previous file ends, or 0 if that is not known."""
        with contextlib.suppress(FileNotFoundError), opened(self._disk, self._previous) as fd:
            count = self._disk.size(fd) // RECORD_BYTES
            if count:
                data = read_exactly(self._disk, fd, RECORD_BYTES, (count - 1) * RECORD_BYTES)
                for record in decode_outcomes(data, self._salt):
                    return record.index
        return 0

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

    def rotate(self, history: HistoryFiles | None = None) -> None:
        """Drop the previous file or move it into `history`. The current one takes its place."""
        if history is not None and (last := self.previous_index()):
            history.retire(self._previous, Contents(OUTCOMES, 1, last))
        self.close()
        self._is_new = True
        with contextlib.suppress(FileNotFoundError):
            self._disk.rename(self.path, self._previous)

    def close(self) -> None:
        """Close the file. The next `append` opens it again."""
        fd, self._fd = self._fd, None
        if fd is not None:
            self._disk.close(fd)
