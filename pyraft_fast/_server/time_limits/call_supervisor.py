"""Wraps each call to a machine, so that a bad one costs at most one node, once.

For a write, `run` takes three steps. It sends a suspect to its trial. It names the call in the
mark, in case this process does not survive it. And it lets the watchdog interrupt the call. The
supervisor also exchanges suspects and verdicts with the other nodes.

These guards are for mistakes and retries. Commands are trusted code, and there are gaps:

- A call that signals its process, or leaves a thread behind to end it, can do so on each leader.
- A call that begins on several nodes at once can cost each of them. That happens to waiting reads
  that one write wakes, and to dry runs on the callers' nodes.
- Suspicion is by command, so three commands that share a bad helper can cost three nodes.
"""

import os
import signal
import traceback
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._commands.upgrades import COMPUTED_STEP
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc import call_mark
from pyraft_fast._ipc.call_mark import read_mark
from pyraft_fast._ipc.system import System
from pyraft_fast._native._entry import arguments_crc
from pyraft_fast._native._system import MARK_BYTES, CallMark, alarm_seconds, report_crashes
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.machine_writes.routing import BatchedCall, name_of
from pyraft_fast._server.time_limits.leader_watch import BUSY
from pyraft_fast._server.time_limits.read_suspects import ReadSuspects
from pyraft_fast._server.time_limits.suspects import (
    GUILTY_COMMAND_SECONDS,
    QUICK_MS_MAX,
    TIMER_FOR,
    CallId,
    Suspects,
    stuck_error,
)
from pyraft_fast._server.time_limits.trials import Trials
from pyraft_fast._server.time_limits.watches import ReadWatch, WriteWatch, program_line
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._store.computed import (
    CallGuard,
    Executor,
    Interrupted,
    MakeFailure,
    NamedRead,
)
from pyraft_fast._store.results import Result
from pyraft_fast.errors import CommandError, RaftException

WARN_SECONDS: Final = 10.0  # between errors in the log
LONG_CALL_MS: Final = 1000  # after which another node's call is logged
READ_LIMIT_MS: Final = 0  # a mark with this time limit stands for a read
VERDICT: Final = 2**64 - 1  # in place of a serial number in the mark; see `close`


