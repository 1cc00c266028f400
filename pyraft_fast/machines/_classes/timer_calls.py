"""Turns the arguments of a timer's call into plain data, and back.

`timers.after(5).charge(Invoice(fee=5))` stores the command "charge" and the arguments [{"fee": 5}].
A timer may outlive the release that set it, and `Invoice` may change meanwhile. So the arguments
are converted when the timer is set, when a migration converts it, and again when it runs.

In this module, `command` is a write's attribute in its class, and `words` are only the arguments.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from itertools import product
from typing import Any

import msgspec

from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.method import Method, Parameter
from pyraft_fast.machines._classes.mistakes import check_finished
from pyraft_fast.machines._classes.timers import Timer
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.class_changes.unknown_fields import UnknownFields
from pyraft_fast.machines._values.class_changes.walk import Record, records_in
from pyraft_fast.machines._values.data.plain import decode, encode, plain
from pyraft_fast.machines._values.purpose import CALL, CONVERTED_CALL, STORE
from pyraft_fast.machines._values.value_type import ValueType


class TimerCalls:
    """The writes that one machine's timers can call. `methods` has all its commands."""

    def __init__(self, transaction: MachineTransaction, methods: Mapping[str, Method]) -> None:
        self._transaction = transaction
        self.writes = {name: method for name, method in methods.items() if method.is_write}
        self._functions = {name: method.positional for name, method in self.writes.items()}

    def words_of(self, command: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> list[Any]:
        """Return the words to store for a call. Raises if the write would refuse them."""
        method = self._method_for_level(command)
        words = method.words(args, kwargs, is_stored=True)[1:]
        # A mistake shows now, and not when the timer is due. A dict in place of a pydantic record
        # is stored as the instance that it makes, since validators cannot change a stored one.
        values = self.parse(command, words, is_new=True)
        for form, at in _with_records(method, words):
            if form.traits.has_validators and not _is_read_as(method, at, words[at], values[at]):
                words[at] = form.word(values[at])

        # The running write may pass on a record that it has fetched with unknown fields. The object
        # does not hold those, but the transaction has saved them, and `restore` adds them to the
        # data. Its first argument would name a stored item in warnings, and we have none.
        transaction = self._transaction
        if transaction.has_unknown:
            bound = method.signature.bind(*args, **kwargs)
            bound.apply_defaults()
            values = [*bound.args, *bound.kwargs.values()]
            for form, at in _with_records(method, words):
                data = _as_stored(words[at])
                words[at] = transaction.unknown.restore(None, form, data, values[at])
        return words

    def run(self, machine: Machine, timer: Timer) -> None:
        """Call a timer's write, as part of the running command."""
        arguments = self.parse(timer.command, timer.arguments)
        for form, at in _with_records(self.writes[timer.command], timer.arguments):
            # If the write stores this record, its unknown fields must be stored too.
            self._transaction.note_unknown(form, timer.arguments[at], arguments[at])
        check_finished(self._functions[timer.command](machine, *arguments))

    def parse(self, command: str, words: list[Any], is_new: bool = False) -> list[Any]:
        """Parse a timer's words. Raises CommandError, as for a call from outside."""
        method = self.writes.get(command)
        if method is None:
            raise CommandError(f"this program has no write called {command!r}")
        count = len(method.parameters)
        if len(words) < method.least or (len(words) > count and method.more is None):
            raise CommandError(f"{method.name} does not take {len(words)} arguments")

        parameters = list(method.parameters)
        if method.more is not None:  # `*args` takes the remaining words
            parameters += [method.more] * (len(words) - count)
        parse = Parameter.parse_python if is_new else Parameter.parse_stored
        values = [*map(parse, parameters, words)]

        for form, at in _with_records(method, words):
            for record in records_in(form.codec, words[at], values[at]):
                _refuse_renamed(method.name, record)
        return values

    def converted(self, timer: Timer) -> Timer:
        """Check a timer that a migration's converter returns, and make its arguments plain data.

        Raises CommandError if its write would refuse or misread them. A timer without arguments
        passes unchecked, so if its write needs some, it fails only when it is due.
        """
        # Without the write, we have no types to check against. The node warns of such timers.
        if timer.command not in self.writes:
            return timer

        words = [*timer.arguments]
        forms = self._method_for_level(timer.command).forms
        for at, word in enumerate(words):
            # A converter may mix objects with the plain data that it was given, and CONVERTED_CALL
            # lets `lower` turn both into data. An old enum's member is translated by its
            # name. Surplus arguments belong to `*args`, whose form is the last one.
            if forms and word is not None:
                words[at] = plain(forms[min(at, len(forms) - 1)].root.lower(word, CONVERTED_CALL))
        timer = replace(timer, arguments=words)
        words = _as_stored(words)

        # A converter sees Decimal("20") as "20". If it multiplies that by 100 to get cents, the
        # result is a text of 200 digits, which must not pass for a number.
        values = self.parse(timer.command, words) if words else []
        for word, value in zip(words, values, strict=True):
            if type(word) is str and type(value) in (int, float):
                raise CommandError(
                    f"{timer.command} takes a number, not the text {word[:40]!r}; the arguments "
                    "of a timer are plain data, in which a Decimal is text"
                )
        return timer

    def with_defaults(self, stored: bytes) -> bytes:
        """Fill in the defaults of the records in a timer's arguments. Raises CommandError.

        When a release adds a field, its default is stored in all records, so that a later change of
        the default cannot change them. The table's own type sees only plain data in the arguments,
        so they need this extra step. It returns `stored` itself if nothing was missing.
        """
        timer = decode(stored)
        unknown = UnknownFields()
        command = timer["command"]
        words = timer["arguments"]
        values = self.parse(command, _as_stored(words))

        for form, at in _with_records(self._method_for_level(command), words):
            if form.traits.has_defaults:
                # Validators in annotations run when the timer does, so we must not store their
                # result too. Only pydantic's records may need them to be read at all.
                if form.traits.has_validators and not form.traits.has_pydantic_records:
                    values[at] = form.codec.lift(_as_stored(words[at]), CALL)

                # Encoding the decoded value adds its defaults, but loses its unknown fields. So we
                # note those first, and put them back afterwards.
                unknown.note(form, words[at], values[at])
                data = _as_stored(form.plain(values[at]))
                words[at] = unknown.restore(None, form, data, values[at])
        return stored if timer == decode(stored) else encode(timer)

    def _method_for_level(self, command: str) -> Method:
        """Return a write's `Method`, with the codecs that all nodes know at the cluster's level."""
        # `transaction.rules` may be out of date, since migrations call this between commands too.
        rules = self._transaction.current_rules()
        method = self.writes[command]
        is_current = all(rules.writer_of(form) is form for form in method.forms)
        return method if is_current else method.with_types(rules.writer_of)


def _is_read_as(method: Method, at: int, word: Any, value: Any) -> bool:
    """Whether a word at this position gives `value` once it is stored."""
    parameters = [parameter for parameter in (*method.parameters, method.more) if parameter]
    parameter = parameters[min(at, len(parameters) - 1)]
    try:
        stored = parameter.parse_stored(word)
    except CommandError:
        return False
    return bool(parameter.form.plain(stored) == parameter.form.plain(value))


def _as_stored(data: Any) -> Any:
    """Return a deep copy of plain data, as they would come back from the store."""
    return decode(encode(data))


def _with_records(method: Method, words: list[Any]) -> Iterator[tuple[ValueType, int]]:
    """Yield the form and position of each argument that may contain a record."""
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
    lacking = [
        (field, inner)
        for field, inner in codec.fields
        if field.stored_name not in given and not field.own_name
    ]
    for (name, data), (field, inner) in product(record.unknown.items(), lacking):
        with suppress(msgspec.ValidationError):
            # STORE checks types strictly. So this raises, and moves on to the next pair, unless the
            # data fit the absent field.
            inner.lift(_as_stored(data), STORE)
            raise CommandError(
                f"{command} got a {codec.cls.__name__} with {name!r}, but without {field.name!r}. "
                "If a migration has renamed it, convert the timers too, with @converts in a new "
                f"version. Otherwise annotate that field with Stored(name={name!r}) if it was "
                f"renamed, or with Stored(name={field.name!r}) if it is new"
            )
