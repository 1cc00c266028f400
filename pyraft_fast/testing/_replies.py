"""The futures of a test cluster. Waiting for one advances simulated time, so that no test hangs."""

from __future__ import annotations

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
from pyraft_fast._server.clients.waiters import Waiter
from pyraft_fast.errors import ReplyError
from pyraft_fast.future import Future

UNSENDABLE: Final = re.compile(rb"returned an? (\w+), which has no RESP form")


def as_received(command: object, answer: object) -> Any:
    """An answer after its way through RESP3. Raises CommandError if it cannot be sent."""
    received = decode_resp(encode(answer, 3, SimpleNamespace(name=command)))
    if isinstance(received, ReplyError):
        raise failure_of(received, OURS)
    return received


def warn_if_unsendable(command: object, answer: object) -> None:
    """A test gets any object that a handler returns, but a real client only its RESP form."""
    if match := UNSENDABLE.search(encode(answer, 3)):
        warnings.warn(
            f"{command} answers with a {match[1].decode()}, so a real client would get an error "
            "after it has run; return numbers, strings, lists and dicts",
            stacklevel=3,
        )
    elif _has_true_field(answer):
        warnings.warn(
            f"{command} answers with True inside a dict, which a real client would get as 'OK'; "
            "return raft.with_booleans(answer)",
            stacklevel=3,
        )


def _has_true_field(answer: object) -> bool:
    """True in a list does not count, since a transaction's answer has one for each OK."""
    unseen, seen = [answer], set()
    while unseen:
        value = unseen.pop()
        if id(value) in seen:
            continue
        seen.add(id(value))
        if isinstance(value, dict):
            if any(field is True for field in value.values()):
                return True
            unseen += value.values()
        elif isinstance(value, (list, tuple)):
            unseen += value
    return False


class Time(Protocol):
    """The part of a cluster that a reply uses."""

    def wait_for(self, future: Reply, seconds: float | None) -> bool:
        """Let time pass until there is an answer. Returns False if the caller must wait itself."""

    def run_until_blocked(self, future: Reply) -> float:
        """Let time pass until a command is answered or blocks. Returns how long it will block."""

    def settle(self) -> None:
        """Run whatever is due now."""


class Reply(PendingRead):
    """The answer to a command or a read."""

    __slots__ = ("_time",)

    def __init__(self, time: Time, words: Sequence[Any], target: int = 0) -> None:
        super().__init__("")
        self.cmd, self.worker_offset, self._time = words, target, time

    @classmethod
    def following(cls, time: Time, source: Future) -> Reply:
        """A reply that gets the answer of another future."""
        reply = cls(time, source.cmd, source.worker_offset)
        reply.follow(source, lambda value: value)
        return reply

    def blocked_until(self) -> float | None:
        """When its wait for a change times out, by the timeline; None if it is not blocked."""
        source: Future = self
        while source._source is not None:
            source = source._source
        if not isinstance(source, Waiter) or source.wait is None or source.is_trying:
            return None
        return math.inf if source.wait.seconds is None else source.born + source.wait.seconds

    def done(self) -> bool:
        """See `Future`."""
        if self.is_paused:
            self._unpause()
            self._time.settle()
        return self._done

    def get(self, timeout: float | None = None) -> Any:
        """See `Future`."""
        try:
            if self.done() or self._time.wait_for(self, timeout):
                timeout = 0
        except BaseException:
            self._give_up()
            raise
        return super().get(timeout)

    def __await__(self) -> Generator[Any, None, Any]:
        """Other tasks may still write, so a blocked command times out only after real seconds."""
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
        """See `Reply`."""
        return math.inf
