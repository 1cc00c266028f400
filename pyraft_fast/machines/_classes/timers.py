"""Timers: writes that a machine has asked for, and that run at their time.

A timer is an item of a table, so it is stored with the write that sets it. When it is due, the
leader calls a hidden write that removes it and runs its command. Both happen or neither, so it does
no harm if two leaders do that. `_server.machine_writes.timers` has the leader's part.

If the command raises, the timer stays, since the whole write is undone. The leader then calls the
hidden write again with the error, which postpones the timer by 1, 2, 4 ... seconds. An operator can
put a *hold* on a timer, or on all of them, to keep them from running.

Clocks may be set while a timer waits. One that was set with `at` follows the calendar. One that was
set with `after(900)` must still run after 900 seconds. So it remembers, as its `clock`, by how much
the wall clock differed from the log's steady clock (`store.shift_ms`). If that difference grows by
an hour, `_due` adds an hour to the stored time.

A timer may outlive the release that set it. Its arguments are stored as plain data, and are checked
again by the release that runs it.

A timer passes through `TimerTable` in this order:

    after, at    a write stores it
    earliest     the leader's *scheduler* asks which timers are next
    fire         the hidden write, which `firing` makes, runs or postpones it

While it waits, a new release may pass it through `checked` or `completed`. `misfits` and `orphans`
find the timers that the release could not run.

`store.wall_ms` is the calendar time of the running command, and `store.now_ms` is its time by the
log's steady clock. Holds are replicated outside the table. `holds_of` returns their names, among
which ALL stands for a hold on every timer.

A `method` is the `shape.Method` that describes a write. Its `forms` are the types of its
parameters, and `least` is the number of arguments that it needs. In this module, `words` are only
the arguments, without the name. A codec *lowers* a value to data, and *lifts* data to a value.
"""

from __future__ import annotations

import re
from abc import abstractmethod
from collections import Counter
from collections.abc import Callable, Container, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta, timezone
from functools import partial
from itertools import product
from types import CoroutineType
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

import msgspec

from pyraft_fast._commands.state.timer_holds import ALL, clock_correction, hold_name, holds_of
from pyraft_fast._output.loggers import get_logger
from pyraft_fast.errors import CommandError, Unavailable
from pyraft_fast.machines._indexes.index import Index
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.plain import decode, encode, plain
from pyraft_fast.machines._values.purpose import CONVERTED_CALL, STORE
from pyraft_fast.machines._values.unknown_fields import UnknownFields
from pyraft_fast.machines._values.value_type import ITEM_BYTES_MAX, ValueType
from pyraft_fast.machines._values.walk import Record, records_in

if TYPE_CHECKING:
    import typing_extensions

    M = typing_extensions.TypeVar("M", default=Any)
else:
    M = TypeVar("M")

logger = get_logger(__name__)

EPOCH: Final = datetime(1970, 1, 1, tzinfo=timezone.utc)
MILLISECOND: Final = timedelta(milliseconds=1)
RETRY_SECONDS_MAX: Final = 600
PAGE_TIMERS: Final = 100
# Decodes only the `command` of a stored timer.
COMMAND_OF: Final[Any] = msgspec.msgpack.Decoder(msgspec.defstruct("Call", ["command"])).decode
REASONS_MAX: Final = 5  # in the result of `misfits`
KEY_LENGTH_SHOWN: Final = 1000


@dataclass
class Timer:
    """A waiting call. If it has raised, `error` says what, and `due` is its next attempt.

    `clock` is empty if it follows the calendar. Otherwise it names the setting of the clock that
    `due` refers to, and the timer keeps its delay when that clock is corrected.
    """

    command: str
    arguments: list[Any]  # as plain data
    due: datetime
    failures: int
    error: str
    clock: str = ""


class Timers(Mapping[Any, Timer], Generic[M]):
    """Calls of a machine's writes that run later, once each: `timers: Timers`.

        self.timers.after(900, key=id).release(id)

    A timer replaces an earlier one with the same key. Keys are compared as text. As a mapping, it
    has the waiting timers by key. Write `Timers["Shop"]` to have their calls type-checked.
    """

    __slots__ = ()

    @abstractmethod
    def after(self, seconds: float | timedelta, *, key: Any = None) -> M:
        """The machine's writes, one of which is to run after this long."""

    @abstractmethod
    def at(self, time: datetime, *, key: Any = None) -> M:
        """The machine's writes, one of which is to run at this time, or at once if it is past."""

    @abstractmethod
    def cancel(self, key: Any) -> bool:
        """Remove a timer, and return whether there was one."""


