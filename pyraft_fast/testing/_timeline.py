"""An event loop that runs only on request, with a simulated clock."""

from __future__ import annotations

import heapq
import itertools
import math
import threading
from collections import deque
from collections.abc import Callable
from datetime import datetime, timezone
from typing import Any, Final

Function = Callable[..., object]
BEGINNING: Final = datetime(2026, 1, 1, tzinfo=timezone.utc)
BEGINNING_SECONDS: Final = BEGINNING.timestamp()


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
    """The subset of an event loop that a node needs. Exceptions in callbacks propagate.

    The timers of `pollers` repeat forever. They are kept apart and run only on request, so that a
    day passes in one step, and so that it is known when nothing more will happen.
    """

    def __init__(self, pollers: tuple[type, ...] = ()) -> None:
        self.thread = 0  # that is running callbacks
        self._pollers = pollers
        self._polls: list[tuple[float, int, TimelineHandle]] = []
        self.seconds = 0.0  # since the beginning
        self._ready: deque[TimelineHandle] = deque()
        self._timers: list[tuple[float, int, TimelineHandle]] = []
        self._count = itertools.count()

    def epoch_ms(self, ahead_seconds: float = 0.0) -> int:
        """The wall clock."""
        return round((BEGINNING_SECONDS + (self.seconds + ahead_seconds)) * 1000)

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

    def run_in_executor(self, executor: None, function: Function, *args: Any) -> None:
        """Call a function in the next turn, since there are no threads."""
        self.call_soon(function, *args)

    def call_later(self, delay: float, function: Function, *args: Any) -> TimelineHandle:
        """Call a function after `delay` seconds."""
        return self.call_at(self.seconds + delay, function, *args)

    def call_at(self, when: float, function: Function, *args: Any) -> TimelineHandle:
        """Call a function at the given time."""
        handle = TimelineHandle(function, args)
        is_poll = isinstance(getattr(function, "__self__", None), self._pollers)
        heapq.heappush(self._polls if is_poll else self._timers, (when, next(self._count), handle))
        return handle

    # Driving the loop

    @property
    def next_timer(self) -> float:
        """When the next timer is due, or infinity."""
        while self._timers and self._timers[0][2].is_cancelled:
            heapq.heappop(self._timers)
        return self._timers[0][0] if self._timers else math.inf

    def poll(self) -> None:
        """Let each overdue poll run once, as in a process that was suspended."""
        while self._polls and self._polls[0][0] <= self.seconds:
            self._ready.append(heapq.heappop(self._polls)[2])

    def run(self) -> None:
        """Run all callbacks that are due, including those that they schedule."""
        ready, timers, self.thread = self._ready, self._timers, threading.get_ident()
        try:
            while True:
                while timers and timers[0][0] <= self.seconds:
                    ready.append(heapq.heappop(timers)[2])
                if not ready:
                    return
                handle = ready.popleft()
                if not handle.is_cancelled:
                    handle.function(*handle.args)
        finally:
            self.thread = 0
