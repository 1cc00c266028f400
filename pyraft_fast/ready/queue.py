"""A queue whose jobs run at least once, even if a worker dies.

Define one class per queue, and run workers on as many nodes as you like:

    class Mail(Queue): ...

    await node[Mail].put("ann@example.org")

    while job := await node[Mail].take(lease=60, wait=None):
        send(job.body)
        await node[Mail].done(job.id, job.attempt)

The life of a job
-----------------
Ids count up, so new jobs need no list: they are the ids above `begun`, up to `last`. For the
others, the fields that hold a job's id tell its state:

    state                    fields                      leaves it by
    with a worker            taken, leases               done, give_back, or the lease's expiry
    lease has expired        taken                       the next take, which moves it to `again`
    given back with a delay  delay_ends, delay_alarms    the alarm's expiry
    delay has ended          delay_ends                  a later take, which moves it to `again`
    waiting once more        again                       take, ahead of all new jobs

An expired item simply vanishes. That is why `leases` and `delay_alarms` each have a plain dict
beside them: the ids that are only in the dict are those whose time is up.

For the same reason, a job moves from `jobs` to `failed` as soon as its last attempt begins. If that
worker dies, the job is already in the right place. It counts as failed once it has no lease.

The number of an attempt identifies its lease. If the worker of attempt 1 was only slow, and calls
`done` after attempt 2 has begun, it is refused.

Cancelled jobs
--------------
`done(id, 0)` of a new job leaves a *gap* in the ids. Adjacent gaps are joined, and only the two
ends of each are stored, so that `take` can pass it in one step:

    id        3      4    5  6  7    8    9      10
              begun  new  cancelled  new  cancelled, up to `last`
    gap_ends              7     5         10     9

A gap never starts right after `begun`, since `begun` then moves to its end.
"""

from dataclasses import dataclass
from itertools import islice
from typing import Final, Generic, TypeVar

from pyraft_fast._store import rules
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.machine import Machine, read, write
from pyraft_fast.machines._indexes.index import Index
from pyraft_fast.machines._values.table import Leases, Table
from pyraft_fast.ready._checks import check_lease, check_upgraded, is_upgraded

T = TypeVar("T")

JOBS_MAX: Final = 10_000  # in one call, since all other writes wait for it
OLDEST_LEASES: Final = 32  # a quick search for ended leases passes this many valid ones


@dataclass
class Job:
    """A job, as a worker receives it."""

    id: int
    body: str
    attempts: int  # the maximum
    attempt: int = 0  # the current attempt


