"""Checks and completes a command's arguments once, on the node that has received the call.

Constraints, pydantic's validators and default factories run before the log. A write may be computed
more than once, and must get the same arguments each time.
For example, `SHOP.ADD {"item":"pen"}` is logged with the id that this node has made.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain, repeat
from typing import Any

import msgspec

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._values.codecs import Purpose, PydanticCodec, RecordCodec
from pyraft_fast.machines._values.constraints import check_of
from pyraft_fast.machines._values.records import may_assign
from pyraft_fast.machines._values.value_type import ValueType, misfit, reading


class ArgumentIntake:
    """How the arguments of one parameter are accepted. `what` names it in errors."""

    def __init__(self, form: ValueType, annotated: Any, what: str) -> None:
        self._form = form
        self._what = what
        self.read = reading(form, what)
        self._check = check_of(annotated, is_argument=True)
        records = [codec for codec in form.codec.walk(set()) if isinstance(codec, RecordCodec)]
        self._has_validators = any(isinstance(record, PydanticCodec) for record in records)
        self._has_hooks = any(
            record.post_init and may_assign(record.cls, record.post_init, set())
            for record in records
        )  # that may set a field to the time of day
        self.has_checks = bool(
            self._check or self._has_validators or self._has_hooks or form.has_zones
        )

    def accept(self, word: Any, is_typed: bool) -> Any:
        """The value in a new word, checked in every way. Raises CommandError."""
        return self._accept(word, is_typed)[0]

    def _accept(self, word: Any, is_typed: bool) -> tuple[Any, bool]:
        """Also returns whether a validator in `Annotated` has replaced the value."""
        form = self._form
        try:
            if self._has_validators or form.names_zone(word):
                is_call = is_typed or not self._has_validators
                use = Purpose.NEW_ARGUMENT if is_call else Purpose.NEW_TEXT
                value = form.codec.lift(form.data(word), use)
            else:
                value = self.read(word, is_typed)
            checked = value if self._check is None else self._check(value)
        except (msgspec.DecodeError, ValueError) as error:
            raise misfit(form, self._what, word, error) from None
        return checked, checked is not value and checked != value

    def prepare(self, word: Any, is_typed: bool) -> Any:
        """The word to put into the log. Raises CommandError."""
        form = self._form
        if form.is_prepared(word):  # its command had to wait, and is admitted again
            return word
        varies = (self._has_hooks and not is_typed) or form.lacks_generated(word)
        # Only a prepared word names a time zone, so that no earlier release finds one in the log.
        names_zone = form.names_zone(word)
        if not (varies or names_zone or self._check or self._has_validators):
            return word
        value, is_replaced = self._accept(word, is_typed)
        if not (names_zone or varies or is_replaced or self._has_validators):
            return word
        try:
            return form.plain(value, False) if form.takes_bytes else form.prepared(value)
        except (TypeError, ValueError, OverflowError) as error:
            raise misfit(form, self._what, word, error) from None


def intake_of(form: ValueType, annotated: Any, what: str) -> ArgumentIntake | None:
    """A parameter's intake, or None if reading a word is all it needs. Raises ConfigError."""
    try:
        intake = ArgumentIntake(form, annotated, what)
    except TypeError as error:
        raise ConfigError(f"{what}: {error}") from None
    return intake if intake.has_checks or form.generated_gaps else None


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
