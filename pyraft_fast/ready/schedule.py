"""One-off and recurring jobs. Each run goes to one worker.

    await node[Schedule].every("report", 3600)  # safe to repeat at every start

    me = uuid.uuid4().hex
    while run := await node[Schedule].claim(lease=60, wait=None, owner=me):  # on every node
        report(run.due)
        await node[Schedule].done(run.name, run.due, me)

A run is delivered again if its lease expires. If it must never happen twice, call `done` before
starting the work. Runs that were missed while no worker was running are merged into one.

Sleeping and waking
-------------------
A job has one `Run` at a time. The job is *awake* if a worker can claim that run, and otherwise
*asleep* until some time. A lease is just another sleep: `claim` puts the job to sleep until the
lease ends, so it wakes again unless `done` comes first.

To find the due jobs without looking at all others, we file sleeping jobs in *slots* of 0.1 seconds.
A slot's number is its time in tenths of a second since 1970. Each slot has an item in `alarms` that
expires at that time. This makes a waiting `claim` run again, and that wakes the slot's jobs.

Adding a name to a stored list rewrites the list, and thousands of jobs may be due at midnight. So a
slot is split into *parts* of up to 100 names, whose keys follow each other without gaps:

    slots[slot]                    names 1 to 100
    slots[slot + PART_STEP]        names 101 to 200
    slots[slot + 2 * PART_STEP]    names 201 to 230

Telling runs apart
------------------
A worker identifies its run by name and `due`. Suppose the 09:00 run of "mail" is replaced by
another for 09:00 while a worker has it. That worker's `done` would complete the new run, which
nobody has started. So `_plan` makes the new one due a microsecond later.
"""

import math
from bisect import bisect
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Final

from pyraft_fast._store import rules
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.machine import Machine, read, write
from pyraft_fast.machines._indexes.index import Index
from pyraft_fast.machines._values.table import Table
from pyraft_fast.ready._checks import check_lease, check_owner, check_upgraded, is_upgraded

DAY_SECONDS: Final = 86_400
SAME_TIME_SECONDS: Final = 0.001  # `_plan` may set a run some microseconds later
SLOTS: Final = 10  # per second
PART_NAMES_MAX: Final = 100
PART_STEP: Final = 2**42  # larger than the number of any slot up to the year 9999


@dataclass
class Run:
    """The next run of a job, or the one that is due."""

    name: str
    due: datetime
    every: float | None = None  # in seconds; None for a one-off job
    body: str = ""


