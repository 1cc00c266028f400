"""Runs the writes of machines so that a bad one costs at most one node, once.

Before a call runs, the *mark* names it (`_ipc.call_mark`). If it takes too long, the `watchdog`
interrupts it. If it costs its node, the others hear of it from that node's consensus process, and
test it in a forked child first (`suspects`). If that child dies or hangs too, the call fails with
an error that no client retries. Otherwise the node runs the call. A child's result never counts:
all forks begin with the same random generators and counters, and would give out the same ids.

A read is only marked. While one node is stuck in it, the others refuse that very call. If the node
has died in it, they try that call in a child first.
"""

from __future__ import annotations

import os
import signal
import traceback
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from typing import Any, Final, TypeVar
from zlib import crc32

from pyraft_fast._commands.state.agreement import unpinned
from pyraft_fast._commands.state.computed import Executor, Interrupted, Result
from pyraft_fast._commands.upgrades import COMPUTED_STEP
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc import call_mark
from pyraft_fast._ipc.call_mark import LAYOUT, MARK_BYTES, SERIAL, SERIAL_AT, TERM, TERM_AT, Memory
from pyraft_fast._ipc.sandbox import Sandbox
from pyraft_fast._ipc.system import System
from pyraft_fast._loggers import get_logger
from pyraft_fast._native._entry import packb
from pyraft_fast._native._system import report_crashes
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.stage.suspects import (
    ENDLESS_LIMIT_SECONDS,
    GUILTY_COMMAND_SECONDS,
    QUICK_MS_MAX,
    REPORT_SECONDS_MAX,
    TIMER_FOR,
    CallId,
    Suspects,
    Trial,
)
from pyraft_fast._server.stage.watchdog import Watchdog, where
from pyraft_fast._storage.names import NodeFile
from pyraft_fast.errors import CommandError, ProtocolError, TryAgain

logger = get_logger(__name__)

T = TypeVar("T")
NAMES_MAX: Final = 10_000  # spellings of commands that are remembered
WARN_SECONDS: Final = 10.0  # between errors in the log
LONG_CALL_MS: Final = 1000  # after which another node's call is logged
STUCK_READ_MS: Final = 3000  # less than a client waits before it tries the next node
STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT, signal.SIGKILL)
VERDICT: Final = 2**64 - 1  # in place of a serial number in the mark; see `close`


def _stuck(command: str, nid: str) -> TryAgain:
    return TryAgain(
        f"'{command}' was not executed: node {nid} has been running the same call for seconds. If "
        "it never ends, restart that node with kill -9"
    )


