"""Encodes values in the simplest RDB encodings that Redis 7.0 and later can read.

When Redis loads them, it converts them to the encoding that its settings call for.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from itertools import chain
from typing import Any, Final

from pyraft_fast._native._rdb import encode_elements, encode_stream_node
from pyraft_fast._rdb.hashes import ExpiringFields
from pyraft_fast._rdb.streams import SEQUENCE_MAX, entries_of
from pyraft_fast._rdb.values import HASH, LIST, SET, SORTED_SET, STREAM, STRING, Value

FORMS: Final = {STRING: 0, LIST: 1, SET: 2, HASH: 4, SORTED_SET: 5, STREAM: 19}
EXPIRING_FORM: Final = 24  # the only one that needs Redis 7.4
VALKEY_EXPIRING_FORM: Final = 22  # the same for Valkey 9; neither reads the other's


def write_value(value: Value, shift_ms: int = 0, is_for_valkey: bool = False) -> bytes:
    """Encode a value with its type byte in front; the reverse of `read_value`."""
    kind, plain = value
    if kind == STREAM:
        blocks = [entries_of(block) for block in plain[2:]]
        return b"".join(write_stream(plain[:2], blocks, shift_ms))
    if isinstance(plain, ExpiringFields):
        return _write_for_valkey(plain) if is_for_valkey else _write_expiring(plain)
    form = bytes((FORMS[kind],))
    if kind == STRING:
        return form + encode_elements([plain])
    count = len(plain) // 2 if kind == SORTED_SET else len(plain)
    elements = chain.from_iterable(plain.items()) if kind == HASH else plain
    return form + length(count) + encode_elements(elements)


def _write_expiring(fields: Any) -> bytes:
    ends_ms = fields.ends_ms
    first_ms = min(ends_ms.values())
    pieces = [bytes((EXPIRING_FORM,)), struct.pack("<q", first_ms), length(len(fields))]
    for pair in fields.items():
        pieces += [length(ends_ms.get(pair[0], first_ms - 1) - first_ms + 1), encode_elements(pair)]
    return b"".join(pieces)


def _write_for_valkey(fields: Any) -> bytes:
    pieces = [bytes((VALKEY_EXPIRING_FORM,)), length(len(fields))]
    for pair in fields.items():
        pieces += [encode_elements(pair), struct.pack("<q", fields.ends_ms.get(pair[0], -1))]
    return b"".join(pieces)


def write_stream(head: list[Any], blocks: list[list[Any]], shift_ms: int) -> Iterator[bytes]:
    """Encode a stream as pieces to be joined.

    `head` is the `[state, groups]` of its plain form. `blocks` holds the entries as they are in
    memory, so that DUMP need not copy them.
    """
    state, groups = head
    first = divmod(blocks[0][0][0], SEQUENCE_MAX + 1) if blocks else (0, 0)
    counters = [sum(map(len, blocks)), *state[:2], *first, *state[2:5], len(groups)]
    tail = [length(number) for number in counters]
    tail += [_write_group(group, shift_ms) for group in groups]
    start = [bytes((FORMS[STREAM],)), length(len(blocks))]
    return chain(start, map(encode_stream_node, blocks), tail)


def _write_group(group: list[Any], shift_ms: int) -> bytes:
    name, ms, sequence, read, consumers, pending = group[:6]  # Redis 7.0 has no active times
    pieces = [encode_elements([name]), length(ms), length(sequence)]
    pieces += [length(read if read >= 0 else SEQUENCE_MAX), length(len(pending) // 5)]
    owned: list[list[bytes]] = [[] for _ in consumers[::2]]
    for at in range(0, len(pending), 5):
        ms, sequence, place, time_ms, count = pending[at : at + 5]
        entry_id = struct.pack(">QQ", ms, sequence)
        owned[place].append(entry_id)
        pieces += [entry_id, struct.pack("<q", time_ms + shift_ms), length(count)]
    pieces.append(length(len(owned)))
    for number, ids in enumerate(owned):
        seen = struct.pack("<q", consumers[2 * number + 1] + shift_ms)
        pieces += [encode_elements([consumers[2 * number]]), seen, length(len(ids)), *ids]
    return b"".join(pieces)


def length(size: int) -> bytes:
    """Encode a length."""
    if size < 1 << 6:
        return bytes((size,))
    if size < 1 << 14:
        return (size | 1 << 14).to_bytes(2, "big")
    if size < 1 << 32:
        return b"\x80" + size.to_bytes(4, "big")
    return b"\x81" + size.to_bytes(8, "big")
