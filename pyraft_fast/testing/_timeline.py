"""An event loop that runs only on request, with a simulated clock.

The loop never moves the clock. Its owner sets `seconds`, usually to `next_timer`, and calls `run`.
So a test can wait for an hour in no time.

Nodes also have timers that repeat forever, such as the check of their memory. We call these
*polls*. As ordinary timers, they would fire many thousand times in a simulated day, and we could
never tell that a wait is hopeless because no timer is left. So polls have a heap of their own,
which `next_timer` ignores, and they fire only after a call of `poll`.
"""

import heapq
import itertools
import math
import threading
from collections import deque
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any, Final

Function = Callable[..., object]
BEGINNING: Final = datetime(2026, 1, 1, tzinfo=UTC)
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

    A timer counts as a poll if its callback is a method of one of the classes in `pollers`.
    """

    def __init__(self, pollers: tuple[type, ...] = ()) -> None:
        self.running_thread = 0  # the id of the thread that is inside `run`, or 0
        self._pollers = pollers
        self._polls: list[tuple[float, int, TimelineHandle]] = []
        self.seconds = 0.0  # since the beginning
        self._ready: deque[TimelineHandle] = deque()
        self._timers: list[tuple[float, int, TimelineHandle]] = []
        self._count = itertools.count()  # keeps timers for the same time in order

    def epoch_ms(self, ahead_seconds: float = 0.0) -> int:
        """Return the simulated wall-clock time, `ahead_seconds` from now."""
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
        """Queue each overdue poll for the next `run`, once, however many periods it has missed."""
        while self._polls and self._polls[0][0] <= self.seconds:
            self._ready.append(heapq.heappop(self._polls)[2])

    def run(self, is_paused: Callable[[], bool] = bool) -> None:
        """Run all callbacks that are due, including those that they schedule.

        If `is_paused` returns True in between, the rest is left for the next run.
        """
        ready = self._ready
        timers = self._timers
        self.running_thread = threading.get_ident()
        try:
            while True:
                while timers and timers[0][0] <= self.seconds:
                    ready.append(heapq.heappop(timers)[2])
                if not ready or is_paused():
                    return
                handle = ready.popleft()
                if not handle.is_cancelled:
                    handle.function(*handle.args)
        finally:
            self.running_thread = 0
