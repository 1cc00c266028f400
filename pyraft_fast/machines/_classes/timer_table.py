"""Stores a machine's timers, and runs those that are due.

A timer is an item of a table, so it is stored with the write that sets it. When it is due, the
leader calls a hidden write that removes it and runs its command. Both happen or neither, so it does
no harm if two leaders do that. `_server.machine_writes.timers` has the leader's part.

If the command raises, the timer stays, since the whole write is undone. The leader then calls the
hidden write again with the error, which postpones the timer by 1, 2, 4 ... seconds. An operator can
put a *hold* on a timer, or on all of them, to keep them from running.

Clocks
------
The difference between the wall clock and the log's clock, `store.shift_ms`, changes when somebody
sets the hosts' clocks.

A timer that was set with `at` follows the wall clock. One that was set with `after(900)` must still
run after 900 seconds, so it saves that difference as its `clock`. If the difference then grows by
an hour, `due_time` adds an hour to the stored time.
"""

from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Final

from pyraft_fast._store.timer_holds import ALL, clock_correction, hold_name, holds_of
from pyraft_fast.errors import CommandError, Unavailable
from pyraft_fast.machines._classes.machine import EPOCH, MICROSECOND, Machine
from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._classes.timer_calls import TimerCalls
from pyraft_fast.machines._classes.timers import LaterCalls, Timer, Timers
from pyraft_fast.machines._indexes.index import Index
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.conversions.state import ITEM_BYTES_MAX
from pyraft_fast.machines._values.data.plain import encode
from pyraft_fast.machines._values.value_type import ValueType

MILLISECOND: Final = timedelta(milliseconds=1)
RETRY_SECONDS_MAX: Final = 600


