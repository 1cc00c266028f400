"""Tests suspect calls in forked children, while the node goes on with its work.

A child only shows whether a call ends. Its result never counts, because all forks begin with the
same random generators and counters, and would give out the same ids. So a call that passes runs
twice, and any effect that it has outside its machine happens twice.

A trial may take as long as the write's time limit, and other writes cannot wait for that:

    first 50 ms    the whole event loop waits, since most calls pass in this time
    up to 0.5 s    the node serves its clients, and the writes behind the call wait
    afterwards     the call waits only while no other write does. Otherwise it gets TRYAGAIN; the
                   child goes on, and the call's next attempt gets the verdict
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.sandbox import Sandbox
from pyraft_fast._ipc.system import System
from pyraft_fast._server.time_limits.suspects import CallId, Suspects, TrialLimit
from pyraft_fast._store.computed import Executor
from pyraft_fast.errors import CommandError, RaftException, TryAgain

BLOCK_SECONDS: Final = 0.05  # for which the whole event loop waits for a child
HOLD_SECONDS: Final = 0.5  # for which other writes wait for it
VERDICT_SECONDS: Final = 60.0  # for which a verdict waits for the next attempt
CHILDREN_MAX: Final = 4
PASSED, NOT_DUE = b"passed", b"not due"  # the reports of a child


@dataclass
class Trial:
    """The test of one call. Times are on the monotonic clock."""

    call_id: CallId
    limit: TrialLimit
    began: float
    child: Sandbox | None  # None once there is a verdict
    ended: float = 0.0
    error: RaftException | None = None  # the verdict; None lets the node run the call


class Trials:
    """The running trials, and the verdicts that no caller has collected yet.

    `convict(call_id, is_endless, what)` records a call as guilty, and returns its caller's error.
    """

    def __init__(
        self,
        settings: Settings,
        executor: Executor,
        suspects: Suspects,
        system: System,
        convict: Callable[[CallId, bool, str], CommandError],
    ) -> None:
        self._settings = settings
        self._executor = executor
        self._suspects = suspects
        self._system = system
        self._convict = convict
        self.pending: dict[CallId, Trial] = {}  # oldest first
        # A child that has passed the previous call of this batch can test the next without a fork.
        self.spare: Sandbox | None = None

    @property
    def running(self) -> list[Trial]:
        """The trials without a verdict, oldest first."""
        return [trial for trial in self.pending.values() if trial.child is not None]

    def admits(
        self, call_id: CallId, calls: Sequence[list[Any]], index: int, is_alone: Callable[[], bool]
    ) -> bool:
        """Whether this process may run `calls[index]` now. After False, ask again shortly.

        Raises the caller's error if the call has failed its test, or must make way for others.
        """
        trial = self.pending.get(call_id)
        if trial is not None:
            self._poll(trial, 0)
            self.close_spare()  # it belongs to an earlier state
        else:
            limit = self._suspects.limit_of(call_id, self._settings.write_seconds_max)
            if limit is None:
                self.close_spare()  # it will not see this call
                return True
            trial = self._start(call_id, limit, calls, index)
            self._poll(trial, BLOCK_SECONDS)

        if trial.child is None:
            del self.pending[call_id]
            if trial.error is not None:
                raise trial.error
            return True

        if self._system.monotonic() - trial.began < HOLD_SECONDS or is_alone():
            return False
        raise TryAgain(
            f"{call_id.command} was not executed: it may hang, and is still being tested in a "
            "separate process; send it again"
        )

    def sweep(self) -> None:
        """Collect the verdicts that are due, and forget those that no caller has come back for."""
        for trial in self.running:
            self._poll(trial, 0)
        self.close_spare()
        oldest = self._system.monotonic() - VERDICT_SECONDS
        for trial in list(self.pending.values()):
            if trial.child is None and trial.ended < oldest:
                del self.pending[trial.call_id]

    def close_spare(self) -> None:
        """End the child that waits for another call."""
        if self.spare is not None:
            self.spare.close()
            self.spare = None

    def close(self) -> None:
        """End all children."""
        self.close_spare()
        for trial in list(self.pending.values()):
            self._abandon(trial)

    def _abandon(self, trial: Trial) -> None:
        del self.pending[trial.call_id]
        if trial.child is not None:
            trial.child.close()

    def _start(
        self, call_id: CallId, limit: TrialLimit, calls: Sequence[list[Any]], index: int
    ) -> Trial:
        """Begin a trial. Raises TryAgain if no child can be forked."""
        running = self.running
        if len(running) >= CHILDREN_MAX:
            self._abandon(running[-1])  # the older ones are closer to their verdicts

        child = self.spare
        self.spare = None
        if child is None:
            try:
                seconds_max = self._settings.write_seconds_max
                child = self._system.start_sandbox(self._test, calls, seconds_max)
            except OSError as error:
                why = f"it needs a separate process ({error.strerror})"
                raise TryAgain(f"{call_id.command} was not executed: {why}") from None

        child.start(index)
        trial = self.pending[call_id] = Trial(call_id, limit, self._system.monotonic(), child)
        return trial

    def _test(self, words: list[Any]) -> bytes:
        """Run a call in the child. An exception passes too, and the node's own run will log it."""
        result = self._executor.run(words, lambda name, _: CommandError(name))
        if self._executor.is_timer(words) and not (result.changes or result.is_error):
            return NOT_DUE  # so the program's code has not run
        return PASSED

    def _poll(self, trial: Trial, wait_seconds: float) -> None:
        """Give a trial its verdict, if its child has reported, has died or is out of time."""
        child = trial.child
        if child is None:
            return
        try:
            report = child.poll(wait_seconds)
        except TimeoutError:  # the child has ended itself
            self._end(trial, self._judge_timeout(trial))
            return
        except ChildProcessError as error:
            self._end(trial, self._convict(trial.call_id, False, f"crashed its process ({error})"))
            return

        if report == PASSED:
            self._suspects.acquit(trial.call_id)
            self.close_spare()
            self.spare = child
            trial.child = None
            self._end(trial, None)
        elif report == NOT_DUE:
            self._end(trial, TryAgain(f"{trial.call_id.command} is not due"))
        elif self._is_overdue(trial):
            self._end(trial, self._judge_timeout(trial))

    def _end(self, trial: Trial, error: RaftException | None) -> None:
        if trial.child is not None:
            trial.child.close()
        trial.child = None
        trial.ended = self._system.monotonic()
        trial.error = error

    def _is_overdue(self, trial: Trial) -> bool:
        if not trial.limit.is_final:  # meanwhile the call may have become slow on its first node
            newer = self._suspects.limit_of(trial.call_id, self._settings.write_seconds_max)
            trial.limit = newer or trial.limit
        return self._system.monotonic() - trial.began >= trial.limit.seconds

    def _judge_timeout(self, trial: Trial) -> CommandError | None:
        """Return the error for a call whose child ran out of time, or None if it may run anyway."""
        command = trial.call_id.command
        if not trial.limit.is_final:
            self._suspects.acquit_command(command)
            return None

        what = f"did not finish within {trial.limit.seconds:g} s"
        if trial.limit.seconds >= self._settings.write_seconds_max:
            return self._convict(trial.call_id, True, what)

        # It has only missed the short limit that follows an endless call. Convicting it would start
        # that period again, and a command that needs 2 s would never recover.
        why = "which is its limit for a while because an earlier call never ended"
        return CommandError(f"{command} {what}, {why}; nothing changed")
