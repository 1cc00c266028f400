"""Wraps the event loop, to tell the server's own callbacks from those of the program.

A handler can reach the same loop through asyncio, and leave tasks and timers on it. Those run on
every node at different times, so they must not change the data, and their exceptions are only
logged. An exception in one of our own callbacks may leave half an update behind, so it must halt
the node. Everything that is scheduled through this wrapper is *marked* as ours.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

from pyraft_fast.errors import mark_fatal


class ServingLoop:
    """Has the methods of the loop that it wraps."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self.is_in_callback = False  # a marked one is running
        self._first: Callable[[], object] = bool  # a function that does nothing
        self.time = loop.time
        run: Callable[..., None] = self.run
        self.call_soon = partial(loop.call_soon, run)
        self.call_soon_threadsafe = partial(loop.call_soon_threadsafe, run)

    def run_first(self, action: Callable[[], object]) -> None:
        """From now on, call `action` before each marked callback."""
        self._first = action

    def run(self, callback: Callable[..., object], *arguments: Any) -> None:
        """Call a function now, as a marked callback."""
        was_in_callback = self.is_in_callback
        self.is_in_callback = True
        try:
            self._first()
            callback(*arguments)
        except Exception as error:
            mark_fatal(error)
            raise
        finally:
            self.is_in_callback = was_in_callback

    def call_later(self, seconds: float, *call: Any) -> asyncio.TimerHandle:
        return self._loop.call_later(seconds, self.run, *call)

    def call_at(self, when: float, *call: Any) -> asyncio.TimerHandle:
        return self._loop.call_at(when, self.run, *call)

    def add_reader(self, fd: int, *call: Any) -> None:
        self._loop.add_reader(fd, self.run, *call)

    def add_writer(self, fd: int, *call: Any) -> None:
        self._loop.add_writer(fd, self.run, *call)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loop, name)
