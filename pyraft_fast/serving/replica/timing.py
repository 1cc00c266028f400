"""How often commands are called, how long their handlers run, and which run for too long.

Calls are counted one by one. Clocks are dear beside a short handler, so exact times are a sample:
the first runs of each command and then every 64th, which counts for 64. For the others the kernel's
last tick is read, which shows who takes too long to within some milliseconds. A limit that is
shorter than that has every run timed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._system import monotonic_ns, tick_ns
from pyraft_fast.errors import RaftException

ALL_TIMED: Final = 64  # runs of a command from its first on
ONE_IN: Final = 64  # later ones
NEVER_NS: Final = 1 << 62
TICK_NS: Final = 10_000_000  # the longest that a kernel has
CODES_MAX: Final = 128  # of errors: programs make their own
STEPS: Final = 4  # of a class of times, per power of two


class Times:
    """How long something took: a count for each class, which is a fourth to a seventh wide."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Begin anew."""
        self.counts: dict[int, int] = {}
        self.count = 0
        self.sum_ns = 0

    def add(self, took_ns: int, weight: int) -> None:
        """It took so long, and stands for so many."""
        power = 0
        while took_ns >> power >= 8:
            power += 1
        which = power * 4 + max(took_ns >> power, 4)  # its first three bits
        self.counts[which] = self.counts.get(which, 0) + weight
        self.count += weight
        self.sum_ns += took_ns * weight

    def ends(self) -> list[tuple[int, int]]:
        """The end of each class that has some, in ns, and how many took no longer."""
        total, found = 0, []
        for which, count in sorted(self.counts.copy().items()):
            total += count
            power, step = divmod(which - STEPS, STEPS)
            found.append(((step + STEPS + 1) << power, total))
        return found

    def share_ns(self, share: float) -> int:
        """The time that this share of all did not pass; 0 where there were none."""
        ends = self.ends()
        return next((end for end, total in ends if total >= share * ends[-1][1]), 0)


class Tally:
    """What became of the calls of one command at this node."""

    def __init__(self) -> None:
        self.times = Times()
        self.reset()

    def reset(self) -> None:
        """Count from zero again."""
        self.calls = 0
        self.failed = 0  # answered with an error by the handler, or in its place
        self.missed = 0  # answered with nil
        self.refused = 0  # before there was a handler to run
        self.errors: dict[str, int] = {}  # all of these, by code
        self.rest = 0  # runs of the handler, for the log too, until one is timed
        self.times.reset()

    def fail(self, error: RaftException, count: int = 1) -> None:
        """So many calls were answered with an error."""
        self.failed += count
        self._note(error, count)

    def refuse(self, error: RaftException) -> None:
        """A call was not even tried."""
        self.refused += 1
        self._note(error, 1)

    def _note(self, error: RaftException, count: int) -> None:
        code = error.code or str(error).partition(" ")[0][:32]
        if code in self.errors or len(self.errors) < CODES_MAX:
            self.errors[code] = self.errors.get(code, 0) + count


Slow = Callable[[int, Any, Any], None]


class Stopwatch:
    """Times handlers. Loop thread only.

    `start` is called before handlers run one after the other. Who runs one looks at the clocks, in
    the loop where that costs least, and calls `end` only where they have something to tell:

        began = monotonic_ns() if tally.rest == 0 or stopwatch.is_exact else 0
        tally.rest -= 1
        ...                                               # the handler
        now = tick_ns()
        if began or now != stopwatch.since:
            stopwatch.end(tally, began, now, words, origin)
    """

    def __init__(self) -> None:
        self.slow_ns = NEVER_NS
        self.on_slow: Slow | None = None
        self.is_exact = False  # every run is timed
        self.since = 0  # the last tick that was seen

    def report(self, slow_ns: int, on_slow: Slow) -> None:
        """From now on tell of each run that took so long: how long, its words, and who waits."""
        self.slow_ns, self.on_slow = slow_ns, on_slow
        self.is_exact = slow_ns < TICK_NS

    def start(self) -> None:
        """Handlers run from now on."""
        self.since = tick_ns()

    def run(self, row: Any, subject: Any, words: Any, origin: Any) -> Any:
        """Run one handler by itself, as they do it in the loops."""
        tally: Tally = row.tally
        self.start()
        began = monotonic_ns() if tally.rest == 0 or self.is_exact else 0
        tally.rest -= 1
        value = row.perform(subject, words)
        self.end(tally, began, tick_ns(), words, origin)
        return value

    def end(self, tally: Tally, began: int, now: int, words: Any, origin: Any) -> None:
        """A handler has ended at the tick `now`; `origin` waits for the answer, if it does so here.

        `began` is its exact beginning, or 0 where this run is not timed.
        """
        took = now - self.since
        self.since = now
        if began:
            took = monotonic_ns() - began
            is_one_of_many = tally.times.count >= ALL_TIMED
            if tally.rest < 0:  # its turn had come, whatever limit there is
                tally.rest = ONE_IN - 1 if is_one_of_many else 0
            tally.times.add(took, ONE_IN if is_one_of_many and not self.is_exact else 1)
        if took >= self.slow_ns and self.on_slow is not None:
            self.on_slow(took, words, origin)
