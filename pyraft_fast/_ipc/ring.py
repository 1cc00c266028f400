"""Wake-ups for the ring, through eventfds.

The ring (pyraft_fast._native._ring) says which side must be woken, and its caller wakes it. A
wakeup carries no data, and two in a row wake the other side once. The reader must `clear` the
wakeup first and take records afterwards. That way a signal that comes in between wakes it again,
and no record is missed.
"""

from typing import Final

from pyraft_fast._native._ring import Ring
from pyraft_fast._native._system import clear, make_wakeup, wake

__all__ = ["HORIZON_UNIT", "SOLE_VOTER", "Ring", "clear", "make_wakeup", "wake"]

# The third word of the lease notice is the lease's end on the steady clock, plus one of these.
SOLE_VOTER: Final = 1 << 61  # see `_raft.leases`
HORIZON_UNIT: Final = 1 << 44  # per ms from a loan's time to its horizon; see `_raft.loans`