@Timers.register
class TimerTable(StoredDict):
    """The implementation of `Timers`. `methods` are the machine's, by their names in its class.

    The base class is the view of an ordinary table, whose keys have the form `names`, and whose
    values have `form`. It calls `name_of` for a key's stored text, `kept` to encode an item, and
    `touched` once changes are stored.
    """

    def __init__(
        self,
        store_name: str,
        transaction: MachineTransaction,
        names: ValueType,
        form: ValueType,
        methods: Mapping[str, Any],
    ) -> None:
        super().__init__(store_name, transaction, names, form)
        self._writes = {name: method for name, method in methods.items() if method.is_write}
        self._functions = {name: method.positional for name, method in self._writes.items()}

        # Arguments are stored as plain data, so only the method can tell that they are secret.
        self.secret_commands = {
            name
            for name, method in self._writes.items()
            if any(form.traits.has_secrets for form in method.forms)
        }

        # Each index sorts the timers by the named fields. A query takes a low and a high bound,
        # both inclusive. A bound may give only the first field, and then covers all values of the
        # second.
        self._by_due: Index[Timer] = Index(store_name, "due").over(self)
        self._by_clock: Index[Timer] = Index(store_name, "clock", "due").over(self)
        self._by_command: Index[Timer] = Index(store_name, "command", "failures").over(self)
        self._serial = 0  # counts the keys that `_new_key` has made
        self._firing: Timer | None = None  # the timer whose command is running

    def name_of(self, key: Any) -> str:
        """Return a key's text. A set is sorted, since its order differs between processes."""
        # A timer from release 0.5 may still be stored under the unsorted text.
        if isinstance(key, set | frozenset) and not self.has(str(key)):
            return f"{{{', '.join(sorted(map(repr, key)))}}}"
        return str(key)

    find_name = name_of  # lookups spell a key in the same way as assignments

    def touched(self, names: Any) -> None:
        """Report changed items. The scheduler is told too, since another timer may be next now."""
        super().touched(names)
        self.transaction.on_timers()

    @property
    def _now(self) -> datetime:
        return EPOCH + self.transaction.store.wall_ms * MILLISECOND

    @property
    def _clock(self) -> str:
        return str(self.transaction.store.shift_ms)

    def _correction(self, clock: str) -> timedelta:
        """Return how far the wall clock has been set forward since `clock`, or zero for ""."""
        return clock_correction(clock, self.transaction.store.shift_ms)

    def _due(self, timer: Timer) -> datetime:
        """Return when a timer is due by today's clock.

        This must never raise, since every node calls it for stored timers, outside any write.
        """
        due = timer.due if timer.due.tzinfo else timer.due.replace(tzinfo=timezone.utc)
        try:
            return due + self._correction(timer.clock)
        except OverflowError:
            return due

    def kept(self, form: ValueType, name: str, value: Any, before: Any = None) -> Any:
        """Encode an item. A write may have edited the timer in place, so its time is checked."""
        # The table has an `overlay` while the leader runs a write whose changes it will log, so
        # that one node decides. Other writes run on every node, as in an old log. If we refused one
        # that an older node accepts, the two nodes' states would differ.
        if self.overlay is not None and isinstance(value, Timer):
            _check_due(value)
        return super().kept(form, name, value, before)

    # For the machine's writes

    def after(self, seconds: float | timedelta, *, key: Any = None) -> Any:
        """Return a proxy on which calling a write schedules it, to run after this delay."""
        try:
            delay = seconds if isinstance(seconds, timedelta) else timedelta(seconds=seconds)
        except TypeError:
            given = type(seconds).__name__
            needs = f"{self.store_name}.after needs seconds or a timedelta, not {given}"
            raise TypeError(f"{needs}; for a time, use at") from None
        return LaterCalls(partial(self._setter, self._now + delay, self._clock, key))

    def at(self, time: datetime, *, key: Any = None) -> Any:
        """Return a proxy on which calling a write schedules it, to run at this time."""
        if not isinstance(time, datetime) or time.utcoffset() is None:
            raise CommandError(
                f"{self.store_name}.at needs a datetime with a time zone, not {time!r}"
            )
        return LaterCalls(partial(self._setter, time.astimezone(timezone.utc), "", key))

    def cancel(self, key: Any) -> bool:
        """Remove a timer, and return whether there was one."""
        return self.pop(key, None) is not None

    def _setter(self, due: datetime, clock: str, key: Any, command: str) -> Callable[..., None]:
        """Return the function that takes the arguments of `command`, and stores its timer."""
        if command not in self._writes:
            raise AttributeError(f"a timer can only call a @write, and {command!r} is none")

        def set_timer(*args: Any, **kwargs: Any) -> None:
            method = self._writer(command)
            transaction = self.transaction
            # Omitted arguments are usually not stored, and get the defaults of the release that
            # runs the timer. But with `is_stored`, a call that skips a parameter or passes a
            # keyword-only one stores all defaults.
            words = method.words(args, kwargs, is_stored=True)[1:]
            self._arguments(command, words)  # a mistake shows now, and not when the timer is due

            # The write may pass on a record that it has fetched with unknown fields. The object
            # does not hold those, but the transaction remembers them, and `restore` adds them to
            # its data. `decode(encode(...))` makes a deep copy, in the form that stored data have.
            if transaction.has_unknown:
                bound = method.signature.bind(*args, **kwargs)
                bound.apply_defaults()
                values = [*bound.args, *bound.kwargs.values()]
                for form, at in _with_records(method, words):
                    data = decode(encode(words[at]))
                    words[at] = transaction.unknown.restore(None, form, data, values[at])

            # A timer whose write schedules itself again, for the same time or an earlier one, would
            # stay first in line for ever, and no later timer would run. So the new timer gets the
            # present time instead.
            timer = Timer(command, words, due, 0, "", clock)
            firing = self._firing
            if firing is not None and firing.command == command and due <= self._due(firing):
                timer.due = self._now
            self[self._new_key() if key is None else key] = timer

        return set_timer

    def _writer(self, command: str) -> Any:
        """Return a write's `Method`, with the codecs that all nodes know at the cluster's level."""
        # `transaction.rules` may be out of date, since migrations call this between commands too.
        # `writer_of` returns the form itself, unless older nodes need an earlier encoding.
        rules = self.transaction.current_rules()
        method = self._writes[command]
        is_current = all(rules.writer_of(form) is form for form in method.forms)
        return method if is_current else method.with_forms(rules.writer_of)

    def _new_key(self) -> str:
        """Make up a key. These keys grow, since timers of one instant run in the order of keys."""
        while True:
            # The serial must fit into 8 hex digits, to sort as text. It is not replicated, so
            # another node may have used the same number, and we skip keys that are taken.
            self._serial = (self._serial + 1) % 16**8
            if (key := f"@{self.transaction.store.now_ms:x}{self._serial:08x}") not in self:
                return key

    def _arguments(self, command: str, words: list[Any]) -> list[Any]:
        """The values in a timer's words. Raises CommandError, as for a call from outside."""
        method = self._writes.get(command)
        if method is None:
            raise CommandError(f"this program has no write called {command!r}")
        count = len(method.parameters)
        if len(words) < method.least or (len(words) > count and method.more is None):
            raise CommandError(f"{method.name} does not take {len(words)} arguments")

        # `more` is the `*args` parameter. A parameter has an intake if it needs validation, and
        # True says that the words come from Python, and not from a Redis client.
        parameters = [*method.parameters, *[method.more] * (len(words) - count)]
        values = [
            (param.read if param.intake is None else param.intake.accept)(word, True)
            for param, word in zip(parameters, words, strict=False)
        ]

        for form, at in _with_records(method, words):
            # This yields each record in the argument, at any depth, with its data and its codec.
            for record in records_in(form.codec, words[at], values[at]):
                _refuse_renamed(method.name, record)
        return values

    def checked(self, timer: Timer) -> Timer:
        """Check a timer that a migration's converter returns, and make its arguments plain data.

        Raises CommandError if its write would refuse or misread them. An empty list of arguments
        is not checked here.
        """
        if not isinstance(timer, Timer):
            raise CommandError(f"it must return a Timer, not {type(timer).__name__}")
        _check_due(timer)
        # Without the write, we have no types to check against. `orphans` reports such timers.
        if timer.command not in self._writes:
            return timer

        words = [*timer.arguments]
        forms = self._writer(timer.command).forms
        for at, word in enumerate(words):
            # A converter may mix objects with the plain data that it was given, and CONVERTED_CALL
            # lets the form's codec, `root`, take both. An old enum's member is translated by its
            # name. Surplus arguments belong to `*args`, whose form is the last one.
            if forms and word is not None:
                words[at] = plain(forms[min(at, len(forms) - 1)].root.lower(word, CONVERTED_CALL))
        timer, words = replace(timer, arguments=words), decode(encode(words))

        # A converter sees Decimal("20") as "20". If it multiplies that by 100 to get cents, the
        # result is a text of 200 digits, which must not pass for a number.
        values = self._arguments(timer.command, words) if words else []
        for word, value in zip(words, values, strict=True):
            if type(word) is str and type(value) in (int, float):
                raise CommandError(
                    f"{timer.command} takes a number, not the text {word[:40]!r}; the arguments "
                    "of a timer are plain data, in which a Decimal is text"
                )
        return timer

    def completed(self, stored: bytes) -> bytes:
        """Fill in the defaults of the records in a timer's arguments. Raises CommandError.

        When a release adds a field, its default is stored in all records, so that a later change of
        the default cannot change them. The table's own type sees only plain data in the arguments,
        so they need this extra step. It returns `stored` itself if nothing was missing.
        """
        timer = decode(stored)
        unknown = UnknownFields()
        command = timer["command"]
        words = timer["arguments"]
        values = self._arguments(command, decode(encode(words)))

        for form, at in _with_records(self._writer(command), words):
            if form.traits.has_defaults:
                # Encoding the decoded value adds its defaults, but loses its unknown fields. So we
                # note those first, and put them back afterwards.
                unknown.note(form, words[at], values[at])
                data = decode(encode(form.plain(values[at])))
                words[at] = unknown.restore(None, form, data, values[at])
        return stored if timer == decode(stored) else encode(timer)

    # For the leader

    def fire(self, machine: Any, key: str, due_ms: int, error: str, command: str) -> bool:
        """Run the timer `key`, or with `error`, record its failure and postpone it.

        Returns False and changes nothing if the timer is held, is not due yet, or no longer matches
        `due_ms` and `command`. It may have run or been replaced since the caller saw it.
        """
        timer = self.get(key)
        if timer is None or not _ms(self._due(timer)) == due_ms <= self.transaction.store.wall_ms:
            return False
        # `command` is empty in calls from below level 6, which do not name it.
        if command not in ("", timer.command) or self._is_held(key):
            return False

        if error:
            # The cap of 20 only keeps the power small for a timer that has failed very often.
            pause = timedelta(seconds=min(2 ** min(timer.failures, 20), RETRY_SECONDS_MAX))
            timer.due, timer.failures = self._now + pause, timer.failures + 1
            timer.error = error
            # The pause is a delay, so even a timer that was set with `at` now gets a clock.
            timer.clock = self._clock
            if len(encode(timer)) > ITEM_BYTES_MAX:  # the failure must still count
                timer.error = ""
            return True

        del self[key]  # first, since the command may set it again
        self._firing = timer
        try:
            arguments = self._arguments(timer.command, timer.arguments)
            method = self._writes[timer.command]
            for form, at in _with_records(method, timer.arguments):
                # If the command stores this record, its unknown fields must be stored too.
                self.transaction.note_unknown(form, timer.arguments[at], arguments[at])
            check_finished(self._functions[timer.command](machine, *arguments))
        # The scheduler takes Unavailable for an outage, and would retry the timer at once. As a
        # CommandError, it counts as a failure, and the timer is postponed.
        except Unavailable as refusal:
            raise CommandError(str(refusal)) from refusal
        finally:
            self._firing = None
        return True

    def _is_held(self, key: str) -> bool:
        holds = holds_of(self.transaction.databases)
        return ALL in holds or hold_name(self.store_name, key) in holds

    def earliest(self, now_ms: int, count: int) -> list[list[Any]]:
        """Return the arguments for `fire` of up to `count` timers, the earliest first.

        Each is `[key, due_ms, "", command]`, where "" means no error. Some may not be due yet at
        `now_ms`, a calendar time. They tell the caller how long it can sleep.
        """
        holds = holds_of(self.transaction.databases)
        if ALL in holds:
            return []

        # Stored times are comparable only among timers with the same clock. For each clock, take
        # the due timers, or else the next one. Ask for extra keys, since some may be held.
        calls: list[list[Any]] = []
        for clock in _distinct(self._by_clock, "clock"):
            due = clock, EPOCH + now_ms * MILLISECOND - self._correction(clock)
            for until, most in ((due, count), (clock, 1)):
                # Both bounds are inclusive, and a bare `clock` covers all times with that clock.
                keys = self._by_clock.keys(clock, until, limit=most + len(holds))
                if keys := [key for key in keys if not self._is_held(key)][:most]:
                    break
            calls += [[key, _ms(self._due(self[key])), "", self[key].command] for key in keys]

        # Below level 6, `names_timers` is false, and the hidden write takes only the key and the
        # time. `call[1::-1]` is `[due_ms, key]`, so timers of one instant run in the order of keys.
        end = None if self.transaction.rules.names_timers else 2
        return [call[:end] for call in sorted(calls, key=lambda call: call[1::-1])[:count]]

    def _commands(self) -> Iterator[str]:
        """The commands that timers wait for."""
        return _distinct(self._by_command, "command")

    def misfits(self) -> Counter[str]:
        """Count the timers whose arguments this release would refuse, by the commonest reasons."""
        reasons: Counter[str] = Counter()
        for timer in self.values():
            try:
                self._arguments(timer.command, timer.arguments)
            except CommandError as error:
                # Cut the value out of the message, so that timers with the same fault count
                # together.
                reasons[re.sub(r", not .*?: ", ": ", str(error))] += 1
        return Counter(dict(reasons.most_common(REASONS_MAX)))

    def orphans(self) -> Iterator[tuple[str, int]]:
        """The commands that this class lacks, and how many timers wait for each."""
        for command in self._commands():
            if command not in self._writes:
                yield command, self._by_command.count(command, command)

    # For operators

    def _held_keys(self) -> list[str]:
        """The keys with a hold of their own, which outlasts a timer that the program cancels."""
        prefix = hold_name(self.store_name, "")
        holds = holds_of(self.transaction.databases)
        return [name.removeprefix(prefix) for name in holds if name.startswith(prefix)]

    def counts(self) -> dict[str, Any]:
        """How many timers there are, how many have failed, and how many are held."""
        # The range from (name, 1) to the end of `name` has the timers with at least one failure.
        failing = sum(self._by_command.count((name, 1), name) for name in self._commands())
        is_all = ALL in holds_of(self.transaction.databases)
        return {
            "field": self.store_name,
            "waiting": len(self),
            "failing": failing,
            "held": len(self) if is_all else len(self._held_keys()),
            "all_held": int(is_all),
        }

    def listing(self, which: str) -> dict[str, Any]:
        """A page of timers: the FAILING ones, the HELD ones, or those that follow a cursor."""
        cursor = None
        if which.upper() == "HELD":
            keys = self._held_keys()
        elif which.upper() == "FAILING":
            keys = []
            for name in self._commands():
                keys += self._by_command.keys((name, 1), name, limit=PAGE_TIMERS - len(keys))
        else:
            page = self._by_due.page_items(after=which, limit=PAGE_TIMERS)
            keys = [key for key, _ in page.items]
            cursor = page.next
        return {"timers": [*map(self._shown, keys)], "next": cursor}

    def _shown(self, key: str) -> dict[str, Any]:
        shown = {"key": key[:KEY_LENGTH_SHOWN], "held": int(self._is_held(key))}
        if (timer := self.get(key)) is not None:
            due = self._due(timer).isoformat(timespec="milliseconds")
            shown.update(command=timer.command, due=due, failures=timer.failures, error=timer.error)
        return shown


