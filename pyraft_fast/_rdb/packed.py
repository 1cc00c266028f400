"""Decodes the small collections that Redis stores in a single string.

Listpacks, which Redis has used since version 5, are in `_native._rdb`. These are the other forms:

    ziplist    bytes (4)  last (4)  count (2)  previous-length element ...  0xFF
    intset     width (4)  count (4)  number ...
    zipmap     count  length key length spare value ...  0xFF               before Redis 2.6

Empty input gives an empty list, because `Reader` returns b"" for a string that it skips. All
decoders raise BadPayload for malformed input.
"""

from typing import Final

from pyraft_fast.errors import BadPayload

END: Final = 0xFF
COUNT_UNKNOWN: Final = 0xFFFF
SMALL: Final = [str(value) for value in range(128)]
ZIP_WIDTHS: Final = {0xC0: 2, 0xD0: 4, 0xE0: 8, 0xF0: 3, 0xFE: 1}  # of integers in a ziplist


def _uint(data: bytes, at: int, size: int) -> int:
    return int.from_bytes(data[at : at + size], "little")


def _shown(data: bytes, at: int, size: int) -> str:
    """A signed number as text."""
    return str(int.from_bytes(data[at : at + size], "little", signed=True))


def _text(data: bytes, at: int, size: int) -> str:
    return data[at : at + size].decode("utf-8", "surrogateescape")


def ziplist(data: bytes) -> list[str]:
    """The elements of a ziplist."""
    if not data:
        return []
    end, at = len(data) - 1, 10
    if end < at or _uint(data, 0, 4) != end + 1 or data[end] != END:
        raise BadPayload("a ziplist has the wrong length")
    found: list[str] = []
    while at < end:
        at += 1 if data[at] < 0xFE else 5
        first = data[at] if at < end else END
        if first < 0x40:
            size, at = first, at + 1
        elif first < 0x80:
            size, at = (first & 0x3F) << 8 | data[at + 1], at + 2
        elif first == 0x80:
            size, at = int.from_bytes(data[at + 1 : at + 5], "big"), at + 5
        elif first in ZIP_WIDTHS:
            found.append(_shown(data, at + 1, ZIP_WIDTHS[first]))
            at += 1 + ZIP_WIDTHS[first]
            continue
        elif 0xF1 <= first <= 0xFD:
            found.append(SMALL[first - 0xF1])
            at += 1
            continue
        else:
            raise BadPayload("a ziplist has an unknown element")
        found.append(_text(data, at, size))
        at += size
    if at != end or _uint(data, 8, 2) not in (len(found), COUNT_UNKNOWN):
        raise BadPayload("a ziplist has the wrong number of elements")
    return found


def intset(data: bytes) -> list[str]:
    """The numbers of an intset."""
    if not data:
        return []
    width, count = _uint(data, 0, 4), _uint(data, 4, 4)
    if width not in (2, 4, 8) or len(data) != 8 + width * count:
        raise BadPayload("an intset has the wrong length")
    return [_shown(data, at, width) for at in range(8, len(data), width)]


def zipmap(data: bytes) -> list[str]:
    """The keys and values of a zipmap, alternating."""
    if not data:
        return []
    end, at = len(data) - 1, 1
    found: list[str] = []
    while at < end:
        size, at = (data[at], at + 1) if data[at] < 0xFE else (_uint(data, at + 1, 4), at + 5)
        spare = 0
        if len(found) % 2:  # a value's length is followed by the size of its padding
            spare, at = data[min(at, end)], at + 1
        found.append(_text(data, at, size))
        at += size + spare
    if at != end or data[end] != END or len(found) % 2:
        raise BadPayload("a zipmap has the wrong length")
    return found
