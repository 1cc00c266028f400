"""Convert elapsed time into ticks, without a burst after a stall.

A process that was paused for a second must not count a hundred ticks and start an election while
the leader's heartbeats sit unread in its sockets. So a late timer first yields no tick at all,
which lets the loop read its sockets, and never more than TICKS_AT_ONCE_MAX.

An idle node sleeps for several ticks at a time, because waking the process costs more than a tick
does. Those ticks are counted together, before any other event is handled.
"""

from typing import Final

TICK_MS: Final = 10
TICKS_AT_ONCE_MAX: Final = 2
STALL_TICKS: Final = 5  # a timer this late means that our own process stalled
ROUNDING: Final = 0.001  # of a tick: 0.01 / 0.01 may be a little less than 1


class TickCounter:
    """Converts the times at which a timer fires into tick counts. Times are monotonic seconds."""

    def __init__(self, tick_seconds: float, now: float) -> None:
        self._tick_seconds = tick_seconds
        self._counted_to = now
        self._was_stalled = False
        self.slept = 0  # ticks that the timer skips, and that may have passed uncounted

    def sleep(self, ticks: int) -> float:
        """Return when the timer should fire for the last of `ticks` ticks."""
        self.slept = ticks - 1
        return self._counted_to + ticks * self._tick_seconds

    def due(self, now: float) -> int:
        """How many ticks to count at `now`, when the timer fires or another event arrives."""
        elapsed = int((now - self._counted_to) / self._tick_seconds + ROUNDING)
        if elapsed - self.slept < STALL_TICKS:
            self._counted_to += elapsed * self._tick_seconds
            self._was_stalled = False
            return min(elapsed, TICKS_AT_ONCE_MAX + self.slept)
        self._counted_to = now
        self._was_stalled = not self._was_stalled
        return 0 if self._was_stalled else 1