class LaterCalls:
    """The proxy that `after` and `at` return. Calling one of its attributes sets the timer.

    A bare `timers.after(5)` sets nothing, so we warn if the proxy is dropped without a call.
    """

    def __init__(self, setter: Callable[[str], Callable[..., None]]) -> None:
        self.__setter = setter
        self.__is_used = False

    def __getattr__(self, name: str) -> Callable[..., None]:
        self.__is_used = True  # if the next line raises, no warning is needed
        set_timer = self.__setter(name)
        self.__is_used = False

        def call(*args: Any, **kwargs: Any) -> None:
            self.__is_used = True
            set_timer(*args, **kwargs)

        return call

    def __del__(self) -> None:
        if not self.__is_used:
            logger.warning("no timer was set: call its write, as in timers.after(5).release(id)")


def _check_due(timer: Timer) -> None:
    if not isinstance(timer.due, datetime) or timer.due.utcoffset() is None:
        raise CommandError(f"a timer's `due` needs a datetime with a time zone, not {timer.due!r}")


def check_finished(result: object) -> None:
    """Raise TypeError for the result of an `async def` that a decorator has hidden."""
    if isinstance(result, CoroutineType):
        result.close()
        raise TypeError(f"{result.__name__} must finish before it returns: make it a plain method")


