"""How answers reach a test: futures that advance the clock, and a client's view of a value.

Nothing in a test cluster runs in the background, so waiting for an ordinary future would hang. A
`Reply` runs the cluster instead. Suppose a command waits up to 60 s for a job, and none comes:

    reply.get()    returns at once, with the simulated clock a minute later
    await reply    takes 60 real seconds, since another task might still add a job

A test also gets the very object that a handler returns, while a real client gets only what Redis'
protocol, RESP, can carry. `as_received` and `warn_if_unsendable` keep a test from relying on an
answer that no client would get.
"""

import asyncio
import math
import re
import warnings
from collections.abc import Generator, Sequence
from types import SimpleNamespace
from typing import Any, Final, Protocol

from pyraft_fast._calling.answers import decode_resp
from pyraft_fast._calling.failures import OURS, failure_of
from pyraft_fast._commands.blocking import PendingRead
from pyraft_fast._native._resp import encode
from pyraft_fast._server.clients.features.waiters import Waiter
from pyraft_fast.errors import ReplyError
from pyraft_fast.future import Future

# The encoder does not raise for an unknown type. It writes an error reply with this text.
UNSENDABLE: Final = re.compile(rb"returned an? (\w+), which has no RESP form")


def as_received(command: object, answer: object) -> Any:
    """Return an answer as a RESP3 client would read it. Raises CommandError if none could."""
    # The 3 is the protocol's version. The encoder needs the command's name for its error message.
    received = decode_resp(encode(answer, 3, SimpleNamespace(name=command)))
    if isinstance(received, ReplyError):
        raise failure_of(received, OURS)  # the exception for the reply's error code
    return received


def warn_if_unsendable(command: object, answer: object) -> None:
    """Warn if a real client would get an error for this answer."""
    if match := UNSENDABLE.search(encode(answer, 3)):
        warnings.warn(
            f"{command} answers with a {match[1].decode()}, so a real client would get an error "
            "after it has run; return numbers, strings, lists and dicts",
            stacklevel=3,
        )


def blocked_until(waiter: object) -> float | None:
    """When a command's wait for a change times out, or None unless this is a blocked `Waiter`."""
    # Its `wait` is set once the command has found nothing, and `is_trying` while the command is
    # running again. The timeout counts from `born`, when the command arrived.
    if not isinstance(waiter, Waiter) or waiter.wait is None or waiter.is_trying:
        return None
    return math.inf if waiter.wait.seconds is None else waiter.born + waiter.wait.seconds


class SimulatedTime(Protocol):
    """The part of a cluster that a reply uses."""

    def wait_for(self, future: Reply, seconds: float | None) -> bool:
        """Advance the clock until there is an answer, and return True.

        Raises NoAnswer if that would take more than `seconds` of simulated time.

        If the command blocks without a timeout of its own, the result depends on the thread.
        Outside the test's thread it is False, and the caller must wait in real time for the test to
        write. The test's own thread would hang, so it gets an error once no timer is left.
        """

    def run_until_blocked(self, future: Reply) -> float:
        """Advance the clock until a command is answered or blocks.

        Returns the seconds until it times out, or infinity if it is answered or has no timeout.
        """

    def settle(self) -> None:
        """Run whatever is due now."""


class Reply(PendingRead):
    """A future whose `get` and `await` run the test cluster until there is an answer.

    Its base class is a future whose blocked read can be cancelled, as `node.until` requires.
    """

    __slots__ = ("_time",)

    def __init__(self, time: SimulatedTime, words: Sequence[Any], target: int = 0) -> None:
        super().__init__("")  # the name only serves to fill `cmd`, which we replace
        self.cmd = words
        self.worker_offset = target
        self._time = time

    @classmethod
    def following(cls, time: SimulatedTime, source: Future) -> Reply:
        """A reply that gets the answer of another future."""
        reply = cls(time, source.cmd, source.worker_offset)
        reply.follow(source, lambda value: value)
        return reply

    def blocked_until(self) -> float | None:
        """Return when the command's wait for a change times out, in seconds of the timeline.

        That is infinity if it has no timeout, and None if the command is not blocked.
        """
        # Each future in the chain follows another. For a blocked command, the last is a `Waiter`.
        source: Future = self
        while source._source is not None:
            source = source._source
        return blocked_until(source)

    def done(self) -> bool:
        """Whether the answer is there.

        A blocked command is paused when its caller stops waiting, so that it takes no item that
        nobody would receive. Asking again resumes it, and we run the cluster to let it try again.
        """
        if self.is_paused:
            self._unpause()
            self._time.settle()
        return self._done

    def get(self, timeout: float | None = None) -> Any:
        """Return the answer or raise its error, after up to `timeout` simulated seconds.

        There is one case in which `timeout` is real time: the caller is not in the test's thread,
        and the command blocks without a timeout of its own. See `SimulatedTime.wait_for`.
        """
        try:
            if self.done() or self._time.wait_for(self, timeout):
                timeout = 0  # the answer is there, since `wait_for` raises on a timeout
        except BaseException:
            self._give_up()  # pauses the command
            raise
        return super().get(timeout)

    def __await__(self) -> Generator[Any, None, Any]:
        """Wait for the answer, and let other tasks run while the command is blocked.

        One of them may be about to make the write that it waits for. So we do not jump to the
        command's timeout, as `get` does, until that many real seconds have passed.
        """
        timer = None
        if not self.done() and (seconds := self._time.run_until_blocked(self)) < math.inf:
            timer = asyncio.get_running_loop().call_later(seconds, self._time.wait_for, self, None)
        try:
            return (yield from super().__await__())
        finally:
            if timer is not None:
                timer.cancel()


class NextChange(Reply):
    """The future that a reader of the change feed waits for."""

    __slots__ = ()

    def blocked_until(self) -> float | None:
        """Return infinity, since only a change ends this wait."""
        return math.inf
