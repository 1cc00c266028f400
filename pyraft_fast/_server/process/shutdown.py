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

from collections.abc import Callable
from typing import Final

from pyraft_fast._server.clients.front import Front
from pyraft_fast._server.clients.sockets.ports import Ports
from pyraft_fast._server.consensus import ConsensusRequest
from pyraft_fast._server.process.groups import GroupNode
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


class ShutdownSequence:
    """The shutdown of one service, which ends by setting `stopped`. Loop thread only."""

    def __init__(
        self,
        replica: Replica,
        front: Front,
        ports: Ports | None,
        grouping: GroupNode,
        is_cluster_stopping: Callable[[], bool],
        stopped: Future,
    ) -> None:
        self._loop, self._link, self._state = front.loop, replica.link, replica.state
        self._replica = replica
        self._applier, self._saving = replica.log.applier, replica.log.saving
        self._front, self._ports, self._grouping = front, ports, grouping
        self._is_cluster_stopping = is_cluster_stopping
        self._stopped = stopped
        self.writes_last_snapshot = False  # meanwhile, `Engine` waits beyond its time limit
        self._until = 0.0  # deadline for commands in flight, in loop time
        self._silent_at = 0.0  # when idle connections are closed
        self._seen = (0, 0.0)  # the last applied index, and when it changed
        self._is_over = False

    def begin(self, seconds: float) -> None:
        """Call once the gate is closed. It takes about `seconds`, apart from the last snapshot."""
        now = self._loop.time()
        self._until = now + seconds - LEAVE_SECONDS_MAX
        self._seen = self._applier.index, now
        self._finish()

    # Finish

    def _finish(self) -> None:
        """Poll until the commands in flight are answered or time is up, and then leave."""
        if self._is_over:  # consensus has ended
            return
        # Without a leader, unsent commands cannot succeed. Refuse them as soon as no client waits
        # for a write that was sent before them.
        if not (self._replica.role.serving or self._front.proposer.is_awaited_sent):
            self._replica.refuse_rest(refusal())

        can_answer = self._link.process is not None and self._state.is_sound()
        may_wait = can_answer and self._loop.time() < self._until
        if may_wait and not self._is_finished():
            self._loop.call_later(POLL_SECONDS, self._finish)
        else:
            self._leave()

    def _is_finished(self) -> bool:
        """Whether all commands are answered, and no other node needs this one for a majority."""
        now, index = self._loop.time(), self._applier.index
        if index != self._seen[0]:
            self._seen = index, now
        # If all nodes stop, new entries show that the others are still committing their last
        # writes.
        if self._is_cluster_stopping() and now - self._seen[1] < QUIET_SECONDS:
            return False

        # No request to consensus, and nothing for other Raft groups, may be under way.
        is_idle = self._link.requests.idle and self._grouping.is_idle
        return is_idle and self._front.is_answered()

    # Leave

    def _leave(self) -> None:
        """Ask consensus to disconnect. It hands over leadership first, unless all nodes stop."""
        consensus = self._link.process
        self._replica.begin_leaving()
        self._front.begin_parting()  # a refusal now closes its connection too
        self._silent_at = self._loop.time() + SILENT_SECONDS
        if consensus is None:
            self.over()
            return

        left = Future(("leave",))
        # Take the next step in a callback of the loop, where an exception stops the node.
        left.add_serving_callback(lambda _: self._loop.call_soon(self._left))
        consensus.request(
            self._link.requests.add(left),
            ConsensusRequest("leave", (not self._is_cluster_stopping(),)),
        )
        self._loop.call_later(LEAVE_SECONDS_MAX, left.set, None)

    def _left(self) -> None:
        """Continue after consensus has disconnected from the other nodes, timed out or died."""
        if not self._is_over:
            self._replica.apply_remaining()
            self._write_last()

    def _write_last(self) -> None:
        """Write a last snapshot if needed, so that a newer program replays no old commands."""
        # If consensus has exited meanwhile, `over` has run and has stopped the snapshot writer.
        self.writes_last_snapshot = (
            self._replica.log.needs_last_snapshot() and self._link.process is not None
        )
        if not self.writes_last_snapshot:
            self._end()
        elif self._saving.writer.busy:  # that snapshot may lack the last entries, so ask again then
            self._loop.call_later(POLL_SECONDS, self._write_last)
        else:
            future = Future(("snapshot",))
            future.add_serving_callback(lambda _: self._loop.call_soon(self._end))

            # The future is set even if the snapshot fails. None asks for no copy of the file.
            self._saving.write([(future, None)])

    # End

    def _end(self) -> None:
        """Ask consensus to exit. `over` follows when it has, or after a time limit."""
        self.writes_last_snapshot = False
        if self._link.process is not None:  # otherwise its exit has already led to `over`
            self._link.process.shutdown()
            self._loop.call_later(END_SECONDS_MAX, self.over)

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
        self._grouping.stop()
        self._replica.retire(refusal())

        # Leave time to read and refuse commands that were pipelined behind the last answers.
        self._silent_at = max(self._silent_at, self._loop.time() + POLL_SECONDS)

    def _close(self) -> None:
        """Close the remaining connections once their clients have read the output."""
        now = self._loop.time()
        if now >= self._silent_at:
            self._front.close_clients()

        has_connections = bool(self._front.clients or self._front.processes)
        if has_connections and now < self._silent_at + UNREAD_SECONDS_MAX:
            self._loop.call_later(POLL_SECONDS, self._close)
            return

        if self._ports is not None:
            self._ports.close()
        if not self._state.started.done():
            self._state.started.set(RaftException("the node was stopped while it started"))
        self._stopped.set(True)
