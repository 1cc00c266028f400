"""A timer thread for the retries and timeouts of a program's calls.

The caller may be a plain thread, which has no event loop. The node's loop would not do either: a
slow handler holds it up, and the call must time out all the same.
"""

import heapq
import threading
import time
from collections.abc import Callable
from itertools import count
from typing import Final, Protocol

from pyraft_fast._ipc.os_threads import start_thread
from pyraft_fast._output.loggers import get_logger

logger = get_logger(__name__)

IDLE_SECONDS: Final = 1.0  # the thread ends once it has had no timer for this long


class LoopClock(Protocol):
    """The part of an event loop that keeps time."""

    def time(self) -> float:
        """Seconds on a monotonic clock."""

    def call_later(self, delay: float, function: Callable[[], object], /) -> object:
        """Call a function after `delay` seconds."""


class Timers:
    """A `LoopClock` that any thread may use. Its own thread runs only while there are timers."""

    time = staticmethod(time.monotonic)

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._heap: list[tuple[float, int, Callable[[], object]]] = []
        self._serials = count()  # breaks ties in the heap, since functions cannot be compared
        self._is_running = False

    def call_later(self, delay: float, function: Callable[[], object], /) -> None:
        """Call a function in the timer thread after `delay` seconds. It cannot be cancelled."""
        timer = self.time() + delay, next(self._serials), function
        with self._changed:
            heapq.heappush(self._heap, timer)
            if not self._is_running:
                start_thread(self._run, "pyraft-timers")  # a real thread, even under gevent
                self._is_running = True
            elif self._heap[0] is timer:
                self._changed.notify()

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
                left = self._heap[0][0] - self.time()
                if left <= 0:
                    return heapq.heappop(self._heap)[2]
                self._changed.wait(left)