@Timers.register
class TimerTable(StoredDict):
    """The implementation of `Timers`. `methods` are the machine's commands, by attribute."""

    def __init__(
        self,
        store_name: str,
        transaction: MachineTransaction,
        key_form: ValueType,
        form: ValueType,
        methods: Mapping[str, Method],
    ) -> None:
        super().__init__(store_name, transaction, key_form, form)
        self.calls = TimerCalls(transaction, methods)

        # Arguments are stored as plain data, so only the method can tell that they are secret.
        self.secret_commands = writes_with_secrets(methods)

        self.by_due: Index[Timer] = Index(store_name, "due").over(self)
        self._by_clock: Index[Timer] = Index(store_name, "clock", "due").over(self)
        self.by_command: Index[Timer] = Index(store_name, "command", "failures").over(self)
        self._serial = 0  # counts the keys that `_new_key` has made
        self._firing: Timer | None = None  # the timer whose command is running

    # For the machine's writes

    def after(self, seconds: float | timedelta, *extra: Any, key: Any = None, **named: Any) -> Any:
        """Return a proxy on which calling a write schedules it, to run after this delay.

        Other schedulers take the function as an argument, so we accept more only to explain that.
        """
        if extra or named:
            raise TypeError(self._usage("after", "seconds", [seconds, *extra, *named.values()]))
        try:
            delay = seconds if isinstance(seconds, timedelta) else timedelta(seconds=seconds)
        except TypeError:
            if callable(seconds):
                raise TypeError(self._usage("after", "seconds", [seconds])) from None
            given = type(seconds).__name__
            needs = f"{self.store_name}.after needs seconds or a timedelta, not {given}"
            raise TypeError(f"{needs}; for a time, use at") from None
        return LaterCalls(partial(self._setter, self._now + delay, self._clock, key))

    def at(self, time: datetime, *extra: Any, key: Any = None, **named: Any) -> Any:
        """Return a proxy on which calling a write schedules it, to run at this time."""
        if extra or named:
            raise TypeError(self._usage("at", "time", [time, *extra, *named.values()]))
        if callable(time):
            raise CommandError(self._usage("at", "time", [time]))
        if not isinstance(time, datetime) or time.utcoffset() is None:
            raise CommandError(
                f"{self.store_name}.at needs a datetime with a time zone, not {time!r}"
            )
        return LaterCalls(partial(self._setter, time.astimezone(UTC), "", key))

    def _usage(self, method: str, when: str, given: list[Any]) -> str:
        """Show how to call `after` or `at`, with the write that is among the `given` arguments."""
        names = (value if type(value) is str else getattr(value, "__name__", "") for value in given)
        write = next((name for name in names if name in self.calls.writes), "your_write")
        field = self.store_name.partition(".")[2]
        return (
            f"{self.store_name}.{method} takes only the {when} and key=, and the write is called "
            f"on its result: self.{field}.{method}({when}).{write}(...)"
        )

    def cancel(self, key: Any) -> bool:
        """Remove a timer, and return whether there was one."""
        return self.pop(key, None) is not None

    def _setter(self, due: datetime, clock: str, key: Any, command: str) -> Callable[..., None]:
        """Return the function that takes the arguments of `command`, and stores its timer."""
        if command not in self.calls.writes:
            raise AttributeError(f"a timer can only call a @write, and {command!r} is none")

        def set_timer(*args: Any, **kwargs: Any) -> None:
            words = self.calls.words_of(command, args, kwargs)
            timer = Timer(command, words, due, failures=0, error="", clock=clock)

            # A timer whose write schedules itself again, for the same time or an earlier one, would
            # stay first in line for ever, and no later timer would run. So the new timer gets the
            # present time instead.
            firing = self._firing
            if firing is not None and firing.command == command and due <= self.due_time(firing):
                timer.due = self._now
            self[self._new_key() if key is None else key] = timer

        return set_timer

    def _new_key(self) -> str:
        """Make up a key. These keys grow, since timers of one instant run in the order of keys."""
        while True:
            # The serial must fit into 8 hex digits, to sort as text. It is not replicated, so
            # another node may have used the same number, and we skip keys that are taken.
            self._serial = (self._serial + 1) % 16**8
            if (key := f"@{self.transaction.store.now_ms:x}{self._serial:08x}") not in self:
                return key

    # For the leader

    def earliest(self, now_ms: int, count: int) -> list[list[Any]]:
        """Return the arguments for `fire` of up to `count` timers, the earliest first.

        Each is `[key, due_ms, "", command]`, where "" means no error. Some may not be due yet at
        `now_ms`, a calendar time. They tell the caller how long it can sleep.
        """
        holds = holds_of(self.transaction.databases)
        if ALL in holds:
            return []

        # Stored times are comparable only among timers with the same clock. For each clock, we take
        # the due timers, or else the next one.
        candidates = []
        for clock in self._by_clock.distinct():
            now = EPOCH + now_ms * MILLISECOND - self._correction(clock)
            due_keys = self._unheld_keys(clock, now, count, len(holds))
            for key in due_keys or self._unheld_keys(clock, None, 1, len(holds)):
                candidates.append((_ms(self.due_time(self[key])), key))

        first = sorted(candidates)[:count]
        if not self.transaction.rules.names_timers:  # below level 6, the call has two arguments
            return [[key, due_ms] for due_ms, key in first]
        return [[key, due_ms, "", self[key].command] for due_ms, key in first]

    def _unheld_keys(
        self, clock: str, until: datetime | None, count: int, hold_count: int
    ) -> list[str]:
        """Return the first `count` timers with this clock and no hold, up to a time if given."""
        high = clock if until is None else (clock, until)
        keys = self._by_clock.keys(low=clock, high=high, limit=count + hold_count)
        return [key for key in keys if not self.is_held(key)][:count]

    def fire(self, machine: Machine, key: str, due_ms: int, error: str, command: str) -> bool:
        """Run the timer `key`, or with `error`, record its failure and postpone it.

        Returns False and changes nothing if the timer is held, is not due yet, or no longer matches
        `due_ms` and `command`. It may have run or been replaced since the caller saw it.
        """
        timer = self.get(key)
        if timer is None:
            return False
        has_same_time = _ms(self.due_time(timer)) == due_ms
        if not has_same_time or due_ms > self.transaction.store.wall_ms:
            return False
        # `command` is empty in calls from below level 6, which do not name it.
        if command not in ("", timer.command) or self.is_held(key):
            return False

        if error:
            self._postpone(timer, error)
            return True

        del self[key]  # first, since the command may set it again
        self._firing = timer
        try:
            self.calls.run(machine, timer)
        except Unavailable as refusal:
            # The leader takes Unavailable for an outage, and would retry the timer at once. As a
            # CommandError, it counts as a failure, and the timer is postponed.
            raise CommandError(str(refusal)) from refusal
        finally:
            self._firing = None
        return True

    def _postpone(self, timer: Timer, error: str) -> None:
        """Record a failure in a fetched timer, and set the time of its next attempt."""
        # The cap of 20 only keeps the power small for a timer that has failed very often.
        pause = timedelta(seconds=min(2 ** min(timer.failures, 20), RETRY_SECONDS_MAX))
        timer.due = self._now + pause
        timer.clock = self._clock  # the pause is a delay, even if the timer was set with `at`
        timer.failures += 1
        timer.error = error
        if len(encode(timer)) > ITEM_BYTES_MAX:  # the failure must still count
            timer.error = ""

    def is_held(self, key: str) -> bool:
        """Whether an operator has put a hold on this timer, or on ALL."""
        holds = holds_of(self.transaction.databases)
        return ALL in holds or hold_name(self.store_name, key) in holds

    # For new releases of the program

    def checked(self, timer: Timer) -> Timer:
        """Check a converter's result, and make its arguments plain data. Raises CommandError."""
        if not isinstance(timer, Timer):
            raise CommandError(f"it must return a Timer, not {type(timer).__name__}")
        _check_due(timer)
        return self.calls.converted(timer)

    def completed(self, stored: bytes) -> bytes:
        """Fill in the defaults of the records in a timer's arguments. Raises CommandError."""
        return self.calls.with_defaults(stored)

    # Clocks

    @property
    def _now(self) -> datetime:
        return EPOCH + self.transaction.moment_us() * MICROSECOND

    @property
    def _clock(self) -> str:
        return str(self.transaction.store.shift_ms)

    def _correction(self, clock: str) -> timedelta:
        """Return how far the wall clock has been set forward since `clock`, or zero for ""."""
        return clock_correction(clock, self.transaction.store.shift_ms)

    def due_time(self, timer: Timer) -> datetime:
        """Return when a timer is due by today's clock.

        This must never raise, since every node calls it for stored timers, outside any write.
        """
        # `encode_item` does not check a write that every node runs, so `due` may lack a time zone.
        due = timer.due if timer.due.tzinfo else timer.due.replace(tzinfo=UTC)
        try:
            return due + self._correction(timer.clock)
        except OverflowError:
            return due

    # Overrides of an ordinary table

    def name_of(self, key: Any) -> str:
        """Return a key's text. A set is sorted, since its order differs between processes."""
        # Release 0.5 stored a set under its unsorted `str`. If such a timer exists, we keep that
        # text, so that the program can still cancel or replace it.
        if isinstance(key, set | frozenset) and not self.has(str(key)):
            return f"{{{', '.join(sorted(map(repr, key)))}}}"
        return str(key)

    find_name = name_of  # lookups spell a key in the same way as assignments

    def touched(self, names: Any) -> None:
        """Report stored changes, and have the node look again which timer is next."""
        super().touched(names)
        self.transaction.on_timers()

    def encode_item(self, form: ValueType, name: str, value: Any, before: Any = None) -> Any:
        """Encode an item. A write may have edited the timer in place, so its time is checked."""
        # The table has an `overlay` while the leader runs a write whose changes it will log, so
        # that one node decides. Other writes run on every node, as in an old log. If we refused one
        # that an older node accepts, the two nodes' states would differ.
        if self.overlay is not None and isinstance(value, Timer):
            _check_due(value)
        return super().encode_item(form, name, value, before)


def writes_with_secrets(methods: Mapping[str, Method]) -> set[str]:
    """The writes among a machine's commands that take a secret such as a `SecretStr`."""
    return {
        name
        for name, method in methods.items()
        if method.is_write and any(form.traits.has_secrets for form in method.forms)
    }


def firing(field: str) -> Callable[..., bool]:
    """Make the hidden write that runs the timers in `field`.

    Its argument `command` shows a reader of the log which write the timer has called.
    """

    def fire(self: Any, key: str, due_ms: int, error: str = "", command: str = "") -> bool:
        """Runs a timer that is due."""
        table: TimerTable = vars(self)[field]
        return table.fire(self, key, due_ms, error, command)

    return fire


def _check_due(timer: Timer) -> None:
    if not isinstance(timer.due, datetime) or timer.due.utcoffset() is None:
        raise CommandError(f"a timer's `due` needs a datetime with a time zone, not {timer.due!r}")


def _ms(time: datetime) -> int:
    """Return the milliseconds since 1970, rounded up so that no timer runs early."""
    return -((EPOCH - time) // MILLISECOND)
