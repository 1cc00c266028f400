"""Notices a forked child that waits for a lock which nobody will release.

A fork copies all locks, but not the other threads that hold them (`_runtime.fork`). A plain timeout
could not tell such a deadlock from a large snapshot, so we measure how long the child sleeps.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from pyraft_fast._runtime.fork import SleepMeter

CHECKS: Final = 10  # how often we look at the child within `seconds_max`


class StallWatch:
    """Calls `on_stall` once, when process `pid` has slept for `seconds_max`. Loop thread only."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        pid: int,
        seconds_max: float,
        on_stall: Callable[[], None],
    ) -> None:
        self._loop = loop
        self._meter = SleepMeter(pid)
        self._seconds_max = seconds_max
        self._on_stall = on_stall
        self._timer = loop.call_later(seconds_max / CHECKS, self._check)

    def note_progress(self) -> None:
        """Start counting anew."""
        self._meter.reset()

    def cancel(self) -> None:
        """Stop watching."""
        self._timer.cancel()

    def _check(self) -> None:
        if self._meter.seconds() >= self._seconds_max:
            self._on_stall()
        else:
            self._timer = self._loop.call_later(self._seconds_max / CHECKS, self._check)
