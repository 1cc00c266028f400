"""Makes the calls that machines have scheduled, when they are due.

A timer is an item in a machine's replicated state (`machines._classes.timer_table`). It is run by
an ordinary call to a hidden write, with the words `write key due_ms [error [command]]`. That write
changes nothing unless the key still has a timer for `due_ms`. So it does no harm if two nodes call
the same timer, and a timer whose call is lost stays due.

The leader works in *rounds*: it calls the timers that are due, and looks again when all of those
are answered. If a timer's method raises, a second call with the `error` records that.

A follower steps in if the same timer stays overdue, as it does when the leader's program is too old
to have it. It does not while the leader is busy, since its own plain writes would queue behind that
call.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from pyraft_fast._commands.upgrades import MachineVersions
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._output.unclaimed import log_failed_call
from pyraft_fast._server.host import Host
from pyraft_fast._store.words import Words
from pyraft_fast.errors import Unavailable, printable, text_of
from pyraft_fast.future import Future

logger = get_logger(__name__)

BATCH_TIMERS_MAX: Final = 200  # of one field at a time, so that clients get their turn
RETRY_SECONDS: Final = 0.05  # after a call that had no effect
QUIET_SECONDS: Final = 10.0  # between the logged failures of one write
OVERDUE_MS: Final = 1000  # before a follower takes note of a timer
ERROR_LENGTH_MAX: Final = 500


class TimerDriver:
    """Watches the timers of all machines. Loop thread only.

    `submit` sends a command as a client would. `log_time_ms` reads the clock that stamps log
    entries. `on_round` is called before each of the leader's rounds. Unless it `may_run` timers,
    the driver only counts them.
    """

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        machines: MachineVersions,
        submit: Callable[[list[Any], Future], object],
        log_time_ms: Callable[[], int],
        on_round: Callable[[], None],
        may_run: bool = True,
    ) -> None:
        self._host = host
        self._loop = loop
        self._machines = machines
        self._submit = submit
        self._log_time_ms = log_time_ms
        self._on_round = on_round
        self._may_run = may_run
        self._leads = False
        self._timer: asyncio.TimerHandle | None = None
        self._is_soon = False  # a round begins in the next turn
        self._unanswered = 0
        self._needs_pause = False  # a call of the current round had no effect
        self._overdue: set[tuple[Any, ...]] = set()  # as a follower saw it a second ago
        self._warned: set[str] = set()
        self._quiet_until: dict[str, float] = {}  # by the name of a write that has failed
        self.counts: list[dict[str, Any]] = []  # for INFO, at most a second old
        machines.watch_timers(self._changed)

    def lead(self, leads: bool) -> None:
        """Set whether this node leads."""
        if self._may_run and leads != self._leads:
            self._leads = leads
            self._schedule_round(0 if leads else None)

    def retire(self) -> None:
        """Call no timer from now on, because this node may not run machines."""
        self._machines = MachineVersions()

    def second_passed(self, may_step_in: bool) -> None:
        """Warn about timers that cannot run, and look for those that nobody has run."""
        with self._host.data_lock:
            orphans = self._machines.orphaned_timers()
            self.counts = self._machines.timer_counts()
        if self._leads or may_step_in:  # a node that replays its log sees timers that have long run
            for name in orphans.keys() - self._warned:
                self._host.log_warn(orphans[name])
            self._warned = {*orphans}

        if self._leads:
            self._changed()  # the data may have been replaced, or their index completed
        elif self._may_run and may_step_in and not self._unanswered:
            due = self._find_due(OVERDUE_MS)[0]
            before = self._overdue
            self._overdue = {tuple(timer) for timer in due}
            self._fire([timer for timer in due if tuple(timer) in before])

    def _changed(self) -> None:
        if self._leads and not (self._unanswered or self._is_soon):
            self._schedule_round(0)

    def _schedule_round(self, seconds: float | None) -> None:
        """Plan the next round, in place of any that is planned. None plans no round."""
        if self._timer is not None:
            self._timer.cancel()
        self._is_soon = seconds == 0
        self._timer = None if seconds is None else self._loop.call_later(seconds, self._begin_round)

    def _find_due(self, late_ms: int) -> tuple[list[list[object]], float | None]:
        """Return the calls that are overdue by `late_ms`, and the seconds until the next one is."""
        now_ms = self._log_time_ms() + self._host.store.shift_ms - late_ms
        with self._host.data_lock:
            calls = self._machines.earliest_timers(now_ms, BATCH_TIMERS_MAX)
        waits = [(call[2] - now_ms) / 1000 for call in calls if call[2] > now_ms]
        return [call for call in calls if call[2] <= now_ms], min(waits, default=None)

    def _begin_round(self) -> None:
        self._is_soon = False
        if not self._unanswered:
            due, seconds = self._find_due(0)
            self._schedule_round(None if due else seconds)
            self._on_round()
            self._fire(due)

    def _fire(self, calls: list[list[object]]) -> None:
        self._unanswered += len(calls)
        for words in calls:
            answer = Future(words)
            answer.add_serving_callback(
                partial(self._loop.call_soon, partial(self._answered, words))
            )
            self._submit([*words], answer)

    def _answered(self, words: Words, answer: Future) -> None:
        """Take a call's answer, which is 1 if it had an effect. The last one ends the round."""
        error = answer.value
        is_attempt = not any(words[3:4])
        if isinstance(error, Exception) and not isinstance(error, Unavailable) and is_attempt:
            # Its write was undone, so a second one has to record the failure.
            text = text_of(error).removeprefix(f"handler {words[0]!r} failed: ")
            text = printable(text[:ERROR_LENGTH_MAX]) or type(error).__name__
            self._fire([[*words[:3], text, *words[4:]]])
            self._log_failure(words, answer, text)
        elif answer.value != 1:
            self._needs_pause = True

        self._unanswered -= 1
        if not self._unanswered:
            pause = RETRY_SECONDS if self._needs_pause else 0.0
            self._needs_pause = False
            self._schedule_round(pause if self._leads else None)

    def _log_failure(self, words: Words, answer: Future, text: str) -> None:
        field, key = words[:2]
        # At old levels, a timer's call does not name its write.
        name = f"{field.partition('.')[0]}.{words[4]}" if len(words) > 4 else field
        if self._loop.time() >= self._quiet_until.get(name, 0.0):
            self._quiet_until[name] = self._loop.time() + QUIET_SECONDS
            message = "%s failed, and its timer %s[%.100r] is kept: %s"
            log_failed_call(logger, answer, message, name, field, key, text)
