"""Converts between Python's values and the words that a client sends."""

from collections.abc import Callable
from decimal import Decimal, InvalidOperation
from enum import Enum
from typing import Any, Final

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._resp import float_digits
from pyraft_fast._native._scalars import has_foreign_zone, is_tagged_scalar, scalar_text
from pyraft_fast._store.rules import TYPED_RESULTS
from pyraft_fast._store.words import Words, arity_error, integer, number, raw, text
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import as_data

# Converting the ten characters 1e99999999 to an int would hold up every node for minutes.
DECIMAL_DIGITS_MAX: Final = 1000
BOOLEANS: Final = {"1": True, "true": True, "0": False, "false": False}


def word_of(value: object) -> str:
    """The word that a node gets when a client sends this value. Raises CommandError."""
    if type(value) is str and value.isascii():
        return value
    if type(value) is int:
        return str(value)
    if isinstance(value, float):
        return float_digits(value)
    if isinstance(value, str):
        try:
            return text(raw(value))  # joins the bytes of a character that was split
        except UnicodeEncodeError:
            raise CommandError("a str with a lone surrogate cannot be an argument") from None
    if isinstance(value, (bytes, bytearray, memoryview)):
        return text(bytes(value))
    if isinstance(value, Decimal):
        return str(value)
    if isinstance(value, int) and not isinstance(value, bool):
        return int.__repr__(value)
    if is_tagged_scalar(value) or has_foreign_zone(value):
        return scalar_text(value)
    raise CommandError(
        f"{value!r:.40} cannot be an argument of a command: pass a str, bytes or a number"
    )


def _decimal(word: str) -> Decimal:
    try:
        value = Decimal(word)
    except InvalidOperation:
        raise CommandError from None
    if not value.is_finite() or max(len(word), abs(value.adjusted())) > DECIMAL_DIGITS_MAX:
        raise CommandError
    return value


class Argument:
    """A parameter of a handler. Its `kind` is str, bytes, bool, int, float, Decimal or an enum."""

    def __init__(self, name: str, kind: type) -> None:
        self.name = name
        self.kind = kind
        self.members: dict[str, Enum] = {}  # of an enum, by the word for their value
        if issubclass(kind, Enum):
            self.members = {word_of(member.value): member for member in kind.__members__.values()}

    def parse(self, word: str) -> object:
        """Raises CommandError."""
        kind = self.kind
        if kind is str:
            return word
        if kind is bytes:
            return raw(word)
        if self.members:
            if word not in self.members:
                choices = ", ".join(self.members)
                raise CommandError(f"{self.name} must be one of {choices:.200}, not {word[:40]!r}")
            return self.members[word]
        if kind is bool:
            if word.lower() not in BOOLEANS:
                raise CommandError(f"{self.name} must be 1, 0, true or false, not {word[:40]!r}")
            return BOOLEANS[word.lower()]
        try:
            if kind is int:
                return integer(word)
            return number(word) if kind is float else _decimal(word)
        except CommandError:
            expected = "an integer of 64 bits" if kind is int else "a number"
            raise CommandError(f"{self.name} must be {expected}, not {word[:40]!r}") from None


class TypedCall:
    """Calls a function with a command's arguments. `more` is its `*args`, if it has them."""

    def __init__(
        self,
        function: Callable[..., object],
        fixed: list[Argument],
        more: Argument | None,
        least: int,
    ) -> None:
        self._function = function
        self._fixed = fixed
        self._more = more
        self._least = least

    def run(self, node: Any, words: Words) -> object:
        """Raises CommandError for wrong arguments, before the function runs."""
        # The gate has checked the count for all versions of the handler together.
        count = len(words) - 1
        if count < self._least:
            raise arity_error(str(words[0]).lower())

        values = [node]
        for at in range(count):
            argument = self._fixed[at] if at < len(self._fixed) else self._more
            if argument is None:
                raise arity_error(str(words[0]).lower())
            word = words[at + 1]
            if type(word) is not str:  # it comes from `request`
                word = word.value if argument.members and isinstance(word, Enum) else word
                is_boolean = type(word) is bool and argument.kind is bool
                word = str(word) if is_boolean else word_of(word)
            values.append(argument.parse(word))

        result = self._function(*values)
        if type(result) is dict and entry_allows(TYPED_RESULTS):
            return as_data(result)
        return result
