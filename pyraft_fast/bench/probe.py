"""Measure a server's longest stall."""

from __future__ import annotations

import threading
import time
from typing import Final

from pyraft_fast.bench.replies import Client

PROBE_SECONDS: Final = 0.001  # between two PINGs


class Probe(threading.Thread):
    """Sends one PING after another, and records the highest latency."""

    def __init__(self, port: int) -> None:
        super().__init__(daemon=True)
        self.longest_ms = 0.0
        self.failure: Exception | None = None
        self._client = Client(port)
        self._ended = threading.Event()

    def run(self) -> None:
        """Probe until told to end."""
        try:
            while not self._ended.wait(PROBE_SECONDS):
                began = time.perf_counter()
                self._client.ask("PING")
                self.longest_ms = max(self.longest_ms, (time.perf_counter() - began) * 1e3)
        except (OSError, RuntimeError) as error:
            self.failure = error

    def end(self) -> float:
        """Stop, and return the highest latency in milliseconds. Re-raises any failure."""
        self._ended.set()
        self.join()
        self._client.close()
        if self.failure is not None:
            raise self.failure
        return self.longest_ms
