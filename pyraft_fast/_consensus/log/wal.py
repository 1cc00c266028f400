"""The write-ahead log: whatever was appended and synced survives any crash.

This module decides when a segment is full, what is durable and which files may be deleted. It does
not interpret entries or snapshots, and the caller decides when to sync. Its rules are:

- Each group is one write, directly after the previous one, into blocks that hold durable zeros. A
  crash therefore leaves a prefix of the groups, and a torn write can be told from corruption.
- A new segment gets its name only after the current one is fully synced, and after its own first
  group is durable. So only the last segment can be torn.
- A failed write is zeroed and synced before anything else is written there. If that fails, or any
  sync does, this process cannot write the log any more.
- The end of each segment is reserved for groups without commands, so that a node can start and be
  elected when the disk has no space for another segment.

One writer at a time may call `append`, `stage`, `mark_written`, `lost`, `sync`, `seal`, `reset`,
`begin_segment`, `compact`, `rewrite_missing`, `rename_segments` and `close`. One background thread,
which may be the writer, calls `prepare_next`. Any thread may use `read`, `first`, `last`,
`delete_old` and `wants_upkeep`. A lock guards the table of positions and segments. Readers hold it
while they read. The writer never holds it during I/O, so readers wait microseconds at most. Adding
a position moves no other, and needs no lock.
"""

import contextlib
import threading
from typing import Final

from pyraft_fast._base.limits import FIRST_SEGMENT_BYTES
from pyraft_fast._native._entry import (
    KIND_COMMANDS,
    KIND_RESET,
    check_records,
    header,
    seal,
    seal_group,
)
from pyraft_fast._native._wire import Entry, HardState
from pyraft_fast._storage import names
from pyraft_fast._storage.disk import (
    FULL,
    SECTOR_BYTES,
    Disk,
    failed,
    write_all,
    write_zeros,
)
from pyraft_fast._storage.history import SEGMENT, Contents, HistoryFiles
from pyraft_fast._storage.old_files import OldFiles
from pyraft_fast._storage.reader import OpenSegment, read_entries
from pyraft_fast._storage.segment_repair import is_in_place, rewrite
from pyraft_fast._storage.segments import (
    LogOnDisk,
    Positions,
)
from pyraft_fast._storage.spares import Spares
from pyraft_fast._storage.write_groups import (
    TRAILER,
    Head,
    LogIdentity,
    encode_group,
    encode_head,
    padded,
)
from pyraft_fast.errors import StorageError, broken, check

LARGE_GROUP_BYTES: Final = 128 * 1024  # writing that many zeros costs more than it saves a sync
_HEAD_BYTES_MAX = 1024  # segment record and first group of a new segment, generously
_TRAILER_BYTES = len(TRAILER)
_RESERVE_BYTES = 4096  # at the end of a segment, or an eighth of it if that is less