class Queue(Machine):
    """A first-in, first-out queue. A job is delivered again if its lease expires.

    It is then delivered before newer jobs. Leases do not run out while the cluster is unavailable.
    One call handles up to 10,000 jobs.

    Retries by a client or by `node.retrying` are safe. If you repeat a call yourself, `put` adds a
    second job, and `take` takes another while the first stays taken until its lease ends.
    """

    # `__raft_kind__` is stored with the data, so that `pyraft-fast restore` recognizes any
    # subclass. Job ids that were issued after the backup must not be issued again. So the restore
    # moves the new jobs to `again`, and raises the counters `last` and `begun` below.
    __raft_kind__ = "Queue"
    __raft_instead_of_repair__ = (
        "remove a job with {0}.DONE id attempt, where the attempt is 0 for a job that nobody has "
        "taken, and add one with {0}.PUT"
    )

    jobs: dict[int, Job]  # jobs with attempts left
    failed: dict[int, Job]  # jobs in or past their last attempt
    last: int = 0  # the highest job id
    # The ids above this one, up to `last`, are new jobs that wait for their first attempt, or gaps.
    begun: int = 0
    gap_ends: dict[int, int]  # maps the first id of each gap to its last, and the last to the first
    ids_in_gaps: int = 0
    again: dict[int, bool]  # earlier jobs that are waiting
    taken: dict[int, bool]  # jobs with a lease, which may have expired
    leases: Leases[int, bool]  # jobs with a valid lease
    attempts_per_retry: dict[int, int]  # the original `attempts` of jobs that `retry` has revived
    delay_ends: dict[int, float]  # when each delay ends or has ended, in epoch seconds
    by_delay_end: Index[float] = Index("delay_ends")
    delay_alarms: Table[int, bool]  # jobs whose delay still runs; an expiry wakes the workers

    @write
    def put(self, body: str, attempts: int = 5) -> int:
        """Adds a job that is tried up to `attempts` times; returns its id."""
        self.last += 1
        self.jobs[self.last] = Job(self.last, body, max(1, attempts))
        return self.last

    @write
    def put_many(self, bodies: list[str], attempts: int = 5) -> list[int]:
        """Adds several jobs, all or none; returns their ids."""
        _check_count(len(bodies))
        return [self.put(body, attempts) for body in bodies]

    @write(waits=True, grows=False)
    def take(self, lease: float = 60, wait: float | None = 0) -> Job | None:
        """Takes a job for `lease` seconds; nil if none arrives within `wait`."""
        jobs = self._lease_jobs(1, lease)
        if not jobs:
            # This never returns: the command is undone, and later runs again or answers None.
            self.wait(wait, line="take")
        return jobs[0]

    @write(waits=True, grows=False)
    def take_many(self, count: int, lease: float = 60, wait: float | None = 0) -> list[Job]:
        """Takes up to `count` jobs, each with its own lease; waits only for the first."""
        if count < 1:
            raise CommandError(f"count must be at least 1, not {count}")
        _check_count(count)
        jobs = self._lease_jobs(count, lease)
        if not jobs:
            self.wait(wait, otherwise=[], line="take")
        return jobs

    @write(grows=False)
    def done(self, id: int, attempt: int) -> bool:
        """Completes a job; false if another worker has taken or completed it."""
        # Unlike `renew`, this needs no lease: late work counts until the job is taken again or
        # revived by `retry`. `done(id, 0)` cancels a job that nobody has taken yet.
        if not self._is_at(id, attempt):
            return False
        for part in (
            self.jobs,
            self.failed,
            self.again,
            self.taken,
            self.leases,
            self.attempts_per_retry,
            self.delay_ends,
            self.delay_alarms,
        ):
            part.pop(id, None)
        return True

    @write(grows=False)
    def done_many(self, jobs: list[tuple[int, int]]) -> list[bool]:
        """Completes several jobs, each given by id and attempt; answers as `done` does for each."""
        _check_count(len(jobs))
        return [self.done(id, attempt) for id, attempt in jobs]

    @write(grows=False)
    def renew(self, id: int, attempt: int, lease: float = 60) -> bool:
        """Extends a job's lease to `lease` seconds from now; false if it was lost."""
        check_lease(lease)
        if id not in self.leases or not self._is_at(id, attempt):
            return False
        self.leases.expire(id, lease)
        return True

    @write(grows=False)
    def give_back(self, id: int, attempt: int, delay: float = 0) -> bool:
        """Requeues a job after `delay` seconds, or marks it as failed after its last attempt."""
        if id not in self.leases or not self._is_at(id, attempt):
            return False

        del self.leases[id]
        # A job in its last attempt is in `failed`, and has nothing to wait for.
        if delay > 0 and id in self.jobs:
            # This raises until the cluster is upgraded to release 0.7, since a leader of 0.6 would
            # ignore the fields for delays. The error undoes the write, so the lease stays.
            check_upgraded(self, "a delay")
            del self.taken[id]
            self.delay_ends[id] = self.now.timestamp() + delay
            self.delay_alarms[id] = True
            self.delay_alarms.expire(id, delay)
        else:
            self._return(id)
        return True

    @write(grows=False)
    def retry(self, id: int) -> bool:
        """Requeues a failed job with its full number of attempts."""
        job = self.failed.get(id)
        if job is None or id in self.leases:
            return False
        if is_upgraded(self):
            # Attempts 1 to 5 are followed by 6 to 10. If they began at 1 again, a worker that is
            # still stuck in the old attempt 1 could end the lease of the new one.
            job.attempts += self.attempts_per_retry.setdefault(id, job.attempts)
        else:
            # A node of release 0.6 may still lead, and would not maintain `attempts_per_retry`.
            job.attempt = 0
        self.jobs[id] = self.failed.pop(id)
        self.again[id] = True
        self.taken.pop(id, None)  # still there if no `take` has seen its last lease expire
        return True

    @read
    def failures(self) -> list[Job]:
        """Returns the jobs that used up their attempts. Scans all failed jobs."""
        return [job for id, job in self.failed.items() if id not in self.leases]

    @read
    def waiting(self) -> int:
        """Counts the jobs that a worker could take now."""
        abandoned = sum(id in self.jobs for id in self._ended_leases())
        past_their_delay = len(self.delay_ends) - len(self.delay_alarms)
        new = self.last - self.begun - self.ids_in_gaps
        return new + len(self.again) + abandoned + past_their_delay

    @read
    def in_delay(self) -> int:
        """Counts the jobs that were given back with a delay that has not ended."""
        return len(self.delay_alarms)

    def _lease_jobs(self, count: int, lease: float) -> list[Job]:
        """Requeue the jobs whose lease or delay has ended, and then lease up to `count` jobs."""
        check_lease(lease)
        if self._is_drill:  # these are production's jobs, and a worker would do them again
            return []
        for id in self._ended_leases():
            self._return(id)
        for id in self._ended_delays(count):
            del self.delay_ends[id]
            self.again[id] = True

        jobs = []
        for id in self._pop_waiting(count):
            job = self.jobs[id]
            job.attempt += 1
            if job.attempt == job.attempts:
                self.failed[id] = self.jobs.pop(id)
            self.taken[id] = self.leases[id] = True
            self.leases.expire(id, lease)
            jobs.append(job)
        return jobs

    def _pop_waiting(self, count: int) -> list[int]:
        """Remove and return up to `count` waiting ids: requeued jobs first, and then new ones."""
        ids = list(islice(self.again, count))
        for id in ids:
            del self.again[id]
        while len(ids) < count and self.begun < self.last:
            self.begun += 1
            ids.append(self.begun)
            if self.ids_in_gaps:
                self._pass_gap()
        return ids

    def _leave_gap(self, id: int) -> None:
        """Record that a new job is cancelled, and join it with the gaps on either side."""
        first = self.gap_ends.pop(id - 1, id)
        last = self.gap_ends.pop(id + 1, id)
        self.gap_ends[first] = last
        self.gap_ends[last] = first
        self.ids_in_gaps += 1
        self._pass_gap()

    def _pass_gap(self) -> None:
        """If a gap follows `begun`, move `begun` to its end and forget it."""
        last = self.gap_ends.pop(self.begun + 1, None)
        if last is not None:
            self.gap_ends.pop(last, None)  # a gap of one id has only one item
            self.ids_in_gaps -= last - self.begun
            self.begun = last

    def _ended_leases(self) -> list[int]:
        count = len(self.taken) - len(self.leases)
        if count <= 0:
            return []
        # The oldest leases usually end first, so we try those before we list all.
        ids = [id for id in islice(self.taken, count + OLDEST_LEASES) if id not in self.leases]
        return sorted(ids if len(ids) == count else set(self.taken).difference(self.leases))

    def _ended_delays(self, count_max: int) -> list[int]:
        """Return jobs whose delay has ended: normally the earliest `count_max` of them."""
        count = min(count_max, len(self.delay_ends) - len(self.delay_alarms))
        if not count:
            return []

        # The index finds them without a scan. But it is sorted by wall-clock time, while alarms
        # count durations, so the orders differ if the clock was set between two delays. Then we
        # scan, and return up to JOBS_MAX jobs in order of id, whatever `count_max` is. The surplus
        # waits in `again`, where later takes find it without a scan.
        ids = self.by_delay_end.keys(limit=count)
        if any(id in self.delay_alarms for id in ids):
            return sorted(set(self.delay_ends).difference(self.delay_alarms))[:JOBS_MAX]
        return ids

    def _is_at(self, id: int, attempt: int) -> bool:
        """Whether `attempt` is the job's latest. From `put` or `retry` until `take`, that is 0.

        So `done(id, 0)` removes a job that nobody has taken. In that case this also changes the
        state, to prepare for the removal.
        """
        job = self.jobs.get(id) or self.failed.get(id)
        if job is None:
            return False

        # A job that has all its attempts ahead of it has not been taken since `retry`. Its stored
        # `attempt` is still that of the last worker, whose late `done` must not remove it.
        if job.attempts - job.attempt == self.attempts_per_retry.get(id):
            return attempt == 0
        if job.attempt != attempt:
            return False

        # Only a new job makes this method change the state, and only in `done`: the other callers
        # first check for a lease, which a new job lacks.
        if id > self.begun:
            level = self._work.store.level
            if level >= rules.CANCELLED_RANGES:
                self._leave_gap(id)
            elif level >= rules.UNTAKEN_JOBS:
                # A node of release 0.12 may still lead, and its `take` raises KeyError at a gap. So
                # if `begun` is 3 and job 6 is cancelled, we move 4 and 5 to `again`, and go on
                # after 6. Even older nodes did nothing here, and a replay must do the same.
                self.again.update(dict.fromkeys(range(self.begun + 1, id), True))
                self.begun = id
        return True

    def _return(self, id: int) -> None:
        """Requeue a job whose lease has ended, unless that was its last attempt."""
        del self.taken[id]
        if id in self.jobs:
            self.again[id] = True


