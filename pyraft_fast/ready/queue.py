"""A queue whose jobs run at least once, even if a worker dies.

Define one class per queue, and run workers on as many nodes as you like:

    class Mail(Queue): ...

    await node[Mail].put("ann@example.org")

    while job := await node[Mail].take(lease=60, wait=None):
        send(job.body)
        await node[Mail].done(job.id, job.attempt)
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Generic, TypeVar

from pyraft_fast._commands.state import rules
from pyraft_fast.machines._classes.machine import Machine, read, write
from pyraft_fast.machines._values.table import Leases

T = TypeVar("T")


@dataclass
class Job:
    """A job, as a worker receives it."""

    id: int
    body: str
    attempts: int  # the maximum
    attempt: int = 0  # the current attempt


class Queue(Machine):
    """A first-in, first-out queue. A job is delivered again if its lease expires."""

    jobs: dict[int, Job]  # jobs with attempts left
    failed: dict[int, Job]  # jobs in or past their last attempt
    last: int = 0  # the highest job id
    begun: int = 0  # the highest id ever taken; all later jobs are waiting
    again: dict[int, bool]  # earlier jobs that are waiting
    taken: dict[int, bool]  # jobs with a lease, which may have expired
    leases: Leases[int, bool]  # jobs with a valid lease

    @write
    def put(self, body: str, attempts: int = 5) -> int:
        """Adds a job that is tried up to `attempts` times; returns its id."""
        self.last += 1
        self.jobs[self.last] = Job(self.last, body, max(1, attempts))
        return self.last

    @write(waits=True, grows=False)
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

    @write(grows=False)
    def done(self, id: int, attempt: int) -> bool:
        """Completes a job; false if another worker has taken or completed it."""
        if not self._is_at(id, attempt):
            return False
        for part in (self.jobs, self.failed, self.again, self.taken, self.leases):
            part.pop(id, None)
        return True

    @write(grows=False)
    def renew(self, id: int, attempt: int, lease: float = 60) -> bool:
        """Extends a job's lease to `lease` seconds from now; false if it was lost."""
        if id not in self.leases or not self._is_at(id, attempt):
            return False
        self.leases.expire(id, lease)
        return True

    @write(grows=False)
    def give_back(self, id: int, attempt: int) -> bool:
        """Requeues a job at once, or marks it as failed after its last attempt."""
        if id not in self.leases or not self._is_at(id, attempt):
            return False
        del self.leases[id]
        self._return(id)
        return True

    @write(grows=False)
    def retry(self, id: int) -> bool:
        """Requeues a failed job with its full number of attempts."""
        job = self.failed.get(id)
        if job is None or id in self.leases:
            return False
        job.attempt = 0
        self.jobs[id], self.again[id] = self.failed.pop(id), True
        self.taken.pop(id, None)
        return True

    @read
    def failures(self) -> list[Job]:
        """Returns the jobs that used up their attempts. Scans all failed jobs."""
        return [job for id, job in self.failed.items() if id not in self.leases]

    @read
    def waiting(self) -> int:
        """Counts the jobs that are waiting to be taken."""
        return self.last - self.begun + len(self.again)

    def _is_at(self, id: int, attempt: int) -> bool:
        job = self.jobs.get(id) or self.failed.get(id)
        if job is None or job.attempt != attempt:
            return False
        # `done` is about to remove a job that nobody has taken, and `take` expects no gap.
        if id > self.begun and self._work.store.level >= rules.UNTAKEN_JOBS:
            self.again.update(dict.fromkeys(range(self.begun + 1, id), True))
            self.begun = id
        return True

    def _return(self, id: int) -> None:
        del self.taken[id]
        if id in self.jobs:
            self.again[id] = True


@dataclass
class TypedJob(Generic[T]):
    """A job of a `TypedQueue`."""

    id: int
    body: T
    attempts: int  # the maximum
    attempt: int = 0  # the current attempt


# Queue itself is not generic, because nodes of earlier releases compare its commands with theirs.
class TypedQueue(Queue, Generic[T]):
    """A Queue whose bodies have a type of your choice: `class Mail(TypedQueue[Letter])`."""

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

    @read
    def failures(self) -> list[TypedJob[T]]:  # type: ignore[override]
        """Returns the jobs that used up their attempts. Scans all failed jobs."""
        return super().failures()  # type: ignore[return-value]