class Wal:
    """One node's log on disk. `opening.open_wal` creates it."""

    def __init__(
        self,
        folder: str,
        identity: LogIdentity,
        start: int,
        disk: Disk,
        segment_bytes: int,
        ending: str,
    ) -> None:
        self.ending = ending  # of the next segment's name
        self._folder = folder
        self._identity = identity
        self._incarnation = identity.incarnation
        self._disk = disk
        self._segment_bytes = segment_bytes

        self._lock = threading.Lock()
        self._positions = Positions(1)
        self._files: list[OpenSegment] = []  # oldest first; the last one is written
        self._left = (0, 0)  # see `leave`
        self._spares = Spares(disk, folder, identity.nid, segment_bytes, self._left_bytes)
        self._old = OldFiles(disk, self._sync_folder)
        self._closed = False

        self._state = HardState(0, "", 0)
        self._last_term = 0
        self._start = start  # the number of this run, which every group records

        self.fd = -1  # these three describe the current segment; see `_use_newest`
        self._sequence = 0
        self._limit = 0  # the segment accepts commands up to this offset
        self.end = 0  # the write offset in the current segment
        self._segment_groups = 0  # the number of write groups in the current segment
        self._durable = 0  # the segment is synced up to this offset
        self._sealed = 0  # `end` when the last group written was a seal
        self._dead = ""  # why this log cannot be written any more

    # Writing a group

    def append(self, state: HardState, records: list[bytes]) -> None:
        """Write one group: the hard state and sealed `records` with consecutive indexes.

        A record whose index is already in the log replaces that entry and all later ones. Nothing
        is durable until `sync`. Writer thread.

        Raises StorageError if the log is dead or the group was not written. In the second case the
        log is unchanged, errno gives the reason (such as ENOSPC), and the call may be retried.
        """
        first_index = self._check(state, records)
        size = sum(map(len, records))  # nearly the size of the group
        if self._fits(size):
            group = self._encode(state, records)
            size = len(group)

        if not self._fits(size):
            # A group without commands, such as a vote, may use the reserve at the end of this
            # segment if the disk has no space for a new one.
            is_needed = not _has_commands(records)
            last_term = self._last_term if first_index > self._positions.last else 0
            full = None
            try:
                self._rotate(first_index, last_term, self._state, [], size, is_needed)
            except StorageError as error:
                if error.errno not in FULL or self._dead or not is_needed:
                    raise
                full = error

            # A group names its own segment and offset, so encode it for where it goes now.
            group = self._encode(state, records)
            if full is not None and self.end + len(group) > self._files[-1].head.size_bytes:
                raise full

        self._write(group)
        self._accept(state, records, first_index, len(group))

    def stage(self, state: HardState, records: list[bytes], synced: bool) -> bytes | None:
        """Return the bytes that `append` would write, for the caller to write itself.

        Most writes take this way. The bytes belong in the file `fd`, and end at the offset `end`.
        The caller must then call `mark_written` or `lost` before any other writing method.

        Returns None if one write is not enough and `append` must be used: a new segment is due, or
        the caller will sync only this piece (`synced`) and earlier data are not durable. Writer
        thread.
        """
        first_index = self._check(state, records)
        size = 0
        for record in records:
            size += len(record)
        if not self._fits(size) or (synced and self._durable < self.end):
            return None
        group = self._encode(state, records)
        if not self._fits(len(group)):
            return None
        self._accept(state, records, first_index, len(group))
        return group

    def mark_written(self, synced: bool) -> None:
        """Record that the staged piece is written, and durable if `synced`. Writer thread."""
        if synced:
            self._durable = self.end

    def lost(self, error: OSError) -> StorageError:
        """Mark the log as dead because writing the staged piece failed, and return the error."""
        problem = failed("append to", self._files[-1].path, error)
        self._dead = str(problem)
        return problem

    def sync(self) -> None:
        """Make everything appended durable. Writer thread.

        Raises StorageError, and keeps doing so. After a failed sync the kernel forgets which bytes
        did not reach the disk, so a retry would succeed without proving anything. Only a restart,
        which rewrites the tail, can recover.
        """
        self._check_alive()
        if self._durable < self.end:
            self._sync_file(self._files[-1].fd, self._files[-1].path)
            self._durable = self.end

    def seal(self) -> None:
        """Sync, and write a group that records it, so that any earlier corruption is detectable.

        Call this when the log goes idle; otherwise the next group has the same effect. Writer
        thread. Raises StorageError.
        """
        if self._sealed == self.end:
            return
        self.sync()
        self.append(self._state, [])
        self.sync()
        self._sealed = self.end

    def _check(self, state: HardState, records: list[bytes]) -> int:
        """Validate a group, and return its first index."""
        self._check_alive()
        if state.term < self._state.term:
            raise broken("terms never go back", state, self._state)
        return check_records(records, self._positions.last, self._state.commit)

    def _check_alive(self) -> None:
        if self._dead:
            raise StorageError(f"the log in {self._folder} cannot be written: {self._dead}")

    def _fits(self, size: int) -> bool:
        """Whether `size` more bytes fit in the current segment."""
        return self.end + size <= self._limit

    def _encode(self, state: HardState, records: list[bytes]) -> bytes:
        """Encode a group for the current offset."""
        return seal_group(
            records,
            self._incarnation,
            self._sequence,
            self.end,
            self._start,
            self._durable,
            state.term,
            state.vote,
            state.commit,
        )

    def _accept(self, state: HardState, records: list[bytes], index: int, size: int) -> None:
        """Record a group of `size` bytes, whose first entry has `index`, as part of the log."""
        self._state = state
        self.end += size
        self._segment_groups += 1

        offset = self.end - _TRAILER_BYTES
        for record in records:
            offset -= padded(len(record))
        for record in records:
            if index <= self._positions.last:
                with self._lock:
                    self._positions.put(index, self._sequence, offset)
            else:
                self._positions.put(index, self._sequence, offset)
            index = index + 1
            offset = offset + padded(len(record))

        if records:
            self._last_term = header(records[-1]).term

    def _write(self, group: bytes) -> None:
        """Write `group` at the end of the log. A failed write is undone before this raises."""
        file = self._files[-1]
        try:
            write_all(self._disk, file.fd, group, self.end)
        except OSError as error:
            problem = failed("append to", file.path, error)
            try:
                # Erase the partial write durably before the next group overwrites it. Otherwise a
                # crash could mix the two into something that looks corrupt.
                write_zeros(self._disk, file.fd, self.end, self.end + len(group))
                self._disk.fdatasync(file.fd)
            except OSError as second:
                self._dead = f"{problem}, and that write could not be taken back ({second})"
            else:
                self._durable = self.end
            raise problem from error

    def _sync_file(self, fd: int, path: str) -> None:
        try:
            self._disk.fdatasync(fd)
        except OSError as error:
            problem = failed("sync", path, error)
            self._dead = str(problem)
            raise problem from error

    def _sync_folder(self) -> None:
        try:
            self._disk.fsync_dir(self._folder)
        except OSError as error:
            problem = failed("sync the folder", self._folder, error)
            self._dead = str(problem)
            raise problem from error

    # Reading

    def read(self, lo: int, hi: int, bytes_max: int) -> list[Entry]:
        """Read entries in [lo, hi): at least one, and then as many as fit in `bytes_max`.

        Returns [] if `lo` is not in the log. The entries may not be durable yet. Any thread. Raises
        DamagedFile or StorageError.
        """
        with self._lock:
            return read_entries(self._disk, self._files, self._positions, lo, hi, bytes_max)

    @property
    def first(self) -> int:
        """Index of the oldest entry `read` can give. Any thread."""
        with self._lock:
            return self._positions.first

    @property
    def last(self) -> int:
        """Index of the newest entry appended, durable or not. Any thread."""
        with self._lock:
            return self._positions.last

    @property
    def is_alive(self) -> bool:
        """Whether this process can still write the log."""
        return not self._dead

    @property
    def size_bytes(self) -> int:
        """Length of all segments together. Any thread."""
        with self._lock:
            return sum(file.head.size_bytes for file in self._files)

    @property
    def segments(self) -> list[OpenSegment]:
        """The open segments, oldest first. Any thread."""
        with self._lock:
            return list(self._files)

    def synced_bytes(self, head: Head) -> int:
        """How much of a segment is synced, or 0 if it is not the newest. Any thread."""
        with self._lock:
            return self._durable if self._files and self._files[-1].head == head else 0

    def bytes_from(self, index: int) -> int:
        """The size of the segments from the one with entry `index` on, or 0 if there are none."""
        with self._lock:
            index = max(index, self._positions.first)
            if index > self._positions.last:
                return 0
            sequence = self._positions.locate(index)[0]
            begin = sequence - self._files[0].head.sequence
            return sum([file.head.size_bytes for file in self._files[begin:]])

    def begin_of_last(self, bytes_max: int, index: int) -> int:
        """The first entry of the segments with the `bytes_max` before `index`; 0 if it is gone."""
        with self._lock:
            if not self._positions.first <= index <= self._positions.last:
                return 0
            sequence, held = self._positions.locate(index)
            oldest = self._files[0].head.sequence
            while sequence > oldest and held < bytes_max:
                sequence -= 1
                held += self._files[sequence - oldest].head.size_bytes
            return self._positions.first_behind(sequence - 1)

    def last_before(self, sequence: int) -> int:
        """The last entry in front of the segment with this sequence. Any thread."""
        with self._lock:
            return self._positions.first_behind(sequence - 1) - 1

    # New segments

    def _rotate(
        self,
        first_index: int,
        last_term: int,
        state: HardState,
        records: list[bytes],
        space_bytes: int = 0,
        is_urgent: bool = False,
    ) -> None:
        """Switch to a new segment with space for `space_bytes`, and make it durable.

        Its first group repeats `state` and holds `records`. After a StorageError the old segment is
        still current, unless the log is dead.
        """
        if self._files:
            self.sync()  # a start accepts a torn end only in the last segment
            mean_bytes = (self.end + space_bytes) // (self._segment_groups + 1)
            self._spares.expect_writes(are_large=mean_bytes >= LARGE_GROUP_BYTES)

        sequence = self._files[-1].head.sequence + 1 if self._files else 1
        usual = self._segment_bytes
        size_bytes = usual if self._files else min(usual, FIRST_SEGMENT_BYTES)
        least_bytes = (space_bytes + _HEAD_BYTES_MAX) * 8 // 7 + 1  # with the reserve, see `_limit`
        spare = self._spares.take(least_bytes, size_bytes, is_urgent)

        # Sync before renaming. Otherwise a crash could leave a segment without its head or its
        # first group, which a start takes for damage.
        head = Head(self._identity, sequence, first_index, last_term, spare.size_bytes)
        top = encode_head(head)
        group = encode_group(head, len(top), state, self._start, 0, records)
        try:
            write_all(self._disk, spare.fd, top + group, 0)
            path = self._free_path(first_index, sequence)
            self._sync_file(spare.fd, spare.path)
            self._disk.rename(spare.path, path)
        except OSError as error:
            self._spares.discard(spare)
            raise failed("begin", spare.path, error) from error
        except StorageError:
            self._spares.discard(spare)
            raise

        with self._lock:
            self._files.append(OpenSegment(spare.fd, path, head))
            self.end = self._durable = self._sealed = len(top) + len(group)
        self._segment_groups = 0
        self._use_newest()

        # Until the name is durable, a power failure could take the whole file, with every entry
        # that we have acknowledged from it.
        self._sync_folder()

    def _use_newest(self) -> None:
        """Copy what every write needs to know about the last of `_files`."""
        fd, _, head = self._files[-1]
        self.fd = fd
        self._sequence = head.sequence
        self._limit = head.size_bytes - min(_RESERVE_BYTES, head.size_bytes // 8)

    def _free_path(self, first_index: int, sequence: int) -> str:
        """Choose an unused path. The same first index may have been used before a truncation."""
        name = names.segment_name(self._identity.nid, first_index, 0, self.ending)
        is_open = any(file.head.first_index == first_index for file in self._files)
        if is_open or name in self._disk.listdir(self._folder):  # an open one may be deleted
            name = names.segment_name(self._identity.nid, first_index, sequence, self.ending)
        return names.joined(self._folder, name)

    def begin_segment(self) -> int:
        """Let the next entry be the first of its segment, and return that segment's sequence.

        Writer thread. Raises StorageError.
        """
        self._check_alive()
        end = self._positions.last + 1
        is_empty = self._positions.first_behind(self._sequence - 1) == end
        if not (is_empty and self._files[-1].head.first_index == end):
            self._rotate(end, self._last_term, self._state, [])
        return self._sequence

    def wants_upkeep(self) -> bool:
        """Whether `prepare_next` and `delete_old` have work to do. Any thread."""
        return self._old.are_there or self._spares.wanted()

    def prepare_next(self, uncached: bool = False) -> None:
        """Preallocate the next segment by writing and syncing zeros. Background thread.

        Otherwise the writer has to do that while everyone waits. `uncached` means that groups
        bypass the page cache, so the zeros may too. A StorageError is harmless, because the writer
        will try again itself.
        """
        self._spares.prepare(uncached)

    def leave(self, space_bytes: int, index: int = 0) -> None:
        """Keep `space_bytes` of the disk free when creating segments. Any thread.

        If `index` is given, the size of the log from there on is added to that.
        """
        self._left = (space_bytes, index)

    def _left_bytes(self) -> int:
        space_bytes, index = self._left
        return space_bytes + (self.bytes_from(index) if index else 0)

    # Old segments

    def compact(self, keep_from: int) -> int:
        """Forget the oldest segments that hold no entry from `keep_from` on; returns how many.

        The segment being written stays. `delete_old` deletes the files. Writer thread. Raises
        StorageError.
        """
        self._check_alive()
        count = 0
        with self._lock:
            end = self._positions.last + 1
            for file in self._files[:-1]:
                behind = self._positions.first_behind(file.head.sequence)
                if behind > keep_from or behind == end != self._files[-1].head.first_index:
                    break  # still needed, or no later segment shows where the log ends
                count += 1
        if count:
            self.sync()  # entries that overwrote those in these segments must be durable first
        self._drop_oldest(count, self._positions.last)
        return count

    def reset(self, index: int, term: int, state: HardState) -> None:
        """Drop all entries, and continue after a durable snapshot at `index`.

        On return the change is durable and older segments are retired. Writer thread. After a
        StorageError, retry or keep using the old log.
        """
        self._check_alive()
        check(state.term >= self._state.term, "terms never go back", state, self._state)
        record = seal(KIND_RESET, index, term, 0, 0, 0, 0, 0, b"")
        self._rotate(index + 1, term, state, [record])
        # The entries after the last recorded commit may be wrong, so a restore never uses them.
        self._drop_oldest(len(self._files) - 1, max(self._state.commit, self._positions.first - 1))
        self._state = state
        self._last_term = term
        with self._lock:
            self._positions.restart(index + 1)
        self._old.delete_all()

    def _drop_oldest(self, count: int, last_valid: int) -> None:
        """Close the oldest `count` segments, and queue them for the history or for deletion.

        Their entries count only up to `last_valid`.
        """
        with self._lock:
            dropped = self._files[:count]
            self._files = self._files[count:]
            for file in dropped:
                first, sequence = min(self._positions.first, last_valid + 1), file.head.sequence
                self._positions.forget_below(self._positions.first_behind(sequence))
                last = min(self._positions.first - 1, last_valid)
                self._old.add(file.path, Contents(SEGMENT, first, last, sequence))
                with contextlib.suppress(OSError):
                    self._disk.close(file.fd)

    def delete_old(self) -> None:
        """Delete the files that `compact` has left. Any thread. Raises StorageError."""
        self._old.delete_all()

    def retire_into(self, history: HistoryFiles) -> None:
        """From now on, keep the segments that `compact` and `reset` drop in `history`."""
        self._old.retire_into(history)

    def settled_beginning(self) -> tuple[int, int] | None:
        """The first entry and the sequence of its segment, after a call of `delete_old`.

        Returns None if the log was compacted again or closed. Any thread. Raises StorageError.
        """
        self._old.delete_all()
        with self._lock:
            if self._old.are_there or not self._files:
                return None
            return self._positions.first, self._files[0].head.sequence

    def rewrite_missing(self) -> list[str]:
        """Write the segments again that another program has taken away, and return their paths.

        The newest comes first. After a crash halfway, the next start then finds a gap, and not a
        log that merely ends too early. Writer thread. Raises StorageError.
        """
        self.sync()
        paths: list[str] = []
        for number in range(len(self._files) - 1, -1, -1):
            file = self._files[number]
            try:
                if is_in_place(self._disk, file):
                    continue
            except OSError as error:
                raise failed("find", file.path, error) from error
            copy = rewrite(self._disk, self._folder, file)
            with self._lock:
                self._files[number] = copy
            self._use_newest()
            with contextlib.suppress(OSError):
                self._disk.close(file.fd)
            paths.append(file.path)
        return paths

    def rename_segments(self) -> None:
        """Give all segments the ending WAL. Writer thread. After a StorageError, call it again.

        The oldest comes first, so that a release which sees only the others never takes them for a
        log that ends earlier.
        """
        self._check_alive()
        self._old.delete_all()  # these would enter the history under their old names
        for number, file in enumerate(self.segments):
            path = names.as_wal(file.path)
            if path == file.path:
                continue
            try:
                self._disk.rename(file.path, path)
            except FileNotFoundError:
                pass  # `rewrite_missing` will write it under its new name
            except OSError as error:
                raise failed("rename", file.path, error) from error
            with self._lock:
                self._files[number] = file._replace(path=path)
            self._sync_folder()
        self.ending = names.WAL

    # The beginning and the end of a run

    def begin_empty(self) -> None:
        """Create the first segment of a new log. After a StorageError, the log is closed."""
        try:
            self._rotate(1, 0, self._state, [])
        except BaseException:
            self._close_files()
            raise

    def resume(self, on_disk: LogOnDisk, files: list[OpenSegment]) -> None:
        """Continue an existing log, all of which is durable. After a StorageError, it is closed."""
        self._files = files
        self._use_newest()
        self._positions = on_disk.positions
        self._state = on_disk.state
        self._last_term = on_disk.last_term
        self.end = self._durable = on_disk.end
        # The number of write groups is not stored, so assume that they were small.
        self._segment_groups = on_disk.end // SECTOR_BYTES

        # The seal carries the new start number. Without it on disk, the next run could use the same
        # number, and its batches would be taken for repeats of ours.
        try:
            self.seal()
        except BaseException:
            self._close_files()
            raise

    def close(self) -> None:
        """Seal (unless the log is dead) and close. Writer thread, and nothing else may run.

        Raises StorageError if the seal fails; the files are closed all the same.
        """
        if self._closed:
            return
        try:
            if not self._dead:
                self.seal()
        finally:
            self._close_files()

    def _close_files(self) -> None:
        with self._lock:
            self._closed = True
            self._dead = self._dead or "it is closed"
            files = self._files
            self._files = []
        for file in files:
            with contextlib.suppress(OSError):
                self._disk.close(file.fd)
        self._spares.close()


def _has_commands(records: list[bytes]) -> bool:
    return any(header(record).kind == KIND_COMMANDS for record in records)
