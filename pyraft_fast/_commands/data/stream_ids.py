"""Ids of stream entries as clients write them: `ms-seq`, or `ms` alone."""

import re
from typing import Any, Final

from pyraft_fast._store.types.streams import ID_MAX, SEQUENCE_BITS, SEQUENCE_MAX
from pyraft_fast.errors import CommandError

WORD_CHARS_MAX: Final = 127
DIGITS_SURE: Final = 18  # this many digits always fit into 64 bits
_NUMBER: Final = re.compile(r"[ \t-\r]*\+?([0-9]+)", re.ASCII)  # as C's `strtoull` reads it


def invalid_id() -> CommandError:
    """The error for a malformed id."""
    return CommandError("Invalid stream ID specified as stream command argument")


def _number(word: str) -> int:
    if len(word) <= DIGITS_SURE and word.isdecimal() and word.isascii():
        return int(word)
    found = _NUMBER.fullmatch(word.partition("\0")[0])
    value = SEQUENCE_MAX + 1 if found is None else int(found[1])
    if value > SEQUENCE_MAX:
        raise invalid_id()
    return value


def read_id(word: Any, sequence: int = 0) -> int:
    """Parse an id; `sequence` is the default sequence number. Raises CommandError."""
    word = str(word)
    if len(word) > WORD_CHARS_MAX:
        raise invalid_id()
    ms, dash, rest = word.partition("-")
    if ms.isdecimal() and rest.isdecimal() and len(word) <= DIGITS_SURE and word.isascii():
        return int(ms) << SEQUENCE_BITS | int(rest)
    return _number(ms) << SEQUENCE_BITS | (_number(rest) if dash else sequence)


def read_start(word: Any) -> int:
    """Parse the start of a range: `-`, an id, or `(id` to exclude that id."""
    word = str(word)
    if len(word) > 1 and word[0] == "(":
        found = read_id(word[1:])
        if found == ID_MAX:
            raise CommandError("invalid start ID for the interval")
        return found + 1
    return read_any(word, 0)


def read_end(word: Any) -> int:
    """Parse the end of a range: `+`, an id, or `(id` to exclude that id."""
    word = str(word)
    if len(word) > 1 and word[0] == "(":
        found = read_id(word[1:], SEQUENCE_MAX)
        if found == 0:
            raise CommandError("invalid end ID for the interval")
        return found - 1
    return read_any(word, SEQUENCE_MAX)


def read_any(word: Any, sequence: int = 0) -> int:
    """Parse an id, where `-` is the lowest and `+` the highest."""
    if word == "-":
        return 0
    return ID_MAX if word == "+" else read_id(word, sequence)
