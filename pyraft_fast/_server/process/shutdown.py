"""Graceful shutdown, in which clients normally learn whether their commands ran.

If a node simply closed its sockets, each write in flight would have an unknown outcome, and the
cluster might be without a leader until an election. So it stops in three steps:

    finish    refuse new commands; commit, apply and answer those in flight
    leave     hand over leadership, disconnect from the other nodes, apply what is committed,
              and write a last snapshot if one is needed
    end       stop consensus, then close the connections

From `leave` on, a refusal also closes its connection, before the client can send another command.
Idle connections close last. Each step has a time limit, so a fault may cause UNCERTAIN answers but
cannot prevent the shutdown. Only the last snapshot may take as long as it needs.

If consensus exits or the serving thread fails, the service calls `over` at once, whatever the step.

A write is *sent* once the proposer has given it to consensus. It may then be committed, so only
unsent writes can be refused as not executed.
"""

from __future__ import annotations

import asyncio
from typing import Final, Protocol

from pyraft_fast._server.clients.features.waiters import Waits
from pyraft_fast._server.clients.front import Front
from pyraft_fast._server.clients.sockets.ports import Ports
from pyraft_fast._server.consensus import ConsensusRequest
from pyraft_fast._server.process.groups import GroupNode
from pyraft_fast._server.replica.readiness import Readiness
from pyraft_fast._server.replica.replica import Replica
from pyraft_fast.errors import RaftException, TryAgain
from pyraft_fast.future import Future

POLL_SECONDS: Final = 0.01
LEAVE_SECONDS_MAX: Final = 1.2  # longer than consensus tries to hand over
END_SECONDS_MAX: Final = 0.5
QUIET_SECONDS: Final = 0.25  # without new entries, when the whole cluster stops
SILENT_SECONDS: Final = 0.05  # before idle connections are closed
UNREAD_SECONDS_MAX: Final = 0.5  # for clients to read their last answers


def refusal() -> TryAgain:
    """The error for a command that came too late."""
    return TryAgain("the node is stopping; the command was not executed")


def needs_last_snapshot(replica: Replica) -> bool:
    """Whether a replay of the log would need the program's code, and a snapshot can prevent that.

    The node may be stopping for an upgrade, after which its handlers could do something else.
    """
    # The data must be complete and correct, and the node not stalled at an entry that it cannot
    # run.
    return (
        replica.log.saving.replay_needs_program
        and replica.state.is_whole()
        and not replica.agreement.stall
    )


class ShutdownHost(Protocol):
    """The parts of `NodeService` that a shutdown uses."""

    loop: asyncio.AbstractEventLoop
    replica: Replica
    front: Front
    readiness: Readiness
    waits: Waits
    grouping: GroupNode
    is_cluster_stopping: bool  # all other nodes are being stopped too
    writes_last_snapshot: bool  # while we set this, `Engine` waits beyond its time limit
    stopped: Future


