"""Wake-ups for the ring, through eventfds.

The ring (pyraft_fast._native._ring) says which side must be woken, and this module wakes it. A
wakeup carries no data, and two in a row wake the other side once. The reader must `clear` the
wakeup first and take records afterwards. That way a signal that comes in between wakes it again,
and no record is missed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyraft_fast._native._ring import Ring
from pyraft_fast._native._system import clear, make_wakeup, wake

__all__ = ["HORIZON_UNIT", "SOLE_VOTER", "Ring", "RingReader", "clear", "make_wakeup", "wake"]

# The third word of the lease notice is the lease's end on the steady clock, plus one of these.
SOLE_VOTER: Final = 1 << 61  # see `_raft.leases`
HORIZON_UNIT: Final = (
    1 << 44
)  # per millisecond from a loan's time to its horizon; see `_raft.loans`


class RingReader:
    """The reading half of a ring. It wakes the writer when necessary."""

    def __init__(self, ring: Ring, writer_wakeup: int, wake: Callable[[int], None] = wake) -> None:
        self._wake = wake
        self._ring = ring
        self._writer_wakeup = writer_wakeup
        self._held = False  # views were handed out and not released
        self.sleep = ring.sleep  # False if the reader should take records instead
        self.posted = ring.posted  # the writer's three words, or None while they are changing
        # The total number of bytes that the writer has read from the pipe.
        self.received = ring.received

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
            self._wake(self._writer_wakeup)
