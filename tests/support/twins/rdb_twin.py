"""`_rdb` in plain Python, byte by byte."""

import struct
from typing import Any, Final

from pyraft_fast._rdb.packed import COUNT_UNKNOWN, END
from pyraft_fast._rdb.streams import SEQUENCE_MAX
from pyraft_fast._rdb.writer import length
from pyraft_fast.errors import BadPayload

POLYNOMIAL: Final = 0x95AC9329AC4BC9B5  # Jones, reflected
DELETED, SAME_FIELDS = 1, 2  # flags of a stream's entry
WIDTHS: Final = {0xF1: 2, 0xF2: 3, 0xF3: 4, 0xF4: 8}  # of the integers in a listpack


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


def decode_stream_node(ms: int, sequence: int, data: bytes, is_legacy: bool) -> list[Any]:
    """Convert a listpack to a flat block, dropping deleted entries."""
    parts = listpack(data, is_legacy)
    try:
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
    except IndexError, ValueError:
        raise BadPayload("entries of a stream are damaged") from None
    return block


def listpack(data: bytes, is_legacy: bool = False) -> list[str]:
    """The elements of a listpack. With `is_legacy`, a short length field is not recognized."""
    if not data:
        return []
    end, at = len(data) - 1, 6
    if end < at or _uint(data, 0, 4) != end + 1 or data[end] != END:
        raise BadPayload("a listpack has the wrong length")
    found: list[str] = []
    while at < end:
        start, first = at, data[at]
        if first < 0x80:
            found.append(str(first))
            at += 1
        elif first < 0xC0:
            size = first & 0x3F
            found.append(_text_at(data, at + 1, size))
            at += 1 + size
        elif first < 0xE0:
            value = (first & 0x1F) << 8 | data[at + 1]
            found.append(str(value if value < 4096 else value - 8192))
            at += 2
        elif first < 0xF0:
            size = (first & 0x0F) << 8 | data[at + 1]
            found.append(_text_at(data, at + 2, size))
            at += 2 + size
        elif first == 0xF0:
            size = _uint(data, at + 1, 4)
            found.append(_text_at(data, at + 5, size))
            at += 5 + size
        elif first in WIDTHS:
            found.append(_shown(data, at + 1, WIDTHS[first]))
            at += 1 + WIDTHS[first]
        else:
            raise BadPayload("a listpack has an unknown element")
        size = at - start
        # Some releases of Redis and Valkey leave out the 0 that begins these two length fields.
        if (size == 16383 or size == 2097151) and at < end and data[at] and not is_legacy:
            size -= 1
        at += length_bytes(size)
    if at != end or _uint(data, 4, 2) not in (len(found), COUNT_UNKNOWN):
        raise BadPayload("a listpack has the wrong number of elements")
    return found


def length_bytes(size: int) -> int:
    """Return the size of the length field that follows a listpack element of `size` bytes."""
    if size <= 127:
        return 1
    if size < 16383:
        return 2
    if size < 2097151:
        return 3
    return 4 if size < 268435455 else 5


def _uint(data: bytes, at: int, size: int) -> int:
    return int.from_bytes(data[at : at + size], "little")


def _shown(data: bytes, at: int, size: int) -> str:
    return str(int.from_bytes(data[at : at + size], "little", signed=True))


def _text_at(data: bytes, at: int, size: int) -> str:
    return data[at : at + size].decode("utf-8", "surrogateescape")
