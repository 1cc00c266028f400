"""Holds back a node's output until a majority confirms the data behind it.

Suppose a handler stores 80 in entry 50 on this node, and 99 on the others. A repair will discard
the 80, so no client may hear of it: neither in the handler's reply, nor in a read or a message. Any
later command may depend on it, whatever its keys. So all output waits until entry 50 is confirmed.

Output leaves in order. Another node's confirmation can be late, as when that node is answering a
slow read. That is no outage, so output waits for up to HELD_SECONDS_MAX while a majority is alive.
Without one, it waits only as long as any command. A read then gets TRYAGAIN, and a write UNCERTAIN.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any, Final, Protocol

from pyraft_fast._server.bounds import ANSWER_SECONDS
from pyraft_fast.errors import ClusterDown, Loading, RaftException, TryAgain, Uncertain

HELD_SECONDS_MAX: Final = 30.0
ELECTION_SECONDS: Final = 1.0  # without a leader, before the majority counts as lost
UNCONFIRMED: Final = "no majority confirmed in time that it has the same data"
REPLACED: Final = "a snapshot install came before a majority had confirmed the reply"
OUTAGES: Final = (ClusterDown, Loading, Uncertain)  # these replies say nothing about the data


def unconfirmed_error(reason: str, is_read: bool) -> RaftException:
    """The error that takes the place of a held reply."""
    if is_read:
        return TryAgain(f"{reason}; send the read again")
    return Uncertain(f"{reason}; the command may have been executed")


class ReplyRecipient(Protocol):
    """The recipient of a held reply. It must limit how much it leaves with the holder."""

    def release(self, answer: Any) -> None:
        """Send the reply."""

    def refuse_held(self, answer: Any, reason: str) -> None:
        """The reply must never be sent. `reason` is for `unconfirmed_error`."""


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
        self._leaderless_at = float("inf")  # the loop's time when the node lost its leader

    def attach(self, show: Callable[[HeldReplies | None], None]) -> None:
        """Have `show` called with this object when it becomes active, and with None afterwards."""
        self._show = show

    def set_has_leader(self, has_leader: bool) -> None:
        """Take note of whether the node has a leader, which shows that a majority is alive."""
        self._leaderless_at = float("inf") if has_leader else min(self._leaderless_at, self._time())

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
        has_majority = now < self._leaderless_at + ELECTION_SECONDS
        while self.waited_seconds(now) >= (HELD_SECONDS_MAX if has_majority else ANSWER_SECONDS):
            self._drop_first(UNCONFIRMED)

    def drop(self, reason: str = UNCONFIRMED) -> None:
        """Have all held replies replaced with errors."""
        while self._held:
            self._drop_first(reason)

    def _drop_first(self, reason: str) -> None:
        _, _, receiver, answer = self._held.popleft()
        receiver.refuse_held(answer, reason)
