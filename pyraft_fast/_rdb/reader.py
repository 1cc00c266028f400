"""Reads the primitives of the RDB format: bytes, lengths and strings.

    00xxxxxx, 01xxxxxx +1, 0x80 +4, 0x81 +8    a length
    0xC0 +1, 0xC1 +2, 0xC2 +4                  a string stored as an integer
    0xC3  length  length  bytes                an LZF string: compressed size, then full size

Lengths are not trusted. Each is checked against the available bytes or a limit.
"""

import struct
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._base.limits import BULK_BYTES_MAX, MIB, VALUE_BYTES_MAX
from pyraft_fast._native._rdb import listpack, read_short_strings, unpack
from pyraft_fast.errors import BadPayload

PIECE_BYTES: Final = MIB  # read from a file at a time
More = Callable[[int], bytes]


def valid_score(score: float) -> float:
    """Return a score, or raise BadPayload if it is NaN."""
    if score != score:
        raise BadPayload("a score is not a number")
    return score


class RdbReader:
    """Reads consecutive values from `data`, then from whatever `more` supplies.

    A valid but unsupported value, such as an overlong string, is skipped, and `trouble` gives the
    reason. The next value can still be read.

    With `is_legacy`, values are read as release 0.11 read them, for the replay of its RESTOREs.
    """

    def __init__(self, data: bytes, more: More | None = None, is_legacy: bool = False) -> None:
        self.is_legacy = is_legacy
        self._data = data
        self._at = 0
        self._more = more
        self._before = 0  # the file offset of `_data`
        self.templates: dict[str, list[str]] = {}  # field names that hashes share, by template id
        self.trouble = ""
        self.budget_bytes = VALUE_BYTES_MAX  # the remaining budget for this value's strings

    @property
    def place(self) -> int:
        """The number of bytes read so far."""
        return self._before + self._at

    @property
    def is_over(self) -> bool:
        """Whether nothing is left."""
        return self._at == len(self._data) and not self._fill(1)

    def begin(self) -> None:
        """Start a new value."""
        self.trouble = ""
        self.budget_bytes = VALUE_BYTES_MAX

    def mark_unsupported(self, trouble: str) -> None:
        """Mark the current value as unsupported. The first reason is kept."""
        self.trouble = self.trouble or trouble

    def _fill(self, size: int) -> bool:
        """Try to buffer `size` bytes, and return whether that succeeded."""
        while self._more is not None and len(self._data) - self._at < size:
            piece = self._more(max(PIECE_BYTES, size - len(self._data) + self._at))
            if not piece:
                self._more = None
                break
            self._before += self._at
            self._data = self._data[self._at :] + piece
            self._at = 0
        return len(self._data) - self._at >= size

    def take(self, size: int) -> bytes:
        """Read `size` bytes. Raises BadPayload."""
        if len(self._data) - self._at < size and not self._fill(size):
            raise BadPayload("it ends early")
        at = self._at
        self._at = at + size
        return self._data[at : at + size]

    def skip(self, size: int) -> None:
        """Skip `size` bytes without holding them all in memory. Raises BadPayload."""
        while size > PIECE_BYTES:
            size -= len(self.take(PIECE_BYTES))
        self.take(size)

    def byte(self) -> int:
        """Read one byte."""
        if self._at == len(self._data) and not self._fill(1):
            raise BadPayload("it ends early")
        self._at += 1
        return self._data[self._at - 1]

    def number(self, size: int) -> int:
        """Read a signed little-endian integer of `size` bytes."""
        return int.from_bytes(self.take(size), "little", signed=True)

    def length(self) -> int:
        """Read a length. Raises BadPayload."""
        return self._length_of(self.byte())

    def _length_of(self, first: int) -> int:
        if first < 0x40:
            return first
        if first < 0x80:
            return (first & 0x3F) << 8 | self.byte()
        if first in (0x80, 0x81):
            return int.from_bytes(self.take(4 if first == 0x80 else 8), "big")
        raise BadPayload("a length is malformed")

    def blob(self) -> bytes:
        """Read a string as bytes, or skip it and return b"" after `trouble`. Raises BadPayload."""
        first = self.byte()
        if first < 0xC0:
            size = self._length_of(first)
            return self.take(size) if self._has_space(size) else self._passed(size)
        if first < 0xC3:
            return b"%d" % self.number(1 << (first - 0xC0))
        if first > 0xC3:
            raise BadPayload("a string has an unknown encoding")
        size, whole = self.length(), self.length()
        if not self._has_space(max(size, whole)):
            return self._passed(size)
        try:
            return unpack(self.take(size), whole)
        except ValueError as error:
            raise BadPayload(str(error)) from None

    def text(self) -> str:
        """Read a string. Raises BadPayload."""
        found: str = self.texts(1)[0]
        return found

    def texts(self, count: int, has_scores: bool = False) -> list[Any]:
        """Read `count` strings, each followed by a binary double if `has_scores`.

        Raises BadPayload.
        """
        found: list[Any] = []
        width = 2 if has_scores else 1
        while len(found) < width * count:
            if not self.trouble:  # short strings do not count against the budget
                most = min(count - len(found) // width, len(self._data))
                self._at = read_short_strings(self._data, self._at, most, has_scores, found)
            if len(found) < width * count:
                found.append(self.blob().decode("utf-8", "surrogateescape"))
                if has_scores:
                    found.append(valid_score(struct.unpack("<d", self.take(8))[0]))
        return found

    def listpack(self) -> list[str]:
        """Read a string that holds a listpack, and return its elements. Raises BadPayload."""
        return listpack(self.blob(), self.is_legacy)

    def _has_space(self, size: int) -> bool:
        if size > BULK_BYTES_MAX:
            self.mark_unsupported(
                f"it has a string of {size:,} bytes; {BULK_BYTES_MAX:,} are allowed"
            )
        self.budget_bytes -= size
        if self.budget_bytes < 0:
            self.mark_unsupported(f"it has more than {VALUE_BYTES_MAX:,} bytes")
        return not self.trouble

    def _passed(self, size: int) -> bytes:
        self.skip(size)
        return b""
