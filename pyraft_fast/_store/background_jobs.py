"""Background work on the store, done in small steps between client requests.

One thread serves all clients, so freeing or indexing a million elements at once would stall them.

A background job is a function that works for a few milliseconds and returns whether it has more to
do. It must not change anything that a handler could notice. `wake` is called when the first job is
queued. The store's owner then calls `do_some` periodically until none are left.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

from pyraft_fast._native._keyspace import free_some

BackgroundJob = Callable[[], bool]
FREED_PER_STEP: Final = 20_000  # elements
# After this many values, `free_later` takes no more until all of them have been freed.
GARBAGE_VALUES_MAX: Final = 256


class BackgroundJobs:
    """A round-robin queue of background jobs."""

    __slots__ = ("_garbage", "_garbage_count", "_waiting", "indexing", "may_answer", "wake")

    def __init__(self) -> None:
        self._waiting: deque[BackgroundJob] = deque()
        self._garbage: list[object] = []
        # The values queued since `_garbage` was last empty. Its length does not tell how many are
        # left, because freeing a value pushes its parts onto that list.
        self._garbage_count = 0
        self.wake: Callable[[], object] | None = None

        # Maps each index of a machine that is still being built to the name of its table.
        self.indexing: dict[object, str] = {}
        self.may_answer = False  # false in a transaction, which needs the answer at once

    def run_with(self, wake: Callable[[], object] | None) -> None:
        self.wake = wake

    def run_long_read(self, read: Callable[[], object]) -> object:
        """Run a read that may return a future and answer in a job, as DUMP does for a stream."""
        self.may_answer = True
        try:
            return read()
        finally:
            self.may_answer = False

    def add(self, job: BackgroundJob) -> None:
        """Queue a job, unless it is already queued."""
        if job in self._waiting:
            return
        self._waiting.append(job)
        if self.wake is not None and len(self._waiting) == 1:
            self.wake()

    def free_later(self, value: object) -> None:
        """Keep a large deleted value alive, and free it in steps.

        If nobody runs the jobs, or GARBAGE_VALUES_MAX is reached, this does nothing. The value is
        then freed as soon as the caller drops it.
        """
        if self.wake is not None and self._garbage_count < GARBAGE_VALUES_MAX:
            self._garbage.append(value)
            self._garbage_count += 1
            self.add(self.free_some)

    @property
    def has_garbage(self) -> bool:
        """Whether memory is waiting to be freed."""
        return bool(self._garbage)

    def free_some(self) -> bool:
        """Free a portion of the queued values, and return whether any are left."""
        free_some(self._garbage, FREED_PER_STEP)
        if not self._garbage:
            self._garbage_count = 0
        return self.has_garbage

    def why_not_ready(self) -> str:
        """Describe the work that still holds up some reads, or return "". Any thread may ask."""
        # `list` copies the values in one step, since the serving thread may change the dict.
        store_names = sorted({*list(self.indexing.values())})
        return f"the node is indexing {', '.join(store_names)}" if store_names else ""

    def do_some(self) -> bool:
        """Run one step of the next job, and return whether any jobs are left."""
        if self._waiting:
            job = self._waiting.popleft()
            if job():
                self._waiting.append(job)
        return bool(self._waiting)
