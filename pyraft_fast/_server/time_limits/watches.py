"""Shows the watchdog's thread which command is running, and lets it interrupt only that one.

There is a `Watch` for each kind of command: machines' writes, machines' reads, and plain handlers.
They are separate because kinds can nest, as when a handler calls a machine's read.

The hard case is a command that ends just as it is interrupted. The exception would then strike in
the node's own code. Taking a lock for every command would be slow, so each side first sets its own
field, and then looks at the other's:

    watchdog, under the lock             the command's thread
    sets `is_interrupting`               clears `command`
    if `command` is set, interrupts      if `is_interrupting` is set, calls `disarm`

At least one of them sees the other. `disarm` waits for the lock, and catches the exception.
"""

import sys
import traceback
from collections.abc import Callable, Iterable
from threading import Lock, get_ident
from types import FrameType
from typing import Any, Final

from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.os_threads import raise_pending_interruption
from pyraft_fast._ipc.system import System
from pyraft_fast._native._system import interrupt
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.time_limits.leader_watch import BUSY
from pyraft_fast._store import ttl_pause
from pyraft_fast._store.computed import Executor, Interrupted, NamedRead
from pyraft_fast.errors import CommandError

BUSY_SECONDS: Final = 0.25  # between the notes during a slow write
LIBRARIES: Final = ("site-packages", "dist-packages", f"python3.{sys.version_info.minor}/")


class Watch:
    """Shared by the thread that runs a command and the watchdog, which acts only under `lock`."""

    def __init__(self) -> None:
        # The name is empty between commands.
        self.command = ""
        self.thread = 0
        self.lock = Lock()
        self.is_interrupting = False
        # Counting commands is cheaper than reading a clock. The watchdog notes when it first saw
        # each number, so it acts up to two ticks late.
        self._serial = 0
        self._seen_serial = 0
        self._seen_at = 0.0

    def sample(self, now: float) -> tuple[str, float]:
        """The running command, or "", and the seconds that it has taken."""
        command = self.command
        if self._serial != self._seen_serial:
            self._seen_serial = self._serial
            self._seen_at = now
        return command, now - self._seen_at

    def interrupt(self) -> None:
        """Raise Interrupted in the sampled command, unless it has ended."""
        # This comes first, so that a command which ends now waits in `disarm`.
        self.is_interrupting = True
        if self.command and self._serial == self._seen_serial:
            interrupt(self.thread, Interrupted)
        else:
            self.is_interrupting = False

    def disarm(self) -> bool:
        """End the command, in its thread, and use up an interruption that has not struck yet.

        Returns whether one was sent. It may still strike in here, and then this must be repeated.
        """
        self.command = ""
        with self.lock:
            try:  # noqa: SIM105 - it would strike while `suppress` is being created
                raise_pending_interruption()
            except Interrupted:
                pass
            was_sent = self.is_interrupting
            self.is_interrupting = False
        return was_sent


class HandlerWatch(Watch):
    """The plain handlers in the thread that creates it. The keyspace names and counts them."""

    def __init__(self, host: Host) -> None:
        Watch.__init__(self)
        self.thread = get_ident()
        self._tracker = host.store.tracker

    def sample(self, now: float) -> tuple[str, float]:
        """Like `Watch.sample`, with the handler that the keyspace says is running."""
        self.command = self._tracker.handler or ""
        self._serial = self._tracker.handler_calls
        return Watch.sample(self, now)


class ReadWatch(Watch):
    """The machine's read that holds the data lock, in whichever thread it runs.

    `is_replicated` tells whether that read is part of a handler's write.
    """

    def __init__(
        self, settings: Settings, executor: Executor, is_replicated: Callable[[], bool]
    ) -> None:
        Watch.__init__(self)
        self._settings = settings
        self._executor = executor
        self._is_replicated = is_replicated

    def run(self, run: NamedRead, words: list[Any]) -> Any:
        """Call `run.read(words)`. Raises CommandError if that reaches the time limit."""
        if self.command:  # inside another read
            return run.read(words)
        try:
            return self._run_armed(run, words)
        except Interrupted as interruption:
            self.disarm()  # it may have struck while the read cleaned up
            line = program_line(traceback.walk_tb(interruption.__traceback__))
        error = CommandError(
            f"{run.name} was interrupted after {self._settings.read_seconds_max} s{line}; make it "
            "shorter, run it on a snapshot, or raise --read-timeout"
        )
        self._executor.abort(error)
        raise error

    def _run_armed(self, run: NamedRead, words: list[Any]) -> Any:
        self._serial += 1
        self.thread = get_ident()
        self.command = run.name
        try:
            answer = run.read(words)
        finally:
            self.command = ""
            was_interrupted = self.is_interrupting and self.disarm()
        if was_interrupted:  # a bare `except:` has swallowed it, so the answer may lack something
            raise Interrupted
        return answer

    def interrupt(self) -> None:
        """Spare a read that every node runs, since all of them must get the same answer."""
        if not self._is_replicated():
            Watch.interrupt(self)


