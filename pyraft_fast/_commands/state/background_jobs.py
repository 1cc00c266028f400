"""Background work on the store, done in small steps between client requests.

A background job is a function that works for a few milliseconds and returns whether it has more to
do. It must not change anything that a handler could notice. `wake` is called when the first job is
queued. The store's owner then calls `do_some` periodically until none are left.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from pyraft_fast._native._keyspace import free_some

BackgroundJob = Callable[[], bool]
FREED_PER_STEP: Final = 20_000  # elements
GARBAGE_VALUES_MAX: Final = 256  # then further ones are freed at once, so that no backlog grows


class BackgroundJobs:
    """A round-robin queue of background jobs."""

    __slots__ = ("_garbage", "_garbage_count", "_waiting", "indexing", "may_answer", "wake")

    def __init__(self) -> None:
        self._waiting: deque[BackgroundJob] = deque()
        self._garbage: list[object] = []
        self._garbage_count = 0  # values that were added since it was last empty
        self.wake: Callable[[], object] | None = None
        self.indexing: dict[object, str] = {}  # tables that reads cannot use yet, by their view
        self.may_answer = False  # the running read may return a future that a job sets

    def add(self, job: BackgroundJob) -> None:
        """Queue a job, unless it is already queued."""
        if job in self._waiting:
            return
        self._waiting.append(job)
        if self.wake is not None and len(self._waiting) == 1:
            self.wake()

    def free_later(self, value: object) -> None:
        """Free a large value that has left the data in steps, if anybody runs the jobs."""
        if self.wake is not None and self._garbage_count < GARBAGE_VALUES_MAX:
            self._garbage.append(value)
            self._garbage_count += 1
            self.add(self.free_some)

    @property
    def has_garbage(self) -> bool:
        """Whether memory is waiting to be freed."""
        return bool(self._garbage)

    def free_some(self) -> bool:
        """The job that does so."""
        free_some(self._garbage, FREED_PER_STEP)
        if not self._garbage:
            self._garbage_count = 0
        return self.has_garbage

    def why_not_ready(self) -> str:
        """Describe the work that still holds up some reads, or return "". Any thread may ask."""
        titles = sorted({*list(self.indexing.values())})
        return f"the node is indexing {', '.join(titles)}" if titles else ""

    def do_some(self) -> bool:
        """Run one step of the next job, and return whether any jobs are left."""
        if self._waiting:
            job = self._waiting.popleft()
            if job():
                self._waiting.append(job)
        return bool(self._waiting)
