"""Snapshot files: the state up to one log index, written once and never changed.

    META record | CHUNK record ... | END record

Records have the same header as log records (length, checksum, kind). META names the cluster, index
and term. A CHUNK holds items [key, type code, value, deadline], with each value encoded separately.
END holds the item count and a checksum of all earlier bytes, which detects missing, repeated and
reordered records.

A large value is split into items [key, type code, part, deadline, number, more].
Parts are numbered from 0. Only the first has the deadline, and `more` is false in the last.
Readers get the joined value.

A file gets its final name only after it has been synced, read back and verified, so any defect in
it is later damage. Items are plain msgpack and are never executed. Their meaning is up to the
caller.
"""

import contextlib
import errno
import os
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from typing import Any, NamedTuple, Protocol, runtime_checkable

from pyraft_fast._base.limits import RECORD_BYTES_MAX, SNAPSHOT_CHUNK_BYTES, SNAPSHOTS_KEPT
from pyraft_fast._base.serialization import convert, packb, unpackb
from pyraft_fast._native._entry import (
    HEADER_SIZE,
    KIND_CHUNK,
    KIND_END,
    KIND_META,
    SNAPSHOT_ITEM_BYTES_MAX,
    ChunkItems,
    Chunks,
    crc32c,
    header,
    seal,
    verify,
)
from pyraft_fast._storage import names
from pyraft_fast._storage.disk import (
    OS_DISK,
    Disk,
    failed,
    failing,
    list_folder,
    opened,
    read_exactly,
    too_new,
    write_all,
)
from pyraft_fast._storage.history import SNAPSHOT, Contents, HistoryFiles
from pyraft_fast._storage.parts import Item as Item
from pyraft_fast._storage.parts import PartJoiner
from pyraft_fast.errors import (
    CommandError,
    DamagedFile,
    NewerFile,
    ProtocolError,
    SnapshotError,
    StorageError,
)

MAGIC = "pyraft-fast snapshot"
# The version is the level, or VERSION_MIN for data from below it. A release that opened a snapshot
# of a later level would run new writes by its own rules, and they would differ in a replay.
VERSION_MIN = 11
VERSIONS_KNOWN = (1, 2, 3, 4, 5, 10, 11, 12, 13)  # before 10, a version stood for one or two levels

_SYNC_BYTES = 1 << 20


class Meta(NamedTuple):
    """A snapshot's header.

    time_ms     the cluster's clock
    membership  from `Membership.encode()`
    sessions    maps a node's incarnation to (start, last applied batch)
    keys        the number of items that the writer announced
    digests     the divergence guard's running sums; empty in older files or without the guard
    agreement   the meaning of later commands, as encoded by serving; b"" for the initial one
    level       chooses the file's version; the cluster's level may differ, so ask `agreement`
    seed        of the commands' random numbers; b"" if the cluster has none yet
    moment_us   the latest time that a program has seen, on the log's clock; 0 below level 11
    """

    cluster: int
    index: int  # type: ignore[assignment]  # in place of tuple.index, which nobody calls
    term: int
    time_ms: int
    membership: bytes
    sessions: dict[int, tuple[int, int]]
    keys: int
    digests: tuple[int, ...] = ()
    agreement: bytes = b""
    level: int = 0
    seed: bytes = b""
    moment_us: int = 0


@runtime_checkable
class StoredItems(Protocol):
    """The items of a store, which can be encoded without converting them to their plain forms."""

    def encode(
        self, emit: Callable[[int, bytes], None], chunk_bytes_max: int, item_bytes_max: int
    ) -> None:
        """Call `emit(number of items, payload)` for each chunk."""


class VerifiedSnapshot(NamedTuple):
    """A snapshot that has been fully verified."""

    path: str
    meta: Meta


def snapshot_path(folder: str, nid: str, epoch_seconds: int, index: int) -> str:
    """The path for a snapshot up to `index`, taken at `epoch_seconds`."""
    return names.joined(folder, names.snapshot_name(nid, epoch_seconds, index))


# Writing

type _Items = Iterable[tuple[Any, int, Any, int | None]] | StoredItems


