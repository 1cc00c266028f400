"""One-off and recurring jobs. Each run goes to one worker.

    await node[Schedule].every("report", 3600)  # safe to repeat at every start

    me = uuid.uuid4().hex
    while run := await node[Schedule].claim(lease=60, wait=None, owner=me):  # on every node
        report(run.due)
        await node[Schedule].done(run.name, run.due, me)

A run is delivered again if its lease expires. If it must never happen twice, call `done` before
starting the work. Runs that were missed while no worker was running are merged into one.
"""

from __future__ import annotations

import math
from bisect import bisect
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from functools import lru_cache
from typing import Final

from pyraft_fast._commands.state import rules
from pyraft_fast._output.loggers import get_logger
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.machine import Machine, read, write
from pyraft_fast.machines._values.table import Table
from pyraft_fast.ready._checks import check_lease, check_upgraded, is_upgraded

logger = get_logger(__name__)

DAY_SECONDS: Final = 86_400
SAME_TIME_SECONDS: Final = 0.001  # `_plan` may set a run some microseconds later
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
    asleep: dict[str, int]  # all others, with their key in `slots`
    slots: dict[int, list[str]]  # the jobs in each slot; older levels leave moved ones there
    alarms: Table[int, bool]  # one per slot; its expiry wakes the waiting callers
    passed: int = 0  # the last slot that was processed
    claim_owners: dict[str, str]  # who has last claimed each job's current run
    next_starts: dict[str, datetime]  # where new times begin, for jobs changed during a run
    withdrawn_runs: Table[str, bool]  # cancelled or replaced while claimed; see `_withdraw`

    @write
    def every(
        self,
        name: str,
        seconds: float,
        body: str = "",
        first: datetime | None = None,
        move: bool | None = None,
    ) -> bool:
        """Schedules a recurring job; false if the same schedule already exists.

        If only its times differ from those that `first` implies, `move` says whether they change.
        By default they stay, with a warning. A run that has been claimed keeps its lease, and the
        new times apply once it is done.
        """
        if not seconds > 0:
            raise CommandError(f"a job cannot run every {seconds} s")
        known = self.runs.get(name)
        if known is None or (known.every, known.body) != (seconds, body):
            start = first or self.now + timedelta(seconds=seconds)
            if known is not None and name in self.claim_owners:
                known.every, known.body = seconds, body
                self.next_starts[name] = start
            else:
                self._plan(Run(name, start, seconds, body))
            return True
        if first is None or _is_in_series(first, seconds, self.next_starts.get(name, known.due)):
            return False
        if move is None:
            _warn_of_unmoved(self.machine_name, name)
        if move and name in self.claim_owners:
            self.next_starts[name] = first
        elif move:
            self._move_run(known, first, seconds)
        return bool(move)

    @write
    def at(self, name: str, time: datetime, body: str = "") -> None:
        """Schedules a one-off job, replacing any other job with that name."""
        known = self.runs.get(name)
        if known is not None and (known.every, known.body) == (None, body):
            later_seconds = known.due.timestamp() - time.timestamp()
            if 0 <= later_seconds < SAME_TIME_SECONDS:
                return  # a repeated call must not end the lease of a worker
        self._withdraw(name)
        self._plan(Run(name, time, None, body))

    @write(grows=False)
    def cancel(self, name: str) -> bool:
        """Removes a job; false if it does not exist."""
        self._withdraw(name)
        self._leave_slot(name)
        self.asleep.pop(name, None)
        self.awake.pop(name, None)
        self.claim_owners.pop(name, None)
        self.next_starts.pop(name, None)
        return self.runs.pop(name, None) is not None

    @write(waits=True, grows=False)
    def claim(self, lease: float = 60, wait: float | None = 0, owner: str = "") -> Run | None:
        """Claims a run that is due; nil if there is none within `wait` seconds.

        Give each worker its own `owner`, and no other can complete, renew or give back its claim.
        """
        check_lease(lease)
        self._wake()
        if not self.awake:
            self.wait(wait, line="claim")
        run = self.runs[next(iter(self.awake))]
        self._sleep(run.name, self.now + timedelta(seconds=lease))
        if is_upgraded(self):
            self.claim_owners[run.name] = owner
        return run

    @write(grows=False)
    def renew(self, name: str, due: datetime, owner: str = "", lease: float = 60) -> bool:
        """Extends a claim to `lease` seconds from now; false if the owner has lost it."""
        check_lease(lease)
        check_upgraded(self, "renew")
        if not self._has_claim(name, due, owner):
            return False
        self._sleep(name, self.now + timedelta(seconds=lease))
        return True

    @write(grows=False)
    def give_back(self, name: str, due: datetime, owner: str = "", delay: float = 0) -> bool:
        """Offers a claimed run again after `delay` seconds; false if the owner has lost it."""
        check_upgraded(self, "give_back")
        if not self._has_claim(name, due, owner):
            return False
        del self.claim_owners[name]
        self._sleep(name, self.now + timedelta(seconds=delay))
        return True

    @write(grows=False)
    def done(self, name: str, due: datetime, owner: str = "") -> bool:
        """Completes a run and schedules the next; false if it is completed or another owner's."""
        run = self.runs.get(name)
        if run is None or run.due != due:
            return False
        if is_upgraded(self) and self.claim_owners.get(name, "") != owner:
            return False
        if run.every is None:
            if self._remembers_withdrawn():
                self.claim_owners.pop(name, None)  # a completed run needs no record
            return self.cancel(name)
        if name in self.next_starts:
            self._move_run(run, self.next_starts[name], run.every)
            return True
        missed = max(0, (self.now - due).total_seconds() // run.every)
        run.due += timedelta(seconds=run.every * (missed + 1))
        self._plan(run)
        return True

    @read
    def all(self) -> list[Run]:
        """Returns all jobs with their next run."""
        return list(self.runs.values())

    def _has_claim(self, name: str, due: datetime, owner: str) -> bool:
        return self.claim_owners.get(name) == owner and self.runs[name].due == due

    def _remembers_withdrawn(self) -> bool:
        return self._work.store.level >= rules.WITHDRAWN_RUNS

    def _withdraw(self, name: str) -> None:
        """Remember a job's run before it is removed, if a worker has claimed it.

        That worker will still call `done` with the run's name and time, so `_plan` must not give
        both to another run. Workers can be late, so the record outlasts the lease by a day.
        """
        if not (self._remembers_withdrawn() and name in self.claim_owners):
            return
        lease_end = self.asleep.get(name, 0) % PART_STEP / SLOTS
        key = _key_of(self.runs[name])
        self.withdrawn_runs.set(key, True, keep_expiry=False)
        self.withdrawn_runs.expire(key, max(0, lease_end - self.now.timestamp()) + DAY_SECONDS)

    def _move_run(self, run: Run, first: datetime, seconds: float) -> None:
        """Give a job the times that begin at `first`, without making up for the past ones."""
        is_owed = run.due.timestamp() <= self.now.timestamp() and run.name not in self.claim_owners
        if first.timestamp() > self.now.timestamp():
            run.due = first
        else:
            run.due = _last_in_series(first, seconds, self.now)
            if not is_owed:
                run.due += timedelta(seconds=seconds)
        self._plan(run)

    def _plan(self, run: Run) -> None:
        """`done` knows a run by its time, so the replacement of a due run gets a later one."""
        known = self.runs.get(run.name)
        is_other = known is not None and (known.every, known.body) != (run.every, run.body)
        if known and is_other and self._work.store.level >= rules.REPLACED_RUNS:
            due = known.due.timestamp()
            if due <= self.now.timestamp() and 0 <= due - run.due.timestamp() < SAME_TIME_SECONDS:
                run.due = known.due + timedelta(microseconds=1)
        while self._remembers_withdrawn() and _key_of(run) in self.withdrawn_runs:
            # Adding resets `fold`, which would move a time in a repeated hour back by that hour.
            run.due = (run.due + timedelta(microseconds=1)).replace(fold=run.due.fold)
        self.runs[run.name] = run
        self.claim_owners.pop(run.name, None)
        self.next_starts.pop(run.name, None)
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
        self._leave_slot(name)
        part = self._open_part(slot)
        self.asleep[name] = part if self._work.store.level >= rules.VACATED_SLOTS else slot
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
        last = self._last_part(slot)
        return last if len(self.slots[last]) < PART_NAMES_MAX else last + PART_STEP

    def _last_part(self, slot: int) -> int:
        parts = range(slot, 2**63, PART_STEP)
        return parts[bisect(parts, False, key=lambda part: part not in self.slots) - 1]

    def _leave_slot(self, name: str) -> None:
        """Take a sleeping job out of its slot, which goes with its last job."""
        if self._work.store.level < rules.VACATED_SLOTS or name not in self.asleep:
            return
        part = self.asleep[name]
        if part not in self.slots:
            return
        self.slots[part] = [other for other in self.slots[part] if other != name]
        if self.slots[part]:
            return
        slot = part % PART_STEP
        last = self._last_part(slot)
        names = self.slots.pop(last)
        if last != part:  # the parts of a slot have no gaps
            self.slots[part] = names
            self.asleep.update({other: part for other in names if self.asleep.get(other) == last})
        elif part == slot:
            self.alarms.pop(slot, None)

    def _wake(self) -> None:
        now = math.floor(self.now.timestamp() * SLOTS)
        slots: Iterable[int] = range(self.passed + 1, now + 1)
        if now - self.passed > len(self.slots):  # far behind: checking every slot is faster
            slots = sorted(slot for slot in self.slots if slot <= now)
        for slot in slots:
            part = slot
            while part in self.slots:
                for name in self.slots.pop(part):
                    if self.asleep.get(name) in (slot, part):
                        del self.asleep[name]
                        self.awake[name] = True
                part += PART_STEP
        self.passed = now


def _key_of(run: Run) -> str:
    return f"{run.due.timestamp():.6f} {run.name}"


def _last_in_series(first: datetime, seconds: float, until: datetime) -> datetime:
    """The last time up to `until` that is a whole number of periods away from `first`."""
    if first.tzinfo is None or seconds % DAY_SECONDS:
        first = first.astimezone(timezone.utc)
    # Within one zone, Python counts by the wall clock, so 3:00 stays 3:00 in summer.
    period = timedelta(seconds=seconds)
    return first + (until.astimezone(first.tzinfo) - first) // period * period


def _is_in_series(first: datetime, seconds: float, due: datetime) -> bool:
    nearest = _last_in_series(first, seconds, due + timedelta(seconds=SAME_TIME_SECONDS))
    return due.timestamp() - nearest.timestamp() < SAME_TIME_SECONDS


@lru_cache(maxsize=1024)  # once for each job
def _warn_of_unmoved(machine: str, name: str) -> None:
    logger.warning(
        "%s.every: job %r keeps its times, although `first` asks for others. Pass move=True to "
        "move it, or move=False if `first` is only meant for a new job",
        machine,
        name,
    )
