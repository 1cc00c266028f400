"""The rules for retries: what to send, when to try again, and what to tell the caller.

An `Operation` is one command and its attempts. Its driver calls `envelope` before each attempt,
`failed` after one that fails, and `end` when it is over. A write has the same RAFT.ONCE number on
every attempt, so it takes effect once. Other commands are sent as they are, and may run twice
unless their kind has `may_repeat=False`.

TRYAGAIN, CLUSTERDOWN and LOADING mean that an attempt had no effect. After UNCERTAIN or a lost
connection, the write is *in doubt*, and sending it again reveals its outcome.

Two deadlines
-------------
With a timeout of 20 s, the caller waits for 20 s, but the envelope's deadline is after 15 s. From
then on, the cluster refuses the write with TOOLATE unless it has happened. That leaves 5 s in which
a retry can get a definite answer.

A plain call has no timeout, and its first answer is normally final. But if the process with its
node is gone, it is retried for a few seconds, while another worker takes the node over.

Probes
------
    attempt 1    the connection is lost
    attempt 2    OOM

That error may be the write's stored answer. But a full node also refuses a write without looking at
its session, so attempt 1 may have succeeded. The next attempt is therefore a *probe*: the same
write with the deadline 0, which cannot run. It gets the stored answer if there is one. Otherwise
attempt 1 may still be on its way, and the attempts go on.

Nothing here does I/O or reads a clock. Callers pass `now`, in seconds of a monotonic clock.
"""

import random
import zlib
from collections.abc import Sequence
from math import inf
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyraft_fast._calling.failures import OURS
from pyraft_fast._calling.sessions import ClientSession, ClusterClock, Sessions
from pyraft_fast._commands.envelope import PROBE_MS, make_envelope
from pyraft_fast.errors import (
    SURELY_NOT,
    ClusterDown,
    Forgotten,
    RaftException,
    TooLate,
    Uncertain,
)

if TYPE_CHECKING:  # a NamedTuple would resolve a lazy import
    from pyraft_fast.machines._classes.method import Method

TIMEOUT_SECONDS: Final = 30.0  # per command, including retries
# A client leaves a node that is silent for this long. A healthy one replies within half of it.
SILENCE_SECONDS: Final = 5.0
# How long a plain call waits for another worker to take over the node. It is less than the default
# timeout of `Answer.get`, so that the caller gets our error, which says if the write may have run.
TAKEOVER_SECONDS_MAX: Final = 8.0
# The envelope's deadline for a plain write. It is long, so that a busy cluster only delays it.
PLAIN_WRITE_SECONDS: Final = 600.0
# For any other write, the envelope's deadline comes after this fraction of the timeout.
WRITE_TIMEOUT_FRACTION: Final = 0.75
PAUSE_SECONDS: Final = 0.02  # backoff once all members have failed; doubles each time
PAUSE_SECONDS_MAX: Final = 0.5
# The longest pause while no process has the node. It is short, since a check sends no request.
TAKEOVER_PAUSE_SECONDS: Final = 0.05
# A probe that gets one of these has not found a stored answer. Forgotten means that the cluster has
# discarded it.
NOT_STORED: Final = (TooLate, Forgotten)


class CommandKind(NamedTuple):
    """The properties of a command that decide how it is sent."""

    is_write: bool = False
    is_read: bool = False  # if neither, it may have effects but gets no envelope, like CONFIG SET
    waits: bool = False  # it may block indefinitely
    key_at: int = 0  # the position of its first key, or 0 if that is not fixed
    may_repeat: bool = True  # it may be retried even if an earlier attempt may have run
    method: Method | None = None  # if it is a call to a machine
    module: str = ""  # where that machine is defined


READ: Final = CommandKind(is_read=True)


def kind_of(machine: type, method: Method) -> CommandKind:
    """How a machine's command is sent."""
    is_write = method.is_write
    return CommandKind(is_write, not is_write, method.waits, 0, True, method, machine.__module__)


