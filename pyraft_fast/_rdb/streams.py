"""Decodes RDB streams into the plain form of `_store.stream_codes`.

A stream is a sequence of listpacks, each preceded by the id of its first entry:

    header   live entries, deleted entries, field count, the first entry's fields, 0
    entry    flags, id minus the first id (two numbers), body, number of elements so far
    body     only the values if the fields match the header; else a count, fields and values

After the listpacks come the counters, then the groups with their pending entries and consumers.

Source: files written by redis-server.
"""

import struct
from typing import Any, Final

from pyraft_fast._native._rdb import decode_stream_node
from pyraft_fast._rdb.reader import RdbReader
from pyraft_fast.errors import BadPayload

SEQUENCE_MAX: Final = 2**64 - 1
BLOCK_ENTRIES: Final = 100  # stream-node-max-entries
BLOCK_BYTES: Final = 4096  # and stream-node-max-bytes
ENTRY_BYTES: Final = 8  # the approximate overhead in a listpack, per entry and per word
WORD_BYTES: Final = 2
NOBODY: Final = ""  # owns the entries released by XNACK, as Redis' XPENDING shows them
UNKNOWN: Final = -1  # a group's read counter, if it is not known
COUNT_MAX: Final = 2**63 - 1  # leaves room to keep counting within 64 bits
TIME_MS_MAX: Final = 2**62  # either side of 1970; leaves room to subtract any clock


def _id(data: bytes) -> tuple[int, int]:
    ms, sequence = struct.unpack(">QQ", data)
    return ms, sequence


def _read_count(reader: RdbReader) -> int:
    count = reader.length()
    if count > COUNT_MAX:
        raise BadPayload("a stream has a counter that is out of range")
    return count


def _read_time(reader: RdbReader, shift_ms: int) -> int:
    ms = reader.number(8)
    if not -TIME_MS_MAX < ms < TIME_MS_MAX:
        raise BadPayload("a stream has a time that is out of range")
    return ms - shift_ms


def read_stream(reader: RdbReader, version: int, shift_ms: int) -> list[Any]:
    """Read a stream, converting its times to the log's clock. Raises BadPayload."""
    blocks: list[list[Any]] = []
    for _ in range(reader.length()):
        first = reader.blob()
        packed = reader.blob()
        if not packed:
            continue
        if len(first) != 16:
            raise BadPayload("a stream has an id of the wrong length")
        ms, sequence = _id(first)
        if block := decode_stream_node(ms, sequence, packed, reader.is_legacy):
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
        raise BadPayload("a stream has the wrong length")
    free_entries, free_bytes = _free_space(blocks[-1]) if blocks else (0, 0)
    return [[*last, *deleted, added, free_entries, free_bytes, 0], groups, *blocks]


def _skip_producers(reader: RdbReader) -> None:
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


def _free_space(block: list[Any]) -> tuple[int, int]:
    """Return how many more entries and bytes fit in the last block."""
    count = count_entries(block)
    word_bytes = sum(WORD_BYTES + len(part) for part in block if isinstance(part, str))
    free_entries, free_bytes = BLOCK_ENTRIES - count, BLOCK_BYTES - count * ENTRY_BYTES - word_bytes
    return (free_entries, free_bytes) if free_entries > 0 and free_bytes > 0 else (0, 0)


def _read_group(reader: RdbReader, version: int, shift_ms: int) -> list[Any]:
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
            reader.number(8)  # the consumer's active time, which we do not keep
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
    reader: RdbReader, given: dict[tuple[int, int], tuple[int, int]], consumer: int
) -> list[list[int]]:
    """Read one consumer's pending ids, and move their time and count out of `given`."""
    found = []
    for _ in range(reader.length()):
        entry_id = _id(reader.take(16))
        if entry_id not in given:
            raise BadPayload("a consumer has an entry that its group does not know")
        found.append([*entry_id, consumer, *given.pop(entry_id)])
    return found
