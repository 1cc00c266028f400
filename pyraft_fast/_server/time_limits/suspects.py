"""Remembers the calls that may have cost a node, and decides which calls need a trial.

    suspect   It was running when its node died, or lost the leadership. `kill -9` hits innocent
              calls too, so it is forgotten as soon as it has passed in a child.
    guilty    It has crashed that child too, or is *endless*: it has reached the time limit. Nodes
              tell each other of these every second and on each new link, so a restart loses none.

The same call gets trials for a day. For a shorter time, so do all calls of its command, because
callers often come back with other arguments. Timers that run the command count as its calls.

None of this is in the log, so nodes may know different suspects. This module does no I/O.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple

from pyraft_fast._base.serialization import convert, packb
from pyraft_fast._ipc.call_mark import RunningCall
from pyraft_fast._ipc.notes import NoteKind
from pyraft_fast._native._entry import unpackb
from pyraft_fast.errors import TryAgain

CALL_SECONDS: Final = 86_400.0  # for which a call is remembered
SUSPECTS_MAX: Final = 100  # with more, the oldest is forgotten

# For how long the other calls of the same command get trials too. After a quick crash, a number of
# them must also pass within the longer time, or a rare command would go untested.
SUSPECT_COMMAND_SECONDS: Final = 10.0
GUILTY_COMMAND_SECONDS: Final = 600.0
SUSPECT_COMMAND_CALLS: Final = 100

QUICK_MS_MAX: Final = 500  # a suspect that had run for longer is *slow*, and otherwise *quick*
QUICK_LIMIT_SECONDS: Final = 5.0  # for the trial of a quick suspect
ENDLESS_LIMIT_SECONDS: Final = 1.0  # for the trials of a command after one call was endless
REPORT_SECONDS_MAX: Final = 1.0  # an older report is out of date, since one comes every 0.1 s
TIMER_FOR: Final = "the timer for "  # begins the command of a call that a timer makes


class CallId(NamedTuple):
    """Identifies a call on every node, and in each of its attempts."""

    command: str
    checksum: int  # of its arguments

    @classmethod
    def of(cls, call: RunningCall) -> CallId:
        """The id of a call that a mark names."""
        return cls(call.command, call.checksum)


def stuck_error(command: str, nid: str) -> TryAgain:
    """The error for a call in which another node is stuck."""
    return TryAgain(
        f"'{command}' was not executed: node {nid} has been running the same call for seconds. If "
        "it never ends, restart that node with kill -9"
    )


def _runs_same_write(command: str, other: str) -> bool:
    return command.removeprefix(TIMER_FOR) == other.removeprefix(TIMER_FOR)


class TrialLimit(NamedTuple):
    """How long a call may run in a child, and whether it fails if it takes longer.

    A child has no other threads, so a write that waits for a thread pool hangs only there. If a
    call was quick on its node and takes too long in the child, that proves nothing. `is_final` is
    then False, and the node runs the call after all.
    """

    seconds: float
    is_final: bool


@dataclass
class Suspect:
    """The evidence against one call, which was recorded at `since` on the monotonic clock."""

    since: float
    is_guilty: bool = False
    is_endless: bool = False  # it has reached the time limit
    is_slow: bool = False
    trials_left: int = 0  # the calls of its command that have yet to pass
    nid: str = ""  # the node that is still running it, as far as we know
    term: int = -1  # in which that node began; the call is harmless until the next one

    def covers_command(self, now: float) -> bool:
        """Whether the other calls of its command still need trials because of it."""
        is_long = self.is_guilty or self.trials_left > 0
        return now < self.since + (GUILTY_COMMAND_SECONDS if is_long else SUSPECT_COMMAND_SECONDS)


class Suspects:
    """The suspect and guilty calls that this node knows. `term` returns the current Raft term."""

    def __init__(self, monotonic: Callable[[], float], term: Callable[[], int]) -> None:
        self._monotonic = monotonic
        self._term = term
        self.known: dict[CallId, Suspect] = {}

    def report(self, nid: str, call: RunningCall) -> None:
        """Take note of what a node is running, or was running when it died."""
        # A node runs one call at a time, so the call that it reported before has ended or is this
        # one.
        self._forget(lambda _, suspect: suspect.nid == nid)
        call_id = CallId.of(call)
        known = self.known.get(call_id)
        if not call.command or (known is not None and known.is_guilty):
            return

        if call.ran_ms >= call.limit_ms:
            self.convict(call_id, is_endless=True)
            return

        suspect = Suspect(self._monotonic(), is_slow=call.ran_ms > QUICK_MS_MAX)
        if not call.has_crashed:
            suspect.nid = nid
            suspect.term = call.term
        elif not suspect.is_slow:
            suspect.trials_left = SUSPECT_COMMAND_CALLS
        self._add(call_id, suspect)

    def convict(self, call_id: CallId, is_endless: bool, age_seconds: float = 0.0) -> None:
        """Record a verdict, unless a newer one is known."""
        known = self.known.get(call_id)
        since = self._monotonic() - age_seconds

        # A note gives a verdict's age, without the time that the note took. Without this margin,
        # nodes that repeat a verdict to each other would keep making it younger.
        if known is None or not known.is_guilty or since > known.since + SUSPECT_COMMAND_SECONDS:
            self._add(call_id, Suspect(since, is_guilty=True, is_endless=is_endless, is_slow=True))

    def acquit(self, call_id: CallId) -> None:
        """Record that a call has passed its trial. A guilty one stays on the list all the same."""
        for suspect in self._of_command(call_id.command).values():
            suspect.trials_left -= 1
        self._forget(lambda other, suspect: other == call_id and not suspect.is_guilty)

    def acquit_command(self, command: str) -> None:
        """Trust a command whose calls cannot be tested in a child."""
        same = self._of_command(command)
        self._forget(lambda other, suspect: other in same and not suspect.is_guilty)

    def _of_command(self, command: str) -> dict[CallId, Suspect]:
        return {
            call_id: suspect
            for call_id, suspect in self.known.items()
            if _runs_same_write(call_id.command, command)
        }

    def limit_of(self, call_id: CallId, seconds_max: float) -> TrialLimit | None:
        """The limit for a call's test in a child, or None if it needs no test."""
        now = self._monotonic()
        term = self._term()
        reasons = [
            suspect
            for other, suspect in self._of_command(call_id.command).items()
            if suspect.term < term and (other == call_id or suspect.covers_command(now))
        ]
        if not reasons:
            return None

        if any(suspect.is_endless and suspect.covers_command(now) for suspect in reasons):
            return TrialLimit(ENDLESS_LIMIT_SECONDS, is_final=True)
        if seconds_max <= QUICK_LIMIT_SECONDS or any(suspect.is_slow for suspect in reasons):
            return TrialLimit(seconds_max, is_final=True)
        return TrialLimit(QUICK_LIMIT_SECONDS, is_final=False)

    def is_endless(self, call_id: CallId) -> bool:
        """Whether this very call has lately reached its limit."""
        suspect = self.known.get(call_id)
        return bool(suspect and suspect.is_endless and suspect.covers_command(self._monotonic()))

    def guilty_commands(self) -> list[str]:
        """The commands whose calls are all tested first."""
        now, known = self._monotonic(), [*self.known.items()]  # any thread may ask
        return sorted(
            {
                call.command
                for call, suspect in known
                if suspect.is_guilty and suspect.covers_command(now)
            }
        )

    def slow_call_on(self, nid: str) -> str:
        """The command that a node has been running for a while, according to its last report."""
        now = self._monotonic()
        known = [*self.known.items()]
        for (command, _), suspect in known:
            is_recent = now - suspect.since < REPORT_SECONDS_MAX
            if nid and suspect.nid == nid and suspect.is_slow and is_recent:
                return command
        return ""

    def node_stuck_in(self, call_id: CallId) -> str:
        """The node that has been running this very call for a while in this term, or ""."""
        suspect = self.known.get(call_id)
        if suspect is None or not suspect.is_slow or suspect.term < self._term():
            return ""
        return suspect.nid if self._monotonic() - suspect.since < 3 * REPORT_SECONDS_MAX else ""

    def last_verdict(self) -> tuple[CallId, Suspect] | None:
        """The guilty call that has failed most recently."""
        guilty = [pair for pair in self.known.items() if pair[1].is_guilty]
        return max(guilty, key=lambda pair: pair[1].since, default=None)

    def note(self) -> bytes | None:
        """Forget what is too old, and encode the verdicts for other nodes, if there are any."""
        now = self._monotonic()
        self._forget(lambda _, suspect: now - suspect.since > CALL_SECONDS)
        verdicts = [
            [*call_id, suspect.is_endless, now - suspect.since]
            for call_id, suspect in self.known.items()
            if suspect.is_guilty
        ]
        return packb([*NoteKind.VERDICTS, verdicts]) if verdicts else None

    def receive(self, nid: str, note: bytes) -> None:
        """Adopt another node's verdicts. Raises ProtocolError."""
        (verdicts,) = convert(
            unpackb(note)[2:3], tuple[list[tuple[str, int, bool, float]]], "a note on calls"
        )
        for command, checksum, is_endless, age_seconds in verdicts:
            self.convict(CallId(command, checksum), is_endless, age_seconds)

    def _add(self, call_id: CallId, suspect: Suspect) -> None:
        self.known[call_id] = suspect
        if len(self.known) > SUSPECTS_MAX:
            del self.known[min(self.known, key=lambda other: self.known[other].since)]

    def _forget(self, is_over: Callable[[CallId, Suspect], bool]) -> None:
        self.known = {
            call: suspect for call, suspect in self.known.items() if not is_over(call, suspect)
        }
