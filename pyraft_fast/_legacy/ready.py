"""The writes of the ready-made machines as they were up to release 0.6, where they have changed.

Old logs have the fingerprints of these functions, so their text must stay, annotations included.
They run on today's machines and call their helper methods.
"""

# mypy: disable-error-code="attr-defined, no-any-return, has-type"

from datetime import datetime, timedelta

from pyraft_fast._legacy.machines.released import keep_for_replays
from pyraft_fast.errors import CommandError
from pyraft_fast.ready.config import Config
from pyraft_fast.ready.limits import Limits, Use, Used
from pyraft_fast.ready.locks import Holder, Locks
from pyraft_fast.ready.queue import Job, Queue
from pyraft_fast.ready.schedule import Run, Schedule


class OldLimits:
    """Writes of `Limits`."""

    def use(self, name: str, limit: int, seconds: float | None = None, amount: int = 1) -> Use:
        """Uses `amount` if it fits within `limit`, which resets after `seconds`."""
        before = self.amount(name)
        if before + amount > limit:
            return Use(False, limit - before, self._seconds_left(name))
        if name not in self.used:
            self.used[name] = Used()
            self.used.expire(name, seconds)
        self.used[name].amount += amount
        return Use(True, limit - before - amount, self._seconds_left(name))

    def give_back(self, name: str, amount: int = 1) -> int:
        """Makes `amount` available again; returns the amount still in use."""
        if name in self.used:
            self.used[name].amount = max(0, self.used[name].amount - amount)
        return self.amount(name)


class OldLocks:
    """Writes of `Locks`."""

    def take(self, name: str, owner: str, lease: float = 10, wait: float | None = 0) -> int | None:
        """Takes a lock for `lease` seconds; returns its token, or nil after waiting `wait`."""
        holder = self.holders.get(name)
        if holder is None:
            self.last_token += 1
            holder = self.holders[name] = Holder(owner, self.last_token)
        elif holder.owner != owner:
            self.wait(wait, line=name)
        self.holders.expire(name, lease)
        return holder.token

    def renew(self, name: str, owner: str, lease: float = 10) -> bool:
        """Extends a lock to `lease` seconds from now; false if the owner has lost it."""
        if not self._has(owner, name):
            return False
        self.holders.expire(name, lease)
        return True


class OldQueue:
    """Writes of `Queue`."""

    def take(self, lease: float = 60, wait: float | None = 0) -> Job | None:
        """Takes a job for `lease` seconds; nil if none arrives within `wait`."""
        if len(self.leases) < len(self.taken):  # search only if a lease has expired
            for id in sorted(set(self.taken).difference(self.leases)):
                self._return(id)
        if self.again:
            id = next(iter(self.again))
            del self.again[id]
        elif self.begun < self.last:
            id = self.begun = self.begun + 1
        else:
            self.wait(wait, line="take")
        job = self.jobs[id]
        job.attempt += 1
        if job.attempt == job.attempts:
            self.failed[id] = self.jobs.pop(id)
        self.taken[id] = self.leases[id] = True
        self.leases.expire(id, lease)
        return job

    def done(self, id: int, attempt: int) -> bool:
        """Completes a job; false if another worker has taken or completed it."""
        if not self._is_at(id, attempt):
            return False
        for part in (self.jobs, self.failed, self.again, self.taken, self.leases):
            part.pop(id, None)
        return True

    def renew(self, id: int, attempt: int, lease: float = 60) -> bool:
        """Extends a job's lease to `lease` seconds from now; false if it was lost."""
        if id not in self.leases or not self._is_at(id, attempt):
            return False
        self.leases.expire(id, lease)
        return True

    def give_back(self, id: int, attempt: int) -> bool:
        """Requeues a job at once, or marks it as failed after its last attempt."""
        if id not in self.leases or not self._is_at(id, attempt):
            return False
        del self.leases[id]
        self._return(id)
        return True

    def retry(self, id: int) -> bool:
        """Requeues a failed job with its full number of attempts."""
        job = self.failed.get(id)
        if job is None or id in self.leases:
            return False
        job.attempt = 0
        self.jobs[id], self.again[id] = self.failed.pop(id), True
        self.taken.pop(id, None)
        return True


class OldSchedule:
    """Writes of `Schedule`."""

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

    def at(self, name: str, time: datetime, body: str = "") -> None:
        """Schedules a one-off job, replacing any job with that name."""
        self._plan(Run(name, time, None, body))

    def cancel(self, name: str) -> bool:
        """Removes a job; false if it does not exist."""
        self.asleep.pop(name, None)
        self.awake.pop(name, None)
        return self.runs.pop(name, None) is not None

    def claim(self, lease: float = 60, wait: float | None = 0) -> Run | None:
        """Claims a run that is due; nil if there is none within `wait` seconds."""
        self._wake()
        if not self.awake:
            self.wait(wait, line="claim")
        run = self.runs[next(iter(self.awake))]
        self._sleep(run.name, self.now + timedelta(seconds=lease))
        return run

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


keep_for_replays(Config, object, {"last_forgotten"})  # its writes are unchanged
keep_for_replays(Limits, OldLimits, {"further_used", "window_lengths"})
keep_for_replays(Locks, OldLocks, {"withdrawn_owners"})
keep_for_replays(
    Queue,
    OldQueue,
    {"attempts_per_retry", "delay_ends", "by_delay_end", "delay_alarms", "gap_ends", "ids_in_gaps"},
)
keep_for_replays(
    Schedule, OldSchedule, {"claim_owners", "next_starts", "withdrawn_runs", "slots_by_time"}
)
