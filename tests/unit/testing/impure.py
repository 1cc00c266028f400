"""Writes that use the clock: one directly, and one through a name in its arguments."""

from __future__ import annotations

import time

from pyraft_fast import Machine, write


class Open(Machine):
    at: float = 0

    @write
    def note(self) -> None:
        self.at = time.time()


class Hidden(Machine):
    at: float = 0

    @write
    def note(self, name: str) -> None:
        self.at = getattr(time, name)()
