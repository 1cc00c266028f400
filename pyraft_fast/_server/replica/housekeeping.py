"""Looks after the data in the background: long jobs, packing, and full checks."""

from functools import partial
from typing import Final

from pyraft_fast._legacy.server.check_scheduler import CheckScheduler
from pyraft_fast._server.deferred_call import DeferredCall
from pyraft_fast._server.replica.agreement import AgreementSubsystem
from pyraft_fast._server.replica.checks import CheckSubsystem
from pyraft_fast._server.replica.cluster import ClusterSubsystem
from pyraft_fast._server.replica.paths import PathSubsystem
from pyraft_fast._server.replica.subsystem import Context

JOB_PAUSE_SECONDS: Final = 0.005  # between a job's steps, and about as long as one takes


class Housekeeping:
    """Loop thread only."""

    def __init__(
        self,
        context: Context,
        agreement: AgreementSubsystem,
        checks: CheckSubsystem,
        paths: PathSubsystem,
        cluster: ClusterSubsystem,
    ) -> None:
        self._host = context.host
        self._loop = context.loop
        self._state = context.state
        self._monitor = checks.monitor
        self._proposer, self._read_queue = paths.proposer, paths.read_queue
        self._roles, self._availability = cluster.roles, cluster.availability
        self._jobs_soon = DeferredCall(context.loop, self._run_jobs, JOB_PAUSE_SECONDS)
        self._checks = CheckScheduler(context.host.store, agreement.versions.negotiator.propose)

    def begin(self) -> None:
        # A background job is long work that is done in steps. Handlers on the program's additional
        # ports may start one from their own threads, so waking must be thread-safe.
        jobs = self._host.store.background_jobs
        jobs.run_with(partial(self._loop.call_soon_threadsafe, self._jobs_soon))

    def second_passed(self) -> None:
        # This converts values to a compact form, so the program's threads must not read meanwhile.
        with self._read_queue.lock:
            self._host.store.databases.second_passed()
        self._schedule_checks()

    def _schedule_checks(self) -> None:
        """Have large values checked in full from time to time, while all is well."""
        is_current = self._state.is_whole() and self._availability.is_current
        is_serving = is_current and self._proposer.serving and not self._monitor.is_undecided
        is_leader = self._roles.current.role == "leader"
        self._checks.second_passed(is_serving, is_leader)

    def _run_jobs(self) -> None:
        """Do one step of the background jobs, such as building an index, and plan the next."""
        with self._host.data_lock:
            if self._host.store.background_jobs.do_some():
                self._jobs_soon()
