"""In digest mode `all`, holds back replies until a majority confirms the data behind them.

Each reply is tagged with the applied index at the time it was made. Replies are sent in order, once
a majority of voters agrees up to that index. A reply that is not confirmed in time may be wrong, so
its connection is closed instead. The client then cannot know whether its command has run.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any, Final, NamedTuple, Protocol

from pyraft_fast._base.limits import OUTPUT_BYTES_MAX
from pyraft_fast._server.bounds import ANSWER_SECONDS
from pyraft_fast.errors import Uncertain

UNCONFIRMED: Final = (
    "no majority confirmed in time that it has the same data (--digests all); the command may "
    "have been executed"
)


class ReplyRecipient(Protocol):
    """The recipient of a held reply."""

    def release(self, answer: Any) -> None:
        """Send the reply."""

    def drop_replies(self, error: Uncertain) -> None:
        """The reply will never be sent."""


class HeldReply(NamedTuple):
    """A reply that waits until a majority agrees up to the log index `due`."""

    due: int
    deadline: float
    receiver: ReplyRecipient
    answer: Any
    nbytes: int


class HeldReplies:
    """The queue of a node's held replies, oldest first. Loop thread only.

    `applied` returns this node's applied index, and `agreed` the index up to which a majority has
    the same data. `arm` starts the timer that calls `sweep`.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        applied: Callable[[], int],
        agreed: Callable[[], int],
        arm: Callable[[], None],
    ) -> None:
        self._loop = loop
        self._applied = applied
        self._agreed = agreed
        self._arm = arm
        self._held: deque[HeldReply] = deque()
        self._nbytes = 0
        self._released_at = float("-inf")  # the loop's time when a reply was last confirmed

    @property
    def idle(self) -> bool:
        """Whether nothing is on hold."""
        return not self._held

    def hold(self, receiver: ReplyRecipient, answer: object, nbytes: int = 0) -> bool:
        """Take over a reply, or return False if the caller may send it at once.

        If the queue is full, the reply is dropped and its recipient is told. That returns True too.
        """
        due = self._applied()
        if not self._held and self._agreed() >= due:
            return False
        if self._nbytes + nbytes > OUTPUT_BYTES_MAX:
            receiver.drop_replies(Uncertain(UNCONFIRMED))
            return True
        self._nbytes += nbytes
        deadline = self._loop.time() + ANSWER_SECONDS
        self._held.append(HeldReply(due, deadline, receiver, answer, nbytes))
        self._arm()
        return True

    def release(self) -> None:
        """Send the replies that are now confirmed."""
        held = self._held
        if not held:
            return
        agreed = self._agreed()
        while held and held[0].due <= agreed:
            first = held.popleft()
            self._nbytes -= first.nbytes
            self._released_at = self._loop.time()
            first.receiver.release(first.answer)

    def sweep(self, now: float) -> None:
        """Drop the replies that have waited too long.

        Nothing is dropped within ANSWER_SECONDS of a confirmation. The other nodes are then making
        progress, and may only be slow.
        """
        if now < self._released_at + ANSWER_SECONDS:
            return
        while self._held and self._held[0].deadline <= now:
            self._drop_first()

    def drop(self) -> None:
        """Drop all held replies, and tell their recipients that the outcome is unknown."""
        while self._held:
            self._drop_first()

    def _drop_first(self) -> None:
        first = self._held.popleft()
        self._nbytes -= first.nbytes
        first.receiver.drop_replies(Uncertain(UNCONFIRMED))
