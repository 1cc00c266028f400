"""Flow control: bounds one sender's commands in flight by how fast they are being answered.

A sender may have as much in flight as was answered in about the last 50 ms plus two round trips,
and a little more. A pipeline of quick handlers thus begins with 32 calls, and doubles with every
round trip. If each takes 1 ms, it settles near 60. Another client then waits for those, and not for
all 10,000.

The window is measured in bytes. A command counts as its size in the log plus a fixed weight.

The program's code may be slow, so its weight is high. That matters mostly at the start: each answer
returns its command's weight as *credit*, which widens the window and decays over time.

Without credit, the window is `window_bytes_min`: room for 32 commands of the program's weight.
"""

from __future__ import annotations

from collections.abc import Callable
from math import exp
from typing import Final

from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.writes.propose import Proposer

PLAIN_WEIGHT_BYTES: Final = 128
PROGRAM_WEIGHT_BYTES: Final = 64 * 1024  # of a handler, a script or a call to a machine


class Window:
    """The window of one connection, or of the node's own program. Loop thread only."""

    def __init__(self, proposer: Proposer, steady_ns: Callable[[], int]) -> None:
        self._proposer = proposer
        self._steady_ns = steady_ns
        self._flight_bytes = 0
        self._credit_bytes = 0  # recently answered; it decays
        self._answered = 0  # at the last update
        self._updated_ns = 0

    def add(self, command: BoundCommand, nbytes: int) -> None:
        """Count a command that has added `nbytes` to the log."""
        weight_bytes = PROGRAM_WEIGHT_BYTES if command.runs_program else PLAIN_WEIGHT_BYTES
        self._flight_bytes += weight_bytes + nbytes

    def is_full(self, answered: int, waiting: int) -> bool:
        """Whether the next command must wait.

        `answered` counts all answers that the sender has ever got, and `waiting` those still due.
        """
        if self._flight_bytes < bounds.window_bytes_min:
            return False
        if answered != self._answered or not waiting:
            self._update(answered, waiting)
        if self._flight_bytes < bounds.window_bytes_min + self._credit_bytes:
            return False

        # In an outage we let all commands through, so that they time out together. Otherwise each
        # window of a long pipeline would wait for a timeout of its own.
        return not self._proposer.is_stuck()

    def _update(self, answered: int, waiting: int) -> None:
        """Turn the answered commands into credit, as if all had the same weight."""
        count = answered - self._answered
        left_bytes = self._flight_bytes * waiting // (waiting + count) if waiting else 0

        now_ns = self._steady_ns()
        # With exponential decay, the credit settles near the bytes that are answered in one period.
        decay = exp((self._updated_ns - now_ns) / 1e9 / self._proposer.flow.period_seconds())
        self._credit_bytes = int((self._credit_bytes + self._flight_bytes - left_bytes) * decay)
        self._flight_bytes, self._answered, self._updated_ns = left_bytes, answered, now_ns
