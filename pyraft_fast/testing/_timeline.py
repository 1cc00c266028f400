"""An event loop that runs only on request, with a simulated clock."""

from __future__ import annotations

import heapq
import itertools
from collections import deque
from collections.abc import Callable
from typing import Any

Function = Callable[..., object]


class TimelineHandle:
    """A scheduled callback."""

    __slots__ = ("args", "function", "is_cancelled")

    def __init__(self, function: Function, args: tuple[Any, ...]) -> None:
        self.function = function
        self.args = args
        self.is_cancelled = False

    def cancel(self) -> None:
        """Prevent the call."""
        self.is_cancelled = True


class Timeline:
    """The subset of an event loop that a node needs. Exceptions in callbacks propagate."""

    def __init__(self) -> None:
        self.seconds = 0.0  # since the beginning
        self._ready: deque[TimelineHandle] = deque()
        self._timers: list[tuple[float, int, TimelineHandle]] = []
        self._count = itertools.count()

    # As in asyncio.AbstractEventLoop

    def time(self) -> float:
        """The clock of the timers."""
        return self.seconds

    def call_soon(self, function: Function, *args: Any) -> TimelineHandle:
        """Call a function in the next turn."""
        handle = TimelineHandle(function, args)
        self._ready.append(handle)
        return handle

    call_soon_threadsafe = call_soon

    def call_later(self, delay: float, function: Function, *args: Any) -> TimelineHandle:
        """Call a function after `delay` seconds."""
        return self.call_at(self.seconds + delay, function, *args)

    def call_at(self, when: float, function: Function, *args: Any) -> TimelineHandle:
        """Call a function at the given time."""
        handle = TimelineHandle(function, args)
        heapq.heappush(self._timers, (when, next(self._count), handle))
        return handle

    # Driving the loop

    @property
    def next_timer(self) -> float | None:
        """When the next timer is due, or None."""
        while self._timers and self._timers[0][2].is_cancelled:
            heapq.heappop(self._timers)
        return self._timers[0][0] if self._timers else None

    def run(self) -> None:
        """Run all callbacks that are due, including those that they schedule."""
        while True:
            while (at := self.next_timer) is not None and at <= self.seconds:
                self._ready.append(heapq.heappop(self._timers)[2])
            if not self._ready:
                return
            handle = self._ready.popleft()
            if not handle.is_cancelled:
                handle.function(*handle.args)
