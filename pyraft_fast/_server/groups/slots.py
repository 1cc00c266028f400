"""Sets of hash slots."""

import re
from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import Final

from pyraft_fast._base.limits import SLOTS


class Slots:
    """An immutable set of slots."""

    def __init__(self, bits: int = 0) -> None:
        self._bits = bits

    @classmethod
    def of(cls, ranges: Iterable[Sequence[int]]) -> Slots:
        """The slots in these (first, last) ranges. Raises ValueError."""
        bits = 0
        for first, last in ranges:
            if not 0 <= first <= last < SLOTS:
                raise ValueError(f"{first}-{last} is not a range of slots")
            bits |= (2 << last) - (1 << first)
        return cls(bits)

    @classmethod
    def share(cls, number: int, count: int) -> Slots:
        """The slots of group `number` in a new cluster of `count` groups."""
        return cls.of([(number * SLOTS // count, (number + 1) * SLOTS // count - 1)])

    @cached_property
    def ranges(self) -> list[tuple[int, int]]:
        """The (first, last) ranges, in order."""
        digits = f"{self._bits:b}"[::-1]
        return [(run.start(), run.end() - 1) for run in re.finditer("1+", digits)]

    @cached_property
    def flags(self) -> bytes:
        """One byte per slot, which is 1 for the slots in this set."""
        table = bytearray(SLOTS)
        self.mark(table, 1)
        return bytes(table)

    def mark(self, table: bytearray, value: int) -> None:
        """Set the bytes of these slots in a table."""
        for first, last in self.ranges:
            table[first : last + 1] = bytes([value]) * (last + 1 - first)

    def highest(self, count: int) -> Slots:
        """The `count` highest slots of this set."""
        chosen = []
        for first, last in reversed(self.ranges):
            if count > 0:
                chosen.append((max(first, last + 1 - count), last))
            count -= last + 1 - first
        return Slots.of(chosen)

    def __or__(self, other: Slots) -> Slots:
        return Slots(self._bits | other._bits)

    def __and__(self, other: Slots) -> Slots:
        return Slots(self._bits & other._bits)

    def __sub__(self, other: Slots) -> Slots:
        return Slots(self._bits & ~other._bits) if self._bits & other._bits else self

    def __len__(self) -> int:
        return self._bits.bit_count()

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Slots) and self._bits == other._bits

    def __hash__(self) -> int:
        return hash(self._bits)

    def __repr__(self) -> str:
        return " ".join(f"{first}-{last}" for first, last in self.ranges)


NONE: Final = Slots()
ALL: Final = Slots.of([(0, SLOTS - 1)])
