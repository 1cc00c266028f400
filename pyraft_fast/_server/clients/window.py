"""Flow control: bounds one sender's commands in flight by how fast they are being answered.

Suppose a client pipelines 10,000 calls of a handler that takes 1 ms. If all entered the log at
once, every other client would wait for 10 s. The *window* lets in only a few dozen at a time.

It is measured in bytes. A command costs its size in the log plus a fixed weight, which is high for
the program's code, since that may be slow. The window starts at `window_bytes_min`, which is room
for 32 such commands.

An answered command's cost becomes *credit*, which widens the window. Credit decays by a factor of e
in each *period*, which is 50 ms plus two round trips. So quick commands can nearly double the
window with each round trip, while the credit of slow ones is gone before it adds up. The weight is
in both the cost and the credit, so it cancels out there: an answer makes room for about one more
command of its kind. The weight mainly decides how many commands fit into the initial window.
"""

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
        """Turn the answered commands into credit, as if all had the same cost."""
        count = answered - self._answered
        left_bytes = self._flight_bytes * waiting // (waiting + count) if waiting else 0

        now_ns = self._steady_ns()
        # If updates are frequent, the credit settles near the cost that is answered in one period.
        # New credit decays too, so rare updates give less, and the very first gives none.
        decay = exp((self._updated_ns - now_ns) / 1e9 / self._proposer.flow.period_seconds())
        self._credit_bytes = int((self._credit_bytes + self._flight_bytes - left_bytes) * decay)
        self._flight_bytes, self._answered, self._updated_ns = left_bytes, answered, now_ns
