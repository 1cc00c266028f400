"""Chooses the scheduling policy of the consensus process by its load.

Under load it runs as SCHED_BATCH. Otherwise every frame and every finished sync would preempt the
serving process, and each turn would handle one event instead of many. But such a process also waits
for the time slices of other programs. On a busy machine, a client that sends one command at a time
would lose milliseconds at each step. So without load the process keeps the normal policy.
"""

from collections.abc import Callable
from typing import Final

from pyraft_fast._consensus.publisher import CROWD_MIN
from pyraft_fast._native._entry import header
from pyraft_fast._raft.log import EntryLog

CALM_TICKS: Final = 20  # without a sign of load, until the normal policy returns


class Scheduler:
    """Calls `set_batch` when load begins or ends. An entry with many commands is its sign."""

    def __init__(self, log: EntryLog, set_batch: Callable[[bool], None]) -> None:
        self._log = log
        self._set_batch = set_batch
        self._seen = log.last
        self._ticks_left = 0

    def tick(self, count: int) -> None:
        """Advance by `count` ticks, and look at the newest entry."""
        was_loaded = self._ticks_left > 0
        self._ticks_left = CALM_TICKS if self._sees_load() else max(self._ticks_left - count, 0)
        if was_loaded != (self._ticks_left > 0):
            self._set_batch(not was_loaded)

    def _sees_load(self) -> bool:
        last = self._log.last
        if last == self._seen:
            return False
        self._seen = last
        newest = self._log.entry(last)
        return newest is not None and header(newest.record).count >= CROWD_MIN
