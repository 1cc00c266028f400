"""Wake-ups for the ring, using eventfds as doorbells.

The ring (pyraft_fast._ring) says which side must be woken, and this module rings its bell. A bell
carries no data, and ringing it twice wakes the other side once. The reader must `clear` the bell
first and take records afterwards. That way a bell that rings in between is heard again, and no
record is missed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyraft_fast._ring import Ring
from pyraft_fast._system import clear, make_bell, wake

__all__ = ["HORIZON_UNIT", "SOLE_VOTER", "Reader", "Ring", "clear", "make_bell", "wake"]

# The third word of the lease notice is the lease's end on the steady clock, plus one of these.
SOLE_VOTER: Final = 1 << 61  # see `core.leases`
HORIZON_UNIT: Final = 1 << 44  # per millisecond from a loan's time to its horizon; see `core.loans`


class Reader:
    """The reading half of a ring. It rings the writer's bell when necessary."""

    def __init__(self, ring: Ring, writer_bell: int, wake: Callable[[int], None] = wake) -> None:
        self._wake = wake
        self._ring = ring
        self._writer_bell = writer_bell
        self._held = False  # views were handed out and not released
        self.sleep = ring.sleep  # False if the reader should take records instead
        self.posted = ring.posted  # the writer's three words, or None while they are changing
        self.heard = ring.heard  # the total number of bytes that the writer has read from the pipe

    def take(self, bytes_max: int) -> list[memoryview | bytes]:
        """Return about `bytes_max` bytes of records. The views are valid until `release`.

        An empty list means that no record is complete yet; `sleep` then tells whether to try again
        at once. Raises InvariantError if the ring is corrupt.
        """
        records = self._ring.take(bytes_max)
        if records:
            self._held = True
        elif not self._held:
            self._give_back()  # we may have consumed part of a large record
        return records

    def release(self) -> None:
        """Free the space of all taken records, and wake the writer if it is waiting for space."""
        self._held = False
        self._give_back()

    def _give_back(self) -> None:
        if self._ring.release():
            self._wake(self._writer_bell)
