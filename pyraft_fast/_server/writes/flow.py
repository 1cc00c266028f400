"""Flow control for a node's batches: how many may be in flight, and when senders must pause.

If clients write faster than the cluster commits, the queues grow until everything in them times
out. Two limits prevent that:

- The *window* bounds the bytes that are sent and not yet applied. It is a fixed minimum, plus about
  as much as was applied in the last 50 ms and two round trips. So it grows on a fast or distant
  link, and shrinks on a slow one.
- Batches that do not fit wait unsent. When there are too many of those, *back-pressure* stops
  connections from adding writes.
"""

from collections.abc import Callable
from math import exp
from typing import Final

from pyraft_fast._base.limits import PENDING_BATCHES_MAX, PENDING_BYTES_MAX
from pyraft_fast._native._system import monotonic_ns
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.dispatch.command_stats import Times

UNSENT_BATCHES_MAX: Final = PENDING_BATCHES_MAX
QUEUE_SECONDS: Final = 0.05  # the queueing delay that the window allows
TIMED_ONE_IN: Final = 8  # one in so many batches is timed; a power of two
ROUND_TRIP_SECONDS_MAX: Final = 0.5  # a commit that takes longer was held up by more than distance


class FlowControl:
    """Counts the batches of a `Proposer`. It calls `resume` when `is_full` has become false."""

    def __init__(self, time: Callable[[], float], resume: Callable[[], None]) -> None:
        self._time = time
        self._resume = resume
        self.sent_max = PENDING_BATCHES_MAX
        self.unsent_max = UNSENT_BATCHES_MAX
        # The sent batches may have this many bytes, and so may the unsent ones.
        self.bytes_max = PENDING_BYTES_MAX
        self.sent_bytes = 0
        self.unsent_bytes = 0
        # While this is set, connections must not add writes.
        self.is_full = False
        # The bytes that were applied lately widen the window. This credit decays.
        self._credit_bytes = 0
        self._credit_at = 0.0

        # One batch at a time is timed, from sending it to applying it here.
        self.commits = Times()  # a histogram of those times, for statistics
        self._timed_number = 0  # 0 while no batch is being timed
        self._timed_sent_ns = 0
        self._timed_born = 0.0
        # The quickest of those commits under this leader stands for the round trip.
        self._round_trip_seconds = 0.0
        self._has_round_trip = False

    # The bytes in each queue. `note_sent` counts those of a batch that has just left.

    def note_queued(self, nbytes: int) -> None:
        self.unsent_bytes += nbytes

    def note_dequeued(self, nbytes: int) -> None:
        self.unsent_bytes -= nbytes

    def note_grown(self, nbytes: int) -> None:
        """More commands have joined a batch that is sent."""
        self.sent_bytes += nbytes

    def note_retired(self, nbytes: int) -> None:
        """A sent batch is applied, or was given up."""
        self.sent_bytes -= nbytes

    def note_all_retired(self) -> None:
        self.sent_bytes = 0

    # The window

    def has_room(self, sent_count: int, nbytes: int) -> bool:
        """Whether another batch may be sent. Any size may go when nothing else is in flight."""
        if sent_count >= self.sent_max:
            return False
        return not self.sent_bytes or self._fits_window(self.sent_bytes + nbytes)

    def _fits_window(self, nbytes: int) -> bool:
        """Whether this much may be in flight: what was applied lately, and a little more.

        At 5 MB/s, 30 values of 1 MB would fill the link for 6 s. This node's acknowledgements and
        reads would wait behind them, so that nothing is applied and all of them time out.

        The credit decays exponentially. At a steady rate, it settles at the bytes of one period:
        250 KB for 5 MB/s and 50 ms.
        """
        if nbytes <= bounds.window_bytes_min:
            return True
        now = self._time()
        decay = exp((self._credit_at - now) / self.period_seconds())
        self._credit_bytes = int(self._credit_bytes * decay)
        self._credit_at = now
        return nbytes <= min(bounds.window_bytes_min + self._credit_bytes, self.bytes_max)

    def widen(self, nbytes: int) -> None:
        """Widen the window by the size of a batch that was applied while others were waiting."""
        self._credit_bytes += nbytes

    def period_seconds(self) -> float:
        """How much work, in seconds, a window lets be in flight."""
        return QUEUE_SECONDS + 2 * self._round_trip_seconds

    # Back-pressure

    def check_full(self, unsent_count: int) -> None:
        """Begin back-pressure if the queue of unsent batches is full."""
        if unsent_count >= self.unsent_max or self.unsent_bytes >= self.bytes_max:
            self.is_full = True

    def relieve(self, unsent_count: int) -> None:
        """End back-pressure once that queue is half empty."""
        if not self.is_full:
            return
        if unsent_count <= self.unsent_max // 2 and self.unsent_bytes <= self.bytes_max // 2:
            self.is_full = False
            self._resume()

    # The round trip

    def note_sent(self, number: int, nbytes: int, born: float) -> None:
        """A batch has left. `born` is the loop's time of its first command."""
        self.sent_bytes += nbytes
        # Numbers begin at 1, so a session's first batch is timed.
        if not self._timed_number and number % TIMED_ONE_IN == 1:
            self._timed_number = number
            self._timed_sent_ns = monotonic_ns()
            self._timed_born = born

    def note_applied(self, number: int) -> None:
        """If this is the timed batch, record how long it took, and update the round trip."""
        if number != self._timed_number:
            return
        self._timed_number = 0
        # The statistics count from sending, by the exact clock. The round trip counts from the
        # batch's `born`, so it has to use the loop's clock.
        self.commits.add(monotonic_ns() - self._timed_sent_ns, 1)
        seconds = max(self._time() - self._timed_born, 0.0)  # the loop's clock is coarse
        quickest = self._round_trip_seconds if self._has_round_trip else ROUND_TRIP_SECONDS_MAX
        if seconds < quickest:
            self._round_trip_seconds = seconds
            self._has_round_trip = True

    def stop_timing(self) -> None:
        """Give up the current measurement, because its batch will not come back as usual."""
        self._timed_number = 0

    def measure_anew(self) -> None:
        """Let the next measurement replace the round trip, after a change of leader or link."""
        self.stop_timing()
        self._has_round_trip = False
