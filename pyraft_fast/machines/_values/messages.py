"""Rewords types and msgspec's errors for messages, in the terms of a Python programmer."""

import re
from typing import Any, Final

from pyraft_fast.errors import CommandError, text_of

PYTHON_NAMES: Final = {"null": "None", "NoneType": "None", "array": "list", "object": "dict"}
UNSENDABLE: Final = (TypeError, ValueError, OverflowError, RecursionError)  # as codecs raise them


class WrongArgument(CommandError, TypeError):
    """A Python caller's arguments do not fit the method, so nothing was sent."""


def title_of(hint: Any) -> str:
    """Return a type's name as a program writes it: `list[Order]` for `list[shop.Order]`."""
    # Remove the wrapper in "<class 'int'>", and prefixes such as "shop." and "make.<locals>.".
    return re.sub(r"<\w+ '|'>|(\w+\.|<locals>\.)+", "", str(hint)).replace("NoneType", "None")


def explained(error: BaseException) -> str:
    """Return the text of an error, with Python's names in place of JSON's.

    msgspec   Expected `int`, got `null` - at `$.amount`
    result    expected int, got None in .amount
    """

    def reworded(found: re.Match[str]) -> str:
        return " ".join(PYTHON_NAMES.get(word, word) for word in (found[1], *found[2].split()))

    text = re.sub(r" - at `\$([^`]*)`", r" in \1", text_of(error)).replace("Expected", "expected")
    return re.sub(r"(expected|got) `([^`]*)`", reworded, text)


def misfit(
    title: str,
    what: str,
    word: Any,
    error: Exception | None,
    cls: type[CommandError] = CommandError,
) -> CommandError:
    """Build the error for an argument `word` that lacks the type `title` of parameter `what`."""
    detail = "" if error is None else f": {explained(error)}"
    return cls(f"{what} must be {title}, not {word!r:.100}{detail}")