class Schedule(Machine):
    """Named jobs. Sleeping jobs are grouped by wake-up time, in slots of 0.1 seconds.

    Runs start up to 0.3 seconds late. If a run must never happen twice, call `done` first, and
    start the work only if that returns true. A crash then loses the run.

    A recurring job keeps its local time if `first` has a `ZoneInfo` and the period is a whole
    number of days. A job at 02:30 in Berlin runs at 03:30 on the night that skips that hour, and
    only once on the night that repeats it. If you compute `first` from the current time, pass
    `move=False`, or every restart would postpone the job.
    """

    __raft_instead_of_repair__ = (
        "remove a job with {0}.CANCEL name, or plan it anew with {0}.AT or {0}.EVERY"
    )

    runs: dict[str, Run]
    awake: dict[str, bool]  # jobs that can be claimed
    asleep: dict[str, int]  # all others, with their key in `slots`

    # The names in each part. Old data may still list a job that has moved, so `asleep` decides.
    slots: dict[int, list[str]]
    slots_by_time: Index[list[str]] = Index.by_key("slots")
    alarms: Table[int, bool]  # one per slot; its expiry wakes the waiting callers
    passed: int = 0  # the last slot whose jobs have been woken

    # The last claimant of each job's current run. A job counts as *claimed* while it is listed
    # here, even after its lease has expired. This stays empty until the cluster `is_upgraded` to
    # release 0.7, since a leader of 0.6 would not keep it up to date. `renew` and `give_back`
    # depend on it, so `check_upgraded` refuses them until then.
    claim_owners: dict[str, str]
    next_starts: dict[str, datetime]  # the new `first` of jobs that were changed while claimed
    withdrawn_runs: Table[str, bool]  # by `_key_of`: runs cancelled or replaced while claimed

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

        The first run is due at `first`, or else after `seconds`. If the job exists with the same
        period and body, but runs at other times than `first` implies, `move` must say whether to
        change them. A run that has been claimed keeps its lease, and the new times apply once it is
        done.
        """
        if not seconds > 0:
            raise CommandError(f"a job cannot run every {seconds} s")

        # The job is new, or has another period or body. Planning a claimed job anew would end its
        # lease, and a second worker could run beside the first. So we leave that to `done`. Unlike
        # `at`, we thus never replace a claimed run, and need no `_withdraw`.
        known = self.runs.get(name)
        if known is None or (known.every, known.body) != (seconds, body):
            start = first or self.now + timedelta(seconds=seconds)
            if known is not None and name in self.claim_owners:
                known.every, known.body = seconds, body
                self.next_starts[name] = start
            else:
                self._plan(Run(name, start, seconds, body))
            return True

        # The job is the same, except perhaps for its times.
        if first is None or _is_in_series(first, seconds, self.next_starts.get(name, known.due)):
            return False
        if move is None and self._work.refuses_mistakes():
            raise CommandError(
                f"job {name!r} runs at other times than `first` asks for. Pass move=True to move "
                "it, or move=False if `first` is only meant for a new job"
            )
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

        Only the same `owner` can complete the run. `renew` and `give_back` need an owner.
        """
        check_lease(lease)
        self._wake()

        # A command that has looked at a whole dict is woken by any change to its machine. So the
        # expiry of an alarm ends this wait, although we never read `alarms`. A drill's runs are
        # production's, and a worker would do them again.
        if not self.awake or self._is_drill:
            self.wait(wait, line="claim")

        run = self.runs[next(iter(self.awake))]
        # Unlike a lease of `Queue`, this one ends at a fixed time, even if the cluster is down.
        self._sleep(run.name, self.now + timedelta(seconds=lease))
        if is_upgraded(self):
            self.claim_owners[run.name] = owner
        return run

    @write(grows=False)
    def renew(self, name: str, due: datetime, owner: str = "", lease: float = 60) -> bool:
        """Extends a claim to `lease` seconds from now; false if the owner has lost it."""
        check_lease(lease)
        check_upgraded(self, "renew")
        check_owner(self, owner)
        if not self._has_claim(name, due, owner):
            return False
        self._sleep(name, self.now + timedelta(seconds=lease))
        return True

    @write(grows=False)
    def give_back(self, name: str, due: datetime, owner: str = "", delay: float = 0) -> bool:
        """Offers a claimed run again after `delay` seconds; false if the owner has lost it."""
        check_upgraded(self, "give_back")
        check_owner(self, owner)
        if not self._has_claim(name, due, owner):
            return False
        del self.claim_owners[name]
        self._sleep(name, self.now + timedelta(seconds=delay))
        return True

    @write(grows=False)
    def done(self, name: str, due: datetime, owner: str = "") -> bool:
        """Completes a run and schedules the next; false if it is completed or another owner's."""
        run = self.runs.get(name)
        # The answer is also False if the run was cancelled or replaced, or never existed. A worker
        # that calls `done` first, so that the work never happens twice, must start only after True.
        if run is None or not self._is_due_at(run, due):
            return False

        # A run that was claimed before the upgrade has no recorded owner. Like an unclaimed one, it
        # can be completed with the default owner, "".
        if is_upgraded(self) and self.claim_owners.get(name, "") != owner:
            return False

        if run.every is None:
            if self._remembers_withdrawn():
                self.claim_owners.pop(name, None)  # or `cancel` would record it as withdrawn
            return self.cancel(name)
        # `every` changed the job while this run was claimed, and left the new times for us to
        # apply.
        if name in self.next_starts:
            self._move_run(run, self.next_starts[name], run.every)
            return True

        # Skip the times that have passed: after an hourly run of 09:00 that is done at 11:30, the
        # next one is due at 12:00.
        missed = max(0, (self.now - due).total_seconds() // run.every)
        run.due += timedelta(seconds=run.every * (missed + 1))
        self._plan(run)
        return True

    @read
    def all(self) -> list[Run]:
        """Returns all jobs with their next run."""
        return list(self.runs.values())

    def _has_claim(self, name: str, due: datetime, owner: str) -> bool:
        return self.claim_owners.get(name) == owner and self._is_due_at(self.runs[name], due)

    def _is_due_at(self, run: Run, due: datetime) -> bool:
        if self._work.store.level < rules.KEPT_ZONES:
            return run.due == due
        # A worker may send `due` in another zone. To `==`, a time in the hour that summer time
        # skips or repeats differs from all times in other zones.
        return run.due.timestamp() == due.timestamp()

    def _remembers_withdrawn(self) -> bool:
        return self._work.store.level >= rules.WITHDRAWN_RUNS

    def _withdraw(self, name: str) -> None:
        """Remember a job's run before it is removed, if a worker has claimed it.

        That worker will still call `done` with the run's name and time, so `_plan` must not give
        both to another run. Workers can be late, so the record outlasts the lease by a day.
        """
        if not (self._remembers_withdrawn() and name in self.claim_owners):
            return

        # A claimed job sleeps until its lease ends, so its slot tells that time. If it is awake,
        # the lease is over, and 0 will do. The remainder turns a part's key into its slot, and the
        # division gives seconds.
        lease_end = self.asleep.get(name, 0) % PART_STEP / SLOTS
        key = _key_of(self.runs[name])
        self.withdrawn_runs.set(key, True, keep_expiry=False)
        self.withdrawn_runs.expire(key, max(0, lease_end - self.now.timestamp()) + DAY_SECONDS)

    def _move_run(self, run: Run, first: datetime, seconds: float) -> None:
        """Move a job to the times `first`, `first + seconds`, and so on.

        If `first` has passed, the job continues at the next of those times. But if it was overdue
        and unclaimed, it gets the latest one that has passed, so that the move costs it no run.
        """
        is_owed = run.due.timestamp() <= self.now.timestamp() and run.name not in self.claim_owners
        if first.timestamp() > self.now.timestamp():
            run.due = first
        else:
            run.due = _last_in_series(first, seconds, self.now)
            if not is_owed:
                run.due += timedelta(seconds=seconds)
        self._plan(run)

    def _plan(self, run: Run) -> None:
        """Make `run` its job's next run, end any claim, and let the job sleep until it is due.

        This may add microseconds to `run.due`, to tell it from a run that a worker still has.
        """
        # If the run that we replace is due, a worker may have it, so the new run needs another
        # time. The old run may itself have been shifted: if it is due at 09:00:00.000001, a new one
        # for 09:00 gets 09:00:00.000002. Unlike the loop below, this works without a recorded
        # claim.
        #
        # A run with the same period and body needs no such shift. `at` has already returned if the
        # times are that close, and `done` and `_move_run` pass the stored run itself.
        known = self.runs.get(run.name)
        is_other = known is not None and (known.every, known.body) != (run.every, run.body)
        if known and is_other and self._work.store.level >= rules.REPLACED_RUNS:
            due = known.due.timestamp()
            if due <= self.now.timestamp() and 0 <= due - run.due.timestamp() < SAME_TIME_SECONDS:
                run.due = known.due + timedelta(microseconds=1)

        # Also avoid the times of claimed runs that were removed earlier.
        while self._remembers_withdrawn() and _key_of(run) in self.withdrawn_runs:
            # `fold` marks the second 02:30 of the night when summer time ends. Adding resets it,
            # which would move the run back by an hour.
            run.due = (run.due + timedelta(microseconds=1)).replace(fold=run.due.fold)

        self.runs[run.name] = run
        self.claim_owners.pop(run.name, None)
        self.next_starts.pop(run.name, None)
        self._sleep(run.name, run.due)

    def _settle_zone(self, run: Run) -> None:
        """Convert `run.due` to UTC if summer time would otherwise mislead `done`.

        In a zone such as Europe/Berlin, Python adds by the wall clock. That keeps a daily job at
        03:00 all year, so periods of whole days keep their zone. But an hourly job would have a gap
        of two hours in autumn.
        """
        level = self._work.store.level
        is_named = not isinstance(run.due.tzinfo, timezone | None)
        # A naive time counts as local time. Only a recurring job needs it converted, since `done`
        # then subtracts it from `self.now`, which has a zone.
        is_naive = run.every is not None and run.due.tzinfo is None
        if not (is_named or is_naive) or level < rules.ZONED_SCHEDULES:
            return

        in_utc = run.due.astimezone(timezone.utc)
        # A time in a skipped or repeated hour is unequal even to its own UTC time. Below the level
        # KEPT_ZONES, `_is_due_at` compares with `==`, and so might not recognize it.
        is_unrecognizable = level < rules.KEPT_ZONES and in_utc != run.due
        if is_naive or (run.every or 0) % DAY_SECONDS or is_unrecognizable:
            run.due = in_utc

    def _sleep(self, name: str, until: datetime) -> None:
        """Move a job to the first slot at or after `until` that `_wake` has yet to visit."""
        self._settle_zone(self.runs[name])  # also in `claim`, for runs that release 0.5 stored

        # If the clock was set back, `passed` lies in the future, and would delay the job till then.
        if self._work.store.level >= rules.CLOCK_SET_BACK:
            self.passed = min(self.passed, math.floor(self.now.timestamp() * SLOTS))
        slot = max(math.ceil(until.timestamp() * SLOTS), self.passed + 1)

        self.awake.pop(name, None)
        self._leave_slot(name)
        part = self._open_part(slot)
        # Below the level VACATED_SLOTS, a job that moves stays listed in its old slot. Nobody needs
        # to find its part then, so only the slot is recorded.
        self.asleep[name] = part if self._work.store.level >= rules.VACATED_SLOTS else slot
        self.slots[part] = [*self.slots.get(part, []), name]

        if slot not in self.alarms:
            self.alarms[slot] = True
            self.alarms.expire(slot, slot / SLOTS - self.now.timestamp())

    def _open_part(self, slot: int) -> int:
        """Return the key of the part that takes a slot's next name. It may not exist yet."""
        if len(self.slots.get(slot, [])) < PART_NAMES_MAX:
            return slot
        if self._work.store.level < rules.SPLIT_SLOTS:
            return slot
        last = self._last_part(slot)
        return last if len(self.slots[last]) < PART_NAMES_MAX else last + PART_STEP

    def _last_part(self, slot: int) -> int:
        """Return the key of a slot's last part, by a binary search for the first missing one."""
        parts = range(slot, 2**63, PART_STEP)
        return parts[bisect(parts, False, key=lambda part: part not in self.slots) - 1]

    def _leave_slot(self, name: str) -> None:
        """Take a sleeping job out of its slot. A slot that becomes empty loses its alarm too."""
        if self._work.store.level < rules.VACATED_SLOTS or name not in self.asleep:
            return
        part = self.asleep[name]
        if part not in self.slots:
            return

        # A job that fell asleep below VACATED_SLOTS has its slot recorded in place of its part. If
        # its name is in a later part, the filter below misses it, and `_wake` skips the stale
        # entry.
        self.slots[part] = [other for other in self.slots[part] if other != name]
        if self.slots[part]:
            return

        # The part is empty now. `_wake` stops at the first missing part, so we must leave no gap:
        # the slot's last part takes the place of this one.
        slot = part % PART_STEP
        last = self._last_part(slot)
        names = self.slots.pop(last)
        if last != part:
            self.slots[part] = names
            self.asleep.update({other: part for other in names if self.asleep.get(other) == last})
        elif part == slot:  # it was the only part
            self.alarms.pop(slot, None)

    def _wake(self) -> None:
        """Move the jobs of all slots whose time has come from `asleep` to `awake`."""
        now = math.floor(self.now.timestamp() * SLOTS)
        for slot in self._due_slots(now):
            part = slot
            while part in self.slots:
                for name in self.slots.pop(part):
                    # `asleep` has the part, or the slot if it was set below VACATED_SLOTS. Any
                    # other value means that the job was moved or cancelled.
                    if self.asleep.get(name) in (slot, part):
                        del self.asleep[name]
                        self.awake[name] = True
                part += PART_STEP
        self.passed = now

    def _due_slots(self, now: int) -> Iterable[int]:
        """Return the slots up to `now` that may have jobs. The keys of later parts lie above it."""
        if self._work.store.level >= rules.KEY_RANGES:
            return self.slots_by_time.keys(high=now)
        if now - self.passed > len(self.slots):  # fewer keys are stored than slots have passed
            return sorted(slot for slot in self.slots if slot <= now)
        return range(self.passed + 1, now + 1)


def _key_of(run: Run) -> str:
    return f"{run.due.timestamp():.6f} {run.name}"


def _last_in_series(first: datetime, seconds: float, until: datetime) -> datetime:
    """The last time up to `until` that is a whole number of periods away from `first`."""
    # As in `_settle_zone`, only periods of whole days follow a zone's wall clock.
    if first.tzinfo is None or seconds % DAY_SECONDS:
        first = first.astimezone(timezone.utc)
    # Within one zone, Python counts by the wall clock, so 3:00 stays 3:00 in summer.
    period = timedelta(seconds=seconds)
    return first + (until.astimezone(first.tzinfo) - first) // period * period


def _is_in_series(first: datetime, seconds: float, due: datetime) -> bool:
    """Whether `due` is a whole number of periods away from `first`, within a millisecond."""
    nearest = _last_in_series(first, seconds, due + timedelta(seconds=SAME_TIME_SECONDS))
    return due.timestamp() - nearest.timestamp() < SAME_TIME_SECONDS
