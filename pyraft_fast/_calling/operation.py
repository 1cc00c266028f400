"""The rules for retries, which every way of calling follows.

An `Operation` is one command and its attempts. A write is wrapped in RAFT.ONCE with the same number
on every attempt, so it takes effect once. Other commands are sent as they are, and may run twice.

TRYAGAIN, CLUSTERDOWN and LOADING mean that an attempt had no effect. After UNCERTAIN or a lost
connection, sending the write again reveals its outcome. A write may take effect only in the first
part of its timeout, which leaves its caller time to learn that a late one was refused.

An error that follows such a doubt may be the write's stored answer. But it may also come from a
node that has refused the repeat unseen, as a full one does. So the next attempt is a *probe*: the
same write with the deadline 0, which cannot run. It gets the stored answer if there is one.
Otherwise an earlier attempt may still be on its way, and the attempts go on.

A *plain* call has no timeout, and its first answer is final. Only if its node is gone, as when
another worker takes it over, is it retried for a few seconds.

Nothing here does I/O or reads a clock. Callers pass `now`, in seconds of a monotonic clock.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from math import inf
from typing import Any, Final, NamedTuple

from pyraft_fast._calling.failures import OURS
from pyraft_fast._calling.sessions import ClientSession, ClusterClock, Sessions
from pyraft_fast._commands.envelope import PROBE_MS, make_envelope
from pyraft_fast.errors import (
    SURELY_NOT,
    ClusterDown,
    Forgotten,
    NoPerm,
    OutOfMemory,
    RaftException,
    TooLate,
    Uncertain,
)
from pyraft_fast.machines._classes.shape import Method

TIMEOUT_SECONDS: Final = 30.0  # per command, including retries
SILENCE_SECONDS: Final = 5.0  # a healthy node replies within half of this
TAKEOVER_SECONDS_MAX: Final = 8.0  # that a plain call waits for a node; less than `Answer.get` does
PLAIN_WRITE_SECONDS: Final = 600.0  # in which it may take effect; a busy cluster only delays it
SHARE: Final = 0.75  # the part of its timeout in which any other write may take effect
PAUSE_SECONDS: Final = 0.02  # backoff once all members have failed; doubles each time
PAUSE_SECONDS_MAX: Final = 0.5
TAKEOVER_PAUSE_SECONDS: Final = 0.05  # looking for a node costs no request
# These replies to a probe are no stored answer. The last two come from release 0.7, which takes a
# probe for a write.
NOT_STORED: Final = (TooLate, Forgotten, OutOfMemory, NoPerm)


class CommandKind(NamedTuple):
    """The properties of a command that decide how it is sent."""

    is_write: bool = False
    is_read: bool = False  # if neither, the command is about the node itself
    waits: bool = False  # it may block indefinitely
    key_at: int = 0  # the position of its first key, if that is fixed
    may_repeat: bool = True  # even if an earlier attempt may have run
    method: Method | None = None  # if it is a call to a machine
    module: str = ""  # where that machine is defined


READ: Final = CommandKind(is_read=True)


def kind_of(machine: type, method: Method) -> CommandKind:
    """How a machine's command is sent."""
    is_write = method.is_write
    return CommandKind(is_write, not is_write, method.waits, 0, True, method, machine.__module__)


