"""Gives the leader's jobs access to the log, the other nodes, child processes and the disk.

A job proposes steps, waits for child processes and writes backups. It runs in the serving thread,
which must not block, so each of these waits is a generator that the job runs with `yield from`.
Test clusters and tools replace some of the methods (`local`), and so run the very same jobs.
"""

import asyncio
import os
import time
from collections.abc import Callable, Generator, Iterable
from contextlib import closing
from typing import Any, Final
from urllib.parse import quote

from pyraft_fast._commands.upgrades import MIGRATE, MachineOffer, MigrationHost
from pyraft_fast._native._entry import packb
from pyraft_fast._output.development import is_program_outdated
from pyraft_fast._store.computed import Executor
from pyraft_fast.errors import CommandError, RaftException, TryAgain
from pyraft_fast.future import Future
from pyraft_fast.machines._versions.jobs.forked import ForkedJob, JobResults
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.serving.lineage import Job, Lineage
from pyraft_fast.machines._versions.serving.steps import step_words

POLL_SECONDS: Final = 0.005
LOST_SECONDS: Final = 3.0  # after which a proposed step counts as lost
DECLINED: Final = NotImplemented  # see `JobContext.supervised`


def no_job() -> Iterable[float]:
    """Do nothing, for a caller that has no work to do while it waits."""
    return ()


