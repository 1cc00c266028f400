"""Takes calls through their attempts from callbacks, so that a call costs no task and no timer.

    Sender.start ─► Sender.send ─► a transport ─► PendingCall.finish
                         ▲              └───────► PendingCall.failed ─► a pause ─┐
                         └───────────────────────────────────────────────────────┘

Only one thread at a time works on a call's attempts. Its timeout may strike in any thread.
"""

from __future__ import annotations

import threading
from collections import deque
from math import inf
from typing import Any, Final, Protocol

from pyraft_fast._calling.operation import Operation
from pyraft_fast._calling.timers import LoopClock
from pyraft_fast.errors import TryAgain, Unavailable
from pyraft_fast.future import Future

UNDER_WAY_MAX: Final = 1000  # calls in flight that need a place; further ones queue
# Calls that leave together. If all of a turn did, the node would idle while a program makes them,
# and the program while the node runs them.
GATHERED_MAX: Final = 16
ARMED_SECONDS_MAX: Final = 1.0  # so that no timer outlives the last call for long
SCAN_SECONDS: Final = 0.00001  # between two looks at the deadlines, for each call


class Carrier(Protocol):
    """The connection on which a call's attempt is in flight."""

    def interest_changed(self, call: PendingCall) -> None:
        """The caller of a blocking command has paused, resumed or abandoned it."""

    def wait_for(self, call: PendingCall, timeout: float | None) -> float | None:
        """A thread is about to block on a call, and may read for it. Returns the time left."""


class PendingCall(Future):
    """The answer to a command that may need several attempts."""

    __slots__ = (
        "_is_late", "_is_sent", "_sender", "carrier", "has_place", "is_queued", "number",
        "operation",
    )  # fmt: skip

    def __init__(self, sender: Sender, operation: Operation, offset: int = 0) -> None:
        Future.__init__(self, operation.words, offset)
        self.operation = operation
        self.carrier: Carrier | None = None
        self.number = 0  # by which the carrier knows it
        self.has_place = self.is_queued = False
        self._sender = sender
        self._is_sent = self._is_late = False

    # For transports

    def may_send(self) -> bool:
        """Ask this just before an attempt leaves. If it is False, the call has ended."""
        self._is_sent = True  # before looking at `_is_late`; `time_out` does the reverse
        operation = self.operation
        if self._is_late:
            self.finish(operation.timed_out())
        elif self.is_abandoned and (operation.tries or operation.kind.waits):
            self.finish(operation.given_up("was cancelled"))
        else:
            return True
        return False

    def failed(
        self, error: BaseException, is_lost: bool = False, has_no_node: bool = False
    ) -> None:
        """An attempt has failed, or could not be made; see `Operation.failed`."""
        sender = self._sender
        outcome = self.operation.failed(error, sender.clock.time(), is_lost, has_no_node)
        self.carrier, self._is_sent = None, False
        if isinstance(outcome, BaseException):
            self._take_traceback(self._source)
            self.finish(outcome)
        else:
            sender.send_later(self, outcome)

    def finish(self, value: Any) -> None:
        """End the attempts, and give the caller this answer or error."""
        self.carrier = None
        self.operation.end()
        self._sender.ended(self, value)
        self.set(value)

    def time_out(self) -> None:
        """Tell the caller that its time is up. An attempt in flight keeps its session."""
        self._is_late = True
        if self.is_queued:
            name = self.operation.name
            self.set(TryAgain(f"{name} did not happen: too many writes were ahead of it"))
        else:
            self.set(self.operation.timed_out(self._is_sent))

    # As a future

    def abandon(self) -> None:
        """See `Future`."""
        Future.abandon(self)
        self._tell_carrier()

    def _pause_changed(self) -> None:
        Future._pause_changed(self)
        self._tell_carrier()

    def _tell_carrier(self) -> None:
        carrier = self.carrier
        if carrier is not None and self.operation.kind.waits:
            carrier.interest_changed(self)

    def _wait(self, timeout: float | None, left: float | None = None) -> None:
        carrier = self.carrier
        Future._wait(self, timeout, None if carrier is None else carrier.wait_for(self, timeout))


class Sender:
    """The calls of one program or client. A subclass knows how to `send` an attempt."""

    def __init__(self, clock: LoopClock) -> None:
        self.clock = clock
        self.calls: dict[PendingCall, None] = {}  # all that have not ended
        self._limited: dict[PendingCall, None] = {}  # those that can time out in flight
        self._armed_at = inf
        self._lock = threading.Lock()
        self._places = UNDER_WAY_MAX
        self._queue: deque[PendingCall] = deque()
        self._answered_at = -inf  # when the queue last moved because a call got its answer

    def send(self, call: PendingCall) -> None:
        """Make an attempt, which ends with the call's `finish` or `failed`."""
        raise NotImplementedError

    def send_later(self, call: PendingCall, seconds: float) -> None:
        """Make the next attempt after a pause."""
        self.clock.call_later(seconds, lambda: self.send(call))

    def take_place(self, call: PendingCall) -> bool:
        """Count a call as under way. If there are too many, it is sent when its turn has come."""
        call.has_place = True
        with self._lock:
            if self._places:
                self._places -= 1
                return True
            call.is_queued = True
            self._queue.append(call)
        return False

    def ended(self, call: PendingCall, value: Any) -> None:
        """Forget a call, and give its place to the next one."""
        self.calls.pop(call, None)
        self._limited.pop(call, None)
        if not call.has_place:
            return
        with self._lock:
            if not self._queue:
                self._places += 1
                return
            following = self._queue.popleft()
        if not isinstance(value, Unavailable):
            self._answered_at = self.clock.time()
        self._extend(following)
        following.is_queued = False
        self._leave_queue(following)

    def _extend(self, call: PendingCall) -> None:
        """A queued call's timeout counts from the last answer ahead of it (law 6)."""
        call.operation.count_from(self._answered_at)

    def _leave_queue(self, call: PendingCall) -> None:
        self.send_later(call, 0.0)

    def limit(self, call: PendingCall) -> None:
        """Let a call time out at its deadline, even in the middle of an attempt."""
        self._limited[call] = None  # before looking at `_armed_at`; `_expire` does the reverse
        if call.operation.deadline < self._armed_at:
            self._arm(call.operation.deadline)

    def _arm(self, deadline: float) -> None:
        """One timer serves all calls, since nearly all are answered long before their deadline."""
        now = self.clock.time()
        armed_at = self._armed_at = min(deadline, now + ARMED_SECONDS_MAX)
        self.clock.call_later(armed_at - now, lambda: self._expire(armed_at))

    def _expire(self, armed_at: float) -> None:
        if armed_at != self._armed_at:  # an earlier timer has replaced this one
            return
        self._armed_at = earliest = inf
        now = max(self.clock.time(), armed_at)
        calls = list(self._limited)
        for call in calls:
            if call.is_queued:
                self._extend(call)
            if call.operation.deadline > now:
                earliest = min(earliest, call.operation.deadline)
            else:
                self._limited.pop(call, None)
                call.time_out()
        if earliest < self._armed_at:
            self._arm(max(earliest, now + SCAN_SECONDS * len(calls)))
