"""Runs the leader's driver where pauses do not matter: in a test cluster, a tool or a forked copy.

A user's test is worth something only if it takes the path that production takes with the same data.
So we replace the driver's surroundings, and none of its decisions. There are no other nodes to wait
for, no snapshot is written, and what would run in a child process runs in this one.

A driver's job proposes log entries through its host, and yields until each is applied. `LocalHost`
only collects the entry, and `local_entries` hands it to its caller before it resumes the job. Since
this host lists no nodes, every class counts as shared.
"""

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from threading import RLock
from typing import Any, Final, Never

from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast._commands.upgrades import NodeOffers
from pyraft_fast._store.computed import Executor
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.future import Future
from pyraft_fast.machines._versions.jobs.driver import MigrationDriver
from pyraft_fast.machines._versions.jobs.job_context import JobContext
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.serving.lineage import Job, Lineage
from pyraft_fast.machines._versions.serving.steps import Step

# How often a machine's jobs may end with TryAgain. A real leader would go on for ever.
ATTEMPTS_MAX: Final = 10


def local_entries(lineages: list[Lineage], executor: Executor) -> Iterator[list[Any]]:
    """The log entries that bring these machines to their newest versions.

    Apply each before you take the next. Raises CommandError if a cluster would refuse the release.
    """
    host = LocalHost()
    drivers: list[LocalDriver] = []
    for lineage in lineages:
        lineage.transaction.follow_level()
        lineage.examine()
        # A conflict means that the program does not fit the state. A pending migration (`next`) may
        # resolve it, but cannot begin while an earlier one is still converting.
        if lineage.conflict and (lineage.entry.converting or lineage.next is None):
            raise CommandError(lineage.conflict_details)
        # Nothing serves here, so we skip the rehearsal of the whole release.
        drivers.append(
            LocalDriver(
                LocalContext(lineage, host, executor), lambda: drivers, migrate_all=lambda: None
            )
        )

    # The drivers wait for each other, so they take turns, as they do on a leader's loop.
    is_busy = True
    while is_busy:
        is_busy = False
        for lineage, driver in zip(lineages, drivers, strict=True):
            before = lineage.entry
            is_busy |= driver.take_turn()
            if not host.proposed:
                continue

            # There is only one, since a job waits after each proposal and thereby ends its turn.
            yield host.proposed.pop()
            # Each applied step raises the serial, so the caller has failed to commit this one.
            if lineage.entry.serial == before.serial:
                raise CommandError(f"{lineage.name}: no majority took the migration")
            if lineage.entry.version != before.version:
                lineage.examine()
                for other in drivers:  # one may have failed for lack of this version
                    other.failure = None

    for lineage, driver in zip(lineages, drivers, strict=True):
        if driver.failure is not None:
            raise driver.failure
        # The conflict may be new, since we examine a machine again after each switch.
        if lineage.conflict and lineage.next is None:
            raise CommandError(lineage.conflict_details)


class StoppedLoop:
    """A `MigrationLoop` whose clock stands still, so that no step ever counts as lost.

    It has no timers, since `local_entries` resumes the jobs itself.
    """

    def time(self) -> float:
        return 0.0

    def call_soon(self, *_: object) -> Never:
        raise RuntimeError("a local migration has no event loop")

    call_later = call_soon


class SilentNode:
    """A `MigratingNode` that logs nothing. `local_entries` raises the failures instead."""

    nid = ""

    def __init__(self) -> None:
        self.data_lock = RLock()

    def log_info(self, msg: str) -> None:
        """Drop the message."""

    log_warn = log_error = log_info


class LocalHost:
    """A `MigrationHost` without other nodes, which collects the entries that jobs propose."""

    folder = ""

    def __init__(self) -> None:
        self.host = SilentNode()
        self.loop = StoppedLoop()
        self.proposed: list[list[object]] = []

    def machine_offers(self) -> Mapping[str, NodeOffers]:
        return {}

    def propose(self, words: list[object], on_dropped: Callable[[], None] | None = None) -> None:
        self.proposed.append(words)

    def save(self, saved: Future, path: str) -> bool:
        """Never called, since `LocalContext.back_up` writes no snapshot."""
        return False

    def switched(self) -> None:
        """No reads wait for the switch."""

    def overview(self) -> dict[str, Any]:
        return {}


class FinishedJob:
    """The results of a function, encoded as if they had come from a child process."""

    is_running = False

    def __init__(self, function: Callable[[], Iterable[Any]]) -> None:
        self._results = [packb(result) for result in function()]

    def results(self) -> Iterator[Any]:
        return map(unpackb, self._results)

    def close(self) -> None:
        self._results.clear()


class LocalContext(JobContext):
    """Does all work in this process, and leaves no trace outside the log."""

    def fork(self, function: Callable[[], Iterable[Any]]) -> FinishedJob:
        return FinishedJob(function)

    def supervised(self, function: Callable[[], Any], identity: list[Any]) -> Any:
        """Call the program's code directly, without a node's time limit."""
        return function()

    def back_up(self, occasion: str, is_small: bool) -> Generator[float, None, str]:
        """Write no backup. The `yield` makes this a generator, as jobs expect."""
        yield 0.0
        return ""

    def cpu_seconds(self) -> float:
        return 0.0  # so a test gets the same entries in every run


class LocalDriver(MigrationDriver):
    """A driver that runs only in `take_turn`, and needs no event loop."""

    failure: Exception | None = None  # while it is set, no new job begins
    _attempts = 0

    def take_turn(self) -> bool:
        """Run until the job waits. Returns False if there was nothing to do."""
        was_busy = self._job is not None
        if self._job is None:
            if self.failure is not None:
                return False
            self._job = self.run()
        try:
            next(self._job)
        except StopIteration:
            self._job = None
            # A new job that ends without waiting has proposed nothing. An older one has made
            # progress, for which another driver may be waiting, so all get one more turn.
            return was_busy
        except TryAgain:
            self._job = None
            self._attempts += 1
            if self._attempts >= ATTEMPTS_MAX:
                name = self._lineage.name
                raise CommandError(f"{name}: the migration did not take effect") from None
        return True

    def _report(self, error: Exception) -> Job:
        """Keep a job's error for `local_entries` to raise, and also record it in the catalog."""
        self.failure = error
        return super()._report(error)

    # A real leader begins no migration below level 5. A tool may open such a backup, but raises the
    # level by itself, so we need not wait. An unfinished conversion in it ends in one step.

    def _is_held_by_old_log(self) -> bool:
        return bool(self._lineage.entry.converting)

    def _finish_old_conversion(self, shared: Release | None) -> Job:
        step = Step.parse(self._lineage.old_logs.last_conversion_step(self._lineage))
        return self.context.submit_as(step.command, step.action, *step.arguments)
