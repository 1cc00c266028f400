"""Checks and completes a command's arguments once, on the node that has received the call.

Constraints, pydantic's validators and default factories run before the log. A write may be computed
more than once, and must get the same arguments each time.
For example, `SHOP.ADD {"item":"pen"}` is logged with the id that this node has made.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import chain, repeat
from typing import Any

import msgspec

from pyraft_fast.machines._values.codecs import (
    ARGUMENT,
    CALL,
    INNER_ARGUMENT,
    NEW_ARGUMENT,
    NEW_TEXT,
)
from pyraft_fast.machines._values.messages import misfit
from pyraft_fast.machines._values.plain import decode, encode
from pyraft_fast.machines._values.records import may_assign
from pyraft_fast.machines._values.unknown_fields import UnknownFields
from pyraft_fast.machines._values.value_type import PREPARED, ValueType


def reading(form: ValueType, what: str) -> Callable[..., Any]:
    """`form.read` with errors that name the parameter `what`."""

    def read(word: Any, is_typed: bool = False) -> Any:
        try:
            return form.read(word, is_typed)
        except (msgspec.DecodeError, ValueError) as error:
            raise misfit(form.title, what, word, None if form.is_simple else error) from None

    return read


def keeping_unknown(
    read: Callable[..., Any], form: ValueType, note: Callable[..., None]
) -> Callable[..., Any]:
    """A `reading` that calls `note` if a Python caller's class has more fields than ours."""

    def read_noting(word: Any, is_typed: bool = False) -> Any:
        _reset_notes()
        value = read(word, is_typed)
        if is_typed and _has_met_unknown():
            note(None, form, form.data_in(word), value)
        return value

    return read_noting


def has_unknown(read: Callable[..., Any], word: Any) -> bool:
    """Whether a Python caller's class has more fields than ours. Raises CommandError."""
    _reset_notes()
    read(word, True)
    return _has_met_unknown()


def _reset_notes() -> None:
    ARGUMENT.has_unknown = INNER_ARGUMENT.has_unknown = NEW_ARGUMENT.has_unknown = False
    CALL.has_unknown = False


def _has_met_unknown() -> bool:
    """Whether an argument may have had unknown fields. Another thread may cause a false alarm."""
    is_noted = ARGUMENT.has_unknown or INNER_ARGUMENT.has_unknown or NEW_ARGUMENT.has_unknown
    return is_noted or CALL.has_unknown


class ArgumentIntake:
    """How the arguments of one parameter are accepted. `what` names it in errors."""

    def __init__(self, form: ValueType, what: str) -> None:
        self._form, self._what = form, what
        self._is_checked = form.has_limits or form.traits.has_validators
        self._has_hooks = any(  # that may set a field to the time of day
            record.post_init and may_assign(record.cls, record.post_init, set())
            for record in form.traits.records
        )
        self.has_checks = self._is_checked or self._has_hooks or form.traits.has_zones

    def accept(self, word: Any, is_typed: bool) -> Any:
        """The value in a new word, checked in every way. Raises CommandError."""
        try:
            return self._form.parse(word, NEW_ARGUMENT if is_typed else NEW_TEXT)
        except (msgspec.DecodeError, ValueError) as error:
            raise misfit(self._form.title, self._what, word, error) from None

    def prepare(self, word: Any, is_typed: bool) -> Any:
        """The word to put into the log. Raises CommandError."""
        form = self._form
        if form.is_prepared(word):  # its command had to wait, and is admitted again
            return word
        # Only a prepared word names a time zone, so that no earlier release finds one in the log.
        varies = (self._has_hooks and not is_typed) or form.traits.has_validators
        varies = varies or form.lacks_generated(word) or form.names_zone(word)
        _reset_notes()
        value = self.accept(word, is_typed) if varies or self._is_checked else None
        if not varies:
            return word
        try:
            data = form.plain(value, not form.traits.takes_bytes)
            if is_typed and _has_met_unknown():
                unknown = UnknownFields()
                unknown.note(None, form, form.data_in(word), value)
                data = unknown.restore(None, form, decode(encode(data)), value)
            return data if form.traits.takes_bytes else PREPARED + encode(data)
        except (TypeError, ValueError, OverflowError) as error:
            raise misfit(form.title, self._what, word, error) from None


def intake_of(form: ValueType, what: str) -> ArgumentIntake | None:
    """A parameter's intake, or None if reading a word is all it needs."""
    intake = ArgumentIntake(form, what)
    return intake if intake.has_checks or form.has_generated else None


class Preparation:
    """The intakes of one write; `more` is that of its `*args`."""

    def __init__(
        self, intakes: Sequence[ArgumentIntake | None], more: ArgumentIntake | None
    ) -> None:
        self._intakes = intakes
        self._more = more
        self.has_checks = any(intake.has_checks for intake in (*intakes, more) if intake)

    def run(self, words: list[Any], is_typed: bool) -> None:
        """Check the arguments, and complete them in `words`."""
        intakes = chain(self._intakes, repeat(self._more))
        words[1:] = [
            word if intake is None else intake.prepare(word, is_typed)
            for word, intake in zip(words[1:], intakes, strict=False)
        ]
