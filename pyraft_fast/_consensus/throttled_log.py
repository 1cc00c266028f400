"""Rate limiting for repetitive log messages."""

import asyncio
from collections.abc import Callable


class ThrottledLog:
    """Passes messages to `log`, suppressing repeats within `seconds`."""

    def __init__(self, log: Callable[[int, str], None], seconds: float) -> None:
        self._log = log
        self._seconds = seconds
        self._logged_at: dict[str, float] = {}

    def log(self, level: int, text: str, topic: str = "") -> None:
        """Log `text`, unless it or another message on `topic` was logged recently."""
        now = asyncio.get_running_loop().time()
        self._logged_at = {
            topic: time for topic, time in self._logged_at.items() if now - time < self._seconds
        }
        if (topic or text) not in self._logged_at:
            self._logged_at[topic or text] = now
            self._log(level, text)

    def forget(self) -> None:
        """Allow every message to be logged again."""
        self._logged_at.clear()
