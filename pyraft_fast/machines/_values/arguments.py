"""Checks and completes a command's arguments once, on the node that has received the call.

Constraints, pydantic's validators and default factories run before the log. A write may be computed
more than once, and must get the same arguments each time. For example, `SHOP.ADD {"item":"pen"}` is
logged with the id that this node has made.

A word that was completed in this way is *prepared* (`conversions.words`). `ArgumentIntake` prepares
the words of one parameter, and `CallIntake` those of a whole call. When the command runs, the
function from `reading` turns each word into its value.
"""

import threading
from collections.abc import Callable, Sequence
from itertools import chain, repeat
from typing import Any

import msgspec

from pyraft_fast.machines._values.conversions.words import PREPARED
from pyraft_fast.machines._values.messages import misfit
from pyraft_fast.machines._values.plain import decode, encode
from pyraft_fast.machines._values.purpose import (
    ARGUMENT,
    NEW_ARGUMENT,
    NEW_TEXT,
    TIMER_ARGUMENT,
    Purpose,
)
from pyraft_fast.machines._values.unknown_fields import UnknownFields
from pyraft_fast.machines._values.value_type import ValueType


def reading(value_type: ValueType, what: str) -> Callable[..., Any]:
    """Return a function that reads one word, and raises CommandError if it does not fit.

    `what` names the parameter in that error. If the function is given the purpose `notes`, it
    records there whether the word had unknown fields.
    """

    def read(word: Any, is_typed: bool = False, notes: Purpose | None = None) -> Any:
        try:
            return _read(value_type, word, is_typed, notes)
        except (msgspec.DecodeError, ValueError) as error:
            raise misfit(
                value_type.title, what, word, None if value_type.is_simple else error
            ) from None

    return read


def _read(value_type: ValueType, word: Any, is_typed: bool, notes: Purpose | None) -> Any:
    if notes is None:
        return value_type.read(word, is_typed)
    return value_type.parse(word, notes)


def keeping_unknown(
    read: Callable[..., Any], value_type: ValueType, note: Callable[..., None]
) -> Callable[..., Any]:
    """Wrap a function from `reading`, so that it reports unknown fields.

    A Python caller of another release may send fields that our class lacks. We then call
    `note(value_type, data, value)`, so that they can be kept if the write stores the record.
    """
    notes = ARGUMENT.noting()  # it can be reused, since a node runs one write at a time

    def read_noting(word: Any, is_typed: bool = False) -> Any:
        if not is_typed:
            return read(word)
        notes.has_unknown = False
        value = read(word, True, notes)
        if notes.has_unknown:
            note(value_type, value_type.data_in(word), value)
        return value

    return read_noting


def has_unknown(read: Callable[..., Any], word: Any) -> bool:
    """Whether a Python caller's class has more fields than ours. Raises CommandError."""
    notes = ARGUMENT.noting()
    read(word, True, notes)
    return notes.has_unknown


class _ThreadNotes(threading.local):
    """A purpose that takes notes for each thread, since the nodes of a process share an intake."""

    def __init__(self) -> None:
        self.purpose = NEW_ARGUMENT.noting()


class ArgumentIntake:
    """Validates and completes the arguments of one parameter. `what` names it in errors."""

    def __init__(self, value_type: ValueType, what: str) -> None:
        self._value_type = value_type
        self._what = what
        self._is_checked = value_type.has_limits or value_type.traits.has_validators
        self._has_hooks = any(record.post_init for record in value_type.traits.records)
        self._notes = _ThreadNotes()
        self.has_checks = self._is_checked or self._has_hooks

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

    def prepare(self, word: Any, is_typed: bool) -> Any:
        """Check a word, and return the word to log in its place. Raises CommandError."""
        value_type = self._value_type
        if value_type.is_prepared(word):  # its command has blocked, and is now submitted again
            return word
        if not self.may_vary(word, is_typed):
            if self._is_checked:
                self.accept(word, is_typed)
            return word

        # Run the validators and factories now, and encode their result, together with any fields
        # that only the caller's release knows.
        notes = self._notes.purpose
        notes.has_unknown = False
        value = self._parse(word, notes if is_typed else NEW_TEXT)
        try:
            # The flag keeps the names of time zones, which only a prepared word can carry.
            data = value_type.plain(value, not value_type.traits.takes_bytes)
            if notes.has_unknown:
                unknown = UnknownFields()
                unknown.note(value_type, value_type.data_in(word), value)
                data = unknown.restore(None, value_type, decode(encode(data)), value)

            # A prepared word is msgpack behind the prefix PREPARED. If the type takes bytes, a real
            # argument could begin like that. Such a type gets an ordinary word, in which times keep
            # only their offsets, and not the names of their zones.
            return (
                value_type.word_with(data)
                if value_type.traits.takes_bytes
                else PREPARED + encode(data)
            )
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
        self, intakes: Sequence[ArgumentIntake | None], more: ArgumentIntake | None
    ) -> None:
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
            word if intake is None else intake.prepare(word, is_typed)
            for word, intake in zip(words[1:], intakes, strict=False)
        ]
