"""How far the transfer of a snapshot has come, in words for the log, `status` and the probes."""

import asyncio
import logging
from collections import deque
from collections.abc import Callable
from typing import Final

from pyraft_fast._output.progress import size_of, time_left

LOG_SECONDS: Final = 5.0
SAMPLES_MAX: Final = 32  # the rate is that of the last chunks, since a link's speed changes


class TransferProgress:
    """One transfer, at either end. `title` is like "sending a snapshot to node 2"."""

    def __init__(self, title: str, total_bytes: int, log: Callable[[int, str], None]) -> None:
        self._title, self._total_bytes, self._log = title, total_bytes, log
        self._time = asyncio.get_running_loop().time
        self._logged_at = self._time()
        self._done_bytes = 0
        self._samples: deque[tuple[float, int]] = deque(maxlen=SAMPLES_MAX)

    def advance(self, done_bytes: int) -> None:
        """Record how much the receiver has. A transfer that is resumed does not begin with 0."""
        now, self._done_bytes = self._time(), done_bytes
        self._samples.append((now, done_bytes))
        if now - self._logged_at >= LOG_SECONDS:
            self._logged_at = now
            self._log(logging.INFO, self.describe())

    def describe(self) -> str:
        percent = 100 * self._done_bytes // max(self._total_bytes, 1)
        return f"{self._title}: {percent} % of {size_of(self._total_bytes)}{self._outlook()}"

    def _outlook(self) -> str:
        left_bytes = self._total_bytes - self._done_bytes
        if not left_bytes:
            return ", being verified"
        if not self._samples:
            return ""
        since, had_bytes = self._samples[0]
        if self._done_bytes <= had_bytes:
            return ""
        seconds = left_bytes * (self._time() - since) / (self._done_bytes - had_bytes)
        return f", {time_left(seconds)}"
