"""Checks and completes a command's arguments once, on the node that has received the call.

Constraints, pydantic's validators and default factories run before the log. A write may be computed
more than once, and must get the same arguments each time. For example, `SHOP.ADD {"item":"pen"}` is
logged with the id that this node has made.

A word that was completed in this way is *prepared* (`conversions.words`). `ArgumentIntake` prepares
the words of one parameter, and `CallIntake` those of a whole call. When the command runs,
`WordReader` turns each word into its value.

The rules of a reading depend on its occasion and on the sender. `is_typed` stands for a Python
caller, who sends plain data, whereas a Redis client sends text.

    occasion            Python caller     Redis client    checks constraints
    the call arrives    NEW_ARGUMENT      NEW_TEXT        yes
    its command runs    ARGUMENT          TEXT            no
    a timer is read     TIMER_ARGUMENT                    yes
"""

import threading
from collections.abc import Callable, Sequence
from itertools import chain, repeat
from typing import Any, Protocol

import msgspec

from pyraft_fast.errors import CommandError
from pyraft_fast.machines._values.class_changes.unknown_fields import (
    FieldName,
    UnknownFields,
    omit_lacking,
)
from pyraft_fast.machines._values.conversions.words import PREPARED
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.messages import misfit
from pyraft_fast.machines._values.purpose import (
    ARGUMENT,
    NEW_ARGUMENT,
    NEW_TEXT,
    TEXT,
    TIMER_ARGUMENT,
    Purpose,
)
from pyraft_fast.machines._values.records import class_behaviour
from pyraft_fast.machines._values.value_type import ValueType


class OtherClasses(Protocol):
    """Deals with arguments whose fields differ from ours; see `machines._argument_fields`."""

    def check(self, cls: type, name: FieldName, can_keep: bool) -> None:
        """Raise unless an unknown field may be kept, or may be left out if it cannot be kept."""

    def note(self, value_type: ValueType, data: Any, value: Any) -> None:
        """Tell the running write of a Python caller's argument with unknown or lacking fields."""


class FieldCheck:
    """Asks `others` about each unknown field that a pass finds in an argument."""

    def __init__(self, others: OtherClasses, can_keep: bool) -> None:
        self._others = others
        self._can_keep = can_keep

    def lifted(self, codec: Any, record: Any, unknown: dict[Any, Any]) -> None:
        for name in unknown:
            is_input = class_behaviour.is_init_var(codec.cls, name)
            if not (is_input or class_behaviour.ignores_extras(codec.cls)):
                self._others.check(codec.cls, name, self._can_keep)

    def lowered(self, codec: Any, record: Any, data: dict[Any, Any]) -> None:
        """These passes only lift."""


class WordReader:
    """Turns the words of one parameter into values. `what` names it in errors.

    Its methods raise CommandError for a word that does not fit.
    """

    def __init__(self, value_type: ValueType, what: str) -> None:
        self._value_type = value_type
        self._what = what

    def read(self, word: Any, is_typed: bool = False) -> Any:
        """Return a word's value."""
        try:
            return self._value_type.read(word, is_typed)
        except (msgspec.DecodeError, ValueError) as error:
            raise self._misfit(word, error) from None

    def has_unknown(self, word: Any) -> bool:
        """Whether a Python caller's class has more fields than ours."""
        notes = ARGUMENT.noting()
        self._read_noting(word, notes)
        return notes.has_unknown

    def for_write(self, others: OtherClasses) -> Callable[[Any, bool], Any]:
        """Return a variant of `read` that reports fields that differ from ours to `others`.

        A Python caller of another release may send fields that our class lacks. They must be kept
        if the write stores the record. A Redis client's cannot, since nothing has validated them.
        """
        # These can be reused, since a node runs one write at a time.
        notes = ARGUMENT.noting(FieldCheck(others, can_keep=True))
        text = TEXT.noting(FieldCheck(others, can_keep=False))

        def read(word: Any, is_typed: bool = False) -> Any:
            if not is_typed:
                return self._read_noting(word, text)
            notes.has_unknown = notes.lacks_default = False
            value = self._read_noting(word, notes)
            if notes.has_unknown or notes.lacks_default:
                others.note(self._value_type, self._value_type.data_in(word), value)
            return value

        return read

    def for_read(self, others: OtherClasses, has_limits: bool) -> Callable[[Any, bool], Any]:
        """Like `for_write`, for a read, which keeps nothing. Its words were not prepared."""
        check = FieldCheck(others, can_keep=False)
        # Nobody reads their notes, so all threads can share these.
        typed = (NEW_ARGUMENT if has_limits else ARGUMENT).noting(check)
        text = (NEW_TEXT if has_limits else TEXT).noting(check)

        def read(word: Any, is_typed: bool = False) -> Any:
            return self._read_noting(word, typed if is_typed else text)

        return read

    def _read_noting(self, word: Any, notes: Purpose) -> Any:
        try:
            return self._value_type.parse(word, notes)
        except (msgspec.DecodeError, ValueError) as error:
            raise self._misfit(word, error) from None

    def _misfit(self, word: Any, error: Exception) -> CommandError:
        value_type = self._value_type
        if value_type.is_prepared(word):
            word = value_type.data_in(word)
        return misfit(value_type.title, self._what, word, None if value_type.is_simple else error)


