"""Does the store's chores between the turns of the loop, never long at a time."""

from __future__ import annotations

import asyncio
from typing import Final

from pyraft_fast.serving.host import Host

PAUSE_SECONDS: Final = 0.005  # for clients, about as long as a step takes


class SpareTime:
    """A timer that runs while there are chores."""

    def __init__(self, loop: asyncio.AbstractEventLoop, host: Host) -> None:
        self._loop = loop
        self._host = host
        self._is_armed = False
        # Handlers of further ports run in threads of their own, and may leave chores.
        host.store.chores.wake = lambda: loop.call_soon_threadsafe(self._arm)

    def _arm(self) -> None:
        if not self._is_armed:
            self._is_armed = True
            self._loop.call_later(PAUSE_SECONDS, self._run)

    def _run(self) -> None:
        self._is_armed = False
        with self._host.data_lock:
            is_left = self._host.store.chores.do_some()
        if is_left:
            self._arm()
