"""Redis' `bit`, `struct` and `math.random` for scripts at levels 1 to 7.

Each function returns (True, result) or (False, message), so that Python exceptions never reach a
script.
"""

import math
import struct
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._commands.lua.engine import RunningScript

WORD: Final = 2**32 - 1
RAND_MAX: Final = 2**31 - 1
SIZES: Final = {"b": 1, "h": 2, "l": 8, "t": 8, "i": 4}
SIZE_MAX: Final = 32  # the largest n in the format `i<n>`
Answer = tuple[bool, Any]


def answering(function: Callable[..., object]) -> Callable[..., Answer]:
    """Wrap a function so that it returns (True, result), or (False, message) for bad arguments."""

    def call(*arguments: object) -> Answer:
        try:
            return True, function(*arguments)
        except (TypeError, ValueError, OverflowError, IndexError, struct.error) as error:
            return False, str(error).encode()

    return call


# bit


def _word(value: object) -> int:
    """A number as 32 bits."""
    if isinstance(value, bytes):
        value = float(value)
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        raise TypeError("number expected")
    return round(value) & WORD if math.isfinite(value) else 0


def _signed(value: int) -> int:
    value &= WORD
    return value - 2**32 if value >= 2**31 else value


def _rolled(value: int, by: int) -> int:
    by &= 31
    return value << by | value >> (32 - by)


def _folded(function: Callable[[int, int], int]) -> Callable[..., int]:
    def fold(first: object, *others: object) -> int:
        found = _word(first)
        for other in others:
            found = function(found, _word(other))
        return _signed(found)

    return fold


def _hex(value: Any, digits: Any = 8) -> bytes:
    shown = f"{_word(value):08x}"[-min(abs(int(digits)), 8) :] if int(digits) else ""
    return (shown.upper() if digits < 0 else shown).encode()


BIT: Final[dict[str, Callable[..., Any]]] = {
    "tobit": lambda value: _signed(_word(value)),
    "bnot": lambda value: _signed(~_word(value)),
    "band": _folded(lambda one, other: one & other),
    "bor": _folded(lambda one, other: one | other),
    "bxor": _folded(lambda one, other: one ^ other),
    "lshift": lambda value, by: _signed(_word(value) << (_word(by) & 31)),
    "rshift": lambda value, by: _signed(_word(value) >> (_word(by) & 31)),
    "arshift": lambda value, by: _signed(_signed(_word(value)) >> (_word(by) & 31)),
    "rol": lambda value, by: _signed(_rolled(_word(value), _word(by))),
    "ror": lambda value, by: _signed(_rolled(_word(value), -_word(by))),
    "bswap": lambda value: _signed(int.from_bytes(_word(value).to_bytes(4, "little"), "big")),
    "tohex": _hex,
}


# struct


class _Format:
    """Parses a format. `<`, `>`, `=` and `!n` set byte order and alignment; the rest are values."""

    def __init__(self, text: object) -> None:
        if not isinstance(text, bytes):
            raise TypeError("#1 to 'struct': string expected")
        self._text = text.decode("latin-1")
        self._at = 0
        self.order: Any = "little"
        self._align = 1

    def _number(self, otherwise: int) -> int:
        start = self._at
        while self._text[self._at : self._at + 1].isdecimal():
            self._at += 1
        return int(self._text[start : self._at]) if self._at > start else otherwise

    def next(self, place: int) -> tuple[str, int, int] | None:
        """Return the next value's kind, its size, and the padding before it."""
        while self._at < len(self._text):
            kind = self._text[self._at]
            self._at += 1
            if kind in "<>=":
                self.order = "big" if kind == ">" else "little"
            elif kind == "!":
                self._align = self._number(8)
                if self._align == 0 or self._align & (self._align - 1):
                    raise ValueError("alignment is not a power of 2")
            elif kind != " ":
                size = self._size(kind)
                align = min(size, self._align) if kind not in "xcs" else 1
                gap = -place % align if align > 1 else 0
                return kind, size, gap
        return None

    def _size(self, kind: str) -> int:
        if kind in "iI":
            size = self._number(4)
            if not 1 <= size <= SIZE_MAX:
                raise ValueError(f"integral size {size} is larger than limit of {SIZE_MAX}")
            return size
        if kind.lower() in SIZES:
            return SIZES[kind.lower()]
        if kind in "fd":
            return 4 if kind == "f" else 8
        if kind == "c":
            return self._number(1)
        if kind in "sx":
            return int(kind == "x")
        raise ValueError(f"invalid format option '{kind}'")