class _ThreadNotes(threading.local):
    """A purpose that takes notes for each thread, since the nodes of a process share an intake."""

    def __init__(self) -> None:
        self.purpose = NEW_ARGUMENT.noting()


class ArgumentIntake:
    """Validates and completes the arguments of one parameter. `what` names it in errors."""

    def __init__(self, value_type: ValueType, what: str) -> None:
        self._value_type = value_type
        self._what = what
        # Pydantic's validators count as constraints. A hook is a record's `__post_init__`.
        self._has_constraints = value_type.has_limits or value_type.traits.has_validators
        self._has_hooks = any(record.post_init for record in value_type.traits.records)
        self._notes = _ThreadNotes()
        self.has_checks = self._has_constraints or self._has_hooks

    def accept(self, word: Any, is_typed: bool) -> Any:
        """Return a word's value, after constraints and validators. Raises CommandError."""
        return self._parse(word, NEW_ARGUMENT if is_typed else NEW_TEXT)

    def accept_stored(self, word: Any) -> Any:
        """Like `accept`, for the word of a waiting timer."""
        return self._parse(word, TIMER_ARGUMENT)

    def _parse(self, word: Any, purpose: Purpose) -> Any:
        try:
            return self._value_type.parse(word, purpose)
        except (msgspec.DecodeError, ValueError) as error:
            raise misfit(self._value_type.title, self._what, word, error) from None

    def prepare(self, word: Any, is_typed: bool, text: Purpose = NEW_TEXT) -> Any:
        """Check a word, and return the word to log in its place. Raises CommandError.

        `text` reads a Redis client's word, whose unknown fields no later step would see.
        """
        # The word's command has blocked, and is submitted again.
        if self._value_type.is_prepared(word):
            return word
        if self.may_vary(word, is_typed):
            return self._completed(word, is_typed, text)
        if self._has_constraints:
            self.accept(word, is_typed)
        return word

    def _completed(self, word: Any, is_typed: bool, text: Purpose) -> Any:
        """Run the validators and factories, and return a word with their result.

        A Python caller's records keep the fields that only its release knows, and go on lacking
        those that only ours does.
        """
        value_type = self._value_type
        notes = self._notes.purpose
        notes.has_unknown = notes.lacks_default = False
        value = self._parse(word, notes if is_typed else text)

        # A prepared word is msgpack behind the prefix PREPARED. If the type takes bytes, a real
        # argument could begin like that. Such a type gets an ordinary word, in which times keep
        # only their offsets, and not the names of their zones.
        has_prefix = not value_type.traits.takes_bytes
        try:
            data = value_type.plain(value, has_zones=has_prefix)
            if notes.has_unknown:
                unknown = UnknownFields()
                unknown.note(value_type, value_type.data_in(word), value)
                data = unknown.restore(None, value_type, decode(encode(data)), value)
            if notes.lacks_default:
                data = omit_lacking(value_type, value_type.data_in(word), data, value)
            return PREPARED + encode(data) if has_prefix else value_type.word_with(data)
        except (TypeError, ValueError, OverflowError) as error:
            raise misfit(value_type.title, self._what, word, error) from None

    def may_vary(self, word: Any, is_typed: bool) -> bool:
        """Whether another node, or a second reading, could make another value of a word."""
        value_type = self._value_type
        if value_type.traits.has_validators:
            return True
        # A hook may set a field to the time of day. It cannot change a Python caller's record,
        # which has been through the hook already: the node runs it only on a copy.
        if self._has_hooks and not is_typed:
            return True

        # A time in a named zone, such as Europe/Paris, must be prepared too, because
        # `ValueType.read` accepts the zone's name only in a prepared word.
        return value_type.lacks_generated(word) or value_type.names_zone(word)


def intake_of(value_type: ValueType, what: str) -> ArgumentIntake | None:
    """A parameter's intake, or None if reading a word is all it needs."""
    intake = ArgumentIntake(value_type, what)
    return (
        intake
        if intake.has_checks or value_type.has_generated or value_type.traits.has_zones
        else None
    )


class CallIntake:
    """Prepares all arguments of one write.

    `intakes` has one entry for each parameter, and `more` is that of `*args`. None stands for a
    parameter that needs no preparation. `words[0]` is always the command's name.
    """

    def __init__(
        self,
        intakes: Sequence[ArgumentIntake | None],
        more: ArgumentIntake | None,
        others: OtherClasses,
    ) -> None:
        self._text = NEW_TEXT.noting(FieldCheck(others, can_keep=False))
        self._intakes = intakes
        self._more = more
        self.has_intakes = any((*intakes, more))
        self.has_checks = any(intake.has_checks for intake in (*intakes, more) if intake)

    def is_needed(self, words: list[Any]) -> bool:
        """Whether `run` could change a word. With `has_checks`, it must run in any case."""
        for at in range(1, len(words)):
            intake = self._intakes[at - 1] if at <= len(self._intakes) else self._more
            # We assume a Redis client, which is safe: its words vary whenever a Python caller's do.
            if intake is not None and intake.may_vary(words[at], False):
                return True
        return False

    def run(self, words: list[Any], is_typed: bool) -> None:
        """Check the arguments, and complete them in `words`."""
        intakes = chain(self._intakes, repeat(self._more))
        words[1:] = [
            word if intake is None else intake.prepare(word, is_typed, self._text)
            for word, intake in zip(words[1:], intakes, strict=False)
        ]
