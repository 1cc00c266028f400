"""Logs the line of a machine's read that takes long, and interrupts it at `--read-timeout`.

Reads only count themselves, and look at no clock. A thread samples that count, so it acts up to
two ticks late.
"""

from __future__ import annotations

import contextlib
import sys
import traceback
from collections.abc import Callable
from threading import Lock, get_ident
from typing import Any, Final

from pyraft_fast._commands.state.computed import Executor, Interrupted
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.system import System
from pyraft_fast._native._system import interrupt
from pyraft_fast._server.host import Host
from pyraft_fast._server.stage.watchdog import REST_SECONDS, SLOW_SECONDS, WARN_SECONDS, where
from pyraft_fast.errors import CommandError

TICK_SECONDS: Final = 0.25


class ReadWatchdog:
    """Watches the read that holds the data lock, in whichever thread it runs.

    `is_replicated` tells whether that read is part of a handler's write. Every node runs such a
    read, and all must get the same answer, so it is never interrupted.
    """

    def __init__(
        self, host: Host, settings: Settings, executor: Executor, system: System,
        is_replicated: Callable[[], bool],
    ) -> None:  # fmt: skip
        self._host, self._settings, self._executor = host, settings, executor
        self._system, self._is_replicated = system, is_replicated
        self._command = ""  # that runs now
        self._reading_thread = 0
        self._serial = 0  # of the latest read
        self._is_interrupting = False
        self._has_thread = False
        self._lock = Lock()  # held during a tick
        self._seen_serial, self._seen_at = 0, 0.0  # the latest read, and when a tick first saw it
        self._warn_at: dict[str, float] = {}

    def run(self, run: Any, words: list[Any]) -> Any:
        """Call `run.read(words)`. Raises CommandError if that reaches the time limit."""
        if self._command:  # inside another read
            return run.read(words)
        try:
            return self._run_armed(run, words)
        except Interrupted as interruption:
            self._disarm()  # it may have struck while the read cleaned up
            line = where(traceback.walk_tb(interruption.__traceback__))
        error = CommandError(
            f"{run.name} was interrupted after {self._settings.read_seconds_max} s{line}; make it "
            "shorter, run it on a snapshot, or raise --read-timeout"
        )
        self._executor.abort(error)
        raise error

    def _run_armed(self, run: Any, words: list[Any]) -> Any:
        self._serial += 1
        self._reading_thread = get_ident()
        self._command = run.name
        try:
            if not self._has_thread:
                self._start_thread()
            answer = run.read(words)
        finally:
            self._command = ""
            was_interrupted = self._is_interrupting and self._disarm()
        if was_interrupted:  # a bare `except:` has swallowed it, so the answer may lack something
            raise Interrupted
        return answer

    def _disarm(self) -> bool:
        """Cancel an interruption that has not struck yet. Returns whether one was sent."""
        self._command = ""
        with self._lock:
            interrupt(self._reading_thread, None)
            was_sent, self._is_interrupting = self._is_interrupting, False
        return was_sent

    def _start_thread(self) -> None:
        with self._lock:
            needs_thread, self._has_thread = not self._has_thread, True
        if needs_thread:
            with contextlib.suppress(RuntimeError):  # the interpreter is exiting
                self._system.start_ticker(self._tick, TICK_SECONDS)

    def _tick(self) -> bool:
        """Runs in the thread. Returns whether that is still needed."""
        now = self._system.monotonic()
        with self._lock:
            command = self._command
            if self._serial != self._seen_serial:
                self._seen_serial, self._seen_at = self._serial, now
            elif command:
                self._watch(command, now)
            elif now - self._seen_at >= REST_SECONDS:
                self._has_thread = False  # first, so that a read which begins now starts another
                self._has_thread = bool(self._command)
            return self._has_thread

    def _watch(self, command: str, now: float) -> None:
        seconds = now - self._seen_at
        frame = sys._current_frames().get(self._reading_thread)
        if seconds >= SLOW_SECONDS and now >= self._warn_at.get(command, 0.0) and frame:
            self._warn_at[command] = now + WARN_SECONDS
            line = where(reversed([*traceback.walk_stack(frame)]))
            self._host.log_warn(
                f"{command} has run for {seconds:.0f} s{line}; all clients of this node wait for it"
            )
        is_late = 0 < self._settings.read_seconds_max <= seconds
        if is_late and not self._is_interrupting and not self._is_replicated():
            self._is_interrupting = True  # first, so that a read which ends now waits in `_disarm`
            if self._command and self._serial == self._seen_serial:
                interrupt(self._reading_thread, Interrupted)
            else:
                self._is_interrupting = False