class Operation:
    """One command and its attempts, which follow one another. `seconds` is None if it is plain."""

    __slots__ = (
        "_has_doubts",
        "_is_probe_due",
        "_is_probe_sent",
        "_last_error",
        "_made_at",
        "_seconds",
        "_sent_at",
        "_session",
        "_sessions",
        "clock",
        "deadline",
        "is_plain",
        "kind",
        "tries",
        "words",
    )

    def __init__(
        self,
        sessions: Sessions,
        clock: ClusterClock,
        words: Sequence[Any],
        kind: CommandKind,
        now: float,
        seconds: float | None,
    ) -> None:
        self.words = words
        self.kind = kind
        self.clock = clock
        self.is_plain = seconds is None
        self.deadline = inf if seconds is None else now + seconds
        self.tries = 0  # that have failed
        self._seconds = TAKEOVER_SECONDS_MAX if seconds is None else seconds
        self._sessions = sessions
        self._session: ClientSession | None = None
        self._made_at = now
        self._sent_at = now
        self._has_doubts = False  # an attempt may have taken effect
        self._is_probe_due = False
        self._is_probe_sent = False
        self._last_error: BaseException | None = None

    def envelope(self, now: float) -> list[Any]:
        """The words that go before the command in an attempt that is sent now.

        A write keeps its first deadline, but a blocking one gets a new one.
        """
        self._sent_at = now
        if not self.kind.is_write:
            return []
        session = self._session
        if session is None:
            session = self._session = self._sessions.take()
        if self._is_probe_due:
            self._is_probe_sent = True
            return make_envelope(session.name, session.number, PROBE_MS)
        if self.kind.waits or not session.until:
            seconds = PLAIN_WRITE_SECONDS if self.is_plain else SHARE * (self.deadline - now)
            session.until = now + seconds
        if self.kind.waits or not session.until_ms:
            session.until_ms = self.clock.time_ms(session.until)
        return make_envelope(session.name, session.number, session.until_ms)

    def left(self, now: float) -> float:
        """Seconds until the timeout."""
        return max(0.001, self.deadline - now)

    def goes_on(self, now: float) -> None:
        """Begin the timeout anew. It does not run while a command is blocked on a healthy node."""
        self.deadline = now + self._seconds

    def deadline_after(self, moment: float) -> float:
        """When a queued command, even a plain one, gives up if no answer follows `moment`."""
        return max(self._made_at, moment) + self._seconds

    def count_from(self, moment: float) -> None:
        """Like `goes_on`, for a moment that may lie before the command was made."""
        self.deadline = max(self.deadline, moment + self._seconds)

    def end(self) -> None:
        """Release the command's session."""
        session, self._session = self._session, None
        if session is not None:
            self._sessions.give_back(session)

    # After an attempt has failed

    def failed(
        self, error: BaseException, now: float, is_lost: bool = False, has_no_node: bool = False
    ) -> float | BaseException:
        """Return the seconds to wait before the next attempt, or the error for the caller.

        `is_lost`: the attempt was sent, and got no answer. `has_no_node`: the worker that had the
        node has given it up.
        """
        was_probe, self._is_probe_sent = self._is_probe_sent, False
        if is_lost or type(error) is Uncertain:
            self._has_doubts = True
        if self._has_doubts and not self.kind.may_repeat:
            return error
        if was_probe and type(error) in NOT_STORED:
            self._is_probe_due = False
            return self._next_attempt(now, has_no_node)
        is_too_late = self._is_too_late_by_mistake(error, now)
        if (has_no_node or is_too_late) and self.deadline == inf:
            self.goes_on(now)
        if self.deadline == inf:
            return self._explained(error)
        if not (is_too_late or self._is_passing(error)):
            if was_probe or not self._leaves_doubts(error):
                return self._explained(error)
            self._is_probe_due = True
        if self._was_blocked(now):
            self.goes_on(now)
        self._last_error = error
        return self._next_attempt(now, has_no_node)

    def _leaves_doubts(self, error: BaseException) -> bool:
        """Whether an earlier attempt may have taken effect, whatever this error says."""
        if type(error) in (TooLate, Forgotten):  # the write's session was looked at
            return False
        return self._has_doubts and self.kind.is_write

    def _next_attempt(self, now: float, has_no_node: bool) -> float | RaftException:
        self.tries += 1
        pause = self._pause()
        if has_no_node:
            pause = min(pause, TAKEOVER_PAUSE_SECONDS)
        return pause if now + pause < self.deadline else self.timed_out()

    def _is_passing(self, error: BaseException) -> bool:
        """Whether another attempt may fare better. The program's own errors are final."""
        if not isinstance(error, RaftException):
            return isinstance(error, OSError)
        return type(error) is Uncertain or (isinstance(error, SURELY_NOT) and error.code in OURS)

    def _is_too_late_by_mistake(self, error: BaseException, now: float) -> bool:
        """Whether a write that got TOOLATE may have a new deadline. No earlier attempt can run."""
        if type(error) is not TooLate:
            return False
        if self.kind.waits:  # it was blocked for a day
            return True
        if self._session is None or now >= self._session.until:
            return False
        self._session.until_ms = 0
        self.clock.forget()  # on an idle node, a local read shows an old time
        return True

    def _was_blocked(self, now: float) -> bool:
        """Whether the attempt has waited because its command asked for that."""
        sent_at, self._sent_at = self._sent_at, inf
        return self.kind.waits and now - sent_at > SILENCE_SECONDS

    def _pause(self, member_count: int = 1) -> float:
        """The other members are tried at once. After that, the pauses grow."""
        rounds = self.tries - member_count
        if rounds < 0:
            return 0.0
        longest = min(PAUSE_SECONDS_MAX, PAUSE_SECONDS * 2 ** min(rounds, 10))
        return float(longest * random.uniform(0.5, 1.0))

    # Errors for the caller

    def _explained(self, error: BaseException) -> BaseException:
        """A final error. If the attempts have used up a write's time, it says what they got."""
        if type(error) is not TooLate:
            return error
        text = f"{self.name}: {error}"
        if self._last_error is not None:
            text += f"; the attempt before it got: {self._last_error}"
        return TooLate(text)

    def timed_out(self, is_in_flight: bool = False) -> RaftException:
        """The error when the time is up."""
        return self.given_up(f"got no answer within {self._seconds:g} s", is_in_flight)

    def given_up(self, why: str, is_in_flight: bool = False) -> RaftException:
        """An error whose class says whether the command may have happened."""
        last = self._last_error
        if self._may_have_happened(is_in_flight):
            remark = "" if last is None else f" (the last try: {last})"
            return Uncertain(f"{self.name} {why}: it may have happened{remark}")
        remark = "" if last is None else f" ({last})"
        return self._refusal(f"{self.name} {why}: it did not happen{remark}")

    @property
    def name(self) -> str:
        """The command, for messages."""
        return str(self.words[0]).partition("@")[0][:100] if self.words else "a command"

    def _may_have_happened(self, is_in_flight: bool = False) -> bool:
        return (self._has_doubts or is_in_flight) and not self.kind.is_read

    def _refusal(self, text: str) -> RaftException:
        for kind in SURELY_NOT:
            if isinstance(self._last_error, kind):
                return kind(text)
        return ClusterDown(text)
