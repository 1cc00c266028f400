"""Fails the commands that are overdue.

A timer for each command would be expensive. Instead, a part calls `sweep_soon` when something
begins to wait. A sweep then fails the overdue commands every 50 ms, until nothing is pending.

A command should time out only if the cluster makes no progress. So its time starts again if this
node was itself held up, as by a slow handler, or is working through a backlog.
"""

from collections.abc import Callable
from typing import Final

from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.cluster.clocks import Clocks
from pyraft_fast._server.digests.monitor import DivergenceMonitor
from pyraft_fast._server.replica.paths import PathSubsystem
from pyraft_fast._server.replica.subsystem import ReplicaContext
from pyraft_fast._server.time_limits.leader_watch import LeaderWatch

LATE_SECONDS: Final = 0.5  # an entry or a timer that is this late has waited behind other work


class Sweeper:
    """Loop thread only."""

    def __init__(
        self,
        context: ReplicaContext,
        paths: PathSubsystem,
        applier: Applier,
        clocks: Clocks,
        monitor: DivergenceMonitor,
        leader_watch: LeaderWatch,
        flush_replies: Callable[[], None],
    ) -> None:
        self._loop = context.loop
        self._settings = context.settings
        self._state = context.state
        self._link = context.link
        self._sweep_soon = context.sweep_soon
        self._proposer = paths.proposer
        self._read_queue = paths.read_queue
        self._reader = paths.reader
        self._applier = applier
        self._clocks = clocks
        self._monitor = monitor
        self._leader_watch = leader_watch
        self._flush_replies = flush_replies
        self._swept_index = 0  # the applied index at the previous sweep

    def sweep(self) -> None:
        """Answer overdue commands. It repeats as long as any are pending."""
        requests = self._link.requests  # to consensus, such as a change of membership
        now = self._loop.time()
        # This sweep was due 50 ms after `asked_at`. If it is much later, the loop was blocked.
        was_held_up = now - self._sweep_soon.asked_at >= LATE_SECONDS
        if self._read_queue.serving and (was_held_up or self._has_backlog()):
            self._proposer.restart_timeouts()
            self._read_queue.restart_timeouts()
        self._swept_index = self._applier.index

        # Answers that arrived while the loop was held up may not have been read yet. So requests
        # and held replies are judged by the time before the delay. Writes and reads can use `now`,
        # since their limits were restarted above, unless this node is not serving anyway.
        polled_at = self._sweep_soon.asked_at if was_held_up else now
        self._leader_watch.sweep()
        grace_seconds = self._settings.failover_wait_seconds  # the user's addition to all limits
        self._proposer.sweep(now - grace_seconds)
        self._read_queue.sweep(now, grace_seconds)
        requests.sweep(polled_at - grace_seconds)
        self._reader.sweep(now)
        self._flush_replies()

        # The monitor's sweep returns whether replies still wait for a majority's digests. During a
        # load we go on sweeping too, so that the reader can refuse the reads that it postpones.
        held = self._monitor.sweep(polled_at - grace_seconds) or self._state.is_loading
        if held or not (self._proposer.idle and self._read_queue.idle and requests.idle):
            self._sweep_soon()

    def _has_backlog(self) -> bool:
        """Whether the node is applying entries that have waited for it, a link or a disk.

        Fresh entries of other nodes do not count: they have overtaken this node's commands.
        """
        applier = self._applier
        if applier.index == self._swept_index:
            return False
        return self._clocks.now_ms() - applier.time_ms >= LATE_SECONDS * 1000
