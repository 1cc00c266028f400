"""One-off and recurring jobs. Each run goes to one worker.

    await node[Schedule].every("report", 3600)  # safe to repeat at every start

    while run := await node[Schedule].claim(lease=60, wait=None):  # on every node
        report(run.due)
        await node[Schedule].done(run.name, run.due)

A run is delivered again if its lease expires. If it must never happen twice, call `done` before
starting the work. Runs that were missed while no worker was running are merged into one.
"""

from __future__ import annotations

import math
from bisect import bisect
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Final

from pyraft_fast._commands.state import rules
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.machine import Machine, read, write
from pyraft_fast.machines._values.table import Table

DAY_SECONDS: Final = 86_400
SLOTS: Final = 10  # per second
PART_NAMES_MAX: Final = 100  # in one item of `slots`, which each new name rewrites
PART_STEP: Final = 2**42  # between the keys of a slot's items; beyond the year 9999


@dataclass
class Run:
    """The next run of a job, or the one that is due."""

    name: str
    due: datetime
    every: float | None = None  # in seconds; None for a one-off job
    body: str = ""


class Schedule(Machine):
    """Named jobs. Sleeping jobs are grouped by wake-up time, in slots of 0.1 seconds."""

    runs: dict[str, Run]
    awake: dict[str, bool]  # jobs that can be claimed
    asleep: dict[str, int]  # all others, with their slot
    slots: dict[int, list[str]]  # the jobs in each slot, including rescheduled ones
    alarms: Table[int, bool]  # one per slot; its expiry wakes the waiting callers
    passed: int = 0  # the last slot that was processed

    @write
    def every(
        self, name: str, seconds: float, body: str = "", first: datetime | None = None
    ) -> bool:
        """Schedules a recurring job; false if the same schedule already exists."""
        known = self.runs.get(name)
        if known is not None and (known.every, known.body) == (seconds, body):
            return False
        if seconds <= 0:
            raise CommandError(f"a job cannot run every {seconds} s")
        self._plan(Run(name, first or self.now + timedelta(seconds=seconds), seconds, body))
        return True

    @write
    def at(self, name: str, time: datetime, body: str = "") -> None:
        """Schedules a one-off job, replacing any job with that name."""
        self._plan(Run(name, time, None, body))

    @write(grows=False)
    def cancel(self, name: str) -> bool:
        """Removes a job; false if it does not exist."""
        self.asleep.pop(name, None)
        self.awake.pop(name, None)
        return self.runs.pop(name, None) is not None

    @write(waits=True, grows=False)
    def claim(self, lease: float = 60, wait: float | None = 0) -> Run | None:
        """Claims a run that is due; nil if there is none within `wait` seconds."""
        self._wake()
        if not self.awake:
            self.wait(wait, line="claim")
        run = self.runs[next(iter(self.awake))]
        self._sleep(run.name, self.now + timedelta(seconds=lease))
        return run

    @write(grows=False)
    def done(self, name: str, due: datetime) -> bool:
        """Completes a run and schedules the next; false if it was already completed."""
        run = self.runs.get(name)
        if run is None or run.due != due:
            return False
        if run.every is None:
            return self.cancel(name)
        missed = max(0, (self.now - due).total_seconds() // run.every)
        run.due += timedelta(seconds=run.every * (missed + 1))
        self._plan(run)
        return True

    @read
    def all(self) -> list[Run]:
        """Returns all jobs with their next run."""
        return list(self.runs.values())

    def _plan(self, run: Run) -> None:
        """`done` knows a run by its time, so the replacement of a due run gets a later one."""
        known = self.runs.get(run.name)
        is_other = known is not None and (known.every, known.body) != (run.every, run.body)
        if known and is_other and self._work.store.level >= rules.REPLACED_RUNS:
            due = known.due.timestamp()
            if due <= self.now.timestamp() and 0 <= due - run.due.timestamp() < 1 / 1000:
                run.due = known.due + timedelta(microseconds=1)
        self.runs[run.name] = run
        self._sleep(run.name, run.due)

    def _settle_zone(self, run: Run) -> None:
        """Move a run to UTC, where `done` would go wrong in its named zone.

        Python adds to such a time by the wall clock, which suits only whole days. And in the hour
        that summer time skips or repeats, it does not equal the same instant in another zone.
        """
        is_named = not isinstance(run.due.tzinfo, timezone | None)
        is_naive = run.every is not None and run.due.tzinfo is None  # it counts as local time
        if (is_named or is_naive) and self._work.store.level >= rules.ZONED_SCHEDULES:
            exact = run.due.astimezone(timezone.utc)
            if (run.every or 0) % DAY_SECONDS or exact != run.due:
                run.due = exact

    def _sleep(self, name: str, until: datetime) -> None:
        self._settle_zone(self.runs[name])  # also in `claim`, for runs that release 0.5 stored
        if self._work.store.level >= rules.CLOCK_SET_BACK:
            self.passed = min(self.passed, math.floor(self.now.timestamp() * SLOTS))
        slot = max(math.ceil(until.timestamp() * SLOTS), self.passed + 1)
        self.awake.pop(name, None)
        self.asleep[name] = slot
        part = self._open_part(slot)
        self.slots[part] = [*self.slots.get(part, []), name]
        if slot not in self.alarms:
            self.alarms[slot] = True
            self.alarms.expire(slot, slot / SLOTS - self.now.timestamp())

    def _open_part(self, slot: int) -> int:
        """The key under which a slot gets its next name. A full slot goes on in further items."""
        if len(self.slots.get(slot, [])) < PART_NAMES_MAX:
            return slot
        if self._work.store.level < rules.SPLIT_SLOTS:
            return slot
        parts = range(slot, 2**63, PART_STEP)
        count = bisect(parts, False, key=lambda part: part not in self.slots)
        return parts[count - (len(self.slots[parts[count - 1]]) < PART_NAMES_MAX)]

    def _wake(self) -> None:
        now = math.floor(self.now.timestamp() * SLOTS)
        slots: Iterable[int] = range(self.passed + 1, now + 1)
        if now - self.passed > len(self.slots):  # far behind: checking every slot is faster
            slots = sorted(slot for slot in self.slots if slot <= now)
        for slot in slots:
            part = slot
            while part in self.slots:
                for name in self.slots.pop(part):
                    if self.asleep.get(name) == slot:
                        del self.asleep[name]
                        self.awake[name] = True
                part += PART_STEP
        self.passed = now
