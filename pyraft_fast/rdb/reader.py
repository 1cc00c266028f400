"""The smallest parts of Redis' format: bytes, lengths, texts.

    00xxxxxx, 01xxxxxx +1, 0x80 +4, 0x81 +8    a length
    0xC0 +1, 0xC1 +2, 0xC2 +4                  a text that is this number
    0xC3  length  length  bytes                one that LZF has packed: so many bytes, of so many

No length is believed before there are as many bytes, or as a limit allows.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Final

from pyraft_fast._rdb import unpack
from pyraft_fast.errors import BadPayload
from pyraft_fast.limits import BULK_BYTES_MAX, MIB, VALUE_BYTES_MAX

PIECE_BYTES: Final = MIB  # of a file, that is read at once
More = Callable[[int], bytes]


class Reader:
    """Reads values one behind the other, from bytes, and from a file if `more` brings them.

    What is sound but has no place here, such as a text that is too long, is passed over, and
    `trouble` says what it was: the next value can be read all the same.
    """

    def __init__(self, data: bytes, more: More | None = None) -> None:
        self._data = data
        self._at = 0
        self._more = more
        self._before = 0  # bytes of the file in front of `_data`
        self.templates: dict[str, list[str]] = {}  # field names that hashes share, by template id
        self.trouble = ""
        self.room_bytes = VALUE_BYTES_MAX  # that all texts of the value may still have

    @property
    def place(self) -> int:
        """How many bytes were read."""
        return self._before + self._at

    @property
    def is_over(self) -> bool:
        """Whether nothing is left."""
        return self._at == len(self._data) and not self._fill(1)

    def begin(self) -> None:
        """A new value begins."""
        self.trouble = ""
        self.room_bytes = VALUE_BYTES_MAX

    def note(self, trouble: str) -> None:
        """This value has no place here, for the first reason that was found."""
        self.trouble = self.trouble or trouble

    def _fill(self, size: int) -> bool:
        """See to it that there are so many bytes; whether there are."""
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
        """The next bytes, so many. Raises BadPayload."""
        if len(self._data) - self._at < size and not self._fill(size):
            raise BadPayload("it ends early")
        at = self._at
        self._at = at + size
        return self._data[at : at + size]

    def skip(self, size: int) -> None:
        """Pass over so many bytes, of which few are in memory at a time. Raises BadPayload."""
        while size > PIECE_BYTES:
            size -= len(self.take(PIECE_BYTES))
        self.take(size)

    def byte(self) -> int:
        """The next byte."""
        return self.take(1)[0]

    def number(self, size: int) -> int:
        """The next signed number, of so many bytes."""
        return int.from_bytes(self.take(size), "little", signed=True)

    def double(self) -> float:
        """The next number in the form of C."""
        value: float = struct.unpack("<d", self.take(8))[0]
        return value

    def length(self) -> int:
        """The next length. Raises BadPayload."""
        return self._length_of(self.byte())

    def _length_of(self, first: int) -> int:
        if first < 0x40:
            return first
        if first < 0x80:
            return (first & 0x3F) << 8 | self.byte()
        if first in (0x80, 0x81):
            return int.from_bytes(self.take(4 if first == 0x80 else 8), "big")
        raise BadPayload("a length is none")

    def blob(self) -> bytes:
        """The next text as bytes; empty where there is trouble. Raises BadPayload."""
        first = self.byte()
        if first < 0xC0:
            size = self._length_of(first)
            return self.take(size) if self._has_room(size) else self._passed(size)
        if first < 0xC3:
            return b"%d" % self.number(1 << (first - 0xC0))
        if first > 0xC3:
            raise BadPayload("a text has an unknown form")
        size, whole = self.length(), self.length()
        if not self._has_room(max(size, whole)):
            return self._passed(size)
        try:
            return unpack(self.take(size), whole)
        except ValueError as error:
            raise BadPayload(str(error)) from None

    def text(self) -> str:
        """The next text. Raises BadPayload."""
        data, at = self._data, self._at
        if at < len(data) and data[at] < 0x40 and not self.trouble:  # a short one, quickly
            end = at + 1 + data[at]
            if end <= len(data):
                self._at = end
                return data[at + 1 : end].decode("utf-8", "surrogateescape")
        return self.blob().decode("utf-8", "surrogateescape")

    def _has_room(self, size: int) -> bool:
        if size > BULK_BYTES_MAX:
            self.note(f"it has a text of {size:,} bytes; {BULK_BYTES_MAX:,} are allowed")
        self.room_bytes -= size
        if self.room_bytes < 0:
            self.note(f"it has more than {VALUE_BYTES_MAX:,} bytes")
        return not self.trouble

    def _passed(self, size: int) -> bytes:
        self.skip(size)
        return b""
