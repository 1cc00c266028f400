"""Streams in Redis' format, to what `worker.data.stream_codes` makes of one and back.

A stream is a row of listpacks, each under the id of its first entry. Such a listpack begins with a
head: how many entries there are, how many were deleted, the fields of the first one, 0. An entry is
its flags, how far its id is behind the first, then values alone if its fields are those, else a
count with fields and values, and how many elements that were. Behind all that come counters, groups
with what is pending, and their consumers.

Source: the files of redis-server.
"""

from __future__ import annotations

import struct
from typing import Any, Final

from pyraft_fast.errors import BadPayload
from pyraft_fast.rdb.packed import listpack
from pyraft_fast.rdb.reader import Reader

DELETED, SAME_FIELDS = 1, 2  # flags of an entry
SEQUENCE_MAX: Final = 2**64 - 1
BLOCK_ENTRIES: Final = 100  # stream-node-max-entries
BLOCK_BYTES: Final = 4096  # and stream-node-max-bytes
ENTRY_BYTES: Final = 8  # that an entry costs there beside its words, and each of them
WORD_BYTES: Final = 2
NOBODY: Final = ""  # the consumer that gets entries released by XNACK; XPENDING shows it in Redis
UNKNOWN: Final = -1  # how much a group has read
COUNT_MAX: Final = 2**63 - 1  # of entries: there is room for more
TIME_MS_MAX: Final = 2**62  # before and behind 1970: any clock may be taken from it


def _id(data: bytes) -> tuple[int, int]:
    ms, sequence = struct.unpack(">QQ", data)
    return ms, sequence


def _read_count(reader: Reader) -> int:
    count = reader.length()
    if count > COUNT_MAX:
        raise BadPayload("a stream counts more than there can be")
    return count


def _read_time(reader: Reader, shift_ms: int) -> int:
    ms = reader.number(8)
    if not -TIME_MS_MAX < ms < TIME_MS_MAX:
        raise BadPayload("a stream has a time that no clock shows")
    return ms - shift_ms


def read_stream(reader: Reader, version: int, shift_ms: int) -> list[Any]:
    """The plain form of a stream, with times by the log's clock. Raises BadPayload."""
    blocks: list[list[Any]] = []
    for _ in range(reader.length()):
        first = reader.blob()
        packed = reader.blob()
        if packed and len(first) != 16:
            raise BadPayload("a stream has an id of another length")
        if packed and (block := _read_block(first, listpack(packed))):
            blocks.append(block)
    size = reader.length()
    last = reader.length(), reader.length()
    deleted, added = (0, 0), size
    if version >= 2:
        _ = reader.length(), reader.length()  # the first id, which follows from the entries
        deleted, added = (reader.length(), reader.length()), _read_count(reader)
    groups = [_read_group(reader, version, shift_ms) for _ in range(reader.length())]
    if version >= 4:
        _skip_producers(reader)
    if not reader.trouble and size != sum(map(count_entries, blocks)):
        raise BadPayload("a stream has another length than it says")
    room, room_bytes = _room(blocks[-1]) if blocks else (0, 0)
    return [[*last, *deleted, added, room, room_bytes, 0], groups, *blocks]


def _skip_producers(reader: Reader) -> None:
    """Skip the recent message ids by which XADD IDMP (Redis 8.6) recognises duplicates."""
    _ = reader.length(), reader.length()  # how long and how many ids are kept
    for _producer in range(reader.length()):
        reader.blob()
        for _message in range(reader.length()):
            reader.blob()
            _ = reader.length(), reader.length()
    _ = reader.length(), reader.length()  # statistics


def entries_of(block: list[Any]) -> list[tuple[Any, ...]]:
    """Split a flat block into entries of the form (ms << 64 | sequence, field, value, ...)."""
    found: list[tuple[Any, ...]] = []
    at = 0
    while at < len(block):
        end = at + 3 + block[at + 2]
        found.append((block[at] << 64 | block[at + 1], *block[at + 3 : end]))
        at = end
    return found


def count_entries(block: list[Any]) -> int:
    """Count the entries in a flat block."""
    count = at = 0
    while at < len(block):
        at += 3 + block[at + 2]
        count += 1
    return count


def _room(block: list[Any]) -> tuple[int, int]:
    """How many entries and bytes the last block may still take."""
    entries = entries_of(block)
    nbytes = sum(
        ENTRY_BYTES + sum(WORD_BYTES + len(word) for word in entry[1:]) for entry in entries
    )
    room, room_bytes = BLOCK_ENTRIES - len(entries), BLOCK_BYTES - nbytes
    return (room, room_bytes) if room > 0 and room_bytes > 0 else (0, 0)


def _read_block(first: bytes, parts: list[str]) -> list[Any]:
    """The entries of a listpack, one behind the other, without those that were deleted."""
    try:
        ms, sequence = _id(first)
        fields = parts[3 : 3 + int(parts[2])]
        at = 4 + len(fields)
        block: list[Any] = []
        while at < len(parts):
            flags = int(parts[at])
            entry_id = ms + int(parts[at + 1]), (sequence + int(parts[at + 2])) & SEQUENCE_MAX
            at += 3
            if flags & SAME_FIELDS:
                names, values = fields, parts[at : at + len(fields)]
                at += len(fields)
            else:
                end = at + 1 + 2 * max(int(parts[at]), 0)
                names, values = parts[at + 1 : end : 2], parts[at + 2 : end : 2]
                at = end
            at += 1
            if len(names) != len(values) or not names or at > len(parts):
                raise ValueError
            if not 0 <= entry_id[0] <= SEQUENCE_MAX:
                raise ValueError
            if not flags & DELETED:
                block += (*entry_id, 2 * len(names))
                for pair in zip(names, values, strict=True):
                    block += pair
    except (IndexError, ValueError):
        raise BadPayload("entries of a stream are damaged") from None
    return block


def _read_group(reader: Reader, version: int, shift_ms: int) -> list[Any]:
    name = reader.text()
    last = reader.length(), reader.length()
    read = reader.length() if version >= 2 else SEQUENCE_MAX
    if read > COUNT_MAX:
        read = UNKNOWN
    given = {}
    for _ in range(reader.length()):
        entry_id = _id(reader.take(16))
        given[entry_id] = _read_time(reader, shift_ms), _read_count(reader)
    consumers: list[Any] = []
    pending: list[list[int]] = []
    for place in range(reader.length()):
        consumers += (reader.text(), _read_time(reader, shift_ms))
        if version >= 3:
            reader.number(8)  # when it last got something, which nobody asks for here
        pending += _read_pending(reader, given, place)
    if version >= 5:
        names = consumers[::2]
        owner = names.index(NOBODY) if NOBODY in names else len(names)
        released = _read_pending(reader, given, owner)
        if released and NOBODY not in names:
            consumers += (NOBODY, -shift_ms)
        pending += released
    if given:
        raise BadPayload("a group has an entry that no consumer has")
    flat = [part for parts in sorted(pending) for part in parts]
    return [name, *last, read, consumers, flat]


def _read_pending(
    reader: Reader, given: dict[tuple[int, int], tuple[int, int]], consumer: int
) -> list[list[int]]:
    """Read one consumer's pending ids, and move their time and count out of `given`."""
    found = []
    for _ in range(reader.length()):
        entry_id = _id(reader.take(16))
        if entry_id not in given:
            raise BadPayload("a consumer has an entry that its group does not know")
        found.append([*entry_id, consumer, *given.pop(entry_id)])
    return found
