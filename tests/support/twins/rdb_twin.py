"""`_rdb` in plain Python, byte by byte."""

import struct
from typing import Any, Final

from pyraft_fast._rdb.packed import END, length_bytes
from pyraft_fast._rdb.streams import SAME_FIELDS
from pyraft_fast._rdb.writer import length

POLYNOMIAL: Final = 0x95AC9329AC4BC9B5  # Jones, reflected


def _entry(byte: int) -> int:
    for _ in range(8):
        byte = byte >> 1 ^ (POLYNOMIAL if byte & 1 else 0)
    return byte


TABLE: Final = tuple(map(_entry, range(256)))


def crc64(data: bytes, before: int = 0) -> int:
    """Redis' checksum."""
    crc = before
    for byte in data:
        crc = TABLE[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc


def unpack(data: bytes) -> bytes:
    """Decompress LZF data of any length. Raises ValueError, or IndexError if it is truncated."""
    out, at = bytearray(), 0
    while at < len(data):
        count = data[at] >> 5
        if not count:
            piece = data[at + 1 : at + data[at] + 2]
            if len(piece) <= data[at]:
                raise ValueError("it ends early")
            out += piece
            at += 1 + len(piece)
            continue
        back = (data[at] & 31) << 8
        at += 1
        if count == 7:
            count += data[at]
            at += 1
        start = len(out) - back - data[at] - 1
        at += 1
        if start < 0:
            raise ValueError("it goes back too far")
        for place in range(start, start + count + 2):
            out.append(out[place])
    return bytes(out)


def encode_elements(elements: list[Any]) -> bytes:
    """Strings with their lengths, and scores."""
    out = b""
    for element in elements:
        if isinstance(element, float):
            out += struct.pack("<d", element)
        else:
            data = element.encode("utf-8", "surrogateescape")
            out += length(len(data)) + data
    return out


def encode_stream_node(block: list[tuple[Any, ...]]) -> bytes:
    """A block's first id, and its entries as a listpack."""
    entries = [[*divmod(entry[0], 2**64), *entry[1:]] for entry in block]
    ms, sequence, *words = entries[0]
    fields = words[::2]
    parts: list[Any] = [len(entries), 0, len(fields), *fields, 0]
    for entry_ms, entry_sequence, *words in entries:
        names, values = words[::2], words[1::2]
        is_same = names == fields
        head = SAME_FIELDS if is_same else 0, entry_ms - ms, entry_sequence - sequence
        body = values if is_same else [len(names), *words]
        parts += (*head, *body, len(head) + len(body))
    packed = encode_listpack(parts)
    return struct.pack(">BQQ", 16, ms, sequence) + length(len(packed)) + packed


def encode_listpack(parts: list[Any]) -> bytes:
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
    if -4096 <= value < 4096:  # 13 bits with a sign
        return (0xC000 | value % 8192).to_bytes(2, "big")
    return b"\xf4" + value.to_bytes(8, "little", signed=True)


def _text(value: Any) -> bytes:
    data = str(value).encode("utf-8", "surrogateescape")
    size = len(data)
    if size < 64:
        return bytes([0x80 | size]) + data
    if size < 4096:
        return bytes([0xE0 | size >> 8, size & 0xFF]) + data
    return b"\xf0" + size.to_bytes(4, "little") + data