class CallSupervisor:
    """Marks, times and isolates calls. Loop thread only."""

    def __init__(
        self, host: Host, settings: Settings, executor: Executor, link: Link, watchdog: Watchdog,
        term: Callable[[], int], system: System,
    ) -> None:  # fmt: skip
        self._host, self._settings, self._executor = host, settings, executor
        self._link, self._system, self.watchdog, self._term = link, system, watchdog, term
        self.suspects = Suspects(system.monotonic, term)
        self._mark: Memory = bytearray(MARK_BYTES)
        self._serial = 0
        self._names: dict[str, str] = {}
        self._sandbox: Sandbox | None = None  # it has seen every call so far
        self._log_at = 0.0
        self._alarm_seconds = 0.0  # left of the process' alarm when the calls began
        self._pid = os.getpid()
        self._is_forked = False  # by the write that is running
        self._stuck_reads: dict[str, tuple[CallId, float]] = {}  # by node, with their expiry
        self._crashed_reads: dict[str, tuple[CallId, bool]] = {}  # by node; was it stuck, too?
        executor.dry_run, executor.run_read = self._dry_run, self._run_read

    def open(self) -> None:
        """Map the mark, and suspect the call that the previous process did not finish."""
        if not self._executor.codes:
            return
        path = NodeFile.CALL.path(self._settings.folder, self._host.nid)
        try:
            self._mark = self._system.map_mark(path, True)
        except OSError as error:
            self._host.log_warn(f"cannot map {path}, so a crash would name no write: {error}")
        serial, call = call_mark.read_mark(self._mark)
        SERIAL.pack_into(self._mark, SERIAL_AT, 0)
        TERM.pack_into(self._mark, TERM_AT, 0)
        if serial == VERDICT:
            self.suspects.report(self._host.nid, call)
        elif serial:
            self._report(self._host.nid, call._replace(has_crashed=True))

    def close(self) -> None:
        """Unmap the mark. It keeps the last verdict, in case all nodes are restarted."""
        verdict = self.suspects.last_verdict()
        if verdict is not None and not call_mark.read_mark(self._mark)[0]:
            (command, checksum), is_endless = verdict[0], verdict[1].is_endless
            LAYOUT.pack_into(self._mark, 0, 1, is_endless, 1, checksum, command.encode(), VERDICT)
        self._mark = bytearray(MARK_BYTES)

    def forked(self) -> None:
        """A write's child must end with that write, or it would go on as a copy of the node."""
        self._is_forked = bool(self.watchdog.command)

    def shutdown_asked(self) -> None:
        """A write that stops its node counts as a crash, or a timer would stop each next leader."""
        if os.getpid() != self._pid:  # in a child, whose parent is the node
            os._exit(1)
        if self.watchdog.command:
            self.suspects.convict(call_mark.read_mark(self._mark)[1][:2], is_endless=False)
            self.second_passed()

    def _signalling(self, pid: int, number: int) -> None:
        """So does a signal to its own process, or to its parent, such as a web server's master."""
        if number in STOP_SIGNALS and abs(pid) in (0, os.getpid(), os.getppid(), os.getpgrp()):
            self.shutdown_asked()

    # Other nodes

    def receive(self, nid: str, note: bytes) -> bool:
        """Handle a note from another node. Returns False if it is about something else."""
        try:
            call = call_mark.decode(note)
            if call is None:
                return self.suspects.receive(note)
            self._report(nid, call)
        except ProtocolError as error:
            logger.warning("node %s: %s", nid, error)
        return True

    def _report(self, nid: str, call: call_mark.RunningCall) -> None:
        is_read = bool(call.command and not call.limit_ms)
        if call.command:
            self._note_silent_nodes()
        self._stuck_reads.pop(nid, None)
        if is_read and call.has_crashed:
            self._crashed_reads[nid] = call[:2], call.ran_ms >= STUCK_READ_MS
        elif is_read and call.ran_ms >= STUCK_READ_MS:
            self._stuck_reads[nid] = call[:2], self._system.monotonic() + REPORT_SECONDS_MAX
        if call.has_crashed and self._is_log_due():
            self._host.log_warn(
                f"node {nid} ended while it ran {call.command}; that call will be tried in a "
                "separate process"
            )
        elif call.ran_ms >= LONG_CALL_MS and self._is_log_due():  # it may keep that node's GIL
            seconds = call.ran_ms // 1000
            self._host.log_warn(f"{call.command} has run for {seconds} s on node {nid}")
        if not is_read:
            self.suspects.report(nid, call)

    def _note_silent_nodes(self) -> None:
        """A node that was stuck in a read, and has not reported its end, was probably killed."""
        now = self._system.monotonic()
        for nid in [nid for nid, (_, expiry) in self._stuck_reads.items() if expiry <= now]:
            self._crashed_reads[nid] = self._stuck_reads.pop(nid)[0], True

    def second_passed(self) -> None:
        """Repeat the verdicts, for nodes that have restarted or missed them."""
        if self.suspects.known and (note := self.suspects.note()):
            self._link.send_note("", note)

    # For the stage

    def is_outdated(self) -> bool:
        """Whether news of a later term is waiting in the pipe.

        The next leader may be running the same calls already, and a bad one would cost both nodes.
        """
        return bool(TERM.unpack_from(self._mark, TERM_AT)[0] > self._term())

    def begin(self, goes_on: bool) -> None:
        """Some calls follow, and then `end`. With `goes_on`, they are the rest of a batch."""
        self.watchdog.begin(True, goes_on)
        self._watch()

    def _watch(self) -> None:
        self._alarm_seconds = signal.getitimer(signal.ITIMER_REAL)[0]
        report_crashes(self._mark, self._signalling)

    def end(self) -> None:
        report_crashes(None)
        # An alarm that a write has left would end this node later, and then each next leader.
        # With a handler, it may be another thread's, so then the source must show it.
        if seconds := signal.getitimer(signal.ITIMER_REAL)[0]:
            is_fatal = signal.getsignal(signal.SIGALRM) == signal.SIG_DFL
            if (is_fatal and seconds > self._alarm_seconds) or self._executor.sets_alarm():
                signal.alarm(0)
        self._close_sandbox()
        self.watchdog.end()

    def run(
        self, calls: Sequence[list[Any]], place: int, failure: Callable[[str, BaseException], Any]
    ) -> Result:
        """Like `Executor.run`, for one of a batch's calls."""
        words = calls[place]
        call_id, trial = self._id_of(words), None
        if self.suspects.known:
            if nid := self.suspects.node_stuck_in(call_id):  # it tries writes that seem idle
                return self._executor.abort(_stuck(call_id[0], nid))
            trial = self.suspects.trial_of(call_id, self._settings.write_seconds_max)
            result = trial and self._isolate(calls, place, failure, call_id, trial)
            if result:
                return result
        if trial is None:
            self._close_sandbox()
        try:
            return self._run_here(call_id, self._executor.run, words, failure)
        except Interrupted as error:
            return self._executor.abort(self._interrupted(call_id, error))
        except BaseException:  # this node stops, and the next leader must not do the same
            self.suspects.convict(call_id, is_endless=False)
            self.second_passed()
            raise

    def _dry_run(self, run: Callable[[Any], Any], words: list[Any]) -> Any:
        """Try a write on this node. Returns NotImplemented for one that is left to the stage."""
        call_id = self._id_of(words)
        suspects, began = self.suspects, self._system.monotonic()
        if suspects.known and (suspects.node_stuck_in(call_id) or suspects.trial_of(call_id, 0)):
            return NotImplemented
        self.watchdog.begin(False)
        self._watch()
        try:
            return self._run_here(call_id, run, words)
        except Interrupted as error:
            raise self._executor.abort(self._interrupted(call_id, error))[3] from None
        finally:
            self.end()
            if self._system.monotonic() - began > QUICK_MS_MAX / 1000:
                # Consensus would report the end only after the leader has got the same call.
                self._link.send_note("", call_mark.RunningCall().encode())

    def _run_read(self, run: Any, words: list[Any]) -> Any:
        """Run a read, or a write's validators. TryAgain if another node is stuck in the same call.

        Other calls of the command go on, since that node may just have been frozen.
        """
        if self.watchdog.command:  # inside a write, whose mark must stay
            return run.read(words)
        try:
            checksum = crc32(packb(words[1:]))
        except CommandError:  # Python objects, which no client has sent
            return run.read(words)
        if self._stuck_reads or self._crashed_reads or self.suspects.known:
            self._check_read(run, words, (run.name, checksum))
        self._serial += 1
        LAYOUT.pack_into(self._mark, 0, 0, 0, 0, checksum, run.name.encode(), self._serial)
        try:
            return run.read(words)
        finally:
            SERIAL.pack_into(self._mark, SERIAL_AT, 0)

    def _id_of(self, words: list[Any]) -> CallId:
        """A timer counts by its key and its command, since each attempt has another time."""
        name = self._names.get(words[0])
        if name is None:
            name = unpinned(words[0].lower())
            if len(self._names) < NAMES_MAX:
                self._names[words[0]] = name
        if name == COMPUTED_STEP:  # the switch runs the same code as the rehearsal of a migration
            return self._id_of([f"{words[1]}.migrate"])
        if self._executor.is_timer(words):
            checksum = crc32(packb(words[:2]))
            # Timers name their command from level 6 on. An earlier suspect keeps its old name.
            if words[4:] and (TIMER_FOR + name, checksum) not in self.suspects.known:
                name = f"{name.partition('.')[0]}.{words[4]}"
            return TIMER_FOR + name, checksum
        return name, crc32(packb(words[1:]))

    def _run_here(self, call_id: CallId, run: Callable[..., T], *given: object) -> T:
        """Raises Interrupted."""
        (command, checksum), watchdog = call_id, self.watchdog
        self._serial += 1
        limit_ms = self._settings.write_seconds_max * 1000
        LAYOUT.pack_into(self._mark, 0, 0, 0, limit_ms, checksum, command.encode(), self._serial)
        watchdog.command = command
        try:
            result = run(*given)
            if watchdog.is_interrupting:  # a bare `except:` has swallowed it, and some of the work
                raise Interrupted
            return result
        finally:
            if self._is_forked:
                os._exit(1)
            watchdog.command = ""
            SERIAL.pack_into(self._mark, SERIAL_AT, 0)
            if watchdog.is_interrupting:
                watchdog.disarm()

    def _interrupted(self, call_id: CallId, error: Interrupted) -> CommandError:
        SERIAL.pack_into(self._mark, SERIAL_AT, 0)  # it may have struck in the `finally` above
        self.watchdog.disarm()
        line = where(traceback.walk_tb(error.__traceback__))
        seconds = self._settings.write_seconds_max
        return self._convict(call_id, True, f"was interrupted after {seconds} s{line}")

    # In a child

    def _isolate(
        self, calls: Sequence[list[Any]], place: int, failure: Callable[[str, BaseException], Any],
        call_id: CallId, trial: Trial,
    ) -> Result | None:  # fmt: skip
        """Test a call in a child. Returns its error, or None if this process may run it."""
        executor, seconds_max = self._executor, self._settings.write_seconds_max

        def test(words: list[Any]) -> bytes:
            _, changes, _, answer = executor.run(words, failure)
            # A timer that is not due after all changes nothing, and has not run the program's code.
            has_run = changes or isinstance(answer, Exception) or not executor.is_timer(words)
            return b"run" if has_run else b""

        try:
            self._sandbox = self._sandbox or self._system.start_sandbox(test, calls, seconds_max)
        except OSError as error:
            text = f"{call_id[0]} was not executed: it needs a separate process ({error.strerror})"
            return executor.abort(TryAgain(text))
        try:
            has_run = self._sandbox.run(place, trial.seconds)
        except ChildProcessError as error:
            self._close_sandbox()
            return executor.abort(self._convict(call_id, False, f"crashed its process ({error})"))
        except TimeoutError:
            self._close_sandbox()
            if not trial.is_final:
                if not self.suspects.acquit_command(call_id[0]):
                    return executor.abort(TryAgain(f"{call_id[0]} may hang, and was not executed"))
                self.watchdog.begin(True, goes_on=True)  # its time starts over
                return None
            what = f"did not finish within {trial.seconds:g} s"
            if trial.seconds < seconds_max:  # this must not prolong the shorter limit
                why = "which is its limit for a while because an earlier call never ended"
                return executor.abort(CommandError(f"{call_id[0]} {what}, {why}; nothing changed"))
            return executor.abort(self._convict(call_id, True, what))
        if not has_run:
            return executor.abort(TryAgain(f"{call_id[0]} is not due"))
        self.suspects.acquit(call_id)
        self.watchdog.begin(True, goes_on=True)  # its time starts over
        return None

    def _check_read(self, run: Any, words: list[Any], call_id: CallId) -> None:
        """Raise if a read that has cost a node fails in a child too. Otherwise it is innocent."""

        def read(words: list[Any]) -> bytes:
            with suppress(Exception):
                run.read(words)
            return b""

        self._note_silent_nodes()
        for nid, (stuck, _) in self._stuck_reads.items():
            if stuck == call_id:
                raise _stuck(run.name, nid)
        lost = {nid: one[1] for nid, one in self._crashed_reads.items() if one[0] == call_id}
        is_guilty = self.suspects.is_endless(call_id)
        if not (lost or is_guilty):
            return
        try:
            start = self._system.start_sandbox
            with closing(start(read, [words], ENDLESS_LIMIT_SECONDS)) as child:
                child.run(0, ENDLESS_LIMIT_SECONDS)
        except ChildProcessError as error:
            raise CommandError(f"{run.name} crashed its process ({error})") from None
        except OSError as error:  # no child proves nothing, and nor does a timeout by itself
            if isinstance(error, TimeoutError) and any(lost.values()) and not is_guilty:
                is_guilty = True
                self.suspects.convict(call_id, is_endless=True)
                self.second_passed()
        else:
            is_guilty = False
        for nid in lost:
            del self._crashed_reads[nid]
        if is_guilty:
            raise CommandError(
                f"{run.name} did not finish within {ENDLESS_LIMIT_SECONDS:g} s, which is its limit "
                "for a while because the same call hung on another node"
            )

    def _close_sandbox(self) -> None:
        if self._sandbox is not None:
            self._sandbox.close()
            self._sandbox = None

    def _convict(self, call_id: CallId, is_endless: bool, what: str) -> CommandError:
        """Record a verdict, and return the caller's error."""
        is_new = call_id[0] not in self.suspects.guilty_commands()
        self.suspects.convict(call_id, is_endless)
        self.second_passed()
        text = f"{call_id[0]} {what}; nothing changed"
        if self._is_log_due() or is_new:
            self._host.log_error(
                f"{text}. For {GUILTY_COMMAND_SECONDS / 60:g} minutes, its calls run in a separate "
                f"process{', with a shorter limit' if is_endless else ''}"
            )
        return CommandError(text)

    def _is_log_due(self) -> bool:
        now = self._system.monotonic()
        is_due = now >= self._log_at
        self._log_at = now + WARN_SECONDS if is_due else self._log_at
        return is_due