class JobContext:
    """The context of one machine's jobs, of which only one runs at a time."""

    def __init__(self, lineage: Lineage, cluster: MigrationHost, executor: Executor) -> None:
        self.lineage = lineage
        self.cluster = cluster
        self.executor = executor
        self.progress = ""  # for INFO and RAFT.VERSIONS, about work that the catalog does not show
        self._expected_serial = 0

    def begin_job(self) -> None:
        """Base the next job's steps on the catalog entry as it is now."""
        self._expected_serial = self.lineage.entry.serial

    def show_progress(self, text: str) -> None:
        self.progress = text

    def end_jobs(self) -> None:
        """No job is left, so there is no progress to show."""
        self.progress = ""

    # The other nodes

    def is_shared(self, release: Release) -> bool:
        """Whether all nodes have announced this very class. One that is yet to speak has not."""
        offers = self._offers(release.version)
        return all(offer is not None and offer.code == release.code for offer in offers)

    def shares_interface(self, release: Release) -> bool:
        """Whether all nodes have the command schemas of this class."""
        offers = self._offers(release.version)
        return all(offer and offer.interface == release.interface for offer in offers)

    def has_mixed_classes(self) -> bool:
        """Whether the nodes have different classes for the version in charge."""
        offers = self._offers(self.lineage.version)
        codes = {offer.code for offer in offers if offer is not None}
        return len(codes) > 1

    def _offers(self, version: int) -> list[MachineOffer | None]:
        nodes = self.cluster.machine_offers().values()
        return [machines.get(self.lineage.name, {}).get(version) for machines in nodes]

    # The log

    def submit(self, action: str, *arguments: Any) -> Job:
        """Propose a step that runs none of the program's code, and wait as `submit_as` does."""
        return self.submit_as(MIGRATE, action, *arguments)

    def submit_as(self, command: str, action: str, *arguments: Any) -> Job:
        """Propose a step under the name `command`, and wait until it is applied.

        Raises TryAgain if the step is lost, or if any step that is not this job's has been applied
        since the job began. Such a step may be the delayed switch of an earlier job. A switch swaps
        stores, as for a renamed table, so a second one would swap them back.
        """
        lineage, loop = self.lineage, self.cluster.loop
        # A program is outdated when `pyraft-fast dev` is about to stop or reload it. The developer
        # may have just fixed the migration, so the old code must log no more steps.
        if lineage.entry.serial != self._expected_serial or is_program_outdated():
            raise TryAgain

        # A proposal reports only that it was dropped. For the rest, we watch the catalog.
        proposed = [action, *arguments]
        dropped = asyncio.Event()
        self.cluster.propose(step_words(lineage, command, *proposed), dropped.set)
        lost_at = loop.time() + LOST_SECONDS
        while lineage.entry.serial == self._expected_serial and loop.time() < lost_at:
            if dropped.is_set():
                raise TryAgain
            yield POLL_SECONDS

        # Exactly one step must have been applied, and it must be ours. We compare them as bytes,
        # since NaN equals nothing, and leave out the results that are appended to a switch.
        self._expected_serial += 1
        applied = lineage.last_step[: len(proposed)]
        if lineage.entry.serial != self._expected_serial or applied[:1] != [action]:
            raise TryAgain
        if packb(applied) != packb(proposed):
            raise TryAgain

    def update_entry(self, **changes: Any) -> Job:
        """Return the job that changes these fields of the catalog entry."""
        # An unrecorded machine's entry has version 0, and "note" ignores an entry whose version
        # differs from that of the data. So we fill that in.
        entry = self.lineage.entry.but(**{"version": self.lineage.version, **changes})
        return self.submit("note", entry.encode())

    # The program's code

    def supervised(self, function: Callable[[], Any], identity: list[Any]) -> Any:
        """Call the program's code in this process, under the time limit of a write.

        Returns DECLINED, without calling it, if work with this `identity` is suspected of having
        stalled or crashed a node. The first element names the work in messages.
        """
        try:
            return self.executor.guard.dry_run(lambda _: function(), identity)
        except MemoryError:
            raise CommandError("it ran out of memory") from None

    def in_child(
        self, release: Release, function: Callable[[], Any]
    ) -> Generator[float, None, Any]:
        """Call a function in a forked copy, and return its result."""
        with closing(self.fork(lambda: [function()])) as child:
            yield from self.join(child, release)
            results = list(child.results())
        return results[0]

    def fork(self, function: Callable[[], Iterable[Any]]) -> JobResults:
        """Start a child process that calls `function`, and saves all that it yields."""

        def detached() -> Iterable[Any]:
            transaction = self.lineage.transaction
            # The child has no event loop, and no readers to wake.
            transaction.store.background_jobs.run_with(None)
            transaction.report_changes_to(None)
            return function()

        return ForkedJob(detached, self.cluster.folder)

    def join(
        self,
        child: JobResults,
        release: Release,
        meanwhile: Callable[[], Iterable[float]] = no_job,
    ) -> Job:
        """Wait for a child. TryAgain if the release that it works for is rolled back meanwhile."""
        while child.is_running:
            if not self.is_shared(release):
                raise TryAgain
            yield from meanwhile()
            yield POLL_SECONDS

    def cpu_seconds(self) -> float:
        """Return this thread's processor time."""
        return time.thread_time()

    # The disk

    def back_up(self, occasion: str, is_small: bool) -> Generator[float, None, str]:
        """Write a snapshot to go back to, and return where it is. Its name includes `occasion`."""
        nid = self.cluster.host.nid
        name = f"before-{self.lineage.name}-{occasion}-{quote(nid, safe='')}.dat"
        path = os.path.abspath(os.path.join(self.cluster.folder, name))

        # A sole node that restarts with a new version has only callers of that version. It accepts
        # their writes at once, and counts on the switch being logged first. So for a small machine,
        # it does not wait for the disk. The backup still captures the old data, but a crash may
        # lose its file. That is one reason to make a backup before each migration.
        is_urgent = is_small and len(self.cluster.machine_offers()) <= 1
        yield from self._save(path, waits=not is_urgent)
        return f"{path} on node {nid}"

    def _save(self, path: str, waits: bool) -> Job:
        """Begin a snapshot. Wait for it if asked to, or if it has not captured the data yet."""
        saved = Future(("snapshot",))
        has_begun = self.cluster.save(saved, path)
        if waits or not has_begun:
            while not saved.done():
                yield POLL_SECONDS
        if isinstance(saved.value, RaftException):
            saved.get()  # raises the error