def _pack(form: Any, *values: Any) -> bytes:
    out = bytearray()
    read, left = _Format(form), list(reversed(values))
    while (found := read.next(len(out))) is not None:
        kind, size, gap = found
        out += bytes(gap)
        if kind == "x":
            out += b"\0"
            continue
        value = left.pop()
        if kind in "sc":
            value = value if isinstance(value, bytes) else str(value).encode()
            if kind == "s":
                out += value + b"\0"
            elif len(value) < size:
                raise ValueError("string too short")
            else:
                out += value[: size or len(value)]
        elif kind in "fd":
            out += struct.pack((">" if read.order == "big" else "<") + kind, float(value))
        else:
            out += (int(float(value)) % 256**size).to_bytes(size, read.order)
    return bytes(out)


def _unpack(form: Any, data: Any, start: Any = 1) -> tuple[Any, ...]:
    place = int(start) - 1
    found_all: list[Any] = []
    read = _Format(form)
    if place < 0 or not isinstance(data, bytes):
        raise ValueError("offset must be 1 or greater")
    while (found := read.next(place)) is not None:
        kind, size, gap = found
        place += gap
        if kind == "c" and size == 0:  # the previous value is the length
            size = int(found_all.pop())
        if kind == "s":
            size = data.index(b"\0", place) + 1 - place
        part = data[place : place + size]
        if len(part) < size:
            raise ValueError("data string too short")
        place += size
        if kind == "s":
            found_all.append(part[:-1])
        elif kind == "c":
            found_all.append(part)
        elif kind in "fd":
            found_all += struct.unpack((">" if read.order == "big" else "<") + kind, part)
        elif kind != "x":
            found_all.append(int.from_bytes(part, read.order, signed=kind.islower()))
    return (*found_all, place + 1)


def _size(form: object) -> int:
    read, size = _Format(form), 0
    while (found := read.next(size)) is not None:
        if found[0] == "s" or (found[0] == "c" and found[1] == 0):
            raise ValueError("variable-size format in 'size'")
        size += found[1] + found[2]
    return size


def _unpack_answer(*arguments: object) -> tuple[object, ...]:
    ok, found = answering(_unpack)(*arguments)
    return (True, *found) if ok else (False, found)


STRUCT: Final[dict[str, Callable[..., Any]]] = {
    "pack": answering(_pack),
    "unpack": _unpack_answer,
    "size": answering(_size),
}


class Random:
    """`math.random`: the `lrand48` generator, with the same seed on every node."""

    def __init__(self, running: RunningScript) -> None:
        self._running = running  # its journal supplies the seed
        self._seeded_journal: Any = None  # the journal that `_state` belongs to
        self._state = 0

    def seed(self, value: float) -> None:
        """`math.randomseed(value)`."""
        self._state = (int(value) & WORD) << 16 | 0x330E
        self._seeded_journal = self._running.journal

    def random(self, *bounds: float) -> float:
        """`math.random([[low,] high])`. Raises ValueError."""
        if self._seeded_journal is not self._running.journal:
            self._state = self._running.journal.seed()
            self._seeded_journal = self._running.journal
        self._state = (self._state * 0x5DEECE66D + 0xB) % 2**48
        share = (self._state >> 17) % RAND_MAX / RAND_MAX
        if not bounds:
            return share
        low, high = map(int, (1, *bounds)[-2:])
        if low > high:
            raise ValueError("bad argument #1 to 'random' (interval is empty)")
        return math.floor(share * (high - low + 1)) + low
