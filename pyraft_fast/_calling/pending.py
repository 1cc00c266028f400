"""Drives calls through their attempts with callbacks, so that none needs its own task or timer.

A `PendingCall` is the caller's future. Its `Operation` decides about retries, and its `Sender`
makes the attempts.

    Sender.admit ─► Sender.send ─► a transport ─► PendingCall.finish
                         ▲              └───────► PendingCall.failed ─► a pause ─┐
                         └───────────────────────────────────────────────────────┘

Each write in flight needs a session, which the cluster has to store. So only `IN_FLIGHT_MAX` writes
are in flight, and the others queue. A queued call's timeout restarts whenever a call ahead of it is
answered: a long backlog only delays it, but an outage fails it. Reads have a queue of their own.
Blocking commands bypass the queues, since they could hold their places forever. No timer watches
them either: their deadline is checked only after an attempt has failed.

Each attempt must end in the call's `finish` or `failed`, or its session is never released. `finish`
releases the session and the place among those in flight, and answers the caller. `set` only answers
the caller. The first answer stands, so a `finish` after a timeout just cleans up.

Only one thread at a time works on a call's attempts. Its timeout may strike in any thread.
"""

import threading
from collections import OrderedDict
from math import inf
from typing import Any, Final, Protocol

from pyraft_fast._calling.operation import Operation
from pyraft_fast._calling.timers import LoopClock
from pyraft_fast.errors import TryAgain, Unavailable
from pyraft_fast.future import Future

IN_FLIGHT_MAX: Final = 1000  # writes in flight, and as many reads
# A connection writes to its socket once it has gathered this many calls. If it waited for all of a
# burst, the node would idle while the program makes them, and the program while the node runs them.
GATHERED_MAX: Final = 16
# The longest delay of a timer. Timers are never cancelled, so a long one would keep its sender and
# the timer thread alive well after the last call.
ARMED_SECONDS_MAX: Final = 1.0
# The least pause between two scans for timeouts, per call: 10,000 calls are scanned every 0.1 s.
SCAN_SECONDS: Final = 0.00001


class CallTransport(Protocol):
    """The connection on which a call's attempt is in flight."""

    def interest_changed(self, call: PendingCall) -> None:
        """The caller of a blocking command has paused, resumed or abandoned it."""

    def wait_for(self, call: PendingCall, timeout: float | None) -> float | None:
        """Let the thread that waits for `call` read the socket. Returns the rest of `timeout`."""


class PendingCall(Future):
    """The answer to a command that may need several attempts."""

    __slots__ = ("_is_late", "_is_sent", "_sender", "number", "operation", "queue", "transport")

    def __init__(self, sender: Sender, operation: Operation, target: int = 0) -> None:
        Future.__init__(self, operation.words, target)
        self.operation = operation
        self.transport: CallTransport | None = None  # set while an attempt is in flight
        self.number = 0  # the id of the current attempt on its connection
        self.queue: SendQueue | None = None  # where the call waits, or holds a place
        self._sender = sender

        # `_is_sent` is True while an attempt is in flight, and `_is_late` once time is up.
        self._is_sent = self._is_late = False

    # For transports

    def may_send(self) -> bool:
        """Mark an attempt as sent, or end the call and return False if it is late or cancelled."""
        # `time_out` may run in another thread. Each of us sets its own flag before it reads the
        # other's, so a call is never both sent and reported as "did not happen".
        self._is_sent = True
        operation = self.operation
        if self._is_late:
            self.finish(operation.timed_out())
        elif self.is_abandoned:
            self.finish(operation.given_up("was cancelled"))
        else:
            return True
        return False

    def failed(
        self, error: BaseException, is_lost: bool = False, has_no_node: bool = False
    ) -> None:
        """Schedule a retry, or end the call, as `Operation.failed` decides from these arguments."""
        sender = self._sender

        # The operation must record any doubt before we clear `_is_sent`. Otherwise `time_out`, in
        # another thread, could report a lost write as "did not happen".
        outcome = self.operation.failed(error, sender.clock.time(), is_lost, has_no_node)
        self.transport = None
        self._is_sent = False
        if isinstance(outcome, BaseException):
            # If the attempt ran in this process, `_source` is its future, which knows where the
            # program has raised the error.
            self._take_traceback(self._source)
            self.finish(outcome)
        else:
            sender.send_later(self, outcome)

    def finish(self, value: Any) -> None:
        """End the attempts, and give the caller this answer or error."""
        self.transport = None
        self.operation.end()
        self._sender.ended(self, value)
        self.set(value)

    def deadline(self) -> float:
        """When the call times out, unless its queue moves before that."""
        queue = self.queue
        if queue is not None and self in queue.waiting:
            return self.operation.deadline_after(queue.answered_at)
        return self.operation.deadline

    def time_out(self) -> None:
        """Tell the caller that its time is up.

        Only a queued call ends here. Any other keeps its session and its place until its attempt
        returns or its retry is due. The cluster remembers only the latest number of a session, so
        we do not lend the session to another write while this attempt may still be answered.
        """
        self._is_late = True
        operation, queue = self.operation, self.queue
        if queue is not None and queue.withdraw(self):
            self.queue = None
            others = "writes" if operation.kind.is_write else "reads"
            why = f"too many {others} were ahead of it"
            self.finish(TryAgain(f"{operation.name} did not happen: {why}"))
        else:
            self.set(operation.timed_out(self._is_sent))

    # As a future

    def abandon(self) -> None:
        """Give up the answer, so that a blocking command stops waiting on the node."""
        Future.abandon(self)
        self._tell_transport()

    def _pause_changed(self) -> None:
        Future._pause_changed(self)
        self._tell_transport()

    def _tell_transport(self) -> None:
        transport = self.transport
        if transport is not None and self.operation.kind.waits:
            transport.interest_changed(self)

    def _wait(self, timeout: float | None, left: float | None = None) -> None:
        """Block for the answer, on behalf of `Future.get`.

        The connection may first use this thread to read its socket. The base class then waits only
        for the time that is `left`, and needs `timeout` for its error message.
        """
        transport = self.transport
        Future._wait(
            self, timeout, None if transport is None else transport.wait_for(self, timeout)
        )


