"""Looks after the data in the background: long jobs, packing, and values that cannot be stored."""

from functools import partial
from typing import Final

from pyraft_fast._server.deferred_call import DeferredCall
from pyraft_fast._server.replica.paths import PathSubsystem
from pyraft_fast._server.replica.subsystem import ReplicaContext

JOB_PAUSE_SECONDS: Final = 0.005  # between a job's steps, and about as long as one takes
RECHECK_SECONDS: Final = 10  # between looks at the values that make snapshots fail


class Housekeeping:
    """Loop thread only."""

    def __init__(self, context: ReplicaContext, paths: PathSubsystem) -> None:
        self._host = context.host
        self._loop = context.loop
        self._read_queue = paths.read_queue
        self._jobs_soon = DeferredCall(context.loop, self._run_jobs, JOB_PAUSE_SECONDS)
        self._seconds = 0

    def begin(self) -> None:
        # A background job is long work that is done in steps. Handlers on the program's additional
        # ports may start one from their own threads, so waking must be thread-safe.
        jobs = self._host.store.background_jobs
        jobs.run_with(partial(self._loop.call_soon_threadsafe, self._jobs_soon))

    def second_passed(self) -> None:
        databases = self._host.store.databases
        self._seconds += 1
        # This converts values to a compact form, so the program's threads must not read meanwhile.
        with self._read_queue.lock:
            databases.second_passed()
            if self._seconds % RECHECK_SECONDS == 0:
                databases.full_checks.forget_fixed_faults(databases.enter)

    def _run_jobs(self) -> None:
        """Do one step of the background jobs, such as building an index, and plan the next."""
        with self._host.data_lock:
            if self._host.store.background_jobs.do_some():
                self._jobs_soon()