def _check_count(count: int) -> None:
    if count > JOBS_MAX:
        raise CommandError(f"one call takes at most {JOBS_MAX} jobs, not {count}; send several")


@dataclass
class TypedJob(Generic[T]):
    """A job of a `TypedQueue`."""

    id: int
    body: T
    attempts: int  # the maximum
    attempt: int = 0  # the current attempt


# The overrides below exist for their annotations, which decide how values are checked and stored.
# Nodes compare checksums of a command's code and declared types. If Queue itself became generic,
# its checksums would differ from those on nodes with an earlier release of pyraft-fast.
class TypedQueue(Queue, Generic[T]):
    """A Queue whose bodies have a type of your choice: `class Mail(TypedQueue[Letter])`.

    To migrate the bodies, give the new version two converters, one for `jobs` and one for `failed`:

        @converts("jobs")
        @staticmethod
        def convert_job(old: TypedJob[v1.Letter]) -> TypedJob[Letter]:
            return TypedJob(old.id, Letter(to=[old.body.to]), old.attempts, old.attempt)

    If `take` keeps failing with "cannot store", a job's body no longer passes a check of its class.
    Deploy a class that accepts it again, or remove the job with `done(id, attempt)`. To find both
    numbers, run `pyraft-fast state mail jobs`. Pass 0 as the attempt if nobody has taken the job
    since `put` or `retry`.
    """

    jobs: dict[int, TypedJob[T]]  # type: ignore[assignment]
    failed: dict[int, TypedJob[T]]  # type: ignore[assignment]

    @write
    def put(self, body: T, attempts: int = 5) -> int:  # type: ignore[override]
        """Adds a job that is tried up to `attempts` times; returns its id."""
        self.last += 1
        self.jobs[self.last] = TypedJob(self.last, body, max(1, attempts))
        return self.last

    @write(waits=True, grows=False)
    def take(  # type: ignore[override]
        self, lease: float = 60, wait: float | None = 0
    ) -> TypedJob[T] | None:
        """Takes a job for `lease` seconds; nil if none arrives within `wait`."""
        return super().take(lease, wait)  # type: ignore[return-value]

    @write
    def put_many(self, bodies: list[T], attempts: int = 5) -> list[int]:  # type: ignore[override]
        """Adds several jobs, all or none; returns their ids."""
        return super().put_many(bodies, attempts)  # type: ignore[arg-type]

    @write(waits=True, grows=False)
    def take_many(  # type: ignore[override]
        self, count: int, lease: float = 60, wait: float | None = 0
    ) -> list[TypedJob[T]]:
        """Takes up to `count` jobs, each with its own lease; waits only for the first."""
        return super().take_many(count, lease, wait)  # type: ignore[return-value]

    @read
    def failures(self) -> list[TypedJob[T]]:  # type: ignore[override]
        """Returns the jobs that used up their attempts. Scans all failed jobs."""
        return super().failures()  # type: ignore[return-value]
