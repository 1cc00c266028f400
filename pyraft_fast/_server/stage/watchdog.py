"""Acts for the serving thread while a machine's write keeps it busy.

    after 0.25 s   other nodes hear that this one is busy, so they neither take over nor time out;
                   leases get the time back, because their renewals have to wait
    after 1 s      the log names the call, and the line that it is at
    at the limit   the call is interrupted
    0.5 s later    if it still runs, as in `time.sleep`, this node counts as hung

A write that keeps the GIL stops this thread too. Other nodes then take over; see `takeover`.
"""

from __future__ import annotations

import contextlib
import sys
import threading
import traceback
from collections.abc import Callable, Iterable
from types import FrameType
from typing import Final

from pyraft_fast._commands.state import rules, ttl_pause
from pyraft_fast._commands.state.computed import Interrupted
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.system import System
from pyraft_fast._native._system import interrupt
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.stage.takeover import BUSY

BUSY_SECONDS: Final = 0.25  # between the notes during a slow write
SLOW_SECONDS: Final = 1.0
WARN_SECONDS: Final = 10.0  # between warnings about slow calls of one command
GRACE_SECONDS: Final = 0.5
REST_SECONDS: Final = 5.0  # without a write, before the thread ends
LIBRARIES: Final = ("site-packages", "dist-packages", f"python3.{sys.version_info.minor}/")


class Watchdog:
    """`on_slow` is called in the serving thread when writes have held it up."""

    def __init__(
        self, host: Host, settings: Settings, link: Link, system: System,
        on_slow: Callable[[], None],
    ) -> None:  # fmt: skip
        self._host, self._settings, self._link = host, settings, link
        self._system, self._on_slow = system, on_slow
        self.command = ""  # that runs in this process now
        self.is_interrupting = False  # that call; see `disarm`
        self.hung = ""  # why this node is of no use any more
        self._lock = threading.Lock()  # the thread acts only while the loop runs a write
        self._serving_thread = 0
        self._began = self._ended = 0.0
        self._told = 0.0  # up to when other nodes and leases know that writes are held up
        self._is_staged = self._has_leases = self._has_thread = False
        self._warn_at: dict[str, float] = {}

    def begin(self, is_staged: bool, goes_on: bool = False) -> None:
        """The loop begins to run calls. With `goes_on`, they are the rest of a slow batch."""
        store, now = self._host.store, self._system.monotonic()
        self._has_leases = store.level >= rules.EXTENDED_LEASES and ttl_pause.has_leases(
            store.databases
        )
        self._serving_thread, self._is_staged = threading.get_ident(), is_staged
        with self._lock:
            self._began, self._told = now, self._told if goes_on else now
            needs_thread, self._has_thread = not self._has_thread, True
        if needs_thread:
            with contextlib.suppress(RuntimeError):  # the interpreter is exiting
                self._system.start_ticker(self._tick, BUSY_SECONDS)

    def end(self) -> None:
        """The loop goes on with its other work."""
        now = self._system.monotonic()
        with self._lock:
            is_slow = self._tell(now) or now - self._began >= BUSY_SECONDS
            self._began, self._ended, self.hung = 0.0, now, ""
        if is_slow:
            self._on_slow()

    def disarm(self) -> None:
        """Call this after clearing `command`, if `is_interrupting`. It may raise Interrupted."""
        with self._lock:
            interrupt(self._serving_thread, None)
            self.is_interrupting = False

    def _tell(self, now: float) -> bool:
        """Say that writes have been held up since the last time, if that is long ago."""
        waited = now - self._told
        if waited < BUSY_SECONDS or not self._is_staged:
            return False
        self._told = now
        self._link.send_note("", BUSY)
        if self._has_leases:
            self._link.propose_control([ttl_pause.EXTEND, int(waited * 1000)])
        return True

    def _tick(self) -> bool:
        """Runs in the thread. Returns whether that is still needed."""
        now = self._system.monotonic()
        with self._lock:
            if self._began and not self.hung:
                self._watch(now, now - self._began - self._settings.write_seconds_max)
            self._has_thread = bool(self._began) or now - self._ended < REST_SECONDS
            return self._has_thread

    def _watch(self, now: float, late_seconds: float) -> None:
        command, seconds = self.command, now - self._began
        if command and self.is_interrupting and late_seconds >= GRACE_SECONDS:
            self.hung = (
                f"{command} has run for {seconds:.0f} s and cannot be interrupted{self._where()}; "
                "restart this node"
            )
            self._host.log_error(self.hung)
            return
        self._tell(now)
        if command and late_seconds >= 0 and not self.is_interrupting:
            self.is_interrupting = True  # first, so that a call which ends now waits in `disarm`
            if self.command:
                interrupt(self._serving_thread, Interrupted)
            else:  # or the next call would count as interrupted
                self.is_interrupting = False
        elif command and seconds >= SLOW_SECONDS and now >= self._warn_at.get(command, 0.0):
            self._warn_at[command] = now + WARN_SECONDS
            self._host.log_warn(
                f"{command} has run for {seconds:.0f} s{self._where()}; all other writes of "
                "machines wait for it"
            )

    def _where(self) -> str:
        frame = sys._current_frames().get(self._serving_thread)
        return where(reversed([*traceback.walk_stack(frame)])) if frame else ""


def where(frames: Iterable[tuple[FrameType, int]]) -> str:
    """Name the innermost line of the program, as in ", at shop.py:12". Frames go inwards."""
    own: list[tuple[str, int]] = []
    called: list[tuple[str, int]] = []  # by us, unlike the frames that began this thread
    for frame, line in frames:
        place = frame.f_code.co_filename, line
        is_ours = str(frame.f_globals.get("__name__")).startswith("pyraft_fast.")
        called = [] if is_ours else [place]
        if not is_ours and not any(part in place[0] for part in LIBRARIES):
            own.append(place)
    own = own or called
    return f", at {own[-1][0]}:{own[-1][1]}" if own else ""