class WriteWatch(Watch):
    """The writes of machines. The calls of one time slice, from `begin` to `end`, share a limit.

    A slice starts no call after its first 0.1 s, so each call gets nearly the whole limit.
    `on_slow` is called in the serving thread after a slow slice, to restart this node's timeouts.
    """

    def __init__(self, host: Host, link: Link, system: System, on_slow: Callable[[], None]) -> None:
        Watch.__init__(self)
        # While a write ignores its interruption, this says why the node is of no use.
        self.hung = ""
        # This has items once any `Leases` table has had a TTL.
        self._leases = host.store.databases.enter(ttl_pause.TABLES).data
        self._link = link
        self._acquire = self.lock.acquire
        self._release = self.lock.release
        self._monotonic = system.monotonic
        self._on_slow = on_slow
        self._began = 0.0
        self._reported_until = 0.0

        # Other nodes wait for the writes in the pipeline, but not for a dry run.
        self._is_in_pipeline = False

    def begin(self, is_in_pipeline: bool, is_resumed: bool, now: float) -> None:
        """Start a time slice.

        If it `is_resumed`, it continues a batch, whose delay adds up. So many calls of 0.1 s are
        reported like one slow call.
        """
        self.thread = get_ident()
        self._began = now
        if not is_resumed:
            self._reported_until = now
        # This needs no lock, because the watchdog acts on the times only after this line.
        self._is_in_pipeline = is_in_pipeline

    def call_began(self, command: str) -> None:
        """From now on, the watchdog may interrupt this thread."""
        self.command = command

    def call_ended(self) -> None:
        """If `is_interrupting` is set after this, the caller must also `disarm`."""
        self.command = ""

    def declare_hung(self, reason: str) -> None:
        """Make the node's liveness probe fail until the call returns."""
        self.hung = reason

    def end(self) -> float:
        """End the slice, and report any delay that the watchdog has not. Returns the time."""
        now = self._monotonic()
        self._acquire()  # quicker than `with`
        try:
            is_slow = self.report_delay(now) or now - self._began >= BUSY_SECONDS
            # The link belongs to the loop again, so the watchdog must report nothing more.
            self._is_in_pipeline = False
            self.hung = ""
        finally:
            self._release()
        if is_slow:
            self._on_slow()
        return now

    def sample(self, now: float) -> tuple[str, float]:
        """The running write, or "", and the seconds since its time slice began."""
        return self.command, now - self._began

    def report_delay(self, now: float) -> bool:
        """Send BUSY if writes have been held up for another 0.25 s. Returns whether it was sent.

        Other nodes then neither take over nor time out. The items of `Leases` tables, such as
        locks, are extended by the same time through the log, because their renewals have to wait.
        """
        waited = now - self._reported_until
        if not self._is_in_pipeline or waited < BUSY_SECONDS:
            return False
        self._reported_until = now
        self._link.send_note("", BUSY)
        if self._leases:
            self._link.propose_control([ttl_pause.EXTEND, int(waited * 1000)])
        return True


def program_line(frames: Iterable[tuple[FrameType, int]]) -> str:
    """Name the innermost line of the program, as in ", at shop.py:12". Frames go inwards."""
    in_program = ""
    # An installed program looks like a library. Its line is the last one, unless that is ours.
    in_library = ""
    for frame, line in frames:
        path = frame.f_code.co_filename
        if str(frame.f_globals.get("__name__")).startswith("pyraft_fast."):
            in_library = ""
        elif any(part in path for part in LIBRARIES):
            in_library = f", at {path}:{line}"
        else:
            in_program = f", at {path}:{line}"
    return in_program or in_library
