"""Pending requests to the consensus process: membership changes, transfers and status."""

import asyncio
from collections.abc import Callable

from pyraft_fast import errors
from pyraft_fast._server.bounds import ANSWER_SECONDS
from pyraft_fast.errors import RaftException, Uncertain
from pyraft_fast.future import Future


def error_of(code: str, text: str) -> RaftException:
    """Convert an error code to an exception. Plain ERR usually concerns a membership change."""
    for kind in (errors.TryAgain, errors.ClusterDown, errors.Uncertain, errors.Loading):
        if kind.code == code:
            return kind(text)
    return errors.MembershipError(text)


class Requests:
    """Pending requests by id. Loop thread only."""

    def __init__(self, loop: asyncio.AbstractEventLoop, arm: Callable[[], None]) -> None:
        self._loop = loop
        self._arm = arm
        self._open: dict[int, tuple[Future, float]] = {}
        self._ids = 0

    @property
    def idle(self) -> bool:
        """Whether no request is pending."""
        return not self._open

    def add(self, future: Future) -> int:
        """Register a request, and return the id to send with it."""
        self._ids += 1
        self._open[self._ids] = (future, self._loop.time() + ANSWER_SECONDS)
        self._arm()
        return self._ids

    def done(self, request_id: int, value: object, code: str, text: str) -> None:
        """Complete a request, unless it has timed out."""
        future, _ = self._open.pop(request_id, (None, 0.0))
        if future is not None:
            future.set(error_of(code, text) if code else value)

    def drop(self) -> None:
        """Fail all requests, because the consensus process is gone."""
        dropped, self._open = self._open, {}
        for future, _ in dropped.values():
            future.set(Uncertain("the consensus process ended before it answered"))

    def sweep(self, now: float) -> None:
        """Fail overdue requests."""
        for request_id, (future, deadline) in list(self._open.items()):
            if deadline <= now:
                del self._open[request_id]
                future.set(Uncertain("no answer from the cluster in time; it may still happen"))
