"""The thread that logs and interrupts commands while the program's code keeps a node busy.

Four times a second, it looks at a `Watch` for each kind of command. After a second, it logs the
command and the line that it is at. A `Policy` says what else happens to that kind.

To interrupt a command, it has Python raise `Interrupted` in the command's thread. That takes effect
only when the thread next runs Python code. A command that keeps the GIL stops the watchdog too. If
that is a write, the other nodes get no BUSY notes, and take over.

A command's time starts over when a debugger lets it go on.
"""

import sys
import threading
import traceback
from collections.abc import Callable
from typing import Final, NamedTuple

from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.os_threads import has_greenlets
from pyraft_fast._ipc.system import System
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.host import Host
from pyraft_fast._server.time_limits.watches import (
    HandlerWatch,
    ReadWatch,
    Watch,
    WriteWatch,
    program_line,
)

logger = get_logger(__name__)

TICK_SECONDS: Final = 0.25
SLOW_SECONDS: Final = 1.0
WARN_SECONDS: Final = 10.0  # between warnings about slow calls of one command
GRACE_SECONDS: Final = 0.5  # for an interrupted write to end
NO_LIMIT: Final = 0
# The module and function in which a debugger waits for its user. ipdb builds on pdb, and PyCharm
# and VS Code on pydevd.
DEBUGGER_WAITS: Final = {("pdb", "interaction"), ("pydevd", "do_wait_suspend")}


class Policy(NamedTuple):
    """How the watchdog treats one kind of command."""

    # The command is interrupted after this time.
    seconds_max: Callable[[Settings], int]
    # Other nodes wait for it. They hear that this one is busy, until it counts as hung.
    holds_up_cluster: bool
    warning: str


WRITE: Final = Policy(
    seconds_max=lambda settings: settings.write_seconds_max,
    holds_up_cluster=True,
    warning="{command} has run for {seconds:.0f} s{line}; all other writes of machines wait for it",
)
READ: Final = Policy(
    seconds_max=lambda settings: settings.read_seconds_max,
    holds_up_cluster=False,
    warning="{command} has run for {seconds:.0f} s{line}; all clients of this node wait for it",
)
HANDLER: Final = Policy(
    # Each node would stop a handler's write at another point, and be left with other data.
    seconds_max=lambda settings: NO_LIMIT,
    holds_up_cluster=False,
    warning=(
        "handler {command!r} has run for {seconds:.0f} s{line}, and all clients of this node wait "
        'for it. If it never ends, see "A handler never returns" in Troubleshooting'
    ),
)


class Watchdog:
    """The serving thread starts and stops it. Nodes on virtual time never start theirs."""

    def __init__(
        self,
        host: Host,
        settings: Settings,
        system: System,
        writes: WriteWatch,
        reads: ReadWatch,
        on_debugger: Callable[[], None],
    ) -> None:
        self.write_watch = writes
        self.read_watch = reads
        self._host = host
        self._settings = settings
        self._system = system
        self._warn_at: dict[tuple[Policy, str], float] = {}
        self._debugged_at = float("-inf")
        # Called in the watchdog's thread while a debugger holds a command.
        self._on_debugger = on_debugger
        self._stopped = threading.Event()
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        """Start watching, if another thread can run while a command does."""
        if has_greenlets():
            return
        watches = {
            WRITE: self.write_watch,
            READ: self.read_watch,
            HANDLER: HandlerWatch(self._host),
        }
        name = f"pyraft-watchdog-{self._host.nid}"
        thread = threading.Thread(target=self._run, args=(watches,), name=name, daemon=True)
        vars(thread)["pydev_do_not_trace"] = True  # or pydevd pauses it along with the command
        try:
            thread.start()
        except RuntimeError as error:
            self._host.log_warn(f"slow commands will not be logged or interrupted: {error}")
        else:
            self._thread = thread

    def stop(self) -> None:
        """End the thread."""
        if self._thread is not None:
            self._stopped.set()
            self._thread.join()

    def _run(self, watches: dict[Policy, Watch]) -> None:
        has_failed = False
        while not self._stopped.wait(TICK_SECONDS):
            for policy, watch in watches.items():
                try:
                    with watch.lock:
                        self._check(watch, policy)
                except Exception:  # all time limits would end with this thread
                    if not has_failed:
                        logger.exception("the watchdog of node %s missed a check", self._host.nid)
                    has_failed = True

    def _check(self, watch: Watch, policy: Policy) -> None:
        """Act on the command that one watch shows. The caller holds that watch's lock."""
        now = self._system.monotonic()
        command, seconds = watch.sample(now)
        if command and _is_in_debugger(watch):
            self._debugged_at = now
            self._on_debugger()
        seconds = min(seconds, now - self._debugged_at)
        seconds_max = policy.seconds_max(self._settings)

        # Ask the other nodes to wait for a slow write, but not for one that ignores its
        # interruption. Our silence then makes them take over.
        if policy.holds_up_cluster:
            if self.write_watch.hung:
                return
            if command and watch.is_interrupting and seconds >= seconds_max + GRACE_SECONDS:
                self._give_up(command, seconds)
                return
            self.write_watch.report_delay(now)

        if not command:
            return
        if seconds >= SLOW_SECONDS and now >= self._warn_at.get((policy, command), 0.0):
            self._warn_at[policy, command] = now + WARN_SECONDS
            line = _current_line(watch)
            self._host.log_warn(policy.warning.format(command=command, seconds=seconds, line=line))
        if seconds_max != NO_LIMIT and seconds >= seconds_max and not watch.is_interrupting:
            watch.interrupt()

    def _give_up(self, command: str, seconds: float) -> None:
        """Declare the node hung, because its write has not ended although it was interrupted."""
        line = _current_line(self.write_watch)
        self.write_watch.declare_hung(
            f"{command} has run for {seconds:.0f} s and cannot be interrupted{line}; "
            "restart this node"
        )
        self._host.log_error(self.write_watch.hung)


def _is_in_debugger(watch: Watch) -> bool:
    if not any(module in sys.modules for module, _ in DEBUGGER_WAITS):
        return False
    frame = sys._current_frames().get(watch.thread)
    while frame is not None:
        if (frame.f_globals.get("__name__"), frame.f_code.co_name) in DEBUGGER_WAITS:
            return True
        frame = frame.f_back
    return False


def _current_line(watch: Watch) -> str:
    frame = sys._current_frames().get(watch.thread)
    if frame is None:
        return ""
    return program_line(reversed([*traceback.walk_stack(frame)]))