def write_snapshot(
    path: str,
    meta: Meta,
    items: _Items,
    disk: Disk = OS_DISK,
    check_abort: Callable[[], None] | None = None,
) -> int:
    """Write a snapshot durably to `path`, verify it, and return its size in bytes.

    `check_abort` is called before each record is written, so that the caller can abort. Raises
    SnapshotError with the key that cannot be encoded, or StorageError.
    """
    size = write_temporary(path, meta, items, disk, check_abort)
    with _removed_on_failure(path, disk):
        publish_snapshot(path, disk)
    return size


def write_temporary(
    path: str,
    meta: Meta,
    items: _Items,
    disk: Disk = OS_DISK,
    check_abort: Callable[[], None] | None = None,
) -> int:
    """The first half of `write_snapshot`: write and sync a temporary file next to `path`.

    This is safe in a forked child: it uses no threads or logging. For a store, it needs memory for
    a few chunks. The file is removed on failure.
    """
    temporary = path + names.TEMPORARY
    with failing("make", temporary):
        fd = disk.create(temporary)
    with _removed_on_failure(path, disk), failing("write", path):
        try:
            size = _RecordWriter(disk, fd, meta, check_abort).write_all(items)
            disk.fdatasync(fd)
        finally:
            disk.close(fd)
    return size


def publish_snapshot(
    path: str, disk: Disk = OS_DISK, check_abort: Callable[[], None] = lambda: None
) -> None:
    """The second half: verify the temporary file, and durably rename it to `path`.

    Whoever wrote the file must be unable to change it any more. `check_abort` is called after each
    record. Raises StorageError or DamagedFile, and leaves the temporary file to the caller.
    """
    temporary = path + names.TEMPORARY
    for _ in _checked_records(temporary, _records(temporary, disk)):
        check_abort()
    check_abort()
    with failing("write", path):
        disk.rename(temporary, path)
        disk.fsync_dir(os.path.dirname(path) or ".")


@contextlib.contextmanager
def _removed_on_failure(path: str, disk: Disk) -> Iterator[None]:
    """Remove the temporary file of `path` if the block raises."""
    try:
        yield
    except BaseException:
        with contextlib.suppress(OSError):  # report the original error
            disk.unlink(path + names.TEMPORARY)
        raise


class _RecordWriter:
    """Writes the records of one snapshot to an empty file."""

    def __init__(
        self, disk: Disk, fd: int, meta: Meta, check_abort: Callable[[], None] | None
    ) -> None:
        self._disk = disk
        self._fd = fd
        self._meta = meta
        self._check_abort = check_abort
        self._offset = 0
        self._synced_offset = 0
        self._checksum = 0
        self._item_count = 0

    def write_all(self, items: _Items) -> int:
        """Write META, the chunks and END. Returns the size of the file."""
        self._add(KIND_META, 0, _encode_meta(self._meta))
        if isinstance(items, StoredItems):
            add_chunk = partial(self._add, KIND_CHUNK)
            items.encode(add_chunk, SNAPSHOT_CHUNK_BYTES, SNAPSHOT_ITEM_BYTES_MAX)
        else:
            chunks = Chunks(items, SNAPSHOT_CHUNK_BYTES, item_bytes_max=SNAPSHOT_ITEM_BYTES_MAX)
            for count, payload in iter(chunks.take, (0, b"")):
                self._add(KIND_CHUNK, count, payload)
        self._write(KIND_END, 0, packb([self._item_count, self._checksum]))
        return self._offset

    def _add(self, kind: int, count: int, payload: bytes) -> None:
        if self._check_abort is not None:
            self._check_abort()
        self._write(kind, count, payload)
        # One large sync at the end would delay the log's syncs.
        if self._offset - self._synced_offset >= _SYNC_BYTES:
            self._disk.fdatasync(self._fd)
            self._synced_offset = self._offset

    def _write(self, kind: int, count: int, payload: bytes) -> None:
        meta = self._meta
        record = seal(kind, meta.index, meta.term, meta.time_ms, 0, 0, 0, count, payload)
        write_all(self._disk, self._fd, record, self._offset)
        self._offset += len(record)
        self._checksum = crc32c(record, self._checksum)
        self._item_count += count


