"""Measures the pauses of a node's event loop from the inside.

A client cannot do that, since the node works on while the client collects garbage or lacks a core.
"""

import asyncio
import time

TICK_SECONDS = 0.001


class Pauses:
    def __init__(self):
        self._ticked_at = None
        self._longest = 0.0

    def longest(self, node, words):
        """A handler: the most CPU seconds between two turns of the loop since its first call."""
        if self._ticked_at is None:
            self._ticked_at = time.thread_time()
            self._tick()
        return max(self._longest, time.thread_time() - self._ticked_at)

    def _tick(self):
        now = time.thread_time()
        self._longest = max(self._longest, now - self._ticked_at)
        self._ticked_at = now
        asyncio.get_running_loop().call_later(TICK_SECONDS, self._tick)
