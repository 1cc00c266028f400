"""Keeps a client's retries from taking a bad read to one node after another.

A read runs on whichever node gets it, and a client that hears nothing tries the next. So while one
node has been stuck in a read for 3 s or more, the others refuse that very call with TRYAGAIN. If
the node has died in it, they first test the call in a forked child, and wait up to a second for
that.

Unlike with writes, other calls of the command go on, since that node may just have been frozen.
"""

from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any, Final, NamedTuple

from pyraft_fast._ipc.call_mark import RunningCall
from pyraft_fast._ipc.system import System
from pyraft_fast._server.time_limits.suspects import (
    ENDLESS_LIMIT_SECONDS,
    REPORT_SECONDS_MAX,
    CallId,
    Suspects,
    stuck_error,
)
from pyraft_fast.errors import CommandError

STUCK_READ_MS: Final = 3000  # less than a client waits before it tries the next node


class StuckRead(NamedTuple):
    """A read that its node is still running."""

    call_id: CallId
    report_due: float  # on the monotonic clock


class FatalRead(NamedTuple):
    """A read that was running when its node died."""

    call_id: CallId
    was_stuck: bool


class ReadSuspects:
    """The reads that hold up other nodes, or have ended them. `announce` sends the verdicts."""

    def __init__(self, suspects: Suspects, system: System, announce: Callable[[], None]) -> None:
        self._suspects = suspects
        self._system = system
        self._announce = announce
        # `CallSupervisor` holds on to these two, so they are only changed in place.
        self.stuck: dict[str, StuckRead] = {}  # by node
        self.fatal: dict[str, FatalRead] = {}

    def report(self, nid: str, call: RunningCall) -> None:
        """Take note of what a node is running, or was running when it died."""
        if call.command:
            self._note_silent_nodes()
        self.stuck.pop(nid, None)
        if not call.is_read:
            return
        call_id = CallId.of(call)
        is_stuck = call.ran_ms >= STUCK_READ_MS
        if call.has_crashed:
            self.fatal[nid] = FatalRead(call_id, is_stuck)
        elif is_stuck:
            self.stuck[nid] = StuckRead(call_id, self._system.monotonic() + REPORT_SECONDS_MAX)

    def _note_silent_nodes(self) -> None:
        """A node that was stuck in a read, and has not reported its end, was probably killed."""
        now = self._system.monotonic()
        for nid, read in list(self.stuck.items()):
            if read.report_due <= now:
                del self.stuck[nid]
                self.fatal[nid] = FatalRead(read.call_id, was_stuck=True)

    def check(self, call_id: CallId, read: Callable[[list[Any]], object], words: list[Any]) -> None:
        """Raise if another node is stuck in this call, or has died in it and a child fails too."""
        self._note_silent_nodes()
        for nid, stuck in self.stuck.items():
            if stuck.call_id == call_id:
                raise stuck_error(call_id.command, nid)

        victims = [nid for nid, fatal in self.fatal.items() if fatal.call_id == call_id]
        is_guilty = self._suspects.is_endless(call_id)
        if not (victims or is_guilty):
            return

        try:
            self._test(read, words)
            is_guilty = False
        except ChildProcessError as error:
            raise CommandError(f"{call_id.command} crashed its process ({error})") from None
        except TimeoutError:  # which proves nothing by itself
            # An innocent read may take more than a second too. It is guilty only if its first node
            # was stuck in it as well.
            if not is_guilty and any(self.fatal[nid].was_stuck for nid in victims):
                is_guilty = True
                self._suspects.convict(call_id, is_endless=True)
                self._announce()
        except OSError:
            pass  # there is no child, so we know no more than before

        # We do not get here after a crash, so such a call is tested again each time.
        for nid in victims:
            del self.fatal[nid]
        if is_guilty:
            raise CommandError(
                f"{call_id.command} did not finish within {ENDLESS_LIMIT_SECONDS:g} s, which is "
                "its limit for a while because the same call hung on another node"
            )

    def _test(self, read: Callable[[list[Any]], object], words: list[Any]) -> None:
        """Run a read in a child. Raises TimeoutError, ChildProcessError or another OSError."""

        def survive(words: list[Any]) -> bytes:
            with suppress(Exception):
                read(words)
            return b""

        with closing(self._system.start_sandbox(survive, [words], ENDLESS_LIMIT_SECONDS)) as child:
            child.start(0)
            if child.poll(ENDLESS_LIMIT_SECONDS) is None:
                raise TimeoutError