def _encode_meta(meta: Meta) -> bytes:
    sessions = [
        [incarnation, start, batch] for incarnation, (start, batch) in sorted(meta.sessions.items())
    ]
    version = max(meta.level, VERSION_MIN)
    values = meta._asdict() | {"magic": MAGIC, "version": version, "sessions": sessions}
    try:
        return packb(values)
    except CommandError as error:
        raise SnapshotError(f"the head of the snapshot cannot be encoded: {error}") from error


# Reading


def read_meta(path: str, disk: Disk = OS_DISK) -> Meta:
    """Read and verify only the header. Raises StorageError or DamagedFile."""
    for record in _records(path, disk):
        return _decode_meta(path, record)
    raise _damaged(path, 0, "it is empty")


def read_items(path: str, disk: Disk = OS_DISK) -> Iterator[Item]:
    """Yield all items in the order in which they were written.

    The end of the file is verified last, so discard the items unless the iterator finishes. Raises
    StorageError or DamagedFile.
    """
    return (item for item in items_in_steps(path, disk=disk) if isinstance(item, Item))


def items_in_steps(
    path: str, text_code: int = -1, disk: Disk = OS_DISK, raw_depths: dict[int, int] | None = None
) -> Iterator[Item | dict[str, Any] | None]:
    """Like `read_items`, but also yields None regularly so that the caller can pause.

    With the type code of strings, most small values are yielded in bulk; see `ChunkItems`. In the
    other items, long texts are raw at the depth that `raw_depths` gives for their type.
    """
    joiner = PartJoiner(raw_depths)
    try:
        for record in _checked_records(path, _records(path, disk)):
            if header(record).kind == KIND_CHUNK:
                yield from joiner.items(ChunkItems(record[HEADER_SIZE:], text_code))
        joiner.end()
    except (ProtocolError, TypeError, ValueError) as error:
        raise _damaged(path, 0, f"a chunk is malformed ({error})") from error


def verify_snapshot(path: str, disk: Disk = OS_DISK) -> Meta:
    """Check every byte of a snapshot without decoding items. Raises StorageError, DamagedFile."""
    return _verify_records(path, _records(path, disk))


def _verify_records(path: str, records: Iterable[bytes]) -> Meta:
    meta: Meta | None = None
    for record in _checked_records(path, records):
        if meta is None:
            meta = _decode_meta(path, record)
    if meta is None:
        raise _damaged(path, 0, "it is empty")
    return meta


def verify_stream(name: str, pieces: Iterable[bytes]) -> Meta:
    """Check every byte of a snapshot that arrives in pieces of any size. Raises DamagedFile."""
    return _verify_records(name, _streamed_records(name, pieces))


def newest_valid(
    folder: str, nid: str, disk: Disk = OS_DISK
) -> tuple[VerifiedSnapshot | None, list[str]]:
    """Return the newest intact snapshot or None, and a message for each damaged one.

    Raises StorageError if the folder or a file is unreadable, or has a newer format.
    """
    complaints: list[str] = []
    for name in names.snapshots(list_folder(disk, folder), nid):
        path = names.joined(folder, name.name)
        try:
            meta = verify_snapshot(path, disk)
        except DamagedFile as error:
            complaints.append(str(error))
            continue
        if meta.index == name.index:
            return VerifiedSnapshot(path, meta), complaints
        complaints.append(f"{path}: its header has index {meta.index}")
    return None, complaints


def prune(
    folder: str,
    nid: str,
    besides: Collection[str] = (),
    kept: int = SNAPSHOTS_KEPT,
    disk: Disk = OS_DISK,
    history: HistoryFiles | None = None,
) -> list[str]:
    """Delete all but the newest `kept` snapshots, and obsolete partial ones.

    Paths in `besides` are always kept. Whole snapshots move into `history`, if that is given.
    Returns the paths that are gone. Raises StorageError.
    """
    listed = list_folder(disk, folder)
    known = names.snapshots(listed, nid)
    old = [found.name for found in known[kept:]]
    if known:  # a transfer that is not newer than our snapshot will never resume
        old += [part.name for part in names.partials(listed, nid) if part.index <= known[0].index]
    stay = {os.path.basename(path) for path in besides}
    gone = [names.joined(folder, name) for name in old if name not in stay]
    for path in gone:
        whole = names.parse_snapshot(os.path.basename(path))
        try:
            if history is None or whole is None:
                disk.unlink(path)
            else:
                history.retire(path, Contents(SNAPSHOT, 1, whole.index, whole.epoch_seconds))
        except FileNotFoundError:
            pass  # another program was quicker
        except OSError as error:
            raise failed("delete", path, error) from error
    return gone


