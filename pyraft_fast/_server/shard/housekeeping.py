"""A shard's timed work: timeouts, background jobs, and the checks of every second.

A timer for each command would be expensive. Instead, a part calls `sweep_soon` when something
begins to wait. A *sweep* then fails the overdue commands every 50 ms, until nothing is pending.

A command should time out only if the cluster makes no progress. So its time starts again if this
node was itself held up, as by a slow handler, or is working through a backlog.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any, Final, Protocol

from pyraft_fast._config.settings import Settings
from pyraft_fast._output.development import is_under_dev
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.cluster.availability import Availability
from pyraft_fast._server.cluster.clocks import Clocks
from pyraft_fast._server.cluster.roles import Roles
from pyraft_fast._server.deferred_call import DeferredCall
from pyraft_fast._server.digests.check_scheduler import CheckScheduler
from pyraft_fast._server.digests.monitor import DivergenceMonitor
from pyraft_fast._server.digests.outcomes import OutcomeLog
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.memory.limit import Memory
from pyraft_fast._server.reads.queue import ReadQueue
from pyraft_fast._server.reads.reader import Reader
from pyraft_fast._server.repair.repair import Repair
from pyraft_fast._server.shard.turn import Turn
from pyraft_fast._server.snapshots.scheduler import SnapshotScheduler
from pyraft_fast._server.state import ShardState
from pyraft_fast._server.time_limits.call_supervisor import CallSupervisor
from pyraft_fast._server.time_limits.takeover import Takeover
from pyraft_fast._server.upgrades.versions import Versions
from pyraft_fast._server.writes.propose import Proposer

JOB_PAUSE_SECONDS: Final = 0.005  # between a job's steps, and about as long as one takes
LATE_SECONDS: Final = 0.5  # an entry or a timer that is this late has waited behind other work


class TimedParts(Protocol):
    """The parts of a shard that have timed work."""

    state: ShardState
    turn: Turn
    link: Link
    versions: Versions
    proposer: Proposer
    read_queue: ReadQueue
    reader: Reader
    applier: Applier
    roles: Roles
    clocks: Clocks
    availability: Availability
    monitor: DivergenceMonitor
    outcomes: OutcomeLog
    memory: Memory
    saving: SnapshotScheduler
    supervisor: CallSupervisor
    takeover: Takeover


class Housekeeping:
    """Tells the parts that time has passed. Loop thread only."""

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        settings: Settings,
        parts: TimedParts,
        repair: Repair,
        sweep_soon: DeferredCall,
    ) -> None:
        self._host = host
        self._loop = loop
        self._parts = parts
        self._settings = settings
        self._repair = repair
        self.sweep_soon = sweep_soon
        self._jobs_soon = DeferredCall(loop, self._run_jobs, JOB_PAUSE_SECONDS)
        self._swept_index = 0  # the applied index at the previous sweep
        self._checks = CheckScheduler(host.store, parts.versions.propose)

    def begin(self) -> None:
        self._repair.begin()
        # A background job is long work that is done in steps. Handlers on the program's additional
        # ports may start one from their own threads, so waking must be thread-safe.
        jobs = self._host.store.background_jobs
        jobs.wake = partial(self._loop.call_soon_threadsafe, self._jobs_soon)

    def sweep(self) -> None:
        """Answer overdue commands. It repeats as long as any are pending."""
        parts = self._parts
        requests = self._parts.link.requests  # to consensus, such as a change of membership
        now = self._loop.time()
        # This sweep was due 50 ms after `asked_at`. If it is much later, the loop was blocked.
        was_held_up = now - self.sweep_soon.asked_at >= LATE_SECONDS
        if parts.read_queue.serving and (was_held_up or self._has_backlog()):
            parts.proposer.restart_timeouts()
            parts.read_queue.restart_timeouts()
        self._swept_index = parts.applier.index

        # Answers that arrived while the loop was held up may not have been read yet. So requests
        # and held replies are judged by the time before the delay. Writes and reads can use `now`,
        # since their limits were restarted above, unless this node is not serving anyway.
        polled_at = self.sweep_soon.asked_at if was_held_up else now
        parts.takeover.sweep()
        grace_seconds = self._settings.failover_wait_seconds  # the user's addition to all limits
        parts.proposer.sweep(now - grace_seconds)
        parts.read_queue.sweep(now, grace_seconds)
        requests.sweep(polled_at - grace_seconds)
        parts.reader.sweep(now)
        parts.turn.flush_replies()

        # The monitor's sweep returns whether replies still wait for a majority's digests. During a
        # load we go on sweeping too, so that the reader can refuse the reads that it postpones.
        held = parts.monitor.sweep(polled_at - grace_seconds) or parts.state.is_loading
        if held or not (parts.proposer.idle and parts.read_queue.idle and requests.idle):
            self.sweep_soon()

    def _has_backlog(self) -> bool:
        """Whether the node is applying entries that have waited for it, a link or a disk.

        Fresh entries of other nodes do not count: they have overtaken this node's commands.
        """
        applier = self._parts.applier
        if applier.index == self._swept_index:
            return False
        return self._parts.clocks.now_ms() - applier.time_ms >= LATE_SECONDS * 1000

    def second_passed(self, peers: list[dict[str, Any]]) -> None:
        """Give each part its regular turn. `peers` has the other nodes' status from consensus."""
        parts = self._parts
        parts.monitor.tick()
        self._repair.second_passed()
        if parts.state.is_whole():
            parts.outcomes.tick(parts.applier.index, parts.applier.term)
        parts.memory.second_passed()
        parts.saving.check_soon()  # the settings may have changed
        if is_under_dev() and parts.saving.replay_needs_program:
            # Under `pyraft-fast dev`, a node is often killed and restarted with edited handlers. A
            # recent snapshot leaves few old commands for the new code to replay.
            parts.saving.write_if_cheap()
        parts.versions.tick()
        parts.supervisor.second_passed()
        parts.takeover.second_passed(peers)
        # This converts values to a compact form, so the program's threads must not read meanwhile.
        with parts.read_queue.lock:
            self._host.store.databases.second_passed()
        self._schedule_checks()

    def _schedule_checks(self) -> None:
        """Let the nodes compare large values in full from time to time, while all is well.

        A handler's own digest covers only a few items of such a value. The full checks go through
        the log, so that all nodes hash the same state.
        """
        parts = self._parts
        is_current = parts.state.is_whole() and parts.availability.is_current
        is_serving = is_current and parts.proposer.serving and not parts.monitor.is_undecided
        is_leader = parts.roles.current.role == "leader"
        self._checks.second_passed(is_serving, is_leader, parts.clocks.now_ms())

    def _run_jobs(self) -> None:
        """Do one step of the background jobs, such as building an index, and plan the next."""
        with self._host.data_lock:
            if self._host.store.background_jobs.do_some():
                self._jobs_soon()
