"""Chooses the leader's next job for one machine, and runs it between commands.

In order of priority, the jobs clean up after earlier ones, record the class in charge, complete its
values, and migrate to the next version. All lasting progress is in the catalog, so a new leader
carries on where the last one has stopped, or starts over.

The node calls `start` about once a second while it leads, and `stop` otherwise. A job raises
TryAgain if its step was lost, another step came first, or the nodes' classes have changed. The next
`start` then chooses anew. A failure of the program's code or of the disk is recorded as the entry's
`problem`, and retried after a pause.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from pyraft_fast._commands.upgrades import MIGRATE
from pyraft_fast._output.development import is_program_outdated
from pyraft_fast._output.unclaimed import cause_text
from pyraft_fast.errors import CommandError, StorageError, TryAgain
from pyraft_fast.machines._versions.catalog.problems import Problem, failure_text
from pyraft_fast.machines._versions.comparing.carry_over import has_recorded_calls
from pyraft_fast.machines._versions.jobs.completion_jobs import CompletionJobs
from pyraft_fast.machines._versions.jobs.job_context import JobContext
from pyraft_fast.machines._versions.jobs.migration_job import MigrationJob
from pyraft_fast.machines._versions.jobs.recording import (
    is_recorded,
    new_drops,
    record,
    with_new_members,
)
from pyraft_fast.machines._versions.jobs.rendezvous import Rendezvous
from pyraft_fast.machines._versions.jobs.renewal import renew
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.serving.lineage import Job
from pyraft_fast.machines._versions.serving.steps import step_words

RETRY_SECONDS: Final = 1.0  # after a failure, plus ten times what the attempt took
ITEMS_MAX: Final = 4000  # converted items that one step moves into place


class MigrationDriver:
    """Drives one machine. `drivers` gives those of all machines of the program.

    `migrate_all` rehearses a release in which one machine's `migrate` needs another's new version.
    It changes the state without the log, so it must be called only in a forked child.
    """

    def __init__(
        self,
        context: JobContext,
        drivers: Callable[[], Iterable[MigrationDriver]],
        migrate_all: Callable[[], object],
    ) -> None:
        self.context = context
        self._lineage = context.lineage
        self._completions = CompletionJobs(context)
        self._rendezvous: Rendezvous = Rendezvous(
            context, lambda: (driver._rendezvous for driver in drivers())
        )
        self.migration_job = MigrationJob(context, self._rendezvous, migrate_all)

        self._job: Job | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._retry_at = 0.0

    def reserve_enum_numbers(self) -> None:
        """During a rollout, enter our class's new enum members into the catalog.

        Our class may store REFUNDED = 4, and be rolled back before it is recorded. So we list the
        member as `withdrawn` at once, which keeps later classes from giving 4 another meaning.

        Followers do this too, since the leader may lack the class. If the step is lost or another
        comes first, the next call repeats it.
        """
        lineage, entry = self._lineage, self._lineage.entry
        release = lineage.releases.get(entry.version)
        if release is None or lineage.conflict or not release.rules.computes_writes:
            return
        has_known_enums = release.labels == entry.labels and has_recorded_calls(release, entry)
        if has_known_enums or not self.context.has_mixed_classes():
            return
        members = with_new_members(release, entry)
        if members != entry.withdrawn:
            encoded = entry.but(withdrawn=members).encode()
            self.context.cluster.propose(step_words(lineage, MIGRATE, "note", encoded))

    # Running jobs

    def start(self) -> None:
        """Do whatever is due, unless a job is running."""
        if self._job is None and self.context.cluster.loop.time() >= self._retry_at:
            self._job = self.run()
            self._resume()

    def stop(self) -> None:
        """Abandon the waiting job, because this node no longer leads."""
        # A job without a timer is executing right now, and such a generator cannot be closed.
        if self._job is not None and self._timer is not None:
            self._timer.cancel()
            self._job.close()
            self._job = None
            self.context.end_jobs()

    def _resume(self) -> None:
        """Run the job until it next waits, and set a timer for the rest."""
        seconds = self._timer = None
        try:
            with self.context.cluster.host.data_lock:
                seconds = None if self._job is None else next(self._job, None)
        except TryAgain:
            pass  # the next `start` begins again from what the catalog says
        finally:
            if seconds is None:
                self._job = None
                self.context.end_jobs()
            else:
                self._timer = self.context.cluster.loop.call_later(seconds, self._resume)

    def run(self) -> Job:
        """Do one job after the other, until none is due or one has failed."""
        loop = self.context.cluster.loop
        while (job := self._due()) is not None:
            if is_program_outdated():
                return
            began = loop.time()
            self.context.begin_job()
            try:
                yield from job
            except (CommandError, StorageError, OSError) as error:
                self._retry_at = loop.time() + RETRY_SECONDS + 10 * (loop.time() - began)
                yield from self._report(error)
                return
            finally:
                self._rendezvous.withdraw()

    def _report(self, error: Exception) -> Job:
        """Record why a job has failed, and let the machine take writes again."""
        entry, problem = self._lineage.entry, failure_text(error)
        # A retry that fails in the same way is not reported again, unless we must end a freeze.
        if problem != entry.problem or entry.is_frozen:
            self.context.cluster.host.log_error(
                f"{self._lineage.name}: {problem}{cause_text(error)}"
            )
            yield from self.context.update_entry(problem=problem, is_frozen=False)

    # Choosing a job. Each of these methods returns one that has not begun, or None.

    def _due(self) -> Job | None:
        lineage, context = self._lineage, self.context
        if cleanup := self._due_cleanup():
            return cleanup

        # Another machine's `migrate` may yet fill this new one. Recording it now would let it serve
        # while it is still empty.
        release = lineage.releases.get(lineage.active)
        if release is not None and lineage.awaited():
            return None

        # A class may give an empty field any type. But another node's class may have filled that
        # field since we last looked, so check again before recording ours.
        if release is not None and not is_recorded(lineage, release) and context.is_shared(release):
            lineage.examine()
        usable = None if lineage.conflict else release
        shared = usable if usable is not None and context.is_shared(usable) else None
        if shared is not None:
            self._completions.end_rollout()

        if self._is_held_by_old_log():
            return self._finish_old_conversion(shared)
        job = self._due_during_rollout(usable) if shared is None else self._due_for_shared(shared)
        return job or self._due_migration()

    def _due_cleanup(self) -> Job | None:
        """Finish after a switch, or undo an interrupted job. No job is running at this point."""
        entry = self._lineage.entry
        if entry.is_frozen:
            return self.context.update_entry(is_frozen=False)
        # Between jobs, `spare` lists only garbage: the values of an abandoned attempt, or the old
        # data after a switch. Spare stores that are still needed are listed in `converting`.
        if entry.spare:
            return self.context.submit("discard")
        if entry.converting and entry.is_computed:
            return self.context.submit("move", min(entry.converting), ITEMS_MAX)
        return None

    def _due_during_rollout(self, usable: Release | None) -> Job | None:
        """Do what cannot wait until all nodes share a class. `usable` is ours, if it fits."""
        entry = self._lineage.entry
        # While the nodes' classes differ, one may store values without the newer fields, so all
        # fields will need completing again. We also get here if a node has merely not announced its
        # class yet, which `has_mixed_classes` does not count.
        if entry.complete and self.context.has_mixed_classes():
            return self.context.update_entry(complete=[])
        if usable is None or entry.has(Problem.FAILED):
            return None
        return self._completions.due_during_rollout(usable)

    def _due_for_shared(self, release: Release) -> Job | None:
        if not is_recorded(self._lineage, release):
            # Until the rollout ends, the nodes' commands must be compared with the old ones.
            return self._record(release) if self.context.shares_interface(release) else None
        if release.rules.has_exact_types and release.current is not release.declared:
            return renew(self.context, release)
        return self._completions.due(release)

    def _record(self, release: Release) -> Job:
        """Record a shared class, after which its `drops` take effect.

        Its author may count on a job to have copied `euros` into `cents`, but these data may come
        from a backup that is older than that job. We cannot tell, so every drop gets a snapshot.
        """
        lineage, context = self._lineage, self.context
        if paths := new_drops(lineage, release):
            backup = yield from context.back_up(f"drops{lineage.entry.serial}", is_small=False)
            context.cluster.host.log_warn(
                f"this release deletes {', '.join(paths)} from {lineage.name}. The snapshot from "
                f"before is {backup}; delete it once you are sure that you do not need those data"
            )
            # A node may have been rolled back while we waited, and still need the dropped data.
            if not context.is_shared(release):
                raise TryAgain
        yield from context.update_entry(**record(lineage, release))

    def _due_migration(self) -> Job | None:
        entry, release = self._lineage.entry, self._lineage.next
        if release is None or not self.context.is_shared(release):
            # Any recorded problem is out of date, as after the rollback of a failed release.
            return self._set_problem("")

        # If another machine's migration has failed, we only record that we wait for it. But if ours
        # has failed too, we retry it. Otherwise each would wait for the other for ever.
        obstacle = self._rendezvous.obstacle()
        if obstacle and not entry.has(Problem.FAILED):
            return self._set_problem(obstacle)
        return self.migration_job.run(release)

    def _set_problem(self, problem: str) -> Job | None:
        if problem == self._lineage.entry.problem:
            return None
        return self.context.update_entry(problem=problem)

    # Only for old logs

    def _is_held_by_old_log(self) -> bool:
        """Whether today's jobs must wait for level 5, or for a conversion that began below it."""
        is_old_level = not self._lineage.transaction.current_rules().computes_writes
        # A conversion from level 5 on has `is_computed`, so `_due_cleanup` would have returned a
        # job for it. Any that we see here is from an old log.
        return is_old_level or bool(self._lineage.entry.converting)

    def _finish_old_conversion(self, shared: Release | None) -> Job | None:
        lineage, context = self._lineage, self.context
        return lineage.old_logs.finish_conversion(
            lineage, shared, context.is_shared, context.submit_as
        )