def commands_in(table: StoredDict, skipped: Container[str] = ()) -> Counter[str]:
    """How many of the stored timers wait for each command. It needs no index."""
    return Counter(
        COMMAND_OF(stored).command for key, stored in table.data.pairs() if key not in skipped
    )


def _distinct(index: Index[Timer], field: str) -> Iterator[str]:
    """Yield each value of an index's first field once, jumping from one to the next."""
    low = ""
    while timers := index.values(low=low, limit=1):
        yield getattr(timers[0], field)
        low = getattr(timers[0], field) + "\0"  # the smallest text that sorts after it


def _with_records(method: Any, words: list[Any]) -> Iterator[tuple[ValueType, int]]:
    """The types and positions of the arguments that may have fields."""
    forms = method.forms
    for at, word in enumerate(words):
        if isinstance(word, dict | list) and (form := forms[min(at, len(forms) - 1)]).has_records:
            yield form, at


def _refuse_renamed(command: str, record: Record) -> None:
    """Raise CommandError if a record in a timer's arguments seems to have a renamed field.

    Suppose the timer has {"fee": 5}, and the class now has `charge: int = 0`. The write would run
    with a charge of 0. We suspect that if an unknown field's data fit a field that is absent. Any
    `Stored(name=...)` on that field settles the question.
    """
    given = record.codec.by_name(record.data)
    codec = record.codec
    # `codec.fields` pairs each field with the codec of its value. A field has an `own_name` only if
    # it is annotated with `Stored(name=...)`.
    lacking = [
        pair for pair in codec.fields if not (pair[0].stored_name in given or pair[0].own_name)
    ]
    for (name, data), (field, inner) in product(record.unknown.items(), lacking):
        with suppress(msgspec.ValidationError):
            # STORE checks types strictly. So this raises, and moves on to the next pair, unless the
            # data fit the absent field.
            inner.lift(decode(encode(data)), STORE)
            raise CommandError(
                f"{command} got a {codec.cls.__name__} with {name!r}, but without {field.name!r}. "
                "If a migration has renamed it, convert the timers too, with @converts in a new "
                f"version. Otherwise annotate that field with Stored(name={name!r}) if it was "
                f"renamed, or with Stored(name={field.name!r}) if it is new"
            )


def firing(field: str) -> Callable[..., bool]:
    """Make the hidden write that runs the timers in `field`.

    Its argument `command` shows a reader of the log which write the timer has called.
    """

    def fire(self: Any, key: str, due_ms: int, error: str = "", command: str = "") -> bool:
        """Runs a timer that is due."""
        table: TimerTable = vars(self)[field]
        return table.fire(self, key, due_ms, error, command)

    return fire


def _ms(time: datetime) -> int:
    """Return the milliseconds since 1970, rounded up so that no timer runs early."""
    return -((EPOCH - time) // MILLISECOND)