class SendQueue:
    """A first-come, first-served semaphore for calls in flight. Any thread may use it."""

    def __init__(self) -> None:
        self.waiting: OrderedDict[PendingCall, None] = OrderedDict()
        self.answered_at = -inf  # when the queue last moved because a call got its answer
        self._lock = threading.RLock()  # a signal handler may make a call
        self._free_places = IN_FLIGHT_MAX

    def enter(self, call: PendingCall) -> bool:
        """Give a call a place. Returns False if it has to wait."""
        with self._lock:
            if self._free_places > 0:
                self._free_places -= 1
                return True
            self.waiting[call] = None
            return False

    def withdraw(self, call: PendingCall) -> bool:
        """Take a call out of the queue. Returns False if it has a place already."""
        with self._lock:
            is_waiting = call in self.waiting
            self.waiting.pop(call, None)
            return is_waiting

    def release(self) -> PendingCall | None:
        """Free a place, and return the call that gets it."""
        with self._lock:
            if not self.waiting:
                self._free_places += 1
                return None
            call = next(iter(self.waiting))

            # The call's timeout counts from the queue's last answer. `PendingCall.deadline` allows
            # for that only while the call is in `waiting`. So we store the later deadline before we
            # remove the call, or another thread could time it out in between.
            call.operation.extend_deadline_from(self.answered_at)
            del self.waiting[call]
            return call


class Sender:
    """The calls of one program or client. A subclass knows how to `send` an attempt."""

    def __init__(self, clock: LoopClock) -> None:
        self.clock = clock
        self.calls: dict[PendingCall, None] = {}  # all that have not ended
        self._watched: dict[PendingCall, None] = {}  # the calls whose deadlines we watch
        self._armed_at = inf  # when the timer fires next
        self._writes = SendQueue()
        self._reads = SendQueue()

    def send(self, call: PendingCall) -> None:
        """Make an attempt, which ends with the call's `finish` or `failed`."""
        raise NotImplementedError

    def send_later(self, call: PendingCall, seconds: float) -> None:
        """Make the next attempt after a pause."""
        self.clock.call_later(seconds, lambda: self.send(call))

    def admit(self, call: PendingCall) -> bool:
        """Take a new call. Returns False if it has to queue; `send` then gets it in its turn."""
        self.calls[call] = None
        operation = call.operation
        if operation.kind.waits:
            return True

        # A plain call has no timeout, so we watch it only if it has to wait in the queue. If it
        # gets a deadline later, for a takeover, `Operation.failed` checks that between attempts.
        queue = call.queue = self._writes if operation.kind.is_write else self._reads
        has_place = queue.enter(call)
        if not (has_place and operation.is_plain):
            self._watch_deadline(call)
        return has_place

    def ended(self, call: PendingCall, value: Any) -> None:
        """Forget a call, and give its place to the next one."""
        self.calls.pop(call, None)
        self._watched.pop(call, None)
        queue, call.queue = call.queue, None
        if queue is None:
            return

        # A call that failed because the cluster is unavailable does not count as progress.
        if queue.waiting and not isinstance(value, Unavailable):
            queue.answered_at = self.clock.time()
        following = queue.release()
        if following is not None:
            # Sending it right here could recurse through the whole queue, if calls end at once.
            self.send_later(following, 0.0)

    def _watch_deadline(self, call: PendingCall) -> None:
        """Let a call time out at its deadline, even in the middle of an attempt."""
        # Add the call before reading `_armed_at`. `_expire` resets that before it lists the calls,
        # so either it sees this call, or we see that a timer is needed.
        self._watched[call] = None
        if call not in self.calls:  # another thread has taken it from the queue, and ended it
            self._watched.pop(call, None)

        deadline = call.deadline()
        if deadline < self._armed_at:
            self._arm(deadline)

    def _arm(self, deadline: float) -> None:
        """Set the timer. One serves all calls, since few of them ever reach their deadline."""
        now = self.clock.time()
        armed_at = self._armed_at = min(deadline, now + ARMED_SECONDS_MAX)
        self.clock.call_later(armed_at - now, lambda: self._expire(armed_at))

    def _expire(self, armed_at: float) -> None:
        """Time out the overdue calls, and set the timer for the earliest of the others."""
        if armed_at != self._armed_at:  # a timer for an earlier deadline has replaced this one
            return

        self._armed_at = earliest = inf
        now = max(self.clock.time(), armed_at)  # an event loop may fire a little early
        calls = list(self._watched)
        for call in calls:
            deadline = call.deadline()
            if deadline > now:
                earliest = min(earliest, deadline)
            else:
                self._watched.pop(call, None)
                call.time_out()

        if earliest < self._armed_at:
            self._arm(max(earliest, now + SCAN_SECONDS * len(calls)))
