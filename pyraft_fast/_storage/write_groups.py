"""The on-disk format of a group of log records, and how to tell torn writes from damage.

A segment is a fixed-length file that is zero-filled and synced before it gets its name:

    SEGMENT record | group | group | ... | zeros

Each write appends one group, which is valid either completely or not at all:

    STATE record | records, each padded with zeros to 8 bytes | trailer, 8 bytes of A5

The STATE record holds the term, vote and commit index, the writer's start number, the group's
length, and how much of the segment was known to be durable at the time. It also holds its own
location (incarnation, segment sequence, offset), so a copy inside a user's value is never mistaken
for the real thing.

Bad bytes are either *torn* (a crash interrupted a write that was never acknowledged) or *damaged*
(they were acknowledged and have changed since). A disk writes each 512-byte sector completely or
not at all, and unwritten sectors are zero. So a torn group has an all-zero sector, or an all-zero
partial sector at one of its ends. The writer makes sure that nothing else looks like that:

  - A group starts with a length and a checksum and ends with the trailer, so neither end is zero.
  - The STATE record lists the full sectors that really are all zero, or zero except for one byte.

A single changed byte can therefore never pass for a torn write. One case stays ambiguous: a whole
sector of the last group reads back as zeros. The next group or `Wal.seal` closes that gap by
recording that the earlier bytes were durable.

`_entry.seal_group` builds groups in compiled code, because every write needs one. This module
parses them when a log is opened.
"""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from pyraft_fast._base import serialization
from pyraft_fast._native._entry import (
    HEADER_SIZE,
    KIND_COMMANDS,
    KIND_CONFIG,
    KIND_NOOP,
    KIND_RESET,
    KIND_SEGMENT,
    KIND_STATE,
    Header,
    header,
    seal,
    seal_group,
    unpackb,
    verify,
)
from pyraft_fast._native._wire import HardState
from pyraft_fast._storage.disk import SECTOR_BYTES
from pyraft_fast.errors import NewerFile, ProtocolError, StorageError

MAGIC = "pyraft-fast log"
VERSION = 1
ALIGN_BYTES = 8
TRAILER = b"\xa5" * ALIGN_BYTES
KINDS_IN_LOG = frozenset((KIND_NOOP, KIND_COMMANDS, KIND_CONFIG, KIND_RESET))

_STATE_BYTES_MAX = 1024  # a STATE record with room for a list of blank sectors
_STATE_MARK = bytes((KIND_STATE, VERSION, 0, 0))  # the last four bytes of a STATE header


class LogIdentity(NamedTuple):
    """The cluster and node that a log belongs to."""

    cluster: int
    nid: str
    incarnation: int


class Head(NamedTuple):
    """The first record of a segment. `last_term` is the term of entry `first_index - 1`."""

    identity: LogIdentity
    sequence: int
    first_index: int
    last_term: int
    size_bytes: int


class WriteGroup(NamedTuple):
    """An intact group: its location, the content of its STATE record, and its records' offsets."""

    offset: int
    end: int
    state: HardState
    start: int
    durable_offset: int
    records: list[tuple[int, Header]]


class BrokenGroup(NamedTuple):
    """There are data at `offset`, but no intact group.

    `blank` is true if a part that cannot be zero is all zeros, which indicates an interrupted
    write.
    """

    offset: int
    reason: str
    blank: bool


class _State(NamedTuple):
    """A STATE record, decoded; `end` is where its group ends."""

    state: HardState
    start: int
    durable_offset: int
    end: int
    blanks: list[tuple[int, int]]


def padded(length: int) -> int:
    """Round `length` up to the record alignment."""
    unit = ALIGN_BYTES
    return (length + unit - 1) // unit * unit


def encode_head(head: Head) -> bytes:
    """Encode and pad the SEGMENT record."""
    identity = head.identity
    payload = serialization.packb(
        {
            "magic": MAGIC,
            "version": VERSION,
            "cluster": identity.cluster,
            "nid": identity.nid,
            "incarnation": identity.incarnation,
            "sequence": head.sequence,
            "first_index": head.first_index,
            "last_term": head.last_term,
            "size": head.size_bytes,
        }
    )
    record = seal(
        KIND_SEGMENT, head.first_index, 0, 0, identity.incarnation, head.sequence, 0, 0, payload
    )
    return record.ljust(padded(len(record)), b"\0")


def decode_head(data: bytes) -> tuple[Head, int]:
    """Decode the SEGMENT record at the start of `data`; also return the first group's offset.

    Raises StorageError (without a path) if there is none, or NewerFile for an unknown format.
    """
    if len(data) < HEADER_SIZE or not verify(data, 0):
        raise StorageError("its first record is incomplete or corrupt")
    found = header(data, 0)
    if found.kind != KIND_SEGMENT:
        raise StorageError("it does not begin with a segment record")

    try:
        values: Any = serialization.unpackb(data[HEADER_SIZE : found.length])
        if values["magic"] != MAGIC:
            raise StorageError("it is not a log of this program")
        if values["version"] != VERSION:
            raise NewerFile(f"its format {values['version']} is not known to this program")
        identity = LogIdentity(
            int(values["cluster"]), str(values["nid"]), int(values["incarnation"])
        )
        head = Head(
            identity,
            int(values["sequence"]),
            int(values["first_index"]),
            int(values["last_term"]),
            int(values["size"]),
        )
    except (ProtocolError, KeyError, TypeError, ValueError) as error:
        raise StorageError(f"its segment record is malformed ({error})") from error
    return head, padded(found.length)


