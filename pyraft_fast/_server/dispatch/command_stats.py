"""Counts commands, times their handlers, and detects slow ones.

Reading the clock is expensive next to a short handler. So we time a command's first 64 runs
exactly, and then every 64th, with a weight of 64. Other runs use the kernel's coarse clock, which
advances in steps of up to 10 ms. If SLOWLOG's or LATENCY's threshold is below 10 ms, that clock
could miss a slow run, so every run is timed exactly.

A run that the coarse clock shows to be long is always recorded, and stands only for itself.
Otherwise the sum for a command of 0.2 s would stand still for 63 runs, and then jump by 12.8 s.
"""

import re
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._commands.fingerprint import is_intended
from pyraft_fast._native._system import monotonic_ns, tick_ns
from pyraft_fast._store.words import Words
from pyraft_fast.errors import RaftException, text_of

ALL_TIMED: Final = 64  # the first runs of a command
ONE_IN: Final = 64  # the sampling rate after those
NEVER_NS: Final = 1 << 62  # a threshold that no run reaches
TICK_NS: Final = 10_000_000  # the longest step of the coarse clock, `tick_ns`
CODES_MAX: Final = 128  # distinct error codes; programs can invent their own
ERROR_LENGTH_MAX: Final = 300
CODE: Final = re.compile("[A-Z][A-Z0-9_-]*")
STEPS: Final = 4  # buckets per power of two


class Times:
    """A histogram of durations. Each bucket is 14 to 25 % wide."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.counts: dict[int, int] = {}
        self.count = 0
        self.sum_ns = 0

    def add(self, took_ns: int, weight: int) -> None:
        """Record a sample that stands for `weight` runs."""
        # A bucket is chosen by the highest three bits of the duration, and by their place. So 64 to
        # 79 ns share a bucket, and the next ones begin at 80, 96, 112, 128 and 160.
        power = 0
        while took_ns >> power >= 8:
            power += 1
        which = power * 4 + max(took_ns >> power, 4)  # the three bits are 4 to 7
        self.counts[which] = self.counts.get(which, 0) + weight
        self.count += weight
        self.sum_ns += took_ns * weight

    def ends(self) -> list[tuple[int, int]]:
        """List the upper bound in ns and the cumulative count of each non-empty bucket."""
        total = 0
        found = []
        for which, count in sorted(self.counts.copy().items()):
            total += count
            # This inverts `add`. Bucket 20 has power 4 and step 0, so it ends at 5 << 4 = 80 ns.
            power, step = divmod(which - STEPS, STEPS)
            found.append(((step + STEPS + 1) << power, total))
        return found

    def share_ns(self, share: float) -> int:
        """Return a quantile, such as the median for 0.5, or 0 if there are no samples."""
        ends = self.ends()
        return next((end for end, total in ends if total >= share * ends[-1][1]), 0)


class CommandStats:
    """This node's statistics for one command."""

    def __init__(self) -> None:
        self.times = Times()
        self.reset()

    def reset(self) -> None:
        self.calls = 0
        self.failed = 0  # answered with an error by the handler, or in its place
        self.intended = 0  # those of the failed calls that raised one of the program's own classes
        self.missed = 0  # answered with nil
        self.refused = 0  # rejected before the handler ran
        self.errors: dict[str, int] = {}  # failed and refused calls, by error code
        self.latest_error = ""
        self.is_latest_intended = True  # until there is an error that needs attention
        self.rest = 0  # handler runs until the next sample
        self.times.reset()

    def fail(self, error: RaftException, count: int = 1) -> None:
        """Count calls that were answered with an error."""
        self.failed += count
        is_answer = is_intended(error)
        if is_answer:
            self.intended += count
        self._record(error, count, is_answer)

    def refuse(self, error: RaftException) -> None:
        """Count a call that was rejected."""
        self.refused += 1
        self._record(error, 1, False)

    def _record(self, error: RaftException, count: int, is_answer: bool) -> None:
        text = text_of(error)
        # A steady stream of `OutOfStock` must not hide the message of the one KeyError.
        if self.is_latest_intended or not is_answer:
            self.latest_error = text[:ERROR_LENGTH_MAX]
            self.is_latest_intended = is_answer
        code = str(error.code or text.partition(" ")[0])[:32]
        # Monitoring shows the codes. A script's error may lack one, and begin with a key or value.
        if code not in self.errors and not CODE.fullmatch(code):
            code = "ERR"
        if code in self.errors or len(self.errors) < CODES_MAX:
            self.errors[code] = self.errors.get(code, 0) + count


Slow = Callable[[int, Any, Any], None]


class Stopwatch:
    """Times handlers. Loop thread only.

    Call `start` before a series of handlers. Put each one between `begin` and `stop`.
    """

    def __init__(self) -> None:
        self.slow_ns = NEVER_NS
        self.on_slow: Slow | None = None
        self.is_exact = False  # every run is timed
        self.since = 0  # the coarse time at `start`, or when the previous handler ended

    def report(self, slow_ns: int, on_slow: Slow) -> None:
        """Call `on_slow(took_ns, words, requester)` for each run of at least `slow_ns`."""
        self.slow_ns = slow_ns
        self.on_slow = on_slow
        self.is_exact = slow_ns < TICK_NS

    def start(self) -> None:
        """Call before running a series of handlers."""
        self.since = tick_ns()

    def begin(self, stats: CommandStats) -> int:
        """A handler is about to run. Returns the exact time if this run is sampled, or else 0."""
        is_timed = stats.rest == 0 or self.is_exact
        stats.rest -= 1
        return monotonic_ns() if is_timed else 0

    def stop(self, stats: CommandStats, began: int, words: Words, requester: object) -> None:
        """The handler has returned. Record its run if that was sampled, or may have been long."""
        now = tick_ns()
        if began or now != self.since:
            self.end(stats, began, now, words, requester)

    def run(self, command: Any, subject: object, words: Words, requester: object) -> object:
        """Run and time a single handler."""
        stats: CommandStats = command.stats
        self.start()
        began = self.begin(stats)
        value = command.perform(subject, words)
        self.end(stats, began, tick_ns(), words, requester)
        return value

    def end(
        self, stats: CommandStats, began: int, now: int, words: Words, requester: object
    ) -> None:
        """Record a run that ended at tick `now`. `began` is its exact start, or 0 if not timed."""
        took = now - self.since
        self.since = now
        is_long = took > TICK_NS  # even the shortest run may see the clock advance one step

        if began:
            took = monotonic_ns() - began
            is_one_of_many = stats.times.count >= ALL_TIMED
            if stats.rest < 0:  # this was a scheduled sample
                stats.rest = ONE_IN - 1 if is_one_of_many else 0
            is_sample = is_one_of_many and not (self.is_exact or is_long)
            stats.times.add(took, ONE_IN if is_sample else 1)
        elif is_long:
            stats.times.add(took, 1)

        if took >= self.slow_ns and self.on_slow is not None:
            self.on_slow(took, words, requester)
