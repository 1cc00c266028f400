"""An orderly end: nobody who asked this node for something is left in doubt.

One step after the other:

    finish    no more commands are taken (TRYAGAIN: nothing happened). What is under way is
              committed, applied and answered, as if the node went on
    leave     consensus gives the leadership away and parts from the other nodes. The log of this
              node grows no more, and all of it that is certain is applied
    wrap up   the place for what is to be written last
    end       of consensus, then of the connections

From `leave` on a refusal is the last word on its connection: the end arrives with it, before the
next command is on its way. Connections that are silent close last. Each step has its bound, so an
accident on the way costs answers (UNCERTAIN) and never the end.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyraft_fast.errors import RaftException, TryAgain
from pyraft_fast.future import Future
from pyraft_fast.link.pipe import RoleFact
from pyraft_fast.serving.replica.consensus_link import Request
from pyraft_fast.serving.replica.roles import NO_ROLE

if TYPE_CHECKING:
    from pyraft_fast.serving.clients.ports import Ports
    from pyraft_fast.serving.process.service import Service

POLL_SECONDS: Final = 0.01  # between looks at what is waited for
LEAVE_SECONDS_MAX: Final = 1.2  # consensus gives up to hand over before that
END_SECONDS_MAX: Final = 0.5
QUIET_SECONDS: Final = 0.25  # of the log, when all nodes stop: nobody needs a majority any more
SILENT_SECONDS: Final = 0.05  # of a connection, before it is closed
UNREAD_SECONDS_MAX: Final = 0.5  # for clients to read their last answers


def refusal() -> TryAgain:
    """The error for a command that came too late."""
    return TryAgain("the node stops; the command was not executed")


class Stopping:
    """The steps of one service. Loop thread only."""

    def __init__(self, service: Service, ports: Ports | None) -> None:
        self._service = service
        self._ports = ports
        self._until = 0.0  # loop time, for who waits for an answer
        self._silent_at = 0.0  # loop time from which who has said nothing has nothing to say
        self._seen = (0, 0.0)  # the last applied entry, and since when it is that
        self._is_over = False

    def begin(self, seconds: float) -> None:
        """The first step; all of them are to take no longer than `seconds`."""
        service = self._service
        now = service.loop.time()
        self._until = now + seconds - LEAVE_SECONDS_MAX
        self._seen = service.shard.applier.index, now
        if self._ports is not None:
            self._ports.stop_accepting()
        service.shard.restarts.cancel()
        service.waits.end_all(refusal())
        service.shard.gate.closed = service.shard.gate.closed or refusal()
        service.front.calls.retry()
        service.front.resume()
        service.readiness.report()
        self._finish()

    # Finish

    def _finish(self) -> None:
        service = self._service
        if self._is_over:  # consensus has ended
            return
        if not (service.shard.role.serving or service.shard.proposer.is_awaited_sent):
            self._refuse_rest()  # nobody is there to send it to
        may_wait = service.shard.can_answer and service.loop.time() < self._until
        if may_wait and not self._is_finished():
            service.loop.call_later(POLL_SECONDS, self._finish)
        else:
            self._leave()

    def _is_finished(self) -> bool:
        """Whether everybody has an answer, and nobody elsewhere needs this node for one."""
        service = self._service
        now, index = service.loop.time(), service.shard.applier.index
        if index != self._seen[0]:
            self._seen = index, now
        if service.all_stop and now - self._seen[1] < QUIET_SECONDS:
            return False
        return service.shard.requests.idle and service.front.is_answered()

    def _refuse_rest(self) -> None:
        """Answer what was never sent; nothing that was sent may lie before it.

        Commands that waited for these answers come then, and are refused in their turn.
        """
        service, refused = self._service, refusal()
        is_awaited = True
        while is_awaited:
            service.shard.refuse_unsent(refused)
            service.shard.settle()
            is_awaited = (
                service.shard.proposer.is_awaited
                or not service.shard.read_queue.idle
                or bool(service.front.reader.postponed)
            )

    # Leave

    def _leave(self) -> None:
        service, consensus = self._service, self._service.shard.consensus
        service.shard.expiry.lead(False)
        service.front.is_parting = True
        self._silent_at = service.loop.time() + SILENT_SECONDS
        if consensus is None:
            self.over()
            return
        left = Future(("leave",))
        left.add_done_callback(lambda _: self._left())
        consensus.request(
            service.shard.requests.add(left), Request("leave", (not service.all_stop,))
        )
        service.loop.call_later(LEAVE_SECONDS_MAX, left.set, None)

    def _left(self) -> None:
        """Consensus is alone with its log, or takes too long; it may have ended, too."""
        if not self._is_over:
            self._service.shard.apply_remaining()
            self._service.shard.write_last(self._end)

    # End

    def _end(self) -> None:
        service = self._service
        if service.shard.consensus is not None:
            service.shard.consensus.shutdown()
            service.loop.call_later(END_SECONDS_MAX, self.over)

    def over(self) -> None:
        """Consensus has ended, or has to now: what still waits for it is answered."""
        if self._is_over:
            return
        self._is_over = True
        service = self._service
        service.shard.drop_consensus()
        self._refuse_rest()
        service.shard.guard.stop()
        before = service.shard.role
        service.shard.role = RoleFact(NO_ROLE.role, before.term, "", "", False)
        if before.role == "leader":
            service.shard.callbacks.tell("on_leader_lost")
        # What stood behind the last answers is to be read, too.
        self._silent_at = max(self._silent_at, service.loop.time() + POLL_SECONDS)
        self._close()

    def _close(self) -> None:
        """Close the connections that are left, when their clients have read what they were sent."""
        service = self._service
        now = service.loop.time()
        if now >= self._silent_at:
            service.front.close_clients()
        if service.front.clients and now < self._silent_at + UNREAD_SECONDS_MAX:
            service.loop.call_later(POLL_SECONDS, self._close)
            return
        if self._ports is not None:
            self._ports.close()
        if not service.shard.started.done():
            service.shard.started.set(RaftException("the node was stopped while it started"))
        service.stopped.set(True)