def encode_group(
    head: Head,
    offset: int,
    state: HardState,
    start: int,
    durable_offset: int,
    records: Sequence[bytes],
) -> bytes:
    """Encode a group to be written at `offset` of the segment `head`."""
    return seal_group(
        list(records),
        head.identity.incarnation,
        head.sequence,
        offset,
        start,
        durable_offset,
        state.term,
        state.vote,
        state.commit,
    )


def parse_group(data: bytes, head: Head, offset: int) -> WriteGroup | BrokenGroup | None:
    """Parse the group at `offset` of a whole segment. Returns None if only zeros remain."""
    if len(data) - offset < HEADER_SIZE:
        return (
            None if not any(data[offset:]) else BrokenGroup(offset, "no room for a record", False)
        )

    # Sectors reach the disk in any order, so a later one may have arrived without the first.
    if not any(data[offset : offset + HEADER_SIZE]):
        if data.count(0, offset) == len(data) - offset:
            return None
        return BrokenGroup(offset, "a zeroed header is followed by data", True)

    state = _parse_state(data, head, offset)
    if isinstance(state, BrokenGroup):
        return state
    begin = offset + padded(header(data, offset).length)
    end = state.end
    if end > len(data):
        return BrokenGroup(offset, "the group is longer than the file", False)

    records = list(_walk(data, begin, end - ALIGN_BYTES))
    count = header(data, offset).count
    behind = records[-1][0] + padded(records[-1][1].length) if records else begin
    if len(records) == count and behind + ALIGN_BYTES == end and data[behind:end] == TRAILER:
        return WriteGroup(offset, end, state.state, state.start, state.durable_offset, records)

    reason = f"record {len(records) + 1} of {count} in the group is incomplete or corrupt"
    return BrokenGroup(offset, reason, _has_blank_part(data, begin, end, state.blanks))


def claims_beyond(data: bytes, head: Head, offset: int) -> int | None:
    """Find a later STATE record that proves that the bytes at `offset` were once durable."""
    # The broken group may have lost its length, so we cannot step to the next one. We search for
    # the mark instead, and `_parse_state` rejects any copy of it in a user's value.
    hit = data.find(_STATE_MARK, offset)
    while hit >= 0:
        at = hit + len(_STATE_MARK) - HEADER_SIZE
        if at > offset and at % ALIGN_BYTES == 0:
            state = _parse_state(data, head, at)
            if isinstance(state, _State) and state.durable_offset > offset:
                return at
        hit = data.find(_STATE_MARK, hit + 1)
    return None


def _parse_state(data: bytes, head: Head, offset: int) -> _State | BrokenGroup:
    """Parse the STATE record at `offset`, checking that it is intact and belongs there."""
    found = header(data, offset)
    if not verify(data, offset):
        end = offset + HEADER_SIZE
        if found.length == found.time_ms and HEADER_SIZE < found.length <= _STATE_BYTES_MAX:
            end = offset + found.length
        blank = _has_blank_part(data, offset, end, [])
        return BrokenGroup(offset, "the group's state record is incomplete or corrupt", blank)
    place = (found.kind, found.incarnation, found.start, found.batch)
    if place != (KIND_STATE, head.identity.incarnation, head.sequence, offset):
        return BrokenGroup(offset, "a record belongs elsewhere", False)
    try:
        values: Any = unpackb(data[offset + HEADER_SIZE : offset + found.length])
        term, vote, commit, durable_offset, start, body_bytes, blanks, _ = values
        end = offset + padded(found.length) + body_bytes
        pairs = list(zip(blanks[::2], blanks[1::2], strict=True))
        return _State(HardState(term, vote, commit), start, durable_offset, end, pairs)
    except (ProtocolError, TypeError, ValueError) as error:
        return BrokenGroup(offset, f"a state record is malformed ({error})", False)


def _walk(data: bytes, offset: int, end: int) -> Iterator[tuple[int, Header]]:
    """Yield the records from `offset` up to `end`, stopping at the first bad one."""
    while end - offset >= HEADER_SIZE and verify(data, offset):
        found = header(data, offset)
        behind = offset + padded(found.length)
        if behind > end or found.kind not in KINDS_IN_LOG:
            return
        yield offset, found
        offset = behind


def _has_blank_part(data: bytes, begin: int, end: int, blanks: list[tuple[int, int]]) -> bool:
    """Whether a sector's part in `begin`..`end` is all zeros without being listed in `blanks`."""
    offset = begin
    while offset < end:
        sector = offset // SECTOR_BYTES
        behind = min((sector + 1) * SECTOR_BYTES, end)
        if not any(data[offset:behind]) and not any(
            first <= sector < first + count for first, count in blanks
        ):
            return True
        offset = behind
    return False
