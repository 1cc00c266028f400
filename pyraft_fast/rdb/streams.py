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
from pyraft_fast.rdb.packed import END, length_bytes, listpack
from pyraft_fast.rdb.reader import Reader

DELETED, SAME_FIELDS = 1, 2  # flags of an entry
SEQUENCE_MAX: Final = 2**64 - 1
BLOCK_ENTRIES: Final = 100  # stream-node-max-entries
BLOCK_BYTES: Final = 4096  # and stream-node-max-bytes
ENTRY_BYTES: Final = 8  # that an entry costs there beside its words, and each of them
WORD_BYTES: Final = 2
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


# Reading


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
    if not reader.trouble and size != sum(map(_count, blocks)):
        raise BadPayload("a stream has another length than it says")
    room, room_bytes = _room(blocks[-1]) if blocks else (0, 0)
    return [[*last, *deleted, added, room, room_bytes, 0], groups, *blocks]


def _entries(block: list[Any]) -> list[list[Any]]:
    """The entries of a block: two numbers for the id, then fields and values."""
    found, at = [], 0
    while at < len(block):
        end = at + 3 + block[at + 2]
        found.append([*block[at : at + 2], *block[at + 3 : end]])
        at = end
    return found


def _count(block: list[Any]) -> int:
    return len(_entries(block))


def _room(block: list[Any]) -> tuple[int, int]:
    """How many entries and bytes the last block may still take."""
    entries = _entries(block)
    nbytes = sum(
        ENTRY_BYTES + sum(WORD_BYTES + len(word) for word in entry[2:]) for entry in entries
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
    pending: list[tuple[tuple[int, int], list[int]]] = []
    for place in range(reader.length()):
        consumers += (reader.text(), _read_time(reader, shift_ms))
        if version >= 3:
            reader.number(8)  # when it last got something, which nobody asks for here
        for _ in range(reader.length()):
            entry_id = _id(reader.take(16))
            if entry_id not in given:
                raise BadPayload("a consumer has an entry that its group does not know")
            pending.append((entry_id, [*entry_id, place, *given.pop(entry_id)]))
    if given:
        raise BadPayload("a group has an entry that no consumer has")
    flat = [part for _, parts in sorted(pending) for part in parts]
    return [name, *last, read, consumers, flat]


# Writing


def write_stream(plain: list[Any], shift_ms: int) -> list[Any]:
    """The parts of a stream in Redis 7.0's form: a number for a length, a str for a text, a tuple
    of one `bytes` for what stands as it is, and `bytes` for a text of these.
    """
    state, groups, *blocks = plain
    packed = [_write_block(_entries(block)) for block in blocks]
    parts: list[Any] = [len(packed), *(part for pair in packed for part in pair)]
    first = blocks[0][:2] if blocks else [0, 0]
    last_ms, last_sequence, deleted_ms, deleted_sequence, added = state[:5]
    parts += (sum(map(_count, blocks)), last_ms, last_sequence, *first)
    parts += (deleted_ms, deleted_sequence, added, len(groups))
    for name, ms, sequence, read, consumers, pending in groups:
        parts += (name, ms, sequence, read if read >= 0 else SEQUENCE_MAX, len(pending) // 5)
        mine: list[list[bytes]] = [[] for _ in consumers[::2]]
        for at in range(0, len(pending), 5):
            ms, sequence, place, time_ms, count = pending[at : at + 5]
            entry_id = struct.pack(">QQ", ms, sequence)
            mine[place].append(entry_id)
            parts += ((entry_id + _time(time_ms + shift_ms),), count)
        parts.append(len(mine))
        for place, ids in enumerate(mine):
            seen = _time(consumers[2 * place + 1] + shift_ms)
            parts += (consumers[2 * place], (seen,), len(ids), (b"".join(ids),))
    return parts


def _time(ms: int) -> bytes:
    return ms.to_bytes(8, "little", signed=True)


def _write_block(entries: list[list[Any]]) -> tuple[bytes, bytes]:
    """A block's first id, and its entries as a listpack."""
    ms, sequence, *words = entries[0]
    fields = words[::2]
    parts: list[Any] = [len(entries), 0, len(fields), *fields, 0]
    for entry_ms, entry_sequence, *words in entries:
        names, values = words[::2], words[1::2]
        is_same = names == fields
        head = SAME_FIELDS if is_same else 0, entry_ms - ms, entry_sequence - sequence
        body = values if is_same else [len(names), *words]
        parts += (*head, *body, len(head) + len(body))
    return struct.pack(">QQ", ms, sequence), _listpack(parts)


def _listpack(parts: list[Any]) -> bytes:
    """A listpack of these numbers and texts."""
    out = bytearray()
    for part in parts:
        element = _number(part) if type(part) is int else _text(part)
        size = length_bytes(len(element))
        out += element
        shown = [len(element) >> 7 * place & 0x7F for place in reversed(range(size))]
        out += bytes([shown[0], *(digits | 0x80 for digits in shown[1:])])
    count = min(len(parts), 0xFFFF)
    return struct.pack("<IH", 7 + len(out), count) + bytes(out) + bytes([END])


def _number(value: int) -> bytes:
    if 0 <= value < 128:
        return bytes([value])
    if value >= 2**63:  # how far a sequence number is behind another, in 64 bits
        value -= 2**64
    elif value < -(2**63):
        value += 2**64
    return b"\xf4" + value.to_bytes(8, "little", signed=True)


def _text(value: Any) -> bytes:
    data = str(value).encode("utf-8", "surrogateescape")
    size = len(data)
    if size < 64:
        return bytes([0x80 | size]) + data
    if size < 4096:
        return bytes([0xE0 | size >> 8, size & 0xFF]) + data
    return b"\xf0" + size.to_bytes(4, "little") + data
