"""Holds back a node's output until a majority confirms the data behind it.

Suppose a handler stores 80 in entry 50 on this node, and 99 on the others. A repair will discard
the 80, so no client may hear of it: neither in the handler's reply, nor in a read or a message. Any
later command may depend on it, whatever its keys. So all output waits until entry 50 is confirmed.

Output leaves in order. If it is not confirmed in time, its recipient gets UNCERTAIN instead.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any, Final, Protocol

from pyraft_fast._server.bounds import ANSWER_SECONDS
from pyraft_fast.errors import ClusterDown, Loading, Uncertain

UNCONFIRMED: Final = (
    "no majority confirmed in time that it has the same data; the command may have been executed"
)
REPLACED: Final = (
    "a snapshot install came before a majority had confirmed the reply; the command may have been "
    "executed"
)
OUTAGES: Final = (ClusterDown, Loading, Uncertain)  # these replies say nothing about the data


class ReplyRecipient(Protocol):
    """The recipient of a held reply. It must limit how much it leaves with the holder."""

    def release(self, answer: Any) -> None:
        """Send the reply."""

    def drop_replies(self, error: Uncertain) -> None:
        """The reply will never be sent."""


class HeldReplies:
    """The queue of a node's held replies, oldest first. Loop thread only.

    It calls `ask` when output begins to wait for an entry.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, ask: Callable[[], None]) -> None:
        self._time = loop.time
        self._ask = ask
        self._show: Callable[[HeldReplies | None], None] = lambda holder: None
        self.is_active = False  # all output must go through `hold`
        self._due = 0  # the entry that new output has to wait for
        self._asked = 0  # `_due` at the last call of `ask`
        # Each is (the entry that it waits for, since when, its recipient, the reply).
        self._held: deque[tuple[int, float, ReplyRecipient, Any]] = deque()
        self._released_at = float("-inf")  # the loop's time when a reply was last confirmed

    def attach(self, show: Callable[[HeldReplies | None], None]) -> None:
        """Have `show` called with this object when it becomes active, and with None afterwards."""
        self._show = show

    @property
    def idle(self) -> bool:
        """Whether nothing is on hold."""
        return not self._held

    def waited_seconds(self, now: float) -> float:
        """How long the oldest reply has been on hold."""
        return now - self._held[0][1] if self._held else 0.0

    def require(self, index: int) -> None:
        """Hold all output from now on, until entry `index` is confirmed."""
        self._due = index
        if not self.is_active:
            self.is_active = True
            self._show(self)

    def hold(self, receiver: ReplyRecipient, answer: object) -> None:
        """Take over a reply."""
        self._held.append((self._due, self._time(), receiver, answer))
        if self._asked != self._due:
            self._asked = self._due
            self._ask()

    def confirm(self, index: int) -> None:
        """Send the replies that wait for an entry up to `index`."""
        held = self._held
        if held and held[0][0] <= index:
            self._released_at = self._time()
        # A recipient may produce more output meanwhile, which must not overtake the rest.
        while held and held[0][0] <= index:
            _, _, receiver, answer = held.popleft()
            receiver.release(answer)
        if self.is_active and self._due <= index:
            self.is_active = False
            self._show(None)

    def sweep(self, now: float) -> None:
        """Drop the replies that have waited too long.

        Nothing is dropped within ANSWER_SECONDS of a confirmation. The other nodes are then making
        progress, and may only be slow.
        """
        if now < self._released_at + ANSWER_SECONDS:
            return
        while self.waited_seconds(now) >= ANSWER_SECONDS:
            self._drop_first(UNCONFIRMED)

    def drop(self, reason: str = UNCONFIRMED) -> None:
        """Drop all held replies, and tell their recipients that the outcome is unknown."""
        while self._held:
            self._drop_first(reason)

    def _drop_first(self, reason: str) -> None:
        self._held.popleft()[2].drop_replies(Uncertain(reason))
