"""Parses the words of a command: integers, floats, byte strings and glob patterns.

Words are `str`, decoded as UTF-8 with `surrogateescape` so that any bytes survive. As in Redis,
lengths, ranges, order and patterns refer to bytes; the helpers here take care of that. In-process
calls may also pass ints and floats, which are used as they are.

Error messages match Redis 7.0. This module knows nothing about nodes or keys.
"""

import re
from collections.abc import Callable, Mapping, Sequence, Set
from math import isinf
from typing import Any, Final

from pyraft_fast._base.limits import GLOB_STEPS_MAX
from pyraft_fast._native._glob import Glob
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import NilArray

INT64_MAX: Final = 2**63 - 1
SURE: Final = 1 << 61  # up to here mypyc compares numbers quickly
INT64_MIN: Final = -(2**63)
INTEGER_CHARS_MAX: Final = 20  # "-9223372036854775808"
INTEGER_CHARS_SURE: Final = 18  # this many digits always fit into 64 bits
FLOAT_CHARS_MAX: Final = 5 * 1024
SMALL_MAX: Final = 1023  # most counters and indexes are small, so their strings are shared
SMALL: Final = tuple(map(str, range(SMALL_MAX + 1)))

NOVALUES: Final = "NOVALUES"
_SCAN_COUNT: Final = 10
# The sign and the digits are optional. Bounded repeats keep a very long word from being scanned.
_CURSOR: Final = re.compile(r"(|([-+]?0{0,20}[0-9]{1,20}))(?=\0|\Z)", re.ASCII)
# Redis 7.4 skips blanks, and refuses an empty cursor and a plain negative one.
_NEWER_CURSOR: Final = re.compile(r"(?!-[1-9])\s*(([-+]?0{0,20}[0-9]{1,20}))(?=\0|\Z)", re.ASCII)

NOT_INTEGER: Final = "value is not an integer or out of range"
NOT_FLOAT: Final = "value is not a valid float"
NOT_POSITIVE: Final = "value is out of range, must be positive"
OUT_OF_RANGE: Final = "value is out of range"

Words = Sequence[Any]
Handler = Callable[[Any, Words], Any]
Aggregate = Sequence[object] | Set[object] | Mapping[str, object]  # RESP's arrays, sets and maps
# The result of a built-in command. One that returns a stored value has the type `object` instead,
# since a program's handler may have stored anything.
Reply = str | bytes | int | float | Aggregate | NilArray | None


def syntax_error() -> CommandError:
    """A new error for options that do not fit together."""
    return CommandError("syntax error")


def arity_error(name: str) -> CommandError:
    """A new error for too few or too many words; `name` is lower case, `parent|sub` for a pair."""
    return CommandError(f"wrong number of arguments for '{name}' command")


def subcommand_error(command: str, word: object) -> CommandError:
    """A new error for an unknown second word of `command`."""
    return CommandError(f"unknown subcommand '{cited(word):.128}'. Try {command.upper()} HELP.")


def alone(words: Words) -> None:
    """Refuse any arguments. A table entry cannot do that, because a `max` of 0 means no limit."""
    if len(words) > 1:
        raise arity_error(str(words[0]).lower())


def cited(word: object) -> str:
    """Cut a word at its first NUL, as Redis does in error messages."""
    return str(word).partition("\0")[0]


def is_int64(value: int) -> bool:
    """Whether a number fits into 64 bits."""
    return -SURE < value < SURE or INT64_MIN <= value <= INT64_MAX


def natural(word: str) -> int:
    """The value of up to 18 digits without a leading zero, or -1 for any other word.

    Compiled, this loop is several times as fast as `int`.
    """
    length = len(word)
    if not 0 < length <= INTEGER_CHARS_SURE or (length > 1 and ord(word[0]) == ord("0")):
        return -1
    value = 0
    for at in range(length):
        digit = ord(word[at]) - ord("0")
        if not 0 <= digit <= 9:
            return -1
        value = value * 10 + digit
    return value


def integer(word: object, error: str = NOT_INTEGER) -> int:
    """Read a 64 bit integer the way Redis does: digits only, no leading zero, no blanks or plus.

    Raises CommandError with the text `error`.
    """
    if type(word) is int:
        value = word
    else:
        if type(word) is not str or len(word) > INTEGER_CHARS_MAX:
            raise CommandError(error)
        value = natural(word)
        if value >= 0:
            return value
        value = natural(word[1:]) if word.startswith("-") else -1
        if value > 0:
            return -value
        try:
            value = int(word)
        except ValueError:
            raise CommandError(error) from None
        if str(value) != word:  # refuses "+1", "01", " 1", "1_0" and digits beyond ASCII
            raise CommandError(error)
    if not is_int64(value):
        raise CommandError(error)
    return value


