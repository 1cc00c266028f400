"""Encodes values in the simplest RDB encodings that Redis 7.0 and later can read.

When Redis loads them, it converts them to the encoding that its settings call for.
"""

import struct
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any, Final

from pyraft_fast._native._entry import packb
from pyraft_fast._native._rdb import encode_elements, encode_stream_node, encode_texts
from pyraft_fast._native._streams import EntryBlock, StreamEntries
from pyraft_fast._rdb.hashes import ExpiringFields
from pyraft_fast._rdb.streams import SEQUENCE_MAX, count_entries
from pyraft_fast._rdb.values import HASH, LIST, SET, SORTED_SET, STREAM, STRING, Value

FORMS: Final = {STRING: 0, LIST: 1, SET: 2, HASH: 4, SORTED_SET: 5, STREAM: 19}
EXPIRING_FORM: Final = 24  # the only one that needs Redis 7.4
VALKEY_EXPIRING_FORM: Final = 22  # the same for Valkey 9; neither reads the other's
PIECE_CHARS: Final = 1 << 16
ELEMENT_CHARS: Final = 8  # counted for a score, or for the length in front of a string


def write_value(value: Value, shift_ms: int = 0) -> bytes:
    """Encode a value with its type byte in front; the reverse of `read_value`."""
    return b"".join(value_pieces(value, shift_ms))


def write_texts(kind: str, elements: Any) -> list[bytes] | None:
    """Like `value_pieces`, straight from the elements of a stored string, list, set or hash.

    Returns None unless all of them are texts that Redis' format holds exactly.
    """
    body = encode_texts(chain.from_iterable(elements.items()) if kind == HASH else elements)
    if body is None:
        return None
    return [bytes((FORMS[kind],)), b"" if kind == STRING else length(len(elements)), body]


def value_pieces(value: Value, shift_ms: int = 0, is_for_valkey: bool = False) -> Iterator[bytes]:
    """Encode a value in small pieces, so that a large one is never in memory a second time."""
    kind, plain = value
    if kind == STREAM:
        blocks = plain[2:]
        size = sum(map(count_entries, blocks))
        first_id = blocks[0][0] << 64 | blocks[0][1] if blocks else 0
        nodes = map(encode_stream_node, map(EntryBlock, map(packb, blocks)))
        tail = _stream_tail(plain[:2], size, first_id, shift_ms)
        return chain([bytes((FORMS[STREAM],)) + length(len(blocks))], nodes, tail)
    if isinstance(plain, ExpiringFields):
        return _write_for_valkey(plain) if is_for_valkey else _write_expiring(plain)
    form = bytes((FORMS[kind],))
    if kind == STRING:
        return chain([form], _element_pieces([plain]))
    count = len(plain) // 2 if kind == SORTED_SET else len(plain)
    elements = chain.from_iterable(plain.items()) if kind == HASH else plain
    return chain([form + length(count)], _element_pieces(elements))


def _element_pieces(elements: Iterable[Any]) -> Iterator[bytes]:
    """Encode strings and scores. Short ones share a piece, and a long one takes several."""
    batch: list[Any] = []
    batch_chars = 0
    for element in elements:
        chars = len(element) if isinstance(element, str) else 0
        if batch and batch_chars + chars > PIECE_CHARS:
            yield encode_elements(batch)
            batch, batch_chars = [], 0
        if chars > PIECE_CHARS:
            yield length(sum(map(len, _text_pieces(element))))
            yield from _text_pieces(element)
        else:
            batch.append(element)
            batch_chars += chars + ELEMENT_CHARS
    if batch:
        yield encode_elements(batch)


def _text_pieces(text: str) -> Iterator[bytes]:
    for at in range(0, len(text), PIECE_CHARS):
        yield text[at : at + PIECE_CHARS].encode("utf-8", "surrogateescape")


def _write_expiring(fields: Any) -> Iterator[bytes]:
    ends_ms = fields.ends_ms
    first_ms = min(ends_ms.values())
    yield bytes((EXPIRING_FORM,)) + struct.pack("<q", first_ms) + length(len(fields))
    for pair in fields.items():
        yield length(ends_ms.get(pair[0], first_ms - 1) - first_ms + 1)
        yield from _element_pieces(pair)


def _write_for_valkey(fields: Any) -> Iterator[bytes]:
    yield bytes((VALKEY_EXPIRING_FORM,)) + length(len(fields))
    for pair in fields.items():
        yield from _element_pieces(pair)
        yield struct.pack("<q", fields.ends_ms.get(pair[0], -1))


def write_stream(head: list[Any], entries: StreamEntries, shift_ms: int) -> Iterator[bytes]:
    """Encode a stream as pieces to be joined.

    `head` is the `[state, groups]` of its plain form. The entries are encoded one block at a time,
    and must not change until the last piece has been taken.
    """
    blocks = entries.blocks
    tail = _stream_tail(head, entries.size, entries.first_id(), shift_ms)
    start = [bytes((FORMS[STREAM],)), length(len(blocks))]
    return chain(start, map(encode_stream_node, blocks), tail)


def _stream_tail(head: list[Any], size: int, first_id: int, shift_ms: int) -> list[bytes]:
    """Encode the counters and groups that follow a stream's entries."""
    state, groups = head
    first = divmod(first_id, SEQUENCE_MAX + 1)
    counters = [size, *state[:2], *first, *state[2:5], len(groups)]
    tail = [length(number) for number in counters]
    return tail + [_write_group(group, shift_ms) for group in groups]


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
