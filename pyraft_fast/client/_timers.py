"""Timers for code that has no event loop of its own."""

from __future__ import annotations

import heapq
import threading
import time
from collections.abc import Callable
from typing import Final, Protocol

from pyraft_fast._loggers import get_logger

logger = get_logger(__name__)

IDLE_SECONDS: Final = 1.0  # the thread ends once it has had no timer for this long
SWEEP_LEAST: Final = 1024  # with fewer timers, cancelled ones are left until they are due


class Handle(Protocol):
    """A scheduled call."""

    def cancel(self) -> None:
        """Prevent the call."""


class LoopClock(Protocol):
    """The part of an event loop that keeps time."""

    def time(self) -> float:
        """Seconds on a monotonic clock."""

    def call_later(self, delay: float, function: Callable[[], object], /) -> Handle:
        """Call a function after `delay` seconds."""


class _Timer:
    __slots__ = ("at", "function")

    def __init__(self, at: float, function: Callable[[], object]) -> None:
        self.at = at
        self.function: Callable[[], object] | None = function

    def __lt__(self, other: _Timer) -> bool:
        return self.at < other.at

    def cancel(self) -> None:
        self.function = None


class Timers:
    """A `LoopClock` that any thread may use. Its own thread runs only while there are timers.

    The node's loop would not do, because a slow handler holds it up.
    """

    time = staticmethod(time.monotonic)

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._heap: list[_Timer] = []
        self._sweep_at = SWEEP_LEAST
        self._is_running = False

    def call_later(self, delay: float, function: Callable[[], object], /) -> Handle:
        """See `LoopClock`."""
        timer = _Timer(self.time() + delay, function)
        with self._changed:
            if len(self._heap) >= self._sweep_at:
                self._heap = sorted(timer for timer in self._heap if timer.function is not None)
                self._sweep_at = max(SWEEP_LEAST, 2 * len(self._heap))
            heapq.heappush(self._heap, timer)
            if not self._is_running:
                threading.Thread(target=self._run, name="pyraft-timers", daemon=True).start()
                self._is_running = True
            elif self._heap[0] is timer and delay < IDLE_SECONDS:  # it wakes that often anyway
                self._changed.notify()
        return timer

    def _run(self) -> None:
        while (function := self._next()) is not None:
            try:
                function()
            except Exception:
                logger.exception("a timer failed: %r", function)

    def _next(self) -> Callable[[], object] | None:
        """Wait for the next timer. Returns None if there is none, and the thread must end."""
        with self._changed:
            while True:
                if not self._heap:
                    self._changed.wait(IDLE_SECONDS)
                if not self._heap:
                    self._is_running = False
                    return None
                function, left = self._heap[0].function, self._heap[0].at - self.time()
                if function is not None and left > 0:
                    self._changed.wait(min(left, IDLE_SECONDS))
                    continue
                heapq.heappop(self._heap)
                if function is not None:
                    return function