class Operation:
    """One command and its attempts. `seconds` is its timeout, or None for a plain call."""

    __slots__ = (
        "_command_hash",
        "_is_in_doubt",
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
        self.tries = 0  # the number of failed attempts
        self._seconds = TAKEOVER_SECONDS_MAX if seconds is None else seconds
        self._sessions = sessions
        self._session: ClientSession | None = None
        self._command_hash = 0
        self._made_at = now
        self._sent_at = now
        self._is_in_doubt = False  # an attempt may have taken effect
        self._is_probe_due = False  # attempts are probes until one gets a definite reply
        self._is_probe_sent = False  # the attempt in flight is a probe
        self._last_error: BaseException | None = None

    def hash_as(self, packed: bytes, name: bytes = b"") -> None:
        """Take a write's hash from its encoded words, before the first attempt.

        The node would otherwise have to encode them again. It only compares the hashes of a write's
        attempts with each other, so any encoding will do. Pass the `name` if `packed` lacks it.
        """
        self._command_hash = zlib.crc32(packed, zlib.crc32(name)) or 1

    def envelope(self, now: float) -> list[Any]:
        """The words that go before the command in an attempt that is sent now.

        A write keeps its first deadline. A blocking one gets a new one for each attempt, since it
        may rightly have waited beyond the old one.
        """
        self._sent_at = now
        if not self.kind.is_write:
            return []

        session = self._session
        if session is None:
            session = self._session = self._sessions.take()
        if self._is_probe_due:
            self._is_probe_sent = True
            return make_envelope(session.name, session.number, PROBE_MS, self._command_hash)

        # The deadline is fixed by our clock, and then converted to the cluster's. These steps are
        # separate because `_is_too_late_by_mistake` may ask for a new conversion alone.
        if self.kind.waits or not session.until:
            if self.is_plain:
                session.until = now + PLAIN_WRITE_SECONDS
            else:
                session.until = now + WRITE_TIMEOUT_FRACTION * (self.deadline - now)
        if self.kind.waits or not session.until_ms:
            session.until_ms = self.clock.time_ms(session.until)
        return make_envelope(session.name, session.number, session.until_ms, self._command_hash)

    def left(self, now: float) -> float:
        """Seconds until the timeout. It is never 0, which would make a socket non-blocking."""
        return max(0.001, self.deadline - now)

    def restart_timeout(self, now: float) -> None:
        """Restart the timeout. The time that a command blocks on a healthy node does not count."""
        self.deadline = now + self._seconds

    def deadline_after(self, moment: float) -> float:
        """Return when a queued command times out, if its queue last moved at `moment`.

        This limit applies to plain calls too.
        """
        return max(self._made_at, moment) + self._seconds

    def extend_deadline_from(self, moment: float) -> None:
        """Allow a full timeout from `moment` on, unless the deadline is later already."""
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
            self._is_in_doubt = True
        if self._is_in_doubt and not self.kind.may_repeat:
            return error

        # The probe has found no answer, so go back to sending the real write. That is safe even
        # after Forgotten: the write keeps its number, which the cluster never runs twice.
        if was_probe and type(error) in NOT_STORED:
            self._is_probe_due = False
            return self._next_attempt(now, has_no_node)

        # A plain call has no deadline, and is retried only if it gets one here: when its node is
        # moving to another worker, or after a mistaken TOOLATE.
        is_too_late = self._is_too_late_by_mistake(error, now)
        if (has_no_node or is_too_late) and self.deadline == inf:
            self.restart_timeout(now)
        if self.deadline == inf:
            return self._explained(error)

        # An error that no retry would cure is final, unless it may hide an earlier success. A
        # probe's error that gets this far counts as the write's stored answer, and is final too.
        if not (is_too_late or self._is_transient(error)):
            if was_probe or not self._stays_in_doubt(error):
                return self._explained(error)
            self._is_probe_due = True

        if self._was_blocked(now):
            self.restart_timeout(now)
        self._last_error = error
        return self._next_attempt(now, has_no_node)

    def _stays_in_doubt(self, error: BaseException) -> bool:
        """Whether an earlier attempt may have taken effect, whatever this error says."""
        # The cluster has looked at the session before it sends these, so a probe would learn
        # nothing more. Forgotten is itself an Uncertain, and tells the caller of the doubt.
        if type(error) in (TooLate, Forgotten):
            return False
        return self._is_in_doubt and self.kind.is_write

    def _next_attempt(self, now: float, has_no_node: bool) -> float | RaftException:
        """Count a failure. Return the pause before the next attempt, or an error if time is up."""
        self.tries += 1
        pause = self._pause()
        if has_no_node:
            pause = min(pause, TAKEOVER_PAUSE_SECONDS)
        return pause if now + pause < self.deadline else self.timed_out()

    def _is_transient(self, error: BaseException) -> bool:
        """Whether another attempt may fare better."""
        if not isinstance(error, RaftException):
            return isinstance(error, OSError)

        # Uncertain must match exactly: its subclass Forgotten says that the answer is gone for
        # good. OURS has the library's codes, so a program's subclass of TryAgain is retried only if
        # it has no code of its own.
        return type(error) is Uncertain or (isinstance(error, SURELY_NOT) and error.code in OURS)

    def _is_too_late_by_mistake(self, error: BaseException, now: float) -> bool:
        """Whether the error is a TOOLATE although the caller still has time.

        The write then gets a new deadline. That is safe, because TOOLATE proves that the earlier
        attempts have not taken effect, and no longer can.
        """
        if type(error) is not TooLate:
            return False
        if self.kind.waits:  # It has merely been blocked beyond its envelope's deadline.
            return True
        if self._session is None or now >= self._session.until:
            return False

        # By our clock, the deadline has not passed, so our estimate of the cluster's clock is
        # behind. That can happen at the read level "local", where an idle node reports an old
        # time. Take a new sample.
        self._session.until_ms = 0
        self.clock.forget()
        return True

    def _was_blocked(self, now: float) -> bool:
        """Whether a blocking command's attempt lasted so long that it must have been waiting.

        We reset `_sent_at`, or each later failure to connect would restart the timeout again.
        """
        sent_at, self._sent_at = self._sent_at, inf
        return self.kind.waits and now - sent_at > SILENCE_SECONDS

    def _pause(self, member_count: int = 1) -> float:
        """Return 0 until each member has been tried, then an exponential backoff with jitter.

        A program has only its own node. A client's subclass passes the number of its members.
        """
        rounds = self.tries - member_count
        if rounds < 0:
            return 0.0

        # The exponent is limited only to keep the number from overflowing a float.
        longest = min(PAUSE_SECONDS_MAX, PAUSE_SECONDS * 2 ** min(rounds, 10))
        return float(longest * random.uniform(0.5, 1.0))

    # Errors for the caller

    def _explained(self, error: BaseException) -> BaseException:
        """Return a final error. TOOLATE hides the cause of the delay, so add the previous error."""
        if type(error) is not TooLate:
            return error
        text = f"{self.name}: {error}"
        if self._last_error is not None:
            text += f"; the attempt before it got: {self._last_error}"
        return TooLate(text)

    def timed_out(self, is_in_flight: bool = False) -> RaftException:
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
        """The command's name for messages, without the version in a name like `orders.add@2`."""
        return str(self.words[0]).partition("@")[0][:100] if self.words else "a command"

    def _may_have_happened(self, is_in_flight: bool = False) -> bool:
        return (self._is_in_doubt or is_in_flight) and not self.kind.is_read

    def _refusal(self, text: str) -> RaftException:
        """Build an "it did not happen" error, with the last error's class if it fits."""
        for kind in SURELY_NOT:
            if isinstance(self._last_error, kind):
                return kind(text)
        return ClusterDown(text)
