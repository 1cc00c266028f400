"""Calls inside a node's program that outlast a failover: `node.retrying(5)[Orders].add(...)`.

They follow the client's rules, with the node as the only member and no connection. A write goes
through RAFT.ONCE, so it can be sent again after UNCERTAIN and still takes effect once.
"""

from __future__ import annotations

import os
import threading
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, Protocol, TypeVar

from pyraft_fast._limits import ANSWER_BYTES_MAX
from pyraft_fast._native._resp import ReplyParser
from pyraft_fast.client._failures import OURS, failure_of
from pyraft_fast.client._rules import (
    SILENCE_SECONDS,
    UNDER_WAY_MAX,
    ClusterState,
    CommandKind,
    Operation,
)
from pyraft_fast.client._timers import LoopClock, Timers
from pyraft_fast.client._typed import kind_of
from pyraft_fast.errors import (
    SURELY_NOT,
    ConfigError,
    RaftException,
    ReplyError,
    TooLate,
    TryAgain,
    Uncertain,
)
from pyraft_fast.future import Future
from pyraft_fast.machines._calls import Calls, Waiting
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._machines import Machines
from pyraft_fast.protocol._failures import Failure

M = TypeVar("M", bound=Machine)
MEASURED_SECONDS: Final = 60.0  # how long a measurement of the cluster's clock is used
TIMEOUT_SECONDS_MAX: Final = 24 * 3600.0  # RAFT.ONCE takes no later deadline
MEMBER: Final = "127.0.0.1:1"  # the rules need an address; nothing connects to it


class RetrierHost(Protocol):
    """The parts of a node that a retrier uses."""

    @property
    def nid(self) -> str:
        """Its id."""

    @property
    def engine(self) -> Any:
        """Has `submit(words)`, which returns a future, and `in_handler()`."""

    @property
    def machines(self) -> Machines:
        """Its machines."""

    @property
    def shutdown_flag(self) -> bool:
        """Whether it has been told to stop."""


class RetryingCalls:
    """A node's machines, for calls that are retried until `timeout` seconds have passed."""

    def __init__(
        self,
        find: Callable[[type[Any]], object],
        ask: Callable[[float, list[Any]], Future],
        timeout: float,
    ) -> None:
        if not (isinstance(timeout, (int, float)) and 0 < timeout <= TIMEOUT_SECONDS_MAX):
            raise ConfigError(
                f"a timeout is more than 0 and at most {TIMEOUT_SECONDS_MAX:g} seconds, "
                f"not {timeout!r}"
            )
        self._find = find  # raises if there is no such machine
        self._ask = partial(ask, timeout)

    def __getitem__(self, machine: type[M]) -> type[M]:
        """The commands of a machine: `await node.retrying(5)[Orders].add("a", "pen", 3)`."""
        self._find(machine)
        return Calls(machine, self._ask)  # type: ignore[return-value]

    @property
    def sync(self) -> Waiting:
        """Blocking calls: `node.retrying(5).sync[Orders].add("a", "pen", 3)`."""
        return Waiting(self._find, self._ask)


class Retrier:
    """The sessions and timers of one node's retried calls. Any thread may use it."""

    def __init__(self, node: RetrierHost, clock: LoopClock | None = None) -> None:
        self.node = node
        self._given_clock = clock
        self._start_anew()

    def _start_anew(self) -> None:
        """A forked process must not share its parent's sessions, and lacks its threads."""
        self.cluster = ClusterState(MEMBER)
        self.clock: LoopClock = self._given_clock or Timers()
        self.measured_until = float("-inf")
        self._lock = threading.Lock()
        self._places = UNDER_WAY_MAX  # every write in flight needs a session
        self._queue: deque[Retry] = deque()
        self._pid = os.getpid()

    def ask(self, timeout: float, words: list[Any]) -> Future:
        """Call a machine's command, and retry it for `timeout` seconds."""
        if self._pid != os.getpid():
            self._start_anew()
        newest = self.node.machines.versions.lineages[words[0].partition(".")[0]].newest
        method = newest.methods[words[0]]
        kind = kind_of(newest.shape.kind, method)
        if method.is_write and self.node.engine.in_handler():
            refused: Future = self.node.engine.submit(words)  # a later attempt would pass
            return refused
        retry = Retry(self, words, kind, timeout)
        if _needs_place(kind):
            with self._lock:
                if not self._places:
                    self._queue.append(retry)
                    return retry
                self._places -= 1
        retry.begin()
        return retry

    def ended(self, kind: CommandKind) -> None:
        """Give the place of a finished call to the next one."""
        if _needs_place(kind):
            with self._lock:
                if not self._queue:
                    self._places += 1
                    return
                retry = self._queue.popleft()
            self.clock.call_later(0, retry.begin)


def _needs_place(kind: CommandKind) -> bool:
    return kind.is_write and not kind.waits