class ShutdownSequence:
    """The shutdown of one service. Loop thread only."""

    def __init__(self, service: ShutdownHost, ports: Ports | None) -> None:
        self._service = service
        self._ports, self._front = ports, service.front
        replica = self._replica = service.replica
        self._link, self._state, self._turn = replica.link, replica.state, replica.turn
        self._proposer, self._applier, self._saving = (
            replica.paths.proposer,
            replica.log.applier,
            replica.log.saving,
        )
        self._until = 0.0  # deadline for commands in flight, in loop time
        self._silent_at = 0.0  # when idle connections are closed
        self._seen = (0, 0.0)  # the last applied index, and when it changed
        self._is_over = False

    def begin(self, seconds: float) -> None:
        """Start a shutdown that takes about `seconds` at most, apart from the last snapshot."""
        service = self._service
        now = service.loop.time()
        self._until = now + seconds - LEAVE_SECONDS_MAX
        self._seen = self._applier.index, now

        if self._ports is not None:
            self._ports.stop_accepting()
        self._link.restarts.cancel()  # a pending restart of a crashed consensus process
        service.waits.end_all(refusal())

        # A node that was removed from the cluster keeps refusing with the error that says so.
        self._front.gate.closed = self._front.gate.closed or refusal()

        # Stop other threads from proposing writes directly. Then retry the commands that were
        # waiting, so that they meet the closed gate and get their refusal.
        self._proposer.reclaim()
        self._front.calls.retry()
        self._front.resume()
        service.readiness.report()  # tells the other nodes that this one is no longer ready
        self._finish()

    # Finish

    def _finish(self) -> None:
        """Poll until the commands in flight are answered or time is up, and then leave."""
        service = self._service
        if self._is_over:  # consensus has ended
            return
        # Without a leader, unsent commands cannot succeed. Refuse them as soon as no client waits
        # for a write that was sent before them.
        if not (self._replica.role.serving or self._proposer.is_awaited_sent):
            self._refuse_rest()

        can_answer = self._link.process is not None and self._state.is_sound()
        may_wait = can_answer and service.loop.time() < self._until
        if may_wait and not self._is_finished():
            service.loop.call_later(POLL_SECONDS, self._finish)
        else:
            self._leave()

    def _is_finished(self) -> bool:
        """Whether all commands are answered, and no other node needs this one for a majority."""
        service = self._service
        now, index = service.loop.time(), self._applier.index
        if index != self._seen[0]:
            self._seen = index, now
        # If all nodes stop, new entries show that the others are still committing their last
        # writes.
        if service.is_cluster_stopping and now - self._seen[1] < QUIET_SECONDS:
            return False

        # No request to consensus, and nothing for other Raft groups, may be under way.
        is_idle = self._link.requests.idle and service.grouping.is_idle
        return is_idle and self._front.is_answered()

    def _refuse_rest(self) -> None:
        """Refuse unsent commands, and then any that were waiting behind them.

        No client may still wait for a sent write. Its replies would be out of order, and the loop
        below would never end, since such a write cannot be refused.
        """
        refused = refusal()
        is_awaited = True
        while is_awaited:
            self._replica.refuse_unsent(refused)
            self._replica.flush_replies()
            # A refusal lets a client's next pipelined commands in, so look for writes and reads
            # again. The `postponed` reads are those that wait until the data are complete.
            is_awaited = (
                self._proposer.is_awaited
                or not self._replica.paths.read_queue.idle
                or bool(self._front.reader.postponed)
            )

    # Leave

    def _leave(self) -> None:
        """Ask consensus to disconnect. It hands over leadership first, unless all nodes stop."""
        service, consensus = self._service, self._link.process
        self._replica.memory.expiry.lead(False)  # propose no more entries to expire keys
        self._front.is_parting = True  # a refusal now closes its connection too
        self._silent_at = service.loop.time() + SILENT_SECONDS
        if consensus is None:
            self.over()
            return

        left = Future(("leave",))
        # Take the next step in a callback of the loop, where an exception stops the node.
        left.add_serving_callback(lambda _: service.loop.call_soon(self._left))
        consensus.request(
            self._link.requests.add(left),
            ConsensusRequest("leave", (not service.is_cluster_stopping,)),
        )
        service.loop.call_later(LEAVE_SECONDS_MAX, left.set, None)

    def _left(self) -> None:
        """Continue after consensus has disconnected from the other nodes, timed out or died."""
        if not self._is_over:
            self._turn.apply_remaining()
            self._write_last()

    def _write_last(self) -> None:
        """Write a last snapshot if needed, so that a newer program replays no old commands."""
        service = self._service

        # If consensus has exited meanwhile, `over` has run and has stopped the snapshot writer.
        service.writes_last_snapshot = (
            needs_last_snapshot(self._replica) and self._link.process is not None
        )
        if not service.writes_last_snapshot:
            self._end()
        elif self._saving.writer.busy:  # that snapshot may lack the last entries, so ask again then
            service.loop.call_later(POLL_SECONDS, self._write_last)
        else:
            future = Future(("snapshot",))
            future.add_serving_callback(lambda _: service.loop.call_soon(self._end))

            # The future is set even if the snapshot fails. None asks for no copy of the file.
            self._saving.write([(future, None)])

    # End

    def _end(self) -> None:
        """Ask consensus to exit. `over` follows when it has, or after a time limit."""
        service = self._service
        service.writes_last_snapshot = False
        if self._link.process is not None:  # otherwise its exit has already led to `over`
            self._link.process.shutdown()
            service.loop.call_later(END_SECONDS_MAX, self.over)

    def over(self) -> None:
        """Kill consensus if it still runs, and fail everything that waits for it."""
        if self._is_over:
            return
        self._is_over = True
        try:
            self._stop_parts()
        finally:  # or an unexpected exception would leave the node stopping for ever
            self._close()

    def _stop_parts(self) -> None:
        service = self._service
        service.grouping.stop()
        self._replica.drop_consensus()  # answers the sent writes with UNCERTAIN
        self._refuse_rest()
        # Drops replies that wait for other nodes to confirm our data.
        self._replica.checks.monitor.stop()

        # Consensus can report no more roles, so we clear the role ourselves. That skips the
        # usual callbacks, such as `on_candidate`, but a leader's program must hear of the loss.
        before = self._replica.role
        self._replica.cluster.roles.retire()
        if before.role == "leader":
            self._replica.cluster.events.callbacks.notify("on_leader_lost")

        # Leave time to read and refuse commands that were pipelined behind the last answers.
        self._silent_at = max(self._silent_at, service.loop.time() + POLL_SECONDS)

    def _close(self) -> None:
        """Close the remaining connections once their clients have read the output."""
        service = self._service
        now = service.loop.time()
        if now >= self._silent_at:
            self._front.close_clients()

        has_connections = bool(self._front.clients or self._front.workers)
        if has_connections and now < self._silent_at + UNREAD_SECONDS_MAX:
            service.loop.call_later(POLL_SECONDS, self._close)
            return

        if self._ports is not None:
            self._ports.close()
        if not self._state.started.done():
            self._state.started.set(RaftException("the node was stopped while it started"))
        service.stopped.set(True)