class CallSupervisor(CallGuard):
    """Marks, times and isolates calls. `term` returns the Raft term that this process knows."""

    def __init__(
        self,
        host: Host,
        settings: Settings,
        executor: Executor,
        link: Link,
        write_watch: WriteWatch,
        read_watch: ReadWatch,
        term: Callable[[], int],
        system: System,
    ) -> None:
        self._host = host
        self._settings = settings
        self._executor = executor
        self._link = link
        self._system = system
        self.suspects = Suspects(system.monotonic, term)
        self.trials = Trials(settings, executor, self.suspects, system, self._convict)
        self._reads = ReadSuspects(self.suspects, system, self._announce)
        self._stuck_reads = self._reads.stuck
        self._fatal_reads = self._reads.fatal
        self._read_watch = read_watch
        self._write_watch = write_watch
        self._mark = CallMark(bytearray(MARK_BYTES))
        self._serial = 0
        self._log_at = 0.0
        self._limit_ms = 0  # for each of the calls that are running
        self._alarm_seconds = 0.0  # left of the process' alarm when the calls began
        self._may_need_trials = False  # there are suspects, or trials without a collected verdict
        self._pid = os.getpid()
        self._is_forked = False  # this process is a child that the running write has forked

    def open(self) -> None:
        """Map the mark, and suspect the call that the previous process did not finish."""
        # A node without machines needs no mark.
        if not self._executor.schema_checksums:
            return
        path = NodeFile.CALL.path(self._settings.folder, self._host.nid)
        try:
            self._mark = CallMark(self._system.map_mark(path, True))
        except OSError as error:
            self._host.log_warn(f"cannot map {path}, so a crash would name no write: {error}")

        serial, call = read_mark(self._mark)
        self._mark.clear()
        self._mark.set_term(0)
        if serial == VERDICT:
            self.suspects.report(self._host.nid, call._replace(has_crashed=True))
        elif serial:
            self._report(self._host.nid, call._replace(has_crashed=True))

    def close(self) -> None:
        """Unmap the mark. It keeps the last verdict, in case all nodes are restarted."""
        self.trials.close()
        verdict = self.suspects.last_verdict()
        running_serial, _ = read_mark(self._mark)
        if verdict is not None and not running_serial:
            call_id, suspect = verdict
            self._mark.set(VERDICT, call_id.command, call_id.checksum, 1)
            if suspect.is_endless:  # it has reached that limit of 1 ms
                self._mark.set_ran_ms(1)
        self._mark = CallMark(bytearray(MARK_BYTES))

    def clear_mark(self) -> None:
        """Keep a call that is being debugged from suspicion. The watchdog's thread calls this."""
        self._mark.clear()

    def forked(self) -> None:
        """Note, in a new child process, whether a write has forked it.

        Such a child must exit when the write returns, or it would go on as a copy of the node.
        """
        self._is_forked = bool(self._write_watch.command)

    def shutdown_asked(self) -> None:
        """Convict the running write, if any, when the node is told to shut down from its thread.

        A write that stops its node counts as a crash. Otherwise a timer that does so would stop
        each next leader too.
        """
        if os.getpid() != self._pid:  # in a child, whose parent is the node
            os._exit(1)
        if self._write_watch.command:
            _, call = read_mark(self._mark)
            self.suspects.convict(CallId.of(call), is_endless=False)
            self._may_need_trials = True
            self._announce()

    # Other nodes

    def receive_running_call(self, nid: str, note: bytes) -> None:
        """Hear of a call that runs for long on another node, or has crashed it."""
        self._report(nid, call_mark.decode(note))

    def _report(self, nid: str, call: call_mark.RunningCall) -> None:
        self._reads.report(nid, call)
        if call.has_crashed and self._is_log_due():
            self._host.log_warn(
                f"node {nid} ended while it ran {call.command}; that call will be tried in a "
                "separate process"
            )
        elif call.ran_ms >= LONG_CALL_MS and self._is_log_due():  # it may keep that node's GIL
            seconds = call.ran_ms // 1000
            self._host.log_warn(f"{call.command} has run for {seconds} s on node {nid}")
        if not call.is_read:
            self.suspects.report(nid, call)

    def second_passed(self) -> None:
        """Look after the children, and repeat the verdicts for nodes that have missed them."""
        self.trials.sweep()
        if self.trials.running:  # the others must stay patient, since a long call may yet pass
            self._link.send_note("", BUSY)
        self._announce()

    def _announce(self) -> None:
        if self.suspects.known and (note := self.suspects.note()):
            self._link.send_note("", note)

    # Running calls

    def has_term_after(self, term: int) -> bool:
        """Whether consensus has shown, through the mark, that a later term than `term` has begun.

        Its usual message waits in the pipe while calls run. We must stop sooner: the next leader
        may be running the same calls already, and a bad one would cost both nodes.
        """
        return self._mark.term() > term

    def begin(self, is_resumed: bool, now: float) -> None:
        """Start a time slice of calls, which `end` ends. `is_resumed` says that a batch goes on."""
        self._write_watch.begin(True, is_resumed, now)
        self._prepare_for_calls()

    def _prepare_for_calls(self) -> None:
        self._alarm_seconds = alarm_seconds()
        self._limit_ms = self._settings.write_seconds_max * 1000
        self._may_need_trials = bool(self.suspects.known or self.trials.pending)
        report_crashes(self._mark.memory)

    def end(self) -> float:
        """Clean up after the calls, and return the time on the monotonic clock."""
        report_crashes(None)
        self._cancel_fatal_alarm()
        if self._may_need_trials:
            self.trials.close_spare()
        return self._write_watch.end()

    def _cancel_fatal_alarm(self) -> None:
        """Cancel a leftover alarm without a handler, which would end each leader in turn."""
        if (
            alarm_seconds() > self._alarm_seconds
            and signal.getsignal(signal.SIGALRM) == signal.SIG_DFL
        ):
            signal.alarm(0)

    def run(
        self,
        calls: list[BatchedCall],
        index: int,
        failure: MakeFailure,
        is_alone: Callable[[], bool],
    ) -> Result | None:
        """Run the write `calls[index]` and return its result, or None while it is on trial.

        After None, ask again soon. If the call is interrupted or fails its trial, the result is an
        error without changes. `is_alone` tells whether no other write is waiting for it.
        """
        call = calls[index]
        command, checksum = self._id_of(call.name, call.words)

        if self._may_need_trials:
            call_id = CallId(command, checksum)

            # The caller's node may be stuck in a dry run of this very call.
            if nid := self.suspects.node_stuck_in(call_id):
                return self._executor.abort(stuck_error(command, nid))
            try:
                if not self.trials.admits(call_id, [call.words for call in calls], index, is_alone):
                    return None
            except RaftException as error:
                return self._executor.abort(error)

        try:
            result: Result = self._run_marked(command, checksum, None, call.words, failure)
        except Interrupted as error:
            return self._executor.abort(self._interrupted(CallId(command, checksum), error))
        except BaseException:  # this node stops, and the next leader must not do the same
            self.suspects.convict(CallId(command, checksum), is_endless=False)
            self._announce()
            raise
        return result

    def dry_run(self, run: Callable[[Any], Any], words: list[Any]) -> Any:
        """Try a write on its caller's node, to see whether it would change nothing or only wait.

        Returns its answer, or NotImplemented if it has to go to the leader. A suspect always goes
        there untried. Raises CommandError at the time limit.
        """
        call_id = CallId(*self._id_of(name_of(words[0]), words))
        suspects = self.suspects
        began = self._system.monotonic()
        if suspects.known and (suspects.node_stuck_in(call_id) or suspects.limit_of(call_id, 0)):
            return NotImplemented

        self._write_watch.begin(False, False, began)
        self._prepare_for_calls()
        try:
            return self._run_marked(call_id.command, call_id.checksum, run, words, None)
        except Interrupted as error:
            failure = self._interrupted(call_id, error)
            self._executor.abort(failure)
            raise failure from None
        finally:
            if self.end() - began > QUICK_MS_MAX / 1000:
                # Say at once that the call has ended. Consensus would do so only at its next poll,
                # and until then the leader would refuse the call as stuck.
                self._link.send_note("", call_mark.RunningCall().encode())

    def run_local_read(self, run: NamedRead, words: list[Any]) -> Any:
        """Run a read under its time limit. It needs no mark, since a crash ends its caller too."""
        return self._read_watch.run(run, words)

    def run_remote_read(self, run: NamedRead, words: list[Any]) -> Any:
        """Run a read, or a write's validators. Raises if that call has cost another node."""
        if self._write_watch.command:  # inside a write, whose mark must stay
            return run.read(words)

        try:
            checksum = arguments_crc(words)
        except CommandError:  # Python objects, which no client has sent
            return self._read_watch.run(run, words)
        if self._stuck_reads or self._fatal_reads or self.suspects.known:
            self._reads.check(CallId(run.name, checksum), run.read, words)

        self._serial += 1
        self._mark.set(self._serial, run.name, checksum, READ_LIMIT_MS)
        try:
            return self._read_watch.run(run, words)
        finally:
            self._mark.clear()

    def _id_of(self, name: str, words: list[Any]) -> tuple[str, int]:
        """The fields of a call's `CallId`. Every write comes here, and a plain tuple is cheaper.

        A timer counts by its key and its command, since each attempt has another time.
        """
        if name == COMPUTED_STEP:  # the switch runs the same code as the rehearsal of a migration
            return name_of(f"{words[1]}.migrate"), arguments_crc([name])
        if self._executor.is_timer(words):
            checksum = arguments_crc([name, *words[:2]])
            # Timers name their command from level 6 on. An earlier suspect keeps its old name.
            if words[4:] and (TIMER_FOR + name, checksum) not in self.suspects.known:
                name = f"{name.partition('.')[0]}.{words[4]}"
            return TIMER_FOR + name, checksum
        return name, arguments_crc(words)

    def _run_marked(
        self,
        command: str,
        checksum: int,
        dry_run: Callable[[Any], Any] | None,
        words: list[Any],
        failure: Any,
    ) -> Any:
        """Run a write with the mark set and the watchdog armed. Raises Interrupted.

        The executor runs it, with `failure`, unless a `dry_run` is given.
        """
        watch = self._write_watch
        self._serial += 1
        self._mark.set(self._serial, command, checksum, self._limit_ms)
        watch.call_began(command)
        try:
            result = self._executor.run(words, failure) if dry_run is None else dry_run(words)
            if watch.is_interrupting:  # a bare `except:` has swallowed it, and some of the work
                raise Interrupted
            return result
        finally:
            if self._is_forked:
                os._exit(1)
            watch.call_ended()
            self._mark.clear()
            if watch.is_interrupting:
                watch.disarm()

    def _interrupted(self, call_id: CallId, error: Interrupted) -> CommandError:
        """Clean up after an interrupted call, convict it, and return its caller's error."""
        self._mark.clear()  # it may have struck in the `finally` of `_run_marked`
        self._write_watch.disarm()
        line = program_line(traceback.walk_tb(error.__traceback__))
        seconds = self._settings.write_seconds_max
        return self._convict(call_id, True, f"was interrupted after {seconds} s{line}")

    def _convict(self, call_id: CallId, is_endless: bool, what: str) -> CommandError:
        """Record a verdict, and return the caller's error."""
        is_new = call_id.command not in self.suspects.guilty_commands()
        self.suspects.convict(call_id, is_endless)
        self._may_need_trials = True
        self._announce()
        text = f"{call_id.command} {what}; nothing changed"
        if self._is_log_due() or is_new:
            self._host.log_error(
                f"{text}. For {GUILTY_COMMAND_SECONDS / 60:g} minutes, its calls are tested in a "
                f"separate process first{', with a shorter limit' if is_endless else ''}"
            )
        return CommandError(text)

    def _is_log_due(self) -> bool:
        now = self._system.monotonic()
        is_due = now >= self._log_at
        self._log_at = now + WARN_SECONDS if is_due else self._log_at
        return is_due
