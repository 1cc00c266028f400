"""Keeps the last five minutes of rates and latencies, so that the page can show them at once."""

from collections import deque
from collections.abc import Container, Mapping, Sequence
from typing import Any, Final, NamedTuple

from pyraft_fast._output.statistics import (
    Histogram,
    command_stats,
)

SAMPLE_SECONDS: Final = 2.0
SAMPLES_MAX: Final = 150  # five minutes
LATELY: Final = 30  # samples in the last minute
COMMANDS_SHOWN: Final = 8
RATES: Final = ("commands", "writes", "applied", "bytes")


class Sample(NamedTuple):
    """Totals at one moment."""

    time: float
    applied: int  # commands in the log, from the clients of all nodes and from the nodes themselves
    bytes_in: int
    bytes_out: int
    calls: dict[str, int]
    times: dict[str, dict[int, int]]  # counts by the upper bound of their bucket, in ns


class SampleHistory:
    """Samples of one node."""

    def __init__(self) -> None:
        self._samples: deque[Sample] = deque(maxlen=SAMPLES_MAX)
        # The rates between each sample and the next, by name.
        self._rates: deque[dict[str, float]] = deque(maxlen=SAMPLES_MAX - 1)

    def take(self, info: Mapping[str, Any]) -> None:
        """Record the current totals."""
        syncs = {1000 << power: count for power, count in enumerate(info["syncs"]) if count}
        commits: Histogram = info["commits"]
        rounds: Histogram = info["rounds"]
        self._samples.append(
            Sample(
                info["time"],
                info["written_total"],
                info["input_bytes"],
                info["output_bytes"],
                {name: stats.calls for name, stats in command_stats(info).items() if stats.calls},
                {
                    "write": _counts(commits.ends()),
                    "read": _counts(rounds.ends()),
                    "sync": syncs,
                },
            )
        )
        if len(self._samples) > 1:
            self._rates.append(_rates(self._samples[-2], self._samples[-1], info["write_commands"]))

    def rates(self) -> dict[str, list[float]]:
        """Return rates per second, oldest first. An interval with a reset counts as 0."""
        return {name: [rates[name] for rates in self._rates] for name in RATES}

    def times_ms(self) -> dict[str, list[float] | None]:
        """Return the last minute's median and 99th percentile, or None without samples."""
        if not self._samples:
            return {}
        old, new = self._lately()
        return {name: _shares_ms(old.times[name], new.times[name]) for name in new.times}

    def call_rates(self) -> dict[str, float]:
        """Return the calls per second of each command in the last minute."""
        if not self._samples:
            return {}
        old, new = self._lately()
        seconds = max(new.time - old.time, SAMPLE_SECONDS)
        return {
            name: round(max(calls - old.calls.get(name, 0), 0) / seconds, 1)
            for name, calls in new.calls.items()
        }

    def busiest(self) -> list[tuple[str, float]]:
        """Return the most frequent commands of the last minute, with their rates."""
        rates = [rate for rate in self.call_rates().items() if rate[1] > 0]
        return sorted(rates, key=lambda one: -one[1])[:COMMANDS_SHOWN]

    def _lately(self) -> tuple[Sample, Sample]:
        return self._samples[-min(LATELY, len(self._samples))], self._samples[-1]


def _rates(old: Sample, new: Sample, writes: Container[str]) -> dict[str, float]:
    """Work out the RATES. Commands and writes are sums of the same calls, so they always agree."""
    calls = {name: max(count - old.calls.get(name, 0), 0) for name, count in new.calls.items()}
    counts = {
        "commands": sum(calls.values()),
        "writes": sum(count for name, count in calls.items() if name in writes),
        "applied": new.applied - old.applied,
        "bytes": (new.bytes_in + new.bytes_out) - (old.bytes_in + old.bytes_out),
    }
    seconds = max(new.time - old.time, 0.001)
    return {name: round(max(count, 0) / seconds, 1) for name, count in counts.items()}


def _counts(ends: Sequence[tuple[int, int]]) -> dict[int, int]:
    """Convert cumulative counts to counts per bucket."""
    before = 0
    counts = {}
    for end, total in ends:
        counts[end], before = total - before, total
    return counts


def _shares_ms(old: dict[int, int], new: dict[int, int]) -> list[float] | None:
    lately = sorted((end, count - old.get(end, 0)) for end, count in new.items())
    total = sum(count for _, count in lately if count > 0)
    if not total:
        return None
    found = []
    for share in (0.5, 0.99):
        passed = 0
        for end, count in lately:
            passed += max(count, 0)
            if passed >= share * total:
                found.append(end / 1e6)
                break
    return found
