"""Reads log entries from open segments, at their recorded positions."""

from collections.abc import Sequence
from typing import NamedTuple

from pyraft_fast._native._entry import HEADER_SIZE, header, verify
from pyraft_fast._native._wire import Entry, entry_of
from pyraft_fast._storage.disk import Disk, failing, read_exactly
from pyraft_fast._storage.segments import Positions, damaged
from pyraft_fast._storage.write_groups import Head

READ_AHEAD_BYTES = 64 * 1024  # usually saves a second read for the last entry of a run


class OpenSegment(NamedTuple):
    """A segment of the log and its descriptor."""

    fd: int
    path: str
    head: Head


def read_entries(
    disk: Disk,
    files: Sequence[OpenSegment],
    positions: Positions,
    lo: int,
    hi: int,
    bytes_max: int,
) -> list[Entry]:
    """Read entries `lo` to `hi - 1`: at least one, then as many as fit in `bytes_max`.

    `files` must be consecutive, oldest first. Returns [] if `lo` is not in the log. Raises
    DamagedFile or StorageError.
    """
    entries: list[Entry] = []
    if lo < positions.first:
        return entries
    hi = min(hi, positions.last + 1)
    while lo < hi:
        sequence, _ = positions.locate(lo)
        file = files[sequence - files[0].head.sequence]
        part = _read_run(disk, file, positions, lo, hi, bytes_max, not entries)
        if not part:
            break
        entries += part
        bytes_max -= sum(entry.size for entry in part)
        lo += len(part)
    return entries


def _read_run(
    disk: Disk,
    file: OpenSegment,
    positions: Positions,
    lo: int,
    hi: int,
    bytes_max: int,
    anyhow: bool,
) -> list[Entry]:
    """Read as many neighbouring entries of one segment as fit, usually with a single read.

    With `anyhow`, return at least one entry, however long it is.
    """
    sequence, begin = positions.locate(lo)
    newest_sequence, newest_begin = positions.locate(hi - 1)
    span = newest_begin - begin if newest_sequence == sequence else bytes_max
    data = _pread(disk, file, max(min(span, bytes_max), 0) + READ_AHEAD_BYTES, begin)
    length = header(data, 0).length if len(data) >= HEADER_SIZE else 0
    if len(data) < length and (anyhow or length <= bytes_max):
        data = _pread(disk, file, length, begin)

    found: list[Entry] = []
    for index in range(lo, hi):
        at_sequence, offset = positions.locate(index)
        at = offset - begin
        if at_sequence != sequence or at + HEADER_SIZE > len(data):
            break
        length = header(data, at).length
        if length > bytes_max and (found or not anyhow):
            break
        if found and at + length > len(data):
            break

        if not verify(data, at) or header(data, at).index != index:
            raise damaged(file.path, offset, f"entry {index} is corrupt")
        bytes_max -= length
        found.append(entry_of(data[at : at + length]))
    return found


def _pread(disk: Disk, file: OpenSegment, size: int, offset: int) -> bytes:
    with failing("read", file.path):
        return read_exactly(disk, file.fd, min(size, file.head.size_bytes - offset), offset)