class Retry(Future):
    """One call and its attempts, which follow one another. Only its timeout comes in between."""

    __slots__ = (
        "_began",
        "_is_late",
        "_is_sent",
        "_kind",
        "_operation",
        "_retrier",
        "_seconds",
        "_timer",
    )  # fmt: skip

    def __init__(
        self, retrier: Retrier, words: list[Any], kind: CommandKind, seconds: float
    ) -> None:
        super().__init__(words)
        self._retrier = retrier
        self._kind = kind
        self._seconds = seconds
        self._operation: Operation | None = None
        self._is_sent = self._is_late = False
        self._began = retrier.clock.time()
        self._timer = retrier.clock.call_later(seconds, self._time_out)

    def begin(self) -> None:
        """Make the first attempt."""
        cluster = self._retrier.cluster
        self._operation = Operation(cluster, self.cmd, self._kind, self._began, self._seconds)
        self._try(self._operation)
        if self._source is not None:
            self.giver = self._source.giver

    def _try(self, operation: Operation) -> None:
        retrier = self._retrier
        now = retrier.clock.time()
        if self.is_abandoned:
            self._end(operation, operation.failure("was cancelled"))
        elif operation.kind.is_write and retrier.measured_until <= now < operation.deadline:
            self._send(["RAFT.CLOCK"], partial(self._measured, operation, now))
        else:
            self._send_command(operation)

    def _send_command(self, operation: Operation) -> None:
        now = self._retrier.clock.time()
        self._is_sent = True  # before looking at `_is_late`; `_time_out` does the reverse
        if now >= operation.deadline or (self._is_late and not operation.kind.waits):
            self._end(operation, self._timed_out(operation))
        else:
            self._send(operation.words(now), partial(self._answered, operation, now))

    def _send(self, words: Sequence[Any], then: Callable[[Future], None]) -> None:
        attempt = self._retrier.node.engine.submit(words)
        self.depend_on(attempt)
        attempt.add_done_callback(then)

    def _measured(self, operation: Operation, sent: float, attempt: Future) -> None:
        retrier = self._retrier
        if isinstance(attempt.value, BaseException):
            self._failed(operation, attempt.value)
            return
        now = retrier.clock.time()
        retrier.cluster.sample_clock(attempt.value, sent, now)
        retrier.measured_until = now + MEASURED_SECONDS
        self._try(operation)

    def _answered(self, operation: Operation, sent: float, attempt: Future) -> None:
        now = self._retrier.clock.time()
        # It was blocked, as it asked to be.
        if operation.kind.waits and now - sent > SILENCE_SECONDS:
            operation.goes_on(now)
        value = attempt.value
        if operation.kind.is_write:
            try:
                value = answer_of(value, operation.kind.module)
            except Exception as error:  # or the caller would never get an answer
                value = error
        if isinstance(value, BaseException):
            self._failed(operation, value)
        else:
            self._end(operation, value)

    def _failed(self, operation: Operation, error: BaseException) -> None:
        retrier = self._retrier
        now, member = retrier.clock.time(), retrier.cluster.current
        if isinstance(error, TooLate) and operation.is_early(now):
            retrier.measured_until = float("-inf")  # local reads may show an old time
            error = TryAgain(str(error))
        elif (name := operation.kind.pinned) and str(error).startswith(f"unknown command '{name}'"):
            error = TryAgain(str(error))  # the node belongs to a worker with another release
        if not (isinstance(error, RaftException) and _is_passing(error, operation.kind)):
            self._take_traceback(self._source)
            self._end(operation, operation.explained(error))
            return
        try:
            pause = operation.took(ReplyError(error.wire()), member, now)
        except RaftException:
            self._end(operation, self._timed_out(operation))
            return
        if retrier.node.shutdown_flag:
            self._end(operation, operation.failure(f"ended because node {retrier.node.nid} stops"))
            return
        self._is_sent = False
        retrier.clock.call_later(pause or 0, partial(self._try, operation))

    def _time_out(self) -> None:
        self._is_late = True
        operation = self._operation
        if operation is None:
            self.set(TryAgain(f"{self.cmd[0]} did not happen: too many writes were ahead of it"))
        # A blocked call has its own timeout, and may be taking a job.
        elif not operation.kind.waits:
            self.set(self._timed_out(operation, self._is_sent))

    def _timed_out(self, operation: Operation, is_in_flight: bool = False) -> RaftException:
        return operation.failure(f"got no answer within {self._seconds:g} s", is_in_flight)

    def _end(self, operation: Operation, value: Any) -> None:
        self._timer.cancel()
        operation.end()
        self._retrier.ended(operation.kind)
        self.set(value)


def _is_passing(error: RaftException, kind: CommandKind) -> bool:
    """Whether the client's rules would retry after this error."""
    if type(error) is Uncertain or (isinstance(error, SURELY_NOT) and error.code in OURS):
        return True
    return kind.waits and isinstance(error, TooLate)


def answer_of(reply: Any, module: str = "") -> Any:
    """Decode what RAFT.ONCE returns inside the process. An error is returned, not raised."""
    if type(reply) is not dict or reply.keys() != {"bypass"}:
        return reply
    return decode_reply(reply["bypass"], module)


def decode_reply(raw: bytes, module: str = "") -> Any:
    """Decode a reply in RESP3. An error is returned, not raised."""
    if isinstance(raw, Failure) and (raw.error is not None or raw.details):
        return failure_of(ReplyError(raw.details), OURS, module) if raw.error is None else raw.error
    parser = ReplyParser(text=True, line_bytes_max=ANSWER_BYTES_MAX)
    parser.feed(raw)
    (value,) = parser.take()
    return failure_of(value, OURS, module) if isinstance(value, ReplyError) else value