def remove_leftovers(folder: str, nid: str, disk: Disk = OS_DISK) -> list[str]:
    """Delete partly written snapshots. Call only while none is being written.

    Raises StorageError.
    """
    with failing("clean up", folder):
        gone = [
            names.joined(folder, name)
            for name in names.temporary_snapshots(disk.listdir(folder), nid)
        ]
        for path in gone:
            disk.unlink(path)
    return gone


# Receiving


class PartialSnapshot:
    """A snapshot that is being received from a peer. Not thread-safe.

    Chunks go to a `.part` file, so an interrupted transfer resumes, even after a restart. The
    content is not trusted until `finish` has verified it. There is one transfer at a time, so
    opening one deletes other partial files. On a disk error, methods raise StorageError and keep
    the earlier chunks.
    """

    def __init__(
        self,
        folder: str,
        nid: str,
        index: int,
        term: int,
        total_bytes: int,
        disk: Disk = OS_DISK,
    ) -> None:
        self.index = index
        self.term = term
        self.total_bytes = total_bytes
        self._folder = folder
        self._nid = nid
        self._disk = disk
        name = names.partial_name(nid, index, term, total_bytes)
        self._path = names.joined(folder, name)

        with failing("receive", self._path):
            known = names.partials(disk.listdir(folder), nid)
            for other in known:
                if other.name != name:
                    disk.unlink(names.joined(folder, other.name))
            exists = any(other.name == name for other in known)
            self._fd = disk.open(self._path, writable=True) if exists else disk.create(self._path)
            self.offset = disk.size(self._fd)  # how many bytes have arrived
            free_bytes = disk.free_bytes(folder)

        if free_bytes < total_bytes - self.offset:  # do not use up the log's space
            self.close()
            raise StorageError(
                f"it has {total_bytes} bytes, and {free_bytes} are free in {folder}: make room "
                "there, or give the folder a larger disk",
                errno.ENOSPC,
            )

    def write(self, offset: int, data: bytes | memoryview) -> bool:
        """Append a chunk.

        Returns False and writes nothing if it does not start at `self.offset` or runs past the end.
        The caller should then tell the sender where to resume.
        """
        if offset != self.offset or offset + len(data) > self.total_bytes:
            return False
        with failing("write", self._path):
            write_all(self._disk, self._fd, data, offset)
        self.offset += len(data)
        return True

    def finish(self) -> str:
        """Verify, sync and rename the file, and return its path.

        Raises DamagedFile if it is not the expected snapshot, or StorageError if it cannot be read
        or synced. In both cases the file is deleted, and a new PartialSnapshot must start from 0.
        After a failed sync, the kernel would keep showing the lost bytes and report the next sync
        as successful.
        """
        try:
            if self.offset != self.total_bytes:
                raise DamagedFile(f"{self._path} has {self.offset} of {self.total_bytes} bytes")
            meta = verify_snapshot(self._path, self._disk)
            if (meta.index, meta.term) != (self.index, self.term):
                raise DamagedFile(f"{self._path} has index {meta.index}, term {meta.term}")
            self._disk.fdatasync(self._fd)
        except NewerFile:
            raise  # a second transfer would bring the same file
        except (OSError, StorageError) as error:
            self.discard()
            if isinstance(error, OSError):
                raise failed("sync", self._path, error) from error
            raise

        # Name the file after the time of its data, not of its arrival.
        path = snapshot_path(self._folder, self._nid, meta.time_ms // 1000, self.index)
        with failing("keep", self._path):
            self.close()
            self._disk.rename(self._path, path)
            self._disk.fsync_dir(self._folder)
        return path

    def close(self) -> None:
        """Stop receiving and keep what arrived."""
        if self._fd >= 0:
            fd, self._fd = self._fd, -1
            with contextlib.suppress(OSError):
                self._disk.close(fd)

    def discard(self) -> None:
        """Stop receiving and remove what arrived."""
        self.close()
        with contextlib.suppress(OSError):
            self._disk.unlink(self._path)


def _records(path: str, disk: Disk) -> Iterator[bytes]:
    """The records of a file one by one, each verified. Raises StorageError, DamagedFile."""
    with failing("read", path), opened(disk, path) as fd:
        size = disk.size(fd)
        offset = 0
        while offset < size:
            record = _read_record(disk, fd, path, offset, size)
            yield record
            offset += len(record)


def _read_record(disk: Disk, fd: int, path: str, offset: int, size: int) -> bytes:
    head = read_exactly(disk, fd, HEADER_SIZE, offset)
    if len(head) < HEADER_SIZE:
        raise _damaged(path, offset, "it ends inside a record")
    length = header(head).length
    if not HEADER_SIZE <= length <= min(RECORD_BYTES_MAX, size - offset):
        raise _damaged(path, offset, f"a record of {length} bytes does not fit")
    record = read_exactly(disk, fd, length, offset)
    if len(record) < length or not verify(record):
        raise _damaged(path, offset, "a record is incomplete or corrupt")
    return record


def _streamed_records(name: str, pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Like `_records`, for bytes that can be read only once."""
    pending = bytearray()
    offset = 0
    for piece in pieces:
        pending += piece
        while len(pending) >= HEADER_SIZE:
            length = header(pending).length
            if not HEADER_SIZE <= length <= RECORD_BYTES_MAX:
                raise _damaged(name, offset, f"a record of {length} bytes does not fit")
            if len(pending) < length:
                break
            if not verify(pending):
                raise _damaged(name, offset, "a record is corrupt")
            yield bytes(pending[:length])
            del pending[:length]
            offset += length
    if pending:
        raise _damaged(name, offset, "it ends inside a record")


def _checked_records(path: str, records: Iterable[bytes]) -> Iterator[bytes]:
    """Yield META and the CHUNKs, then check that none is missing, misplaced or extra."""
    checksum = count = offset = 0
    end: bytes | None = None
    for record in records:
        kind = header(record).kind
        if end is not None:
            raise _damaged(path, offset, "something follows its end")
        if kind == KIND_END:
            end = record
        elif kind == (KIND_CHUNK if offset else KIND_META):
            yield record
            checksum = crc32c(record, checksum)
            count += header(record).count
        else:
            raise _damaged(path, offset, f"a record of kind {kind} is out of place")
        offset += len(record)
    if end is None:
        raise _damaged(path, offset, "its end is missing")
    if not _is_end_of(end, count, checksum):
        raise _damaged(path, offset - len(end), "its records do not match its final checksum")


def _is_end_of(record: bytes, count: int, checksum: int) -> bool:
    try:
        return bool(unpackb(record[HEADER_SIZE:]) == [count, checksum])
    except ProtocolError:
        return False


def _decode_meta(path: str, record: bytes) -> Meta:
    try:
        if header(record).kind != KIND_META:
            raise StorageError("it does not begin like a snapshot")
        values: Any = unpackb(record[HEADER_SIZE:])
        if values["magic"] != MAGIC:
            raise StorageError("it is not a snapshot of this program")
        if values["version"] not in VERSIONS_KNOWN:
            raise NewerFile(f"its format {values['version']} is not known to this program")
        sessions = {incarnation: (start, batch) for incarnation, start, batch in values["sessions"]}
        values.setdefault("level", _flagged_level(values))
        values = {**Meta._field_defaults, **values, "sessions": sessions}
        return convert([values[name] for name in Meta._fields], Meta, "a field")
    except NewerFile as error:
        raise too_new(path, error) from error
    except (StorageError, ProtocolError, KeyError, TypeError, ValueError) as error:
        raise _damaged(path, 0, f"its head is malformed ({error})") from error


def _flagged_level(values: dict[str, Any]) -> int:
    """The level that a snapshot of release 0.9 or earlier is known to have reached, or else 0."""
    if values.get("is_level_7"):
        return 7
    return 6 if values.get("is_level_6") else 0


def _damaged(path: str, offset: int, reason: str) -> DamagedFile:
    return DamagedFile(f"snapshot {path} is damaged at offset {offset}: {reason}")