def count_of(word: object) -> int:
    """Read an integer that can be negated in 64 bits, such as a rank or a count of random picks."""
    value = integer(word)
    if value == INT64_MIN:
        raise CommandError(f"{OUT_OF_RANGE}, value must between {-INT64_MAX} and {INT64_MAX}")
    return value


def int32(word: object) -> int:
    """Read a 32-bit integer, such as a database number."""
    value = integer(word)
    if not -(2**31) <= value < 2**31:
        raise CommandError(f"{OUT_OF_RANGE}, value must between {-(2**31)} and {2**31 - 1}")
    return value


def positive(word: object, error: str = NOT_POSITIVE) -> int:
    """Read an integer that is zero or more."""
    value = integer(word, error)
    if value < 0:
        raise CommandError(error)
    return value


def number(word: object, error: str = NOT_FLOAT) -> float:
    """Read a double as C's `strtod` would, refusing blanks, NaN and what does not fit.

    Raises CommandError with the text `error`.
    """
    whole = natural(word) if type(word) is str else -1
    if whole >= 0:
        return float(whole)  # the common case, quickly
    if type(word) is float or type(word) is int:
        value = float(word)
    elif type(word) is not str or not word.isascii() or len(word) > FLOAT_CHARS_MAX:
        raise CommandError(error)
    else:
        value = _float_of(word, error)
    if value != value:
        raise CommandError(error)
    return value


def _float_of(word: str, error: str) -> float:
    low = word.lower()
    if not low or "_" in low or low != low.strip() or low[-1] == "\0":
        raise CommandError(error)
    try:
        value = float.fromhex(low) if "x" in low else float(low)
    except ValueError, OverflowError:
        raise CommandError(error) from None
    if isinf(value) and "inf" not in low:
        raise CommandError(error)
    if value == 0 and "x" not in low and low.partition("e")[0].strip("+-.0") != "":
        raise CommandError(error)
    return value


def option(word: object) -> str:
    """The upper case form in which option words are compared."""
    return word.upper() if isinstance(word, str) else ""


def raw(value: str) -> bytes:
    """The bytes a word stands for."""
    return value.encode("utf-8", "surrogateescape")


def text(data: bytes) -> str:
    """The word that stands for `data`; `raw(text(data)) == data` for any bytes."""
    return data.decode("utf-8", "surrogateescape")


def byte_text(value: str) -> str:
    """A text with one character (0 to 255) per byte: it sorts and matches as the bytes do.

    An ASCII word is its own byte text, which makes the common case free.
    """
    return value if value.isascii() else raw(value).decode("latin-1")


def glob(pattern: str) -> Callable[[object], bool]:
    """Compile a Redis glob (`*`, `?`, `[a-z]`, `[^a]`, `\\x`) into a test of whole words.

    The test raises CommandError once its calls together have done enough work to stall the node.
    """
    if pattern == "*":
        return lambda word: True
    fits = Glob(raw(pattern), GLOB_STEPS_MAX).fits
    return lambda word: fits(word if isinstance(word, str) else str(word))


def matching(pattern: str, words: Sequence[Any]) -> Sequence[Any]:
    """The words that match a glob. Raises CommandError as its test does."""
    return words if pattern == "*" else list(filter(glob(pattern), words))


def read_cursor(word: object, is_newer: bool) -> int:
    """Read a SCAN cursor: an unsigned 64-bit integer, parsed like C's `strtoul`."""
    whole = natural(word) if type(word) is str else -1
    if whole >= 0:
        return whole
    found = (_NEWER_CURSOR if is_newer else _CURSOR).match(str(word))
    if found is None or int(found[2] or "0") >= 2**64:
        raise CommandError("invalid cursor")
    return int(found[1] or "0") % 2**64


def read_scan(
    words: Words, at: int, extra: str = "", is_newer: bool = False
) -> tuple[str, int, str | None]:
    """Read the options of a SCAN command from word `at` on. `extra` may be TYPE or NOVALUES.

    Returns the pattern, the count, and the argument of the extra option or None if it is absent.
    """
    pattern, count, kind = "*", _SCAN_COUNT, None
    while at < len(words):
        name = option(words[at])
        if name == extra == NOVALUES:
            kind, at = "", at + 1
            continue
        if name == NOVALUES and is_newer:
            raise CommandError("NOVALUES option can only be used in HSCAN")
        if at + 1 >= len(words):
            raise syntax_error()
        value, at = words[at + 1], at + 2
        if name == "COUNT":
            count = integer(value)
            if count < 1:
                raise syntax_error()
        elif name == "MATCH":
            pattern = value
        elif name == extra == "TYPE":
            kind = str(value).lower()
        else:
            raise syntax_error()
    return pattern, count, kind
